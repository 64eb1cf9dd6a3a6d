//! Epochs: the versions of the topology. How the cluster decides on the next one, and how all nodes learn of it.
//!
//! ```text
//! atoll topology add … ─▶ any node ─▶ decide.rs: asks the voters (protocol::ballot) ─▶ stored, published
//!                                          ▲ vote.rs answers, durably                      │
//!                follow.rs: fetches what is newer ◀── every notice says the sender's epoch ┘
//! ```
//!
//! 1. Epoch 1 comes from the topology file and lists no data directories. Once all its voters run a release that supports epochs,
//!    they agree on epoch 2, which records the directories ([`follow`]).
//! 2. Any node may propose a change. Requests never wait for the voters: without them the cluster serves, and does not change.
//! 3. A node that learns of a later epoch fetches the topology from the sender, even if the sender is not in its own topology
//!    ([`handshake`]).
//!
//! Invariants
//! - A topology is stored before it is published, and a vote before it is sent.
//! - While a node runs, a node index never changes its meaning.
//! - A node votes only while it serves reads, because an emptied data directory may have lost earlier votes.

mod candidates;
mod closing;
mod decide;
mod follow;
mod force;
mod founding;
mod handshake;
mod history;
mod tables;
mod unapplied;
mod vote;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{Epoch, Name, NodeIndex};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::Hello;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::cluster::state::View;
use crate::deps::Deps;
use crate::healing::data_dir::Directory;
use crate::store::meta::MetaError;

use follow::Follower;
use tables::TableKeeper;

pub(crate) use candidates::MayVote;
pub use decide::ChangeError;
pub(crate) use decide::Source;

/// The condition message of a node that was removed from the cluster.
const REMOVED: &str = "this node was removed from the cluster: stop it. To have it back, empty its data directory, set `join = true`, \
                       and add it again";

/// The removal message for a node whose data directory has never served as a replica.
const REINSTALLED: &str = "this node was removed from the cluster, and serves nothing. Stop it, or add it again with `atoll topology add`";

/// The exit message of a node that was added again under a new index.
const ADDED_AGAIN: &str = "this node was added to the cluster again. The cluster's topology is now stored in the data directory: start \
                           the node again";

/// The exit message of a node whose index and links came from a different topology file than the cluster was founded with.
const RENUMBERED: &str = "the topology file lists other nodes than the cluster was founded with. The cluster's topology is now stored \
                          in the data directory: start the node again";

/// One node's state for proposing, voting on and fetching new topology versions (epochs). Cheap to clone.
#[derive(Clone)]
pub struct Epochs {
    inner: Arc<Inner>,
}

struct Inner {
    deps: Deps,
    directory: Directory,
    /// Held while a vote is read, answered and stored.
    voting: tokio::sync::Mutex<()>,
    /// Held during an attempt, so that the Paxos proposals of this node do not preempt each other. Safety does not depend on it.
    proposing: tokio::sync::Mutex<()>,
    /// The digests of recent epochs.
    history: Mutex<VecMap<Epoch, u64>>,
    /// A node that had a later epoch than this one, and that epoch.
    ahead: Mutex<Option<(NodeIndex, Epoch)>>,
    heard: Notify,
    /// The last decided epoch that this node failed to apply.
    unapplied: AtomicU64,
    /// The topology's era, which changes when voters are replaced by force, and when this node first saw that era.
    era: Mutex<(u64, MonoTime)>,
    /// The handshake message that each peer sent on its most recently accepted link.
    hellos: Mutex<VecMap<NodeIndex, Hello>>,
    /// When each incompatible peer was last refused.
    refused: Mutex<VecMap<(ConditionKind, Name), MonoTime>>,
}

impl Epochs {
    /// Creates the state, and starts the worker that fetches newer topologies.
    pub fn start(deps: &Deps, directory: Directory) -> Self {
        let inner = Inner {
            deps: deps.clone(),
            directory,
            voting: tokio::sync::Mutex::default(),
            proposing: tokio::sync::Mutex::default(),
            history: Mutex::default(),
            ahead: Mutex::default(),
            hellos: Mutex::default(),
            refused: Mutex::default(),
            heard: Notify::new(),
            unapplied: AtomicU64::default(),
            era: Mutex::new((deps.cluster.view().topology.epoch().era(), deps.env.mono())),
        };
        let this = Self { inner: Arc::new(inner) };
        deps.workers.start(&deps.tasks, "topology", Follower::new(this.clone()));
        deps.workers.start(&deps.tasks, "placement-tables", TableKeeper::new(this.clone()));
        this
    }

    /// Records that `node` has `epoch`, which is newer than the local epoch.
    pub fn hear_of_later(&self, node: NodeIndex, epoch: Epoch) {
        *self.inner.ahead.lock() = Some((node, epoch));
        self.inner.heard.notify_one();
    }

    /// Stores and publishes `topology`, unless there is a later one.
    async fn install(&self, topology: Topology) -> Result<Arc<View>, MetaError> {
        let Deps { env, cluster, meta, .. } = &self.inner.deps;
        let (epoch, to) = (topology.epoch(), cluster.clone());
        let current = cluster.view();
        if topology.ancestry().conflicts_with(current.topology.ancestry()) {
            return Ok(current);
        }
        let is_renumbered = renumbers(&current.topology, &topology);
        let named = current.node_name(cluster.own()).and_then(|own| topology.node_by_name(own));
        let is_added_again = named.is_some_and(|(index, _)| index != cluster.own());
        let may_return = self.inner.directory.is_unused()
            && named.is_some_and(|(index, _)| topology.may_return_as(cluster.own(), index));
        if is_renumbered || (is_added_again && may_return) {
            let meta = meta.clone();
            env.blocking(move || meta.store_topology(&topology)).await?;
            env.exit(if is_renumbered { RENUMBERED } else { ADDED_AGAIN });
        }
        if is_added_again || topology.member(cluster.own()).is_placeholder() {
            // Do not store this topology: the next start could then serve the removed node's data as a new member.
            cluster.note_foreign(epoch);
            self.report_removal();
            return Ok(current);
        }
        let (epochs, before) = (self.clone(), current.clone());
        let store = move || {
            epochs.remember(&topology);
            (topology.changed_parts(&current.topology).join(", "), to.change_topology(topology))
        };
        let (changed, stored) = env.blocking(store).await;
        let view = stored.inspect_err(|error| self.report_unapplied(epoch, error))?;
        self.clear_unapplied();
        // The voters may have decided a name that this node created before it learned of cluster version 8.
        for created in before.gossiped.iter() {
            let has_name = |view: &View| {
                view.keyspaces.by_name(&created.name).is_some_and(|known| known.id == created.id)
            };
            if has_name(&before) && !has_name(&view) {
                self.inner.deps.conditions.raise_defined_twice(created);
            }
        }
        if view.topology.epoch() == epoch {
            tracing::info!(%epoch, changed, "cluster state updated");
        }
        if !view.topology.has(cluster.own()) {
            self.report_removal();
        }
        Ok(view)
    }

    /// Checks whether a peer closed its connection because this node was removed from the cluster.
    pub fn hear_of_close(&self, reason: &str) {
        if self.inner.deps.cluster.hear_of_removal(reason) {
            self.report_removal();
        }
    }

    fn report_removal(&self) {
        let detail = if self.inner.directory.is_unused() { REINSTALLED } else { REMOVED };
        self.inner.deps.conditions.raise(ConditionKind::Removed, "", detail);
    }
}

/// Whether `own` is from a topology file whose node indices mean other nodes in `later`.
fn renumbers(own: &Topology, later: &Topology) -> bool {
    let [before, after] =
        [own, later].map(|topology| topology.nodes().iter().map(|node| (&node.name, node.dc)));
    own.epoch() == Epoch(1)
        && later.epoch() > own.epoch()
        && !before.eq(after.take(own.nodes().len()))
}
