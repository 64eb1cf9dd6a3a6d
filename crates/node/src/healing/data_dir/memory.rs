//! Persistent peer state: the last known data directory  of every other node.
//!
//! Invariant: the verdict on a peer's directory is sent only after the resulting state is on disk. The exception is a full disk:
//! the state is then kept in memory, and stored with the next update.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::directory::{Memory, Opinion, Origin, Remembered, ServingState, Verdict};
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::topology::DirectoryVersion;
use atoll_protocol::wire::{Features, Introduction};
use parking_lot::Mutex;

use super::Directory;
use super::group_commit::GroupCommit;
use crate::cluster::net::PeerLink;
use crate::cluster::state::Cluster;
use crate::deps::Deps;
use crate::runtime::per_node::PerNode;
use crate::store::meta::{KnownNode, MetaError, OwnDirectory};

/// The known data directory of each peer, by node index.
pub(super) struct Others {
    cluster: Arc<Cluster>,
    nodes: PerNode<Mutex<Other>>,
    /// Serializes the checks of each peer's directory. A dead process and its successor may be checked concurrently, and the
    /// later check must see the result of the earlier one.
    judging: PerNode<tokio::sync::Mutex<()>>,
    commits: GroupCommit<(Name, KnownNode)>,
}

struct Other {
    /// The peer's name; `None` in the entry for this node itself.
    name: Option<Name>,
    known: KnownNode,
    /// The peer's verdict on this node's directory.
    opinion: Opinion,
    /// `Used` once the peer has accepted this process's directory. It may lose its metadata later, and would then take a new
    /// directory for a wiped one.
    origin: Origin,
    /// Whether the peer answers reads.
    standing: ServingState,
    /// Whether the peer has registered this process's directory, replacing any earlier one.
    has_met: bool,
    /// The boot ID of the last process checked. Kept separately because a directory is not recorded during its refill.
    judged: Option<u64>,
}

impl Directory {
    /// The data directories of all nodes, as far as they are known.
    pub fn directories(&self) -> Vec<(NodeIndex, DirectoryVersion)> {
        let own = (self.inner.deps.cluster.own(), self.own());
        self.inner.others.directories().into_iter().chain([own]).collect()
    }

    /// This node's data directory.
    pub fn own(&self) -> DirectoryVersion {
        let OwnDirectory { id, generation, .. } = self.inner.own.lock().directory;
        DirectoryVersion { id, generation }
    }

    /// Whether `node`, which may be this one, serves reads according to its last report.
    pub fn serves(&self, node: NodeIndex) -> bool {
        let deps = &self.inner.deps;
        let standing = if node == deps.cluster.own() {
            deps.replica.standing()
        } else {
            self.inner.others.standing(node)
        };
        standing == ServingState::Serving
    }
}

impl Others {
    /// Initializes the state of each node in the topology from `stored`.
    pub(super) fn new(cluster: &Arc<Cluster>, mut stored: BTreeMap<Name, KnownNode>) -> Self {
        stored.retain(|name, _| cluster.view().topology.node_by_name(name).is_some());
        let (nodes, of) = (cluster.view().topology.nodes().len(), cluster.clone());
        let other = move |index| {
            let view = of.view();
            let name = view.node_name(index).filter(|_| index != of.own()).cloned();
            let known = name.as_ref().and_then(|name| stored.get(name)).copied();
            Mutex::new(Other {
                name,
                known: known
                    .unwrap_or(KnownNode { directory: None, features: Features::default() }),
                opinion: Opinion::Expected,
                origin: Origin::Blank,
                standing: ServingState::Serving,
                has_met: false,
                judged: None,
            })
        };
        let judging = PerNode::new(nodes, |_| tokio::sync::Mutex::default());
        Self {
            cluster: cluster.clone(),
            nodes: PerNode::new(nodes, other),
            judging,
            commits: GroupCommit::new(),
        }
    }

    /// Each peer's verdict on this node's directory.
    pub(super) fn opinions(&self) -> Vec<(NodeIndex, Opinion)> {
        self.others().map(|(index, other)| (index, other.lock().opinion)).collect()
    }

    /// The last reported serving state of `node`.
    pub(super) fn standing(&self, node: NodeIndex) -> ServingState {
        self.nodes[node].lock().standing
    }

    /// Whether every peer that can coordinate puts or touches has registered this process's directory.
    pub(super) fn have_met(&self) -> bool {
        self.unmet().is_empty()
    }

    /// The nodes that [`have_met`](Self::have_met) waits for.
    pub(super) fn unmet(&self) -> Vec<NodeIndex> {
        let (topology, own) = (&self.cluster.view().topology, self.cluster.own());
        let others = topology.node_indices().filter(|node| {
            *node != own && topology.is_participant(*node) && !topology.is_lost(*node)
        });
        others.filter(|node| !self.nodes[*node].lock().has_met).collect()
    }

    /// Records the serving state of `from`, and its verdict on this node's data directory.
    pub(super) fn take_opinion(&self, from: NodeIndex, opinion: Opinion, standing: ServingState) {
        let mut other = self.nodes[from].lock();
        other.opinion = opinion;
        other.standing = standing;
        other.has_met = matches!(opinion, Opinion::Said(_));
        if matches!(opinion, Opinion::Said(Verdict::Confirmed | Verdict::Unknown)) {
            other.origin = Origin::Used;
        }
    }

    /// The origin to present to `node`, while some peer has not accepted this node's new directory.
    pub(super) fn origin_for(&self, node: NodeIndex) -> Origin {
        self.nodes[node].lock().origin
    }

    /// Forgets the peers' verdicts on this node's data directory, before they are asked again.
    pub(super) fn expect_opinions(&self) {
        self.others().for_each(|(_, other)| other.lock().opinion = Opinion::Expected);
    }

    /// The last known data directory of each peer.
    pub(super) fn directories(&self) -> Vec<(NodeIndex, DirectoryVersion)> {
        let directory = |(node, other): (NodeIndex, &Mutex<Other>)| {
            let Remembered { generation, progress } = other.lock().known.directory?;
            Some((node, DirectoryVersion { id: progress?.directory, generation }))
        };
        self.others().filter_map(directory).collect()
    }

    async fn persist(&self, deps: &Deps, entry: (Name, KnownNode)) {
        let meta = deps.meta.clone();
        let write = |group: Vec<(Name, KnownNode)>| async move {
            store(deps, deps.env.blocking(move || meta.store_known_nodes(&group)).await);
        };
        self.commits.commit(entry, write).await;
    }

    /// Checks the directory that `from` presents against the stored state, and persists the new state.
    pub(super) async fn judge(
        &self,
        deps: &Deps,
        memory: Memory,
        from: &PeerLink,
        theirs: Introduction,
    ) -> Verdict {
        let _alone = self.judging[from.peer].lock().await;
        let other = &self.nodes[from.peer];
        let presented = theirs.directory;
        let boot = presented.progress.boot;
        let is_of_last = other.lock().judged == Some(boot);
        if from.link.is_closed() || (deps.peers.has_judged_later(from) && !is_of_last) {
            // The peer process that sent this is dead, even if its connection still looks open. Do not record its state, because
            // that would make the directory of the process that replaced it look outdated.
            return Verdict::Rival;
        }
        let (name, before) = {
            let other = other.lock();
            let mut known = other.known;
            if let Some(Remembered { progress: Some(progress), .. }) = &mut known.directory
                && progress.boot != presented.progress.boot
            {
                progress.sequence = progress.sequence.max(deps.peers.sequence_of(from.peer));
            }
            (other.name.clone(), known)
        };
        let (verdict, remembered) = Remembered::judge(before.directory, memory, &presented);
        let mut known = KnownNode { directory: Some(remembered), features: theirs.features };
        if before.directory.is_some_and(|before| before.is_of_process_of(&remembered)) {
            // The peer has not restarted, so keep the stored entry. `flush` persists its progress periodically.
            known.directory = before.directory;
        }
        if let Some(name) = name
            && known != before
        {
            self.persist(deps, (name, known)).await;
        }
        deps.peers.reset_sequence(from, presented.progress.sequence);
        let mut other = other.lock();
        other.known = known;
        (other.standing, other.judged) = (presented.standing, Some(boot));
        verdict
    }

    /// Persists the peers' sequence numbers that have advanced. Blocks on disk.
    pub(super) fn flush(&self, deps: &Deps) {
        let mut updates = Vec::new();
        for (index, other) in self.others() {
            let mut other = other.lock();
            let sequence = deps.peers.sequence_of(index);
            let Some(directory) = &mut other.known.directory else { continue };
            let Some(boot) = directory.progress.map(|progress| progress.boot) else { continue };
            if directory.note_sequence(boot, sequence)
                && let Some(name) = other.name.clone()
            {
                updates.push((name, other.known));
            }
        }
        if !updates.is_empty() {
            store(deps, deps.meta.store_known_nodes(&updates));
        }
    }

    fn others(&self) -> impl Iterator<Item = (NodeIndex, &Mutex<Other>)> {
        let (nodes, own) = (self.cluster.view().topology.node_indices(), self.cluster.own());
        nodes.filter(move |node| *node != own).map(|node| (node, &self.nodes[node]))
    }
}

/// Handles the result of a metadata write. After a full disk, the state is stored with the next update. Any other failure stops
/// the node.
fn store(deps: &Deps, stored: Result<(), MetaError>) {
    match stored {
        Ok(()) => {}
        Err(error) if error.is_full() => {
            tracing::debug!(%error, "what is remembered of other nodes is not stored yet");
        }
        Err(error) => deps.env.exit(&format!("cannot store what is remembered of nodes: {error}")),
    }
}
