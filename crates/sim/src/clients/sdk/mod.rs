//! The SDK in the simulator: `protocol::dispatch` with the default profile, on simulated connections.
//!
//! It keeps the founding topology. After a move its requests are forwarded, like those of a client with an outdated view.

mod run;
mod peer;
mod connection;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_node::runtime::env::Env;
use atoll_protocol::dispatch::{Access, Condition, Nodes, Preference, Reach, RetryBudget};
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::token::{Partition, Token};
use atoll_protocol::topology::{Placement, Right, Topology};
use atoll_protocol::wire::{ClusterView, Reply, Request};
use bytes::Bytes;

use crate::exec::ProcessId;
use crate::net::Dial;
use peer::Peer;
use run::Run;

/// The default deadline of the SDK.
pub(crate) const DEADLINE: Duration = Duration::from_secs(1);

/// The SDK's default delay before it hedges a request, which is also its timeout for connecting.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(250);

/// The SDK's default number of attempts per request.
const ATTEMPTS_MAX: u32 = 3;

/// The SDK's default retry budget.
const BUDGET_PERCENT: u32 = 10;

/// One client.
pub(crate) struct Sdk {
    env: Env,
    dc: DcIndex,
    cluster: ClusterView,
    placement: Placement,
    peers: BTreeMap<NodeIndex, Arc<Peer>>,
    budget: RetryBudget,
}

/// The client's view of the cluster, used to route one request.
struct View<'a> {
    sdk: &'a Sdk,
    keyspace: &'a Keyspace,
    partition: Partition,
    access: Access,
    reach: Reach,
    preference: Preference,
}

impl Sdk {
    /// A client in `dc`. `members` are the nodes in the order of their processes.
    pub(crate) fn new(
        env: Env,
        dial: &Arc<dyn Dial>,
        dc: DcIndex,
        cluster: ClusterView,
        members: &[(NodeIndex, DcIndex)],
    ) -> Self {
        let peers = members
            .iter()
            .enumerate()
            .map(|(process, (node, _))| {
                (*node, Peer::new(env.clone(), dial.clone(), ProcessId(process)))
            })
            .collect();
        let placement =
            Placement::compute(&cluster.topology, cluster.keyspaces.pairs(&cluster.topology));
        Self { env, dc, cluster, placement, peers, budget: RetryBudget::new(BUDGET_PERCENT) }
    }

    /// Sends a request to the best node. If `only` is set, all attempts go to that node, as with a gateway. Returns `None` if the
    /// last attempt got no reply.
    pub(crate) async fn run(
        &self,
        request: &Request,
        payload: Bytes,
        only: Option<NodeIndex>,
    ) -> Option<(Reply, Bytes)> {
        Run::new(self.view(request, only), request, payload).attempts().await
    }

    fn view(&self, request: &Request, only: Option<NodeIndex>) -> View<'_> {
        let (name, key, level, access) = match request {
            Request::Get(get) => (&get.keyspace, &get.key, get.level, Access::Read),
            Request::Touch(get, _) => (&get.keyspace, &get.key, get.level, Access::Write),
            Request::Put(put) => (&put.keyspace, &put.key, put.level, Access::Write),
            Request::Serial(change) => (&change.keyspace, &change.key, change.level, Access::Write),
            Request::Redis(redis) => {
                let access = if redis.right == Right::Read { Access::Read } else { Access::Write };
                (&redis.keyspace, &redis.key, redis.level.unwrap_or(Level::LocalQuorum), access)
            }
            other => unreachable!("{other:?} has no key"),
        };
        let keyspace = self.cluster.keyspaces.by_name(name).expect("keyspaces are created first");
        let preference = match only {
            Some(_) => Preference::Only(only),
            None => Preference::of(request, access, || keyspace.id.is_serial()),
        };
        let partition =
            self.cluster.topology.partitions().partition_of(Token::of(keyspace.id, key));
        View { sdk: self, keyspace, partition, access, reach: Reach::of(level), preference }
    }
}

impl Nodes for View<'_> {
    fn topology(&self) -> &Topology {
        &self.sdk.cluster.topology
    }

    fn own_dc(&self) -> Option<DcIndex> {
        Some(self.sdk.dc)
    }

    fn replicas(&self, dc: DcIndex) -> &[NodeIndex] {
        let factor = self.keyspace.replicas_in(self.topology(), dc);
        self.sdk.placement.replicas(self.partition, dc, factor).unwrap_or_default()
    }

    fn knows_keyspace(&self) -> bool {
        true
    }

    fn reach(&self) -> Reach {
        self.reach
    }

    fn preference(&self) -> Preference {
        self.preference
    }

    fn condition(&self, node: NodeIndex) -> Condition {
        self.sdk.peers.get(&node).map_or(Condition::Down, |peer| peer.condition())
    }

    fn connect(&self, node: NodeIndex) {
        self.sdk.peers.get(&node).into_iter().for_each(Peer::connect);
    }
}
