//! Guesses the cells that a group's locks will find, from the replicas in this datacenter, so that it can stage its decision.
//!
//! A wrong guess only costs the round trip that a right one saves.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Cell, Record};
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::{Address, Guesses, KeyStatus, Manner, STAGED_BYTES_MAX};
use futures_util::{StreamExt, stream};

use super::sending::{Member, TransactionRequest, spans_datacenters};
use crate::request::changes::KeyChanges;
use crate::request::coordinator::Get;
use crate::runtime::env::BoxFuture;
use crate::telemetry::Arrival;

/// How long a group waits for its guesses: less than the round trip that they can save.
const GUESS_TIMEOUT: Duration = Duration::from_millis(25);

/// The records that a group reads at once. Their size is not known in advance.
const READS_MAX: usize = 16;

/// A key, and its cell if it has a record.
type Guess = (Address, Option<Cell>);

impl KeyChanges {
    /// The guesses for the keys of `members`. Returns `None` if they should lock first.
    pub(super) async fn guess(&self, members: &[Arc<Member>]) -> Option<Guesses> {
        let (first, requests) =
            (members.first()?, members.iter().map(|member| &member.sending.request));
        let request = &first.sending.request;
        let fits = request.keyspaces.len() == 1
            && spans_datacenters(request.keyspace())
            && !matches!(first.manner, Manner::Waiting | Manner::Alone)
            && requests.clone().map(|request| request.transaction.payload.len()).sum::<usize>()
                <= STAGED_BYTES_MAX;
        if !fits {
            return None;
        }
        let mut keys: Vec<_> =
            requests.flat_map(|request| &request.transaction.keys).map(|(key, _)| key).collect();
        sort::by(&mut keys, Ord::cmp);
        keys.dedup();
        let deadline = self.env.mono().after(GUESS_TIMEOUT);
        let reads: Vec<BoxFuture<'_, Option<Guess>>> = keys
            .into_iter()
            .map(|key| Box::pin(self.guess_key(request, key, deadline)) as _)
            .collect();
        let (mut reads, mut guesses, mut bytes) =
            (stream::iter(reads).buffer_unordered(READS_MAX), Guesses::new(), 0);
        while let Some(guess) = self.env.until(deadline, reads.next()).await? {
            if let (key, Some(cell)) = guess? {
                bytes += cell.value_bytes();
                guesses.insert(key, cell);
            }
            if bytes > STAGED_BYTES_MAX {
                return None;
            }
        }
        Some(guesses)
    }

    /// Returns `None` if `key` cannot be read, or another driver has locked it.
    async fn guess_key(
        &self,
        request: &TransactionRequest,
        key: &Address,
        deadline: MonoTime,
    ) -> Option<Guess> {
        let target = self.locate_in(request.keyspace(), key.key.clone()).ok()?;
        let record = if target.replicas.is_complete(self.cluster.own()) {
            self.coordinator.own_record(&target).await.ok()?
        } else {
            let arrival = Arrival { at: self.env.mono(), trace: None };
            let get = Get::plain(target, Level::LocalOne, self.cluster.own_dc(), deadline, arrival);
            Some(self.coordinator.read_unsettled(get).await.ok()?.record)
        };
        let stored = || Some(record.as_ref()?.cells().next()?.1.clone());
        // The finish of this driver's previous group is still on its way.
        let cell = match record.as_ref().and_then(Record::lock) {
            Some(lock) => match self.transactions.attempts.status_of(lock, key)? {
                KeyStatus::Written(cell) => Some(cell),
                KeyStatus::Kept(_) => stored(),
                _ => return None,
            },
            None => stored(),
        };
        Some((key.clone(), cell))
    }
}
