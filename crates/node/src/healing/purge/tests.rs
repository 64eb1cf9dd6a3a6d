//! What an owner answers to the leader of a round.

use atoll_protocol::ids::Epoch;
use atoll_protocol::topology::Edit;
use atoll_storage::Options;

use super::*;
use crate::deps::tests::{disk_of, first_of_three};
use crate::healing::handoff::{HandoffLimits, HintStore};
use crate::healing::repair::RepairPacing;

const HOUR: Duration = Duration::from_hours(1);

/// The two may disagree on who owns the partitions, and on which keyspaces are compared together.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_another_topology_gets_no_cut() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let repair = Repair::new(&deps, RepairPacing { cycle: HOUR });
    let hints = HintStore::open(&disk_of(&folder, "hints"), &Options::default()).unwrap();
    let limits = HandoffLimits { bytes_max: 1 << 20, age_max: HOUR };
    let handoff = Handoff::start(&deps, repair.clone(), hints, limits);
    let purge = Purge::start(&deps, repair, handoff, PurgePacing { after: HOUR });
    let second = deps.cluster.view().topology.after(&[Edit::Pause]).unwrap();
    deps.cluster.change_topology(second).unwrap();
    for partitions in [vec![Partition(0)], Vec::new()] {
        for (epoch, is_answered) in [(1, false), (2, true), (3, false)] {
            let request = PurgeRequest::Cut { partitions: partitions.clone() };
            let reply = purge.answer(request, Epoch(epoch)).await;
            assert_eq!(matches!(reply, PurgeReply::Cut(_)), is_answered, "{epoch}: {reply:?}");
        }
    }
}

#[tokio::test]
async fn keys_that_repair_removes_from_the_leader_during_a_sweep_are_counted() {
    let (owners, order) = ([0, 1, 2].map(NodeIndex), std::cell::RefCell::new(Vec::new()));
    let sweep = |owner: NodeIndex| {
        order.borrow_mut().push(owner.0);
        std::future::ready(Ok::<u32, ()>([1, 3, 2][usize::from(owner.0)]))
    };
    assert_eq!(sweep::sweep_owners(owners[0], &owners, sweep).await, Ok(3));
    assert_eq!(order.into_inner(), [1, 2, 0], "the leader is last");
}
