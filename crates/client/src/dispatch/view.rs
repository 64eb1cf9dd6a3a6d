//! The cluster as the routing of one job sees it.

use std::time::Instant;

use atoll_protocol::dispatch::{Condition, Nodes, Preference, Reach};
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::topology::Topology;

use super::{Aim, Job};
use crate::cluster::Snapshot;
use crate::link::Dialer;

pub(super) struct View<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) dialer: &'a Dialer,
    pub(super) job: &'a Job,
    pub(super) now: Instant,
}

impl Nodes for View<'_> {
    fn topology(&self) -> &Topology {
        self.snapshot.topology()
    }

    fn own_dc(&self) -> Option<DcIndex> {
        self.snapshot.own_dc()
    }

    fn replicas(&self, dc: DcIndex) -> &[NodeIndex] {
        self.job.aim.key().map_or(&[], |key| self.snapshot.replicas(key, dc))
    }

    fn knows_keyspace(&self) -> bool {
        self.job.aim.key().is_some_and(|key| self.snapshot.keyspace(key.keyspace).is_some())
    }

    fn reach(&self) -> Reach {
        self.job.aim.reach()
    }

    fn preference(&self) -> Preference {
        match (&self.job.aim, self.dialer.fixed_node()) {
            (Aim::Node(name), _) | (_, Some(name)) => {
                Preference::Only(self.snapshot.peer_by_name(name).map(|(node, _)| node))
            }
            (Aim::Key { keyspace, .. }, None) => {
                Preference::of(&self.job.request, self.job.access(), || {
                    self.snapshot.is_serial(keyspace)
                })
            }
            (Aim::Anyone, None) => Preference::Balanced,
        }
    }

    fn condition(&self, node: NodeIndex) -> Condition {
        self.snapshot.peer(node).map_or(Condition::Down, |peer| peer.condition(self.now))
    }

    fn neighbours(&self) -> Vec<NodeIndex> {
        self.snapshot.neighbours(self.now)
    }

    fn connect(&self, node: NodeIndex) {
        if let Some(peer) = self.snapshot.peer(node) {
            peer.warm(self.dialer);
        }
    }
}
