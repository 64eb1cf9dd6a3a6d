//! Deprecated methods, kept for compatibility. Lints reject their use in this workspace.
//! The released module paths and type names are in `src/compat.rs` of the program.

use atoll_protocol::change::Rejection;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Edit;
use atoll_protocol::wan::Traffic;
use atoll_protocol::wire::{Activity, Feature, Features, PeerReply, PeerRequest};
use bytes::Bytes;

use crate::cluster::features::Party;
use crate::cluster::net::{Answered, CallError, PeerLink, Peers};
use crate::cluster::state::Cluster;
use crate::control::changes::Changes;
use crate::healing::data_dir::Directory;
use crate::healing::handoff::Handoff;
use crate::runtime::disk::DiskSpace;
use crate::store::replica::StoredKey;
use crate::telemetry::counters::{Counter, Counters};

impl Peers {
    /// The released name of [`Self::query`].
    #[deprecated(note = "renamed to `query`")]
    pub async fn told<T>(
        &self,
        to: NodeIndex,
        request: &PeerRequest,
        deadline: MonoTime,
        read: impl FnOnce(PeerReply) -> Option<T>,
    ) -> Result<T, String> {
        self.invoke(to, request, deadline).read(read).await
    }

    /// Sends `request`, and converts the reply with `read`.
    #[deprecated]
    pub async fn query<T>(
        &self,
        to: NodeIndex,
        request: &PeerRequest,
        deadline: MonoTime,
        read: impl FnOnce(PeerReply) -> Option<T>,
    ) -> Result<T, String> {
        self.invoke(to, request, deadline).read(read).await
    }

    /// Sends a request, and waits for the reply.
    #[deprecated]
    pub async fn call(
        &self,
        to: NodeIndex,
        request: &PeerRequest,
        payload: Bytes,
        deadline: MonoTime,
    ) -> Result<(PeerReply, Bytes), CallError> {
        self.invoke(to, request, deadline).payload(payload).await
    }

    /// Makes a call that belongs to a request planned in epoch `planned`.
    #[deprecated]
    pub async fn call_planned(
        &self,
        (to, planned): (NodeIndex, Epoch),
        request: &PeerRequest,
        payload: Bytes,
        deadline: MonoTime,
    ) -> Result<(PeerReply, Bytes), CallError> {
        self.invoke(to, request, deadline).planned(planned).payload(payload).await
    }

    /// Makes a call, and also returns the number of bytes transferred.
    #[deprecated]
    pub async fn call_counted(
        &self,
        to: NodeIndex,
        request: &PeerRequest,
        payload: Bytes,
        deadline: MonoTime,
    ) -> Result<Answered, CallError> {
        self.invoke(to, request, deadline).payload(payload).in_full().await
    }

    /// Makes a call on a specific link.
    #[deprecated]
    pub async fn ask_on(
        &self,
        to: &PeerLink,
        request: &PeerRequest,
        deadline: MonoTime,
    ) -> Result<Answered, CallError> {
        self.invoke(to.peer, request, deadline).on(to).traffic(Traffic::CONTROL).in_full().await
    }
}

impl Cluster {
    /// Whether every node supports `feature`.
    #[deprecated]
    pub fn all_know(&self, feature: Feature) -> bool {
        self.features.common().has(feature)
    }

    /// Records the features that every node supports.
    #[deprecated]
    pub fn set_common(&self, common: Features) {
        self.features.set_common(common);
    }
}

impl Directory {
    /// Whether `feature` can be used with `node`.
    #[deprecated]
    pub fn knows(&self, node: NodeIndex, feature: Feature) -> bool {
        self.deps().peers.supports(Party::Node(node), feature).is_yes()
    }

    /// The features of each peer whose features are known.
    #[deprecated]
    pub fn known_features(&self) -> Vec<(NodeIndex, Features)> {
        self.deps().cluster.features.known()
    }

    /// The nodes that may not support `feature`, except those that are lost, or that `edits` remove or declare lost.
    #[deprecated]
    pub fn lacking(&self, feature: Feature, edits: &[Edit]) -> Vec<NodeIndex> {
        self.deps().cluster.features.lacking(feature, edits)
    }

    /// Whether the features of `node` are known.
    #[deprecated]
    pub fn is_known(&self, node: NodeIndex) -> bool {
        let cluster = &self.deps().cluster;
        node == cluster.own() || cluster.features.known().iter().any(|(known, _)| *known == node)
    }
}

impl Changes {
    /// Checks that all nodes support `feature`, except those that `edits` remove or declare lost.
    #[deprecated]
    pub fn require(&self, feature: Feature, edits: &[Edit]) -> Result<(), Rejection> {
        Ok(self.deps.cluster.features.require(feature, edits)?)
    }
}

impl Handoff {
    /// The released name of [`Self::schedule_repair`].
    #[deprecated(note = "renamed to `schedule_repair`")]
    pub fn owe(&self, target: NodeIndex, key: &StoredKey) {
        self.schedule_repair(target, key);
    }
}

impl DiskSpace {
    /// The released name of [`Self::from_activity`].
    #[deprecated(note = "renamed to `from_activity`")]
    pub fn told(activity: &Activity) -> Option<Self> {
        Self::from_activity(activity)
    }
}

impl Counters {
    /// The released name of [`Self::from_activity`].
    #[deprecated(note = "renamed to `from_activity`")]
    pub fn told(activity: &Activity, counter: Counter) -> Option<u64> {
        Self::from_activity(activity, counter)
    }
}
