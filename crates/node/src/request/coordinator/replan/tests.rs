//! A partition is joint, one owner is down, and the move is rolled back. The coordinator learns this when the new owner rejects a
//! request.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::topology::{Edit, Topology};
use atoll_protocol::version::Context;
use atoll_protocol::wire::{self, ApplyOutcome, Envelope, PeerNotice, PeerReply};
use bytes::Bytes;
use futures_util::FutureExt;
use tempfile::TempDir;
use tokio::sync::oneshot;

use super::*;
use crate::cluster::net::fake_link::FakeLink;
use crate::deps::Deps;
use crate::deps::tests::first_of_three;
use crate::request::coordinator::tests::{coordinator, requests};
use crate::request::coordinator::{Get, Put};

const NEWCOMER: NodeIndex = NodeIndex(3);

/// A cluster in the joint phase of a move, as node 0 sees it. The other owner that takes no part in the move is dead.
struct Joint {
    deps: Deps,
    coordinator: Coordinator,
    target: Target,
    leaver: (NodeIndex, Arc<FakeLink>),
    newcomer: Arc<FakeLink>,
    /// The topology that node 0 does not have yet.
    taken_back: Topology,
}

impl Joint {
    fn new(folder: &TempDir) -> Self {
        let joint = Self::undialled(folder);
        joint.deps.peers.note_trouble(joint.third(), "refused");
        joint
    }

    /// The owner, besides node 0, that takes no part in the move.
    fn third(&self) -> NodeIndex {
        NodeIndex(3 - self.leaver.0.0)
    }

    /// Builds the cluster while node 0's first attempt to connect to the `third` owner is still pending.
    fn undialled(folder: &TempDir) -> Self {
        let deps = first_of_three(folder);
        let [node, dc, rack] = ["eu-4", "eu", "b"].map(|name| name.parse().unwrap());
        let add = Edit::Add { node, dc, rack, address: "eu-4:1".to_owned(), capacity: 100 };
        let copying = deps.cluster.view().topology.after(&[add]).unwrap();
        let places: Vec<_> = copying.moves().map(|(place, _)| place).collect();
        let joint = copying.after(&[Edit::Join(places.clone())]).unwrap();
        let back = places.iter().map(|place| (*place, joint.epoch())).collect();
        let taken_back = joint.after(&[Edit::TakeBack(back)]).unwrap();
        deps.cluster.change_topology(joint).unwrap();

        let name = "default".parse().unwrap();
        let locate = |key: u32| Target::locate(&deps.cluster, &name, key.to_string().into());
        let leaver = |target: &Target| target.replicas.partner(NEWCOMER).filter(|node| node.0 != 0);
        let mut targets = (0..1_000).map(|key| locate(key).unwrap());
        let (leaver, target) = targets.find_map(|target| Some((leaver(&target)?, target))).unwrap();
        let [to_leaver, newcomer] = [leaver, NEWCOMER].map(|peer| {
            let link = FakeLink::create();
            deps.peers.adopt(peer, link.clone());
            link
        });
        let coordinator = coordinator(folder, &deps);
        Self { deps, coordinator, target, leaver: (leaver, to_leaver), newcomer, taken_back }
    }

    fn get(&self) -> oneshot::Receiver<Result<u16, Failure>> {
        let (get, _) = requests(&self.deps, None);
        let get = Get { target: self.target.clone(), level: Level::Quorum, ..get };
        let (sender, answered) = oneshot::channel();
        self.coordinator.get(get, |got| drop(sender.send(got.map(|got| got.answered))));
        answered
    }

    fn put(&self) -> oneshot::Receiver<Result<u16, Failure>> {
        self.put_at(Level::Quorum)
    }

    fn put_at(&self, level: Level) -> oneshot::Receiver<Result<u16, Failure>> {
        let (_, put) = requests(&self.deps, None);
        let context = Context::new(self.target.stored.token().0);
        let put = Put { target: self.target.clone(), level, context, ..put };
        let (sender, answered) = oneshot::channel();
        let answer = Box::new(|put: Result<wire::Acknowledged, _>| {
            drop(sender.send(put.map(|put| put.acked)));
        });
        self.coordinator.put(put, answer);
        answered
    }

    /// The next frame on `link` that was planned in `epoch`.
    async fn sent(&self, link: &FakeLink, epoch: Epoch) -> Frame {
        loop {
            if let Some(frame) = link.sent.lock().drain(..).find(|frame| frame.epoch == epoch) {
                return frame;
            }
            // bounded poll: the runner ends a test that hangs.
            self.deps.env.sleep(Duration::from_millis(1)).await;
        }
    }

    fn reply(&self, to: &Frame, reply: &PeerReply) {
        let envelope = Envelope { request: to.request, epoch: to.epoch, budget: None };
        self.deps.peers.complete(wire::to_frame(reply, Bytes::new(), envelope).unwrap());
    }

    fn acknowledge(&self, from: NodeIndex, apply: &Frame, outcome: ApplyOutcome) {
        let Ok(PeerNotice::Apply { operation, .. }) = wire::from_frame(apply) else {
            panic!("{apply:?}")
        };
        self.coordinator.operations().on_applied(from, operation, outcome);
    }

    /// Makes the new owner reject the put in flight. Returns the frame that it received.
    async fn refuse_put(&self) -> Frame {
        let apply = self.sent(&self.newcomer, self.target.planned()).await;
        assert!(self.deps.peers.hear_epoch(self.taken_back.epoch()));
        self.acknowledge(NEWCOMER, &apply, ApplyOutcome::Refused);
        apply
    }

    /// Installs the newer topology on node 0. Returns the frame that it then sends to the old owner.
    async fn follow(&self) -> Frame {
        self.deps.cluster.change_topology(self.taken_back.clone()).unwrap();
        self.sent(&self.leaver.1, self.taken_back.epoch()).await
    }
}

fn refusal() -> PeerReply {
    PeerReply::Failed(Failure::Storage { detail: "moved".to_owned() })
}

#[tokio::test]
async fn a_get_that_is_refused_for_its_old_plan_asks_the_present_owners() {
    let folder = TempDir::new().unwrap();
    let joint = Joint::new(&folder);
    let mut answered = joint.get();
    let read = joint.sent(&joint.newcomer, joint.target.planned()).await;
    assert!(joint.deps.peers.hear_epoch(joint.taken_back.epoch()));
    joint.reply(&read, &refusal());
    assert!(answered.try_recv().is_err(), "the get waits for the topology");
    joint.reply(&joint.follow().await, &PeerReply::Absent);
    assert_eq!(answered.await.unwrap(), Ok(2));
    joint.deps.tasks.stop().await;
}

#[tokio::test]
async fn a_get_fails_at_once_if_no_node_has_a_later_topology() {
    let folder = TempDir::new().unwrap();
    let joint = Joint::new(&folder);
    let mut answered = joint.get();
    joint.reply(&joint.sent(&joint.newcomer, joint.target.planned()).await, &refusal());
    assert!(matches!(answered.try_recv(), Ok(Err(Failure::Unavailable { .. }))));
    joint.deps.tasks.stop().await;
}

#[tokio::test]
async fn a_put_that_is_refused_for_its_old_plan_sends_the_same_record_again() {
    for outcome in [ApplyOutcome::Durable, ApplyOutcome::Refused] {
        let folder = TempDir::new().unwrap();
        let joint = Joint::new(&folder);
        let mut answered = joint.put();
        let first = joint.refuse_put().await;
        assert!(answered.try_recv().is_err(), "the put waits for the topology");
        let second = joint.follow().await;
        assert_eq!(second.payload, first.payload);
        // Acknowledgements of the first attempt are ignored.
        joint.acknowledge(joint.leaver.0, &first, ApplyOutcome::Durable);
        joint.acknowledge(joint.leaver.0, &second, outcome);
        match (outcome, answered.await.unwrap()) {
            (ApplyOutcome::Durable, Ok(2))
            | (ApplyOutcome::Refused, Err(Failure::Unknown { .. })) => {}
            other => panic!("{other:?}"),
        }
        joint.deps.tasks.stop().await;
    }
}

#[tokio::test]
async fn a_refused_put_leaves_a_hint_only_if_the_topology_has_changed() {
    for has_changed in [false, true] {
        let folder = TempDir::new().unwrap();
        let joint = Joint::new(&folder);
        assert_eq!(joint.put_at(Level::One).await.unwrap(), Ok(1));
        let apply = joint.sent(&joint.newcomer, joint.target.planned()).await;
        joint.acknowledge(NEWCOMER, &apply, ApplyOutcome::Durable);
        if has_changed {
            assert!(joint.deps.peers.hear_epoch(joint.taken_back.epoch()));
        }
        joint.acknowledge(joint.leaver.0, &apply, ApplyOutcome::Refused);
        let oldest_hint = joint.coordinator.inner.handoff.waits_since(joint.leaver.0);
        assert_eq!(oldest_hint.is_some(), has_changed);
        joint.deps.tasks.stop().await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_put_is_unknown_if_the_later_topology_does_not_come() {
    let folder = TempDir::new().unwrap();
    let joint = Joint::new(&folder);
    let answered = joint.put();
    joint.refuse_put().await;
    assert!(matches!(answered.await.unwrap(), Err(Failure::Unknown { .. })));
    joint.deps.tasks.stop().await;
}

#[tokio::test]
async fn a_stale_node_does_not_report_replicas_as_down() {
    let folder = TempDir::new().unwrap();
    let joint = Joint::new(&folder);
    joint.deps.peers.set_health(NEWCOMER, crate::cluster::net::PeerHealth::Down);
    let failure = joint.get().await.unwrap().unwrap_err();
    assert!(matches!(failure, Failure::Unavailable { needed: 2, alive: 1, .. }));
    assert!(joint.deps.peers.hear_epoch(joint.taken_back.epoch()));
    assert!(matches!(
        joint.coordinator.blame_lag(&joint.target, failure),
        Failure::NotServing { .. }
    ));
    let answered = joint.put();
    joint.acknowledge(joint.leaver.0, &joint.follow().await, ApplyOutcome::Durable);
    assert_eq!(answered.await.unwrap(), Ok(2));
    joint.deps.tasks.stop().await;
}

#[tokio::test]
async fn gets_and_puts_wait_for_the_first_connection() {
    let folder = TempDir::new().unwrap();
    let joint = Joint::undialled(&folder);
    joint.deps.peers.set_health(NEWCOMER, crate::cluster::net::PeerHealth::Down);
    let (mut got, mut put) = (joint.get(), joint.put());
    assert!(got.try_recv().is_err() && put.try_recv().is_err());
    joint.deps.peers.note_trouble(joint.third(), "refused");
    for answered in [got, put] {
        assert!(matches!(answered.await.unwrap(), Err(Failure::Unavailable { .. })));
    }
    joint.deps.tasks.stop().await;
}

#[tokio::test]
async fn only_evidence_of_being_behind_delays_or_repeats_a_request() {
    let folder = TempDir::new().unwrap();
    let joint = Joint::undialled(&folder);
    let Joint { deps, coordinator, target, .. } = &joint;
    let basis = coordinator.basis_of(target);
    let failure = Failure::Unavailable { level: Level::All, dc: None, needed: 3, alive: 2 };
    let wait = |until| coordinator.wait_to_replan(&basis, failure.clone(), until).now_or_never();
    let later = deps.env.mono().after(Duration::from_hours(1));
    assert!(matches!(wait(MonoTime::ZERO), Some(Err(Failure::NotServing { .. }))));
    deps.peers.note_trouble(joint.third(), "refused");
    assert_eq!(wait(later), Some(Err(failure.clone())), "the replica is dead");
    deps.peers.adopt(joint.third(), FakeLink::create());
    assert_eq!(wait(later), Some(Ok(())), "it has connected during the attempt");
    deps.tasks.stop().await;
}
