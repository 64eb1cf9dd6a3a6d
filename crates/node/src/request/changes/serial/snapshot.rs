//! Atomic reads without locks: if two gets of all keys find the same cells, these held together at some time between them.
//!
//! Invariant: a read holds at most the values of a transaction's limit, and the gets that have reserved memory.

use std::sync::Arc;

use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Cell, CellBody};
use atoll_protocol::redis::ScriptEngine;
use atoll_protocol::serial::Needs;
use atoll_protocol::transaction::{Address, BYTES_MAX, Program, Results, is_snapshot};
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::Failure;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::sending::{TransactionRequest, spans_datacenters};
use crate::request::changes::{Cost, KeyChanges};
use crate::request::coordinator::{Get, GetAnswer};
use crate::runtime::read_memory::ReadKind;

/// The cells of a transaction's keys; `None` for a missing record, or one that was not read because of the limit.
type Cells = Vec<Option<Cell>>;

impl KeyChanges {
    /// Gets all keys twice. Returns `None` if one has changed meanwhile.
    pub(super) async fn read_twice(
        &self,
        request: &TransactionRequest,
    ) -> Result<Option<Results>, Failure> {
        let (TransactionRequest { transaction, limits, deadline, .. }, keyspace) =
            (request, request.keyspace());
        let (reader, kind) =
            (self.coordinator.read_memory().transactions(), ReadKind::page(keyspace.id));
        let kind = if spans_datacenters(keyspace) { kind.remote() } else { kind };
        let size = |cells: &Cells| cells.iter().flatten().map(Cell::value_bytes).sum();
        let read = || self.read_all(request, Needs::Value);
        let (first, _memory) = reader.read(&self.env, kind, *deadline, read, size).await?;
        let sizes: Vec<_> =
            first.iter().map(|cell| cell.as_ref().map_or(0, Cell::value_bytes)).collect();
        if let Some(refusal) = Program::refused_read(&sizes) {
            return Ok(Some(refusal));
        }
        let stamps: Cells =
            first.iter().map(|cell| cell.as_ref().map(Cell::without_value)).collect();
        if first.len() > 1 && !is_snapshot(&stamps, &self.read_all(request, Needs::Version).await?)
        {
            return Ok(None);
        }
        let missing = || Cell {
            timestamp: Timestamp::default(),
            expires_at: None,
            body: CellBody::Tombstone,
        };
        let cells = first.into_iter().map(|cell| cell.unwrap_or_else(missing)).collect();
        let (transaction, limits, now) = (Arc::clone(transaction), limits.clone(), self.env.wall());
        let bytes = transaction.payload.len() + sizes.iter().sum::<usize>();
        let scripts = Cost::Scripts(keyspace.id, *deadline);
        let cost = if transaction.program.has_script() { scripts } else { Cost::of_bytes(bytes) };
        let run = move |engine: &dyn ScriptEngine| {
            transaction.program.compute(cells, now, &limits, engine)
        };
        Ok(Some(self.compute(cost, run).await.results))
    }

    /// Gets all keys, and keeps no more of each than `kept`. It stops at the limit on values.
    async fn read_all(&self, request: &TransactionRequest, kept: Needs) -> Result<Cells, Failure> {
        let keys = request.transaction.keys.iter().enumerate();
        let read = |(index, (key, needs)): (usize, &(Address, Needs))| {
            let reading = self.read_cell(request, key.clone(), kept.min(*needs));
            async move { reading.await.map(|cell| (index, cell)) }
        };
        let mut reads: FuturesUnordered<_> = keys.map(read).collect();
        let (mut cells, mut bytes) = (vec![None; reads.len()], 0);
        while bytes <= BYTES_MAX
            && let Some((index, cell)) = reads.next().await.transpose()?
        {
            bytes += cell.as_ref().map_or(0, Cell::value_bytes);
            *cells.get_mut(index).expect("each key has a cell") = cell;
        }
        Ok(cells)
    }

    async fn read_cell(
        &self,
        request: &TransactionRequest,
        address: Address,
        needs: Needs,
    ) -> Result<Option<Cell>, Failure> {
        let TransactionRequest { deadline, arrival, .. } = request;
        let keyspace = request.keyspace_by_id(address.keyspace);
        let target = self.locate_in(keyspace, address.key)?;
        let get = Get::plain(target, Level::Quorum, self.cluster.own_dc(), *deadline, *arrival)
            .for_client();
        let (reader, kind) =
            (self.coordinator.read_memory().transactions(), ReadKind::key(keyspace));
        let kind = if spans_datacenters(keyspace) { kind.remote() } else { kind };
        let (read, size) = (
            || self.coordinator.await_get(get.clone()),
            |found: &GetAnswer| found.record.encoded_len(),
        );
        let (found, _memory) = reader.read(&self.env, kind, *deadline, read, size).await?;
        let cell = found.record.cells().next().map(|(_, cell)| cell);
        Ok(cell.map(|cell| if needs == Needs::Value { cell.clone() } else { cell.without_value() }))
    }
}
