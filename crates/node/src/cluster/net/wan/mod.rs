//! Traffic to other datacenters: one [`WanPath`] to each, and what the nodes announce about them.
//!
//! Every frame for a peer passes [`Wan::send`]. It is sent directly within a datacenter.

mod announcements;
mod path;
mod heartbeats;
mod compression;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwapOption;
use atoll_protocol::collections::VecMap;
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::wan::Traffic;
use parking_lot::Mutex;

use super::rpc::LinkId;
use super::{Link, PeerLink, SendFailure};
use crate::runtime::env::Env;
use crate::runtime::per_node::PerNode;
use crate::runtime::tasks::Tasks;
use announcements::Announcements;
pub(crate) use announcements::{HeardBy, OutageBacklog, silence_digest};
use path::WanPath;

/// The state of this node's traffic to all other datacenters.
pub(crate) struct Wan {
    env: Env,
    paths: Mutex<VecMap<DcIndex, Arc<WanPath>>>,
    /// The path to each peer in another datacenter.
    by_peer: PerNode<ArcSwapOption<WanPath>>,
    /// Whether `by_peer` has ever had a path. In a single datacenter, this saves several lookups per request.
    has_remote_peers: AtomicBool,
    pub(crate) announcements: Announcements,
}

impl Wan {
    pub(super) fn new(env: Env) -> Self {
        Self {
            env,
            paths: Mutex::default(),
            by_peer: PerNode::of_defaults(0),
            has_remote_peers: AtomicBool::new(false),
            announcements: Announcements::default(),
        }
    }

    /// The path to a remote datacenter.
    pub(crate) fn path(&self, dc: DcIndex) -> Arc<WanPath> {
        self.paths
            .lock()
            .entry(dc)
            .or_insert_with(|| Arc::new(WanPath::new(self.env.clone())))
            .clone()
    }

    /// The path to `peer`, if it is in another datacenter.
    pub(crate) fn path_to(&self, peer: NodeIndex) -> Option<Arc<WanPath>> {
        self.slot(peer)?.load_full()
    }

    fn slot(&self, peer: NodeIndex) -> Option<&ArcSwapOption<WanPath>> {
        self.has_remote_peers.load(Ordering::Acquire).then(|| &self.by_peer[peer])
    }

    /// Registers a new connection, which leads to `remote_dc` or stays in this datacenter.
    pub(super) fn attach(
        &self,
        tasks: &Tasks,
        link: &PeerLink,
        remote_dc: Option<DcIndex>,
    ) -> Option<Arc<WanPath>> {
        let path = remote_dc.map(|dc| self.path(dc));
        self.has_remote_peers.fetch_or(path.is_some(), Ordering::AcqRel);
        self.by_peer[link.peer].store(path.clone());
        path.inspect(|path| path.attach(tasks, link))
    }

    /// Sends or queues a frame on a connection to `peer`.
    pub(crate) fn send(
        &self,
        peer: NodeIndex,
        id: LinkId,
        link: &dyn Link,
        frame: Frame,
        traffic: Traffic,
    ) -> Result<(), SendFailure> {
        let Some(slot) = self.slot(peer) else { return link.send(frame) };
        match &*slot.load() {
            Some(path) => path.send(id, link, frame, traffic),
            None => link.send(frame),
        }
    }
}
