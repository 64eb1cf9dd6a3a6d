//! Closes new keyspaces to clients without a grant, in a cluster whose topology file has no `default_access`.
//!
//! The first topology of such a file is open, because an emptied founder must compute the same one as earlier releases. The switch
//! is an ordinary edit, which the proposer adds, so no voter's result depends on its own file.
//!
//! 1. A new cluster switches in its first decision, for all keyspaces. Until then its nodes hide every keyspace from clients.
//! 2. An upgraded cluster switches when version 8 is finalized, and its keyspaces keep their access.
//!
//! Invariant: the switch takes no access from a client.

use std::collections::BTreeSet;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::topology::{ClusterVersion, DefaultAccess, Edit, SectionEdit, Topology};

use super::Epochs;
use crate::cluster::state::View;
use crate::deps::Closing;
use crate::mutants::{Mutant, seeded_bug};

impl Epochs {
    /// Whether `topology` is the first one of a new cluster, whose first decision closes all keyspaces.
    pub(crate) fn starts_closed(&self, topology: &Topology) -> bool {
        self.inner.deps.closing == Closing::AtFounding
            && !topology.has_known_voters()
            && self.is_founding(topology)
            && self.founding_version() >= ClusterVersion::V8
            && !seeded_bug(Mutant::NewClusterStartsOpen)
    }

    /// The edit that closes a new cluster. It must precede all others, which would record the open access of their keyspaces.
    pub(super) fn closing_at_founding(&self, topology: &Topology) -> Option<Edit> {
        self.starts_closed(topology).then(|| close_all_but(BTreeSet::new()))
    }

    /// The edit that closes new keyspaces when `version` is finalized. `view` must have the definitions of all nodes.
    pub(crate) fn closing_at_finalization(
        &self,
        view: &View,
        version: ClusterVersion,
    ) -> Option<Edit> {
        let is_due = self.inner.deps.closing != Closing::Never
            && view.topology.default_access() == DefaultAccess::Open
            && view.topology.cluster_version() < ClusterVersion::V8
            && version >= ClusterVersion::V8;
        let existing = view.keyspaces.iter().map(|keyspace| keyspace.id);
        let existing = existing.filter(|_| !seeded_bug(Mutant::FinalizationClosesExisting));
        is_due.then(|| close_all_but(existing.collect()))
    }
}

fn close_all_but(existing: BTreeSet<KeyspaceId>) -> Edit {
    SectionEdit::DefaultAccess { access: DefaultAccess::Closed, existing }.to_edit()
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::{DEFAULT_KEYSPACE_ID, Epoch, NodeIndex};
    use atoll_protocol::wire::Hello;
    use tempfile::TempDir;

    use super::*;
    use crate::deps::Deps;
    use crate::deps::tests::first_of_three;
    use crate::healing::data_dir::tests::serving;
    use crate::store::meta::FirstStart;

    fn founder(folder: &TempDir, closing: Closing) -> (Deps, Epochs) {
        let deps = Deps { closing, ..first_of_three(folder) };
        deps.meta.store_first_start(FirstStart::FromFile).unwrap();
        let epochs = Epochs::start(&deps, serving(&deps));
        (deps, epochs)
    }

    /// Whether `default` and a later keyspace are closed after `edit`.
    fn closed_after(topology: &Topology, edit: Option<Edit>) -> [bool; 2] {
        let next = topology.edited(edit.as_slice()).unwrap();
        [DEFAULT_KEYSPACE_ID, KeyspaceId(77)].map(|id| next.grants_of(id).is_some())
    }

    #[tokio::test]
    async fn a_new_cluster_closes_all_keyspaces_and_an_upgraded_one_only_new_ones() {
        for (closing, founded, finalized) in [
            (Closing::Never, [false, false], [false, false]),
            (Closing::AtFinalization, [false, false], [false, true]),
            (Closing::AtFounding, [true, true], [false, true]),
        ] {
            let folder = TempDir::new().unwrap();
            let (deps, epochs) = founder(&folder, closing);
            let view = deps.cluster.view();
            let first = &view.topology;
            assert_eq!(closed_after(first, epochs.closing_at_founding(first)), founded);
            let edit = epochs.closing_at_finalization(&view, ClusterVersion::V8);
            assert_eq!(closed_after(first, edit), finalized, "{closing:?}");
            assert_eq!(epochs.closing_at_finalization(&view, ClusterVersion::V7), None);
            assert_eq!(epochs.is_founding(first), closing != Closing::AtFinalization);
        }
    }

    #[tokio::test]
    async fn a_cluster_in_which_an_older_release_has_served_stays_open() {
        for (version, is_founding) in [(ClusterVersion::V7, true), (ClusterVersion::V8, false)] {
            let folder = TempDir::new().unwrap();
            let (deps, epochs) = founder(&folder, Closing::AtFounding);
            let mut hello = Hello::unsent(Epoch(1));
            (hello.features, hello.is_founding) = (version.features(), is_founding);
            epochs.inner.hellos.lock().insert(NodeIndex(1), hello);
            assert!(!epochs.starts_closed(&deps.cluster.view().topology));
        }
    }
}
