//! A client of the keyspaces with indexes, which sends each request to another node.

use std::sync::Arc;

use atoll_prng::Prng;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::wire::{CellMeta, Failure, GetRequest, Reply, Request};
use bytes::Bytes;

use super::{Documents, keyspace};
use crate::check::documents::Kind;
use crate::check::fields::Reach;
use crate::check::promise;
use crate::check::transactions::Ending;
use crate::exec::Exec;
use crate::run::epochs::RETRY_DELAY;
use crate::run::recovery::Operator;
use crate::world::World;

/// The share of requests, per 1,000, at `LOCAL_QUORUM` instead of `QUORUM`.
const LOCAL_PER_MILLE: u32 = 300;

pub(super) struct DocumentClient {
    pub(super) operator: Operator,
    pub(super) exec: Exec,
    pub(super) seats: Vec<Seat>,
    pub(super) all: Arc<Documents>,
}

/// A node that clients ask.
#[derive(Clone, Copy)]
pub(super) struct Seat {
    process: usize,
    pub(super) node: NodeIndex,
    pub(super) dc: DcIndex,
}

impl Seat {
    /// The members that run now.
    pub(super) fn all(world: &World) -> Vec<Self> {
        let members = world.members();
        let seats = world.running().into_iter().filter_map(|running| {
            let &(node, dc) = members.get(running.number)?;
            Some(Self { process: running.process.0, node, dc })
        });
        seats.collect()
    }
}

impl DocumentClient {
    pub(super) fn prng(&mut self) -> &mut Prng {
        &mut self.operator.admin.prng
    }

    pub(super) fn now(&self) -> u64 {
        self.exec.now().as_nanos()
    }

    pub(super) async fn pause(&mut self) {
        self.operator.admin.env.sleep(RETRY_DELAY).await;
    }

    pub(super) fn any_seat(&mut self) -> Seat {
        *self.operator.admin.prng.pick(&self.seats).expect("a node runs")
    }

    /// Draws the level of a request to `seat`.
    pub(super) fn draw_level(&mut self, kind: Kind, seat: Seat) -> (Level, Reach) {
        if kind == Kind::Serial || !self.prng().per_mille(LOCAL_PER_MILLE) {
            return (Level::Quorum, Reach::Quorum);
        }
        let is_only_dc = self.seats.iter().all(|other| other.dc == seat.dc);
        (Level::LocalQuorum, if is_only_dc { Reach::Quorum } else { Reach::Local(seat.dc) })
    }

    /// Sends a request once; `None` on a timeout.
    pub(super) async fn ask(
        &mut self,
        seat: Seat,
        request: &Request,
        payload: Bytes,
    ) -> Option<(Reply, Bytes)> {
        let answer = self.operator.admin.ask(seat.process, request, payload).await;
        let step = format!("{request:?} at n{}, answered with {answer:?}", seat.node.0);
        if let Some((Reply::Failed(Failure::Internal { .. }), _)) = answer {
            self.operator.recorder.find(promise::INTERNAL, step.clone());
        }
        self.operator.note(step);
        answer
    }

    /// The context and the values of a key; `None` if the get fails.
    pub(super) async fn get(
        &mut self,
        seat: Seat,
        kind: Kind,
        key: Bytes,
        level: Level,
    ) -> Option<(Bytes, Vec<Bytes>)> {
        let get = Request::Get(GetRequest { keyspace: keyspace(kind), key, level, at_least: None });
        match self.ask(seat, &get, Bytes::new()).await? {
            (Reply::Get { context, cells, .. }, mut payload) => {
                Some((context, take_values(&cells, &mut payload)))
            }
            _ => None,
        }
    }
}

/// Removes the values of `cells` from the start of `payload`.
pub(super) fn take_values(cells: &[CellMeta], payload: &mut Bytes) -> Vec<Bytes> {
    cells.iter().map(|cell| payload.split_to(payload.len().min(cell.length as usize))).collect()
}

/// What is known of a write whose `answer` is no success.
pub(super) fn failure_of(answer: Option<&(Reply, Bytes)>) -> Ending {
    match answer {
        Some((Reply::Failed(failure), _)) if !failure.may_have_applied() => Ending::Refused,
        _ => Ending::Unknown,
    }
}
