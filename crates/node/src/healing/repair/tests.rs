use atoll_protocol::keyspace::Keyspace;
use tempfile::TempDir;

use super::*;

#[tokio::test]
async fn a_comparison_across_a_regrouping_closes_no_gap() {
    let folder = TempDir::new().unwrap();
    let deps = crate::deps::tests::first_of_three(&folder);
    let repair = Repair::new(&deps, RepairPacing { cycle: Duration::MAX });
    let schedule = repair.schedule();
    let peer = NodeIndex(1);
    let since = WallTime::from_micros(7);
    repair.compare_since(peer, None, since);

    let trees = Vec::from_iter(schedule.pending.take(peer));
    schedule.pending.begin(peer, &trees);
    let name = "carts".parse().unwrap();
    let mut carts = Keyspace { name, ..Keyspace::default_for(&deps.cluster.view().topology) };
    carts.id = carts.derive_id();
    deps.cluster.change_keyspaces(|keyspaces| keyspaces.insert_new(carts)).unwrap();
    schedule.close_gaps(peer, trees.into_iter());
    assert_eq!(repair.uncompared_since(peer), Some(since));

    let trees = Vec::from_iter(schedule.pending.take(peer));
    schedule.pending.begin(peer, &trees);
    schedule.close_gaps(peer, trees.into_iter());
    assert_eq!(repair.uncompared_since(peer), None);
}
