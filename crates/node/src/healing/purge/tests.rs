//! Tests of purge rounds, and of an owner's replies to the leader.

use std::sync::atomic::{AtomicBool, Ordering};

use atoll_protocol::frame::Frame;
use atoll_protocol::ids::Epoch;
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_ID;
use atoll_protocol::topology::{Edit, KeyspaceSettings};
use atoll_protocol::wire::{self, Envelope, Failure};
use atoll_storage::Options;

use bytes::Bytes;

use super::*;
use crate::cluster::net::PeerMethod;
use crate::cluster::net::fake_link::FakeLink;
use crate::deps::tests::{disk_of, first_of_three};
use crate::healing::data_dir::tests::{change, coordinator_edits};
use crate::healing::handoff::GetUndelivered;
use crate::healing::handoff::{HandoffLimits, HintStore};
use crate::healing::repair::RepairPacing;

const HOUR: Duration = Duration::from_hours(1);

/// An owner of every partition, which the leader reaches over a fake link.
struct Owner {
    purge: Purge,
    link: Arc<FakeLink>,
    refuses: fn(&PeerRequest) -> bool,
    _folder: tempfile::TempDir,
}

impl Owner {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let deps = first_of_three(&folder);
        let repair = Repair::new(&deps, RepairPacing { cycle: HOUR });
        let hints = HintStore::open(&disk_of(&folder, "hints"), &Options::default()).unwrap();
        let limits = HandoffLimits { bytes_max: 1 << 20, age_max: HOUR };
        let handoff = Handoff::start(&deps, repair.clone(), hints, limits);
        let purge = Purge::start(&deps, repair, handoff, PurgePacing { after: HOUR });
        Self { purge, link: FakeLink::create(), refuses: |_| false, _folder: folder }
    }

    async fn answer(&self, frame: Frame) -> Frame {
        let Inner { repair, handoff, .. } = &*self.purge.inner;
        let reply = match wire::from_frame::<PeerRequest>(&frame).unwrap() {
            request if (self.refuses)(&request) => {
                PeerReply::Failed(Failure::Storage { detail: "refused".to_owned() })
            }
            PeerRequest::Purge(request) => {
                PeerReply::Purge(self.purge.answer(request, frame.epoch).await)
            }
            PeerRequest::Call(call) if call.method == GetUndelivered::NAME => {
                let GetUndelivered { until } = wire::from_json(&call.params).unwrap();
                PeerReply::Call(wire::to_json(&handoff.undelivered(until)))
            }
            PeerRequest::Tree(request) => PeerReply::Tree(
                repair.answer(NodeIndex(1), request, frame.payload).await.unwrap().0,
            ),
            request => panic!("unexpected in a round: {request:?}"),
        };
        let envelope = Envelope { request: frame.request, epoch: frame.epoch, budget: None };
        wire::to_frame(&reply, Bytes::new(), envelope).unwrap()
    }
}

/// Connects the first of `owners` to the others, and runs `work` while they answer it.
async fn with_owners(owners: &[Owner], work: impl Future<Output = ()>) {
    let peers = &owners[0].purge.deps().peers;
    for (index, owner) in (1..).zip(&owners[1..]) {
        peers.adopt(NodeIndex(index), owner.link.clone());
    }
    let answering = async {
        loop {
            for owner in owners {
                let frames = std::mem::take(&mut *owner.link.sent.lock());
                for frame in frames {
                    peers.complete(owner.answer(frame).await);
                }
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = work => {}
        never = answering => never,
    }
}

/// Runs a round that the first of `owners` leads, in a cluster of three. Returns the reason if they do not agree.
async fn run_round(owners: &[Owner]) -> Result<(), String> {
    let leader = &owners[0].purge;
    let view = leader.deps().cluster.view();
    let family = &Family::all(&view, NodeIndex(0))[0];
    let partitions = [*family.led.first().unwrap()];
    with_owners(owners, Box::pin(leader.agree(&view, family, &partitions))).await;
    let agreed = leader.ledger(family).agreed(&family.tree(partitions[0]).unwrap());
    agreed.map(drop).ok_or_else(|| leader.status().obstacles[0].reason.clone())
}

#[tokio::test]
async fn a_round_agrees_only_if_no_owner_is_away() {
    assert_eq!(run_round(&[Owner::new(), Owner::new(), Owner::new()]).await, Ok(()));
    assert_eq!(run_round(&[Owner::new(), Owner::new()]).await, Err("it is away".to_owned()));
}

#[tokio::test]
async fn only_keyspaces_of_the_family_with_dead_records_get_a_frontier() {
    let owners = [Owner::new(), Owner::new(), Owner::new()];
    let stored = |owner: &Owner| owner.purge.deps().replica.frontiers().in_partitions(|_| true);
    run_round(&owners).await.unwrap();
    assert!(owners.iter().all(|owner| stored(owner).is_empty()));

    let owners = [Owner::new(), Owner::new(), Owner::new()];
    let leader: &Purge = &owners[0].purge;
    let families = Family::all(&leader.deps().cluster.view(), NodeIndex(0));
    let tree = families[0].tree(Partition(0)).unwrap();
    let keyspaces = BTreeSet::from([DEFAULT_KEYSPACE_ID, KeyspaceId(77)]);
    let dead = ledger::DeadCount { keys: 2, keyspaces, ..Default::default() };
    let counts = VecMap::from([(atoll_protocol::merkle::Leaf(0), dead)]);
    leader.ledger(&families[0]).note_counts(tree, counts, leader.deps().env.mono());
    run_round(&owners).await.unwrap();
    assert!(owners.iter().all(|owner| stored(owner) == [(DEFAULT_KEYSPACE_ID, Partition(0))]));

    leader.follow_leadership(&families, &families);
    assert_eq!(leader.status().waiting, 2);
    leader.follow_leadership(&families, &[]);
    assert_eq!(leader.status().waiting, 0, "the next leader reports them");
}

#[tokio::test]
async fn a_round_agrees_only_after_repairing_every_owner() {
    let refusing =
        Owner { refuses: |request| matches!(request, PeerRequest::Tree(_)), ..Owner::new() };
    let obstacle = run_round(&[Owner::new(), Owner::new(), refusing]).await.unwrap_err();
    assert!(obstacle.starts_with("it cannot be compared"), "{obstacle}");
}

#[tokio::test]
async fn a_round_agrees_on_nothing_while_its_partition_moves() {
    let owners = [Owner::new(), Owner::new(), Owner::new()];
    for owner in &owners {
        let cluster = &owner.purge.deps().cluster;
        let factors = vec![("eu".parse().unwrap(), 2)];
        let edit = Edit::Replicate { keyspace: DEFAULT_KEYSPACE_ID, factors };
        cluster.change_topology(cluster.view().topology.after(&[edit]).unwrap()).unwrap();
    }
    assert_eq!(run_round(&owners).await, Err(MOVING.to_owned()));
}

/// A leader and an owner with different topologies may disagree on who owns a partition, and on which keyspaces share a tree.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_another_topology_gets_no_cut() {
    let owner = Owner::new();
    let purge = &owner.purge;
    let deps = purge.deps();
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

#[tokio::test]
async fn a_drained_node_is_asked_for_its_hints_even_if_it_is_down() {
    let folder = tempfile::tempdir().unwrap();
    let founded = first_of_three(&folder).cluster.view().topology.clone();
    let drained = founded.node(NodeIndex(2)).unwrap();
    let add = Edit::Add {
        node: "new".parse().unwrap(),
        dc: founded.dc(drained.dc).unwrap().name.clone(),
        rack: drained.rack.clone(),
        address: "new.example:7400".to_owned(),
        capacity: drained.capacity,
    };
    let moving =
        founded.after(&[add, Edit::Weigh { node: drained.name.clone(), capacity: 0 }]).unwrap();
    let places = || moving.moves().map(|(place, _)| place);
    let joint = moving.after(&[Edit::Join(places().collect())]).unwrap();
    let settled = joint
        .after(&[Edit::Settle(places().map(|place| (place, joint.epoch())).collect())])
        .unwrap();
    assert!(!settled.holds_data(NodeIndex(2)));
    let asked =
        |is_up| round::hint_holders(&settled, |_| is_up).map(|node| node.0).collect::<Vec<_>>();
    assert_eq!(asked(true), [0, 1, 2, 3]);
    assert_eq!(asked(false), [0, 1, 2, 3]);
}

#[tokio::test]
async fn a_round_waits_for_a_coordinator_only_node_once_it_has_started() {
    let edits: [Edit; 2] = coordinator_edits();
    for (count, expected) in [(1, Ok(())), (2, Err("it is away".to_owned()))] {
        let owners = [Owner::new(), Owner::new(), Owner::new()];
        for owner in &owners {
            edits[..count].iter().for_each(|edit| change(owner.purge.deps(), edit.clone()));
        }
        assert_eq!(run_round(&owners).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_for_feeds_survives_a_restart_and_ends_when_the_setting_is_lowered() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let repair = Repair::new(&deps, RepairPacing { cycle: HOUR });
    let hints = HintStore::open(&disk_of(&folder, "hints"), &Options::default()).unwrap();
    let handoff = Handoff::start(
        &deps,
        repair.clone(),
        hints,
        HandoffLimits { bytes_max: 1 << 20, age_max: HOUR },
    );
    let start =
        || Purge::start(&deps, repair.clone(), handoff.clone(), PurgePacing { after: HOUR });
    let keep = |hours| {
        let mut settings = KeyspaceSettings::default();
        settings.keep_deletions = Some(HOUR * hours);
        let edit = Edit::for_extended_settings(DEFAULT_KEYSPACE_ID, &settings).unwrap();
        let view = deps
            .cluster
            .change_topology(deps.cluster.view().topology.after(&[edit]).unwrap())
            .unwrap();
        (Family::all(&view, NodeIndex(0)), view)
    };
    let (families, view) = keep(6);
    let family = &families[0];
    let tree = family.tree(Partition(0)).unwrap();
    let first = start();
    first.follow_settings(&view, &families).await;
    assert_eq!(first.delay(family, [].iter()), HOUR * 6);
    first.note_announced(NodeIndex(1), (7 * 3_600_000).try_into().unwrap());
    assert_eq!(first.delay(family, [NodeIndex(1)].iter()), HOUR * 7, "the slowest owner decides");
    let due = deps.env.mono().after(HOUR * 3);
    let keyspaces = family.keyspaces.clone();
    first
        .ledger(family)
        .set_agreed(tree, Some(ledger::Agreed { frontier: Default::default(), keyspaces, due }));
    first.store_waits(&families).await;

    let restarted = start();
    restarted.follow_settings(&view, &families).await;
    assert!((due..due.after(HOUR)).contains(&restarted.ledger(family).agreed(&tree).unwrap().due));
    let (lowered, view) = keep(2);
    restarted.follow_settings(&view, &lowered).await;
    restarted.store_waits(&lowered).await;
    assert!(deps.meta.purge_waits().unwrap().is_empty());

    let topology = &keep(6).1.topology;
    assert_eq!(topology.keep_deletions_lowered(DEFAULT_KEYSPACE_ID, Epoch(2)), Some(HOUR * 2));
    assert_eq!(topology.keep_deletions_lowered(DEFAULT_KEYSPACE_ID, Epoch(3)), None);
}

#[tokio::test]
async fn any_owner_settles_after_a_round_with_all_owners_and_a_wait() {
    static REFUSES_REPAIR: AtomicBool = AtomicBool::new(false);
    let refuses: fn(&PeerRequest) -> bool =
        |request| matches!(request, PeerRequest::Tree(_)) && REFUSES_REPAIR.load(Ordering::Relaxed);
    let owners = [Owner::new(), Owner::new(), Owner { refuses, ..Owner::new() }];
    let writer: &Purge = &owners[0].purge;
    let view = writer.deps().cluster.view();
    let families = Family::all(&view, NodeIndex(0));
    let (keyspace, partition) = (DEFAULT_KEYSPACE_ID, Partition(1));
    assert!(!families[0].led.contains(&partition));
    let frontiers = writer.deps().replica.frontiers();
    let step = || Box::pin(writer.settle(&view, &families));

    frontiers.request_settling(keyspace, partition);
    step().await;
    assert_eq!(frontiers.get(keyspace, partition), None, "the other owners are not connected");
    assert!(writer.status().obstacles.is_empty(), "no purge is blocked");

    let connected = async {
        step().await;
        let agreed = owners[2].purge.deps().replica.frontiers().get(keyspace, partition).unwrap();
        step().await;
        assert_eq!(frontiers.settled_time(keyspace, partition), None, "writes may be in flight");
        let now = writer.deps().env.mono();
        writer.inner.settling.lock().agreed.values_mut().for_each(|(_, due)| *due = now);
        REFUSES_REPAIR.store(true, Ordering::Relaxed);
        step().await;
        assert_eq!(frontiers.settled_time(keyspace, partition), None, "late writes are missing");
        REFUSES_REPAIR.store(false, Ordering::Relaxed);
        step().await;
        assert_eq!(frontiers.settled_time(keyspace, partition), Some(agreed.timestamp()));
        assert!(writer.inner.settling.lock().agreed.is_empty(), "an idle key needs no more rounds");
    };
    with_owners(&owners, connected).await;
}
