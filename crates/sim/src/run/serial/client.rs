//! A client that sends requests for serial or Redis keys to one node, and moves on to another after a failure, or that uses
//! the SDK.

use std::time::Duration;

use atoll_protocol::ids::{DcIndex, Name, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Change, Version};
use atoll_protocol::time::MonoTime;
use atoll_protocol::types::RequestId;
use atoll_protocol::wire::{ClusterView, GetRequest, Reply, Request, SerialRequest};
use bytes::Bytes;

use crate::check::serial::Told;
use crate::clients::sdk::Sdk;
use crate::exec::Exec;
use crate::record::Recorder;
use crate::run::admin::Admin;
use crate::world::World;

/// The share of requests, per 1 000, after which the client switches nodes without a failure.
const MOVES_PER_MILLE: u32 = 100;

pub(super) struct SerialClient {
    pub(super) admin: Admin,
    pub(super) recorder: Recorder,
    pub(super) exec: Exec,
    pub(super) node: usize,
    nodes: usize,
    pub(super) dc: DcIndex,
    pub(super) sdk: Option<Sdk>,
}

pub(super) fn keyspace() -> Name {
    Name::new("serial").expect("a legal name")
}

/// Parses `text` as an integer. Invalid text yields a value that no client writes.
pub(super) fn number(text: &[u8]) -> i64 {
    String::from_utf8_lossy(text).trim().parse().unwrap_or(i64::MIN)
}

impl SerialClient {
    /// Runs `work` with a new client.
    pub(super) fn spawn<F: Future<Output = ()> + Send + 'static>(
        world: &World,
        work: impl FnOnce(Self) -> F,
    ) {
        let dc = world.next_client_dc();
        let Some((mut admin, owner)) = Admin::new(world) else { return };
        let nodes = usize::from(world.plan().shape.nodes());
        let client = Self {
            node: admin.prng.index(nodes),
            admin,
            recorder: world.recorder.clone(),
            exec: world.exec.clone(),
            nodes,
            dc,
            sdk: None,
        };
        world.exec.spawn(owner, "serial", Box::pin(work(client)));
    }

    /// Another client on the same machine, which starts at a random node.
    pub(super) fn sibling(&mut self) -> Self {
        Self {
            node: self.admin.prng.index(self.nodes),
            admin: self.admin.sibling(),
            recorder: self.recorder.clone(),
            exec: self.exec.clone(),
            sdk: None,
            ..*self
        }
    }

    /// An SDK client on the same machine.
    pub(super) fn new_sdk(&self, cluster: ClusterView, members: &[(NodeIndex, DcIndex)]) -> Sdk {
        Sdk::new(self.admin.env.clone(), &self.admin.dial, self.dc, cluster, members)
    }

    /// Sleeps until a random time shortly after `beat`, when all clients send. Returns false at once if the client is more than
    /// `interval` late.
    pub(super) async fn await_beat(&mut self, beat: MonoTime, interval: Duration) -> bool {
        let due = beat.after(Duration::from_micros(1 << self.admin.prng.below(17)));
        if due.after(interval) < self.admin.env.mono() {
            return false;
        }
        self.admin.env.sleep_until(due).await;
        true
    }

    pub(super) fn new_id(&self) -> RequestId {
        RequestId::from_parts(self.admin.env.wall(), self.admin.env.random_u64().into())
    }

    /// A get, or a touch with `ttl`; `None` if it fails.
    pub(super) async fn read(
        &mut self,
        key: &str,
        ttl: Option<Duration>,
    ) -> Option<Option<(Version, Bytes)>> {
        self.read_in(keyspace(), key, ttl).await
    }

    pub(super) async fn read_in(
        &mut self,
        keyspace: Name,
        key: &str,
        ttl: Option<Duration>,
    ) -> Option<Option<(Version, Bytes)>> {
        let get = GetRequest {
            keyspace,
            key: key.to_owned().into(),
            level: Level::LocalQuorum,
            at_least: None,
        };
        let request = match ttl {
            None => Request::Get(get),
            Some(ttl) => Request::Touch(get, ttl),
        };
        let (Reply::Get { cells, .. }, value) = self.ask(&request, Bytes::new()).await? else {
            return None;
        };
        Some(cells.first().map(|cell| (Version(cell.timestamp.0), value)))
    }

    /// Sends `change`, and returns its result; `None` if the node reports that it was not applied.
    pub(super) async fn write(&mut self, key: &str, change: Change, value: Bytes) -> Option<Told> {
        self.write_in(keyspace(), key, change, value).await
    }

    pub(super) async fn write_in(
        &mut self,
        keyspace: Name,
        key: &str,
        change: Change,
        value: Bytes,
    ) -> Option<Told> {
        let request = SerialRequest {
            keyspace,
            key: key.to_owned().into(),
            level: Level::One,
            change,
            trace: None,
        };
        match self.ask(&Request::Serial(request), value).await {
            Some((Reply::Serial(reply), _)) => Some(Told::Outcome(reply.outcome)),
            Some((Reply::Failed(failure), _)) if !failure.may_have_applied() => None,
            _ => Some(Told::Unknown),
        }
    }

    pub(super) async fn ask(&mut self, request: &Request, value: Bytes) -> Option<(Reply, Bytes)> {
        let answer = match &self.sdk {
            Some(sdk) => sdk.run(request, value, None).await,
            None => self.admin.ask(self.node, request, value).await,
        };
        let has_failed = matches!(answer, None | Some((Reply::Failed(_), _)));
        let kind = if matches!(request, Request::Redis(_)) { "Redis" } else { "serial" };
        self.recorder
            .reach(&format!("{kind} request {}", if has_failed { "failed" } else { "decided" }));
        if has_failed || self.admin.prng.per_mille(MOVES_PER_MILLE) {
            self.node = self.admin.prng.index(self.nodes);
        }
        answer
    }
}
