//! Three datacenters of one node each, and a client that sends them one request at a time.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::wire::{Reply, Request};
use bytes::Bytes;
use parking_lot::Mutex;

use crate::check::sums::COUNTED;
use crate::exec::{Owner, ProcessId};
use crate::net::{Effect, FaultId, Impairment};
use crate::run::admin::Admin;
use crate::run::drills::steps::require;
use crate::run::epochs::RETRY_DELAY;
use crate::run::merged::{Query, create, stored};
use crate::run::visitor::PATIENCE;
use crate::world::World;

/// The founders. A partition separates the first one from the others.
pub(super) const NODES: [usize; 3] = [LEFT, RIGHT, 2];
pub(super) const LEFT: usize = 0;
pub(super) const RIGHT: usize = 1;

pub(super) struct Regions<'a> {
    pub(super) world: &'a mut World,
    pub(super) keyspace: KeyspaceId,
    /// The node in the client's datacenter.
    pub(super) nearest: usize,
    admin: Admin,
    owner: Owner,
}

impl<'a> Regions<'a> {
    pub(super) fn new(world: &'a mut World) -> Option<Self> {
        let keyspace: KeyspaceId = create(world)?;
        let nearest = usize::from(world.next_client_dc().0);
        let (admin, owner) = Admin::new(world)?;
        let mut regions = Self { world, keyspace, nearest, admin, owner };
        regions.reconnect()?;
        Some(regions)
    }

    /// Sends a request on a new connection, and repeats it while it fails temporarily without an effect.
    pub(super) fn ask(
        &mut self,
        node: usize,
        request: Request,
        payload: Bytes,
    ) -> Option<(Reply, Bytes)> {
        let result: Arc<Mutex<Option<(Reply, Bytes)>>> = Arc::default();
        let (mut admin, shared) = (self.admin.sibling(), result.clone());
        let detail = format!("node {node} does not carry out {request:?}");
        let work = async move {
            loop {
                match admin.ask(node, &request, payload.clone()).await {
                    Some((Reply::Failed(failure), _))
                        if failure.is_retryable() && !failure.may_have_applied() => {}
                    answer => {
                        *shared.lock() = answer;
                        return;
                    }
                }
                admin.env.sleep(RETRY_DELAY).await;
            }
        };
        self.world.exec.spawn(self.owner, "admin", Box::pin(work));
        require(self.world, "I13 liveness", &detail, |world| {
            world.run_until(world.exec.now().after(PATIENCE), |_| result.lock().is_some())
        })?;
        result.lock().take()
    }

    /// Runs a query that must succeed.
    pub(super) fn run(
        &mut self,
        node: usize,
        key: &str,
        level: Level,
        query: &Query,
    ) -> Option<i64> {
        let (request, payload) = query.encode(key, level);
        let (reply, payload) = self.ask(node, request, payload)?;
        let number: Option<i64> = query.decode(&reply, &payload);
        let detail = format!("{key}: {query:?} gives {reply:?} {payload:?}");
        require(self.world, COUNTED, &detail, |_| number.is_some())?;
        number
    }

    /// Runs Redis commands, whatever they return.
    pub(super) fn write(
        &mut self,
        node: usize,
        key: &str,
        level: Level,
        commands: &str,
    ) -> Option<()> {
        self.run(node, key, level, &Query::Commands(format!("exists; {commands}"))).map(drop)
    }

    /// Requires that `query` returns `expected` at `ALL`.
    pub(super) fn check(
        &mut self,
        invariant: &'static str,
        key: &str,
        query: &Query,
        expected: i64,
    ) -> Option<()> {
        let found = self.run(RIGHT, key, Level::All, query)?;
        require(self.world, invariant, &format!("{key} is {found}, not {expected}"), |_| {
            found == expected
        })
    }

    /// The stored record with the latest write. Other replicas and former owners may have older ones.
    pub(super) fn newest_copy(&self, key: &str) -> Option<Record> {
        let copies = self.world.recorder.copies(&stored(self.keyspace, key));
        copies.into_iter().map(|(_, copy)| copy).max_by_key(Record::timestamp_max)
    }

    pub(super) fn wait(&mut self, span: Duration) {
        let end = self.world.exec.now().after(span);
        self.world.run_until(end, |_| false);
    }

    pub(super) fn partition(&self) {
        let (left, right): (Vec<ProcessId>, Vec<ProcessId>) =
            NODES.into_iter().map(ProcessId).partition(|node| node.0 == LEFT);
        for (id, from, to) in [(0, left.clone(), right.clone()), (1, right, left)] {
            self.world.net.set(FaultId(id), Impairment { from, to, effect: Effect::Cut });
        }
    }

    /// Ends any partition, and waits until every node reaches all replicas.
    pub(super) fn reconnect(&mut self) -> Option<()> {
        self.world.net.heal();
        require(self.world, "I13 liveness", "the nodes do not reconnect", |world| {
            world.run_until(world.exec.now().after(PATIENCE), World::is_connected)
        })?;
        for node in NODES {
            self.run(node, "missing", Level::All, &Query::Get(None))?;
        }
        Some(())
    }
}
