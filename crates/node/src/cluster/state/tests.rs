//! The published keyspaces match the stored ones after any disk error, and keys in doubt are refused.

use std::sync::Arc;

use atoll_protocol::ids::{DcIndex, DirectoryId, KeyspaceId, NodeIndex};
use atoll_protocol::keyspace::{Keyspace, KeyspaceMap};
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{
    Addresses, ClusterVersion, DirectoryVersion, Doubts, Edit, SectionEdit, Topology, TopologyFile,
};
use rustix::io::Errno;

use super::{ChangeError, Cluster};
use crate::store::meta::tests::failing::{CALLS_MAX, Failing, File, PartialEffect};

/// Creates `carts` with an injected disk failure. Returns whether the failure occurred, and whether the outcome was unknown.
fn create_with(topology: &Arc<Topology>, failing: Failing) -> (bool, bool) {
    let file = File::default();
    let meta = Arc::new(file.open().unwrap());
    let before = KeyspaceMap::new(topology);
    meta.store_keyspaces(&before).unwrap();
    let own = (NodeIndex(0), DcIndex(0));
    let cluster = Cluster::new(own, topology.clone(), before.clone(), meta);
    let name = "carts".parse().unwrap();
    let mut carts = Keyspace { name, ..Keyspace::default_for(topology) };
    carts.id = carts.derive_id();

    file.fail(Some(failing));
    let created = cluster.change_keyspaces(|keyspaces| keyspaces.insert_new(carts.clone()));
    let has_failed = file.fail(None);
    let is_there = file.after_power_loss().by_id(carts.id).is_some();
    let published = || cluster.view().keyspaces.clone();
    let in_doubt = match created {
        Ok(view) => {
            assert!(is_there && view.keyspaces.by_id(carts.id).is_some(), "{failing:?}");
            false
        }
        Err(ChangeError::Meta(error)) if error.may_have_applied() => {
            assert!(cluster.in_doubt(), "{failing:?}");
            true
        }
        Err(error) => {
            assert!(!is_there && published() == before, "{failing:?}: {error:?}");
            false
        }
    };
    // Once the disk has space, the outcome is resolved and changes work again.
    cluster.change_keyspaces(|_| Ok::<(), ()>(())).unwrap();
    assert!(!cluster.in_doubt());
    assert_eq!(published(), file.after_power_loss(), "{failing:?}");
    let name = "users".parse().unwrap();
    let users = Keyspace { name, id: KeyspaceId(7), ..carts };
    cluster.change_keyspaces(|keyspaces| keyspaces.insert_new(users)).unwrap();
    assert_eq!(published(), file.after_power_loss());
    (has_failed, in_doubt)
}

#[test]
#[ignore = "slow"]
fn what_is_published_is_what_is_stored() {
    let file = TopologyFile::parse(include_str!("../../../../../topology/three-dcs.toml")).unwrap();
    let topology = Arc::new(file.check(Addresses::Optional).unwrap());
    for how in
        [PartialEffect::Nothing, PartialEffect::Half, PartialEffect::All, PartialEffect::Lasting]
    {
        let failing = |after| Failing { after, errno: Errno::NOSPC, how };
        let outcomes = (0..CALLS_MAX).map(|after| create_with(&topology, failing(after)));
        let failed: Vec<_> = outcomes.take_while(|(has_failed, _)| *has_failed).collect();
        assert!((4..CALLS_MAX).contains(&failed.len()), "{} calls", failed.len());
        // The outcome is reported as unknown only if the file cannot be reopened.
        assert_eq!(
            failed.iter().any(|(_, in_doubt)| *in_doubt),
            how == PartialEffect::Lasting,
            "{how:?}"
        );
    }
}

#[test]
fn a_replica_rejects_requests_whose_coordinator_may_not_know_a_doubt() {
    let file = TopologyFile::parse(include_str!("../../../../../topology/three-dcs.toml")).unwrap();
    let finalize = SectionEdit::Finalize { version: ClusterVersion::V8 }.to_edit();
    let first = file.check(Addresses::Optional).unwrap();
    let directory = DirectoryVersion { id: DirectoryId(7), generation: 0 };
    let directories =
        Edit::Directories(first.node_indices().map(|node| (node, directory)).collect());
    let before = first.after(&[directories, finalize]).unwrap();
    let (serial, mut doubts) = (KeyspaceId(7).to_serial(), Doubts::default());
    doubts.add(&"eu-1".parse().unwrap(), &[serial], &[Partition(1)]);
    let after = before.after(&[SectionEdit::Doubts(doubts.clone()).to_edit()]).unwrap();
    let node = |topology: &Topology| {
        let meta = Arc::new(File::default().open().unwrap());
        Cluster::new(
            (NodeIndex(0), DcIndex(0)),
            Arc::new(topology.clone()),
            KeyspaceMap::new(topology),
            meta,
        )
    };
    let admitted = |node: &Cluster| {
        [(1, &before), (1, &after), (2, &before)]
            .map(|(partition, planned)| node.admits(serial, Partition(partition), planned.epoch()))
    };
    assert_eq!(admitted(&node(&after)), [false, true, true]);
    assert!(node(&after).is_in_doubt(serial, Some(Partition(1))));

    let refilled = node(&before);
    refilled.add_doubts(&doubts);
    assert_eq!(admitted(&refilled), [false, false, true]);
    let proposed = refilled.unrecorded_doubts().unwrap();
    refilled.add_doubts(&doubts);
    refilled.forget_doubts(proposed);
    assert!(refilled.is_in_doubt(serial, None), "a later doubt stays");
    refilled.forget_doubts(refilled.unrecorded_doubts().unwrap());
    assert_eq!(admitted(&refilled), [true; 3]);
}
