//! KeyChanges, puts and touches of a merged key, on one replica, and the forwarding of changes.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::ids::{Incarnation, NodeIndex};
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_ID;
use atoll_protocol::patch::{Options, Rejection};
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Cell, CellBody, Lock, Record, Term};
use atoll_protocol::redis::{NoScripts, Operation, Step};
use atoll_protocol::serial::{self, Action, Change, Outcome, Version};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::topology::{Edit, IfAbsent, KeyspaceSettings};
use atoll_protocol::types::{
    EditAction, KeyEdit, Reply, RequestId, Round, Update, encode_replies, portable,
};
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_protocol::wire::{
    self, Envelope, ErrorCode, Failure, PeerReply, PeerRequest, SerialReply,
};
use bytes::Bytes;
use futures_util::FutureExt;
use tempfile::TempDir;

use super::non_serial::unwritten;
use super::serial::Question;
use super::{Decided, EditCall, KeyChange, KeyChanges, Pending, Preparation, RedisCall};
use crate::cluster::net::fake_link::FakeLink;
use crate::deps::Deps;
use crate::deps::tests::first_of;
use crate::healing::purge::{KeySweeper, Purge, PurgePacing};
use crate::healing::repair::{Repair, RepairPacing};
use crate::request::coordinator::tests::{coordinator, handoff_of, requests};
use crate::request::coordinator::{Answer, Get, Put, answer_of};
use crate::store::replica::Expiry;

const HOUR: Duration = Duration::from_hours(1);

struct Bench {
    deps: Deps,
    node: KeyChanges,
    get: Get,
    _folder: TempDir,
}

impl Bench {
    fn new() -> Self {
        Self::in_dcs(&["eu"])
    }

    /// The first node of a cluster with one node in each datacenter.
    fn in_dcs(names: &[&str]) -> Self {
        let mut text = "cluster = 'demo'\npartitions = 256\n".to_owned();
        text.extend(names.iter().map(|dc| {
            format!("[[dc]]\nname = '{dc}'\nreplication_factor = 1\n[[node]]\nid = '{dc}-1'\ndc = '{dc}'\nrack = 'a'\n")
        }));
        let folder = TempDir::new().unwrap();
        let deps = first_of(&folder, &text);
        let mut settings = KeyspaceSettings::default();
        settings.data_types = Some(true);
        let edit = Edit::for_extended_settings(DEFAULT_KEYSPACE_ID, &settings).unwrap();
        deps.cluster.change_topology(deps.cluster.view().topology.after(&[edit]).unwrap()).unwrap();
        let get = Get { level: Level::LocalQuorum, ..requests(&deps, None).0 };
        Self {
            node: KeyChanges::new(&deps, &coordinator(&folder, &deps), HOUR),
            deps,
            get,
            _folder: folder,
        }
    }

    /// Adds `amount` to the counter, and returns its new value. A new key gets a TTL of an hour.
    async fn add(&self, amount: i64, request: Option<RequestId>) -> Bytes {
        let mut edit = KeyEdit::new(EditAction::Add(amount));
        (edit.ttl, edit.request) = (Some(HOUR), request);
        let Get { target, level, deadline, arrival, .. } = self.get.clone();
        let call = EditCall { target, edit, level, deadline, arrival };
        let (edited, _) =
            answer_of(|answer| self.node.edit(call, None, answer)).await.unwrap().unwrap();
        edited.sums[0].clone()
    }

    /// Puts `body` at level `ONE`, and returns the context of the acknowledgement.
    async fn put(&self, body: CellBody, context: Option<Context>) -> Result<Context, Failure> {
        let token = self.get.target.stored.binding();
        let context = context.unwrap_or_else(|| Context::new(token));
        let put = Put { level: Level::One, body, context, ..requests(&self.deps, None).1 };
        let acknowledged =
            answer_of(|answer| self.node.coordinator.put(put, answer)).await.unwrap()?;
        Ok(Context::decode(&acknowledged.context, token).unwrap())
    }

    /// Stores the result of a Redis command that has read `record` long ago.
    async fn write_after(&self, record: &Record, command: &'static str) {
        let rules = self.get.target.rules(IfAbsent::Refuse);
        let mut round = Round::new(record, rules, WallTime::from_micros(1), Timestamp(0));
        let step = Step::Command(command.split(' ').map(Bytes::from).collect());
        round.run(&[Operation::Single(step)], rules, &NoScripts);
        let context = round.context(self.get.target.stored.binding());
        let Update::Put(body, expires_at) = round.finish() else { panic!("`{command}` writes") };
        let expiry: Option<Expiry> = expires_at.map(Expiry::At);
        let put = Put { body, context, expiry, ..requests(&self.deps, None).1 };
        answer_of(|answer| self.node.coordinator.put(put, answer)).await.unwrap().unwrap();
    }

    async fn read(&self, ttl: Option<Duration>) -> Record {
        self.node.coordinator.await_get(Get { ttl, ..self.get.clone() }).await.unwrap().record
    }
}

fn shown(record: &Record) -> Cell {
    portable(record, WallTime::default())[0].1.clone()
}

#[tokio::test]
async fn a_put_cancels_additions_unless_its_context_has_missed_them() {
    let bench = Bench::new();
    let hundred = || CellBody::Value(Bytes::from_static(b"100"));
    let first = bench.put(hundred(), None).await.unwrap();
    assert!(bench.read(None).await.is_mergeable());
    assert_eq!(bench.add(3, None).await, "103");
    let refused = bench.put(hundred(), Some(first)).await.unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::StaleContext));

    let blind = bench.put(hundred(), None).await.unwrap();
    let record = bench.read(None).await;
    assert_eq!((record.sibling_count(), shown(&record).body), (1, hundred()));
    bench.put(CellBody::Tombstone, Some(blind)).await.unwrap();
    assert_eq!(bench.add(2, None).await, "2");
}

#[tokio::test]
async fn a_rename_removes_only_what_it_has_read() {
    let bench = Bench::new();
    let (edits, rules) = (&bench.node, bench.get.target.rules(IfAbsent::Refuse));
    bench.add(10, None).await;
    let removal = edits.draft_removal(&bench.get, rules).await.unwrap();
    assert_eq!(bench.add(3, None).await, "13");
    edits.commit_removal(removal, &bench.get, rules).await.unwrap();
    assert_eq!(bench.add(1, None).await, "4");
}

#[tokio::test]
async fn an_edit_includes_the_writes_of_its_session_or_fails() {
    let bench = Bench::new();
    // Only a replica that cannot be reached has this write.
    let mut seen: Record = bench.read(None).await;
    let cell =
        Cell { timestamp: Timestamp(1), expires_at: None, body: CellBody::Value("100".into()) };
    seen.apply_put(Dot { incarnation: Incarnation(2), counter: 1 }, cell, &Context::new(0));
    let Get { target, level, deadline, arrival, .. } = bench.get.clone();
    let context: Bytes = seen.context(target.stored.binding()).encode();
    let session = Some(Preparation::Session(context.as_ref().into()));
    let edit = KeyEdit::new(EditAction::Add(7));
    let call = EditCall { target: target.clone(), edit, level, deadline, arrival };
    let edited = answer_of(|answer| bench.node.edit(call, session, answer)).await.unwrap();
    assert!(matches!(edited, Err(Failure::SessionBehind { .. })), "{edited:?}");

    let rules = target.rules(IfAbsent::Refuse);
    let operations = vec![Operation::Single(Step::Command(vec!["incr".into(), "k".into()]))];
    let change =
        RedisCall { target, rules, operations, level, deadline, arrival }.into_change().unwrap();
    let (replies, _) = bench.node.run_round(&[&change], &[&seen]).await.unwrap();
    assert_eq!(replies, [[Reply::Integer(101)]]);
    assert_eq!(bench.add(1, None).await, "102");
}

#[tokio::test]
async fn a_request_id_counts_once_and_its_tally_asks_for_a_settled_time() {
    let bench = Bench::new();
    let id = RequestId::from_parts(bench.deps.env.wall(), 7);
    for _ in 0..2 {
        assert_eq!(bench.add(5, Some(id)).await, "5");
    }
    let requested = bench.deps.replica.frontiers().take_settling_requests();
    assert_eq!(requested, [(DEFAULT_KEYSPACE_ID, bench.get.target.partition)]);
}

#[tokio::test]
async fn a_touch_only_extends_and_a_sweep_spares_a_live_key() {
    let bench = Bench::new();
    assert!(bench.read(Some(HOUR)).await.is_empty(), "a touch creates no key");
    bench.add(1, None).await;
    let before = bench.read(None).await;
    assert!(shown(&before).expires_at.is_some());
    bench.node.sweep(bench.get.target.stored.clone(), bench.get.deadline).await.unwrap();
    assert_eq!(bench.read(Some(Duration::from_secs(1))).await, before);
    assert_eq!(shown(&bench.read(Some(Duration::MAX)).await).expires_at, None);
    assert_eq!(bench.add(1, None).await, "2");
}

#[tokio::test]
async fn a_settled_time_never_applies_to_an_outdated_record() {
    let bench = Bench::new();
    let (target, frontiers) = (&bench.get.target, bench.deps.replica.frontiers());
    bench.add(1, None).await;
    let mut read = bench.read(None).await;
    bench.add(2, None).await;
    let time = Timestamp(5);
    frontiers.begin_cut(1, &[target.partition]);
    assert!(frontiers.settle(1, DEFAULT_KEYSPACE_ID, target.partition, time));
    assert_eq!(bench.node.join_settled(target, &mut read, None).await, None, "the get was earlier");
    assert_eq!(bench.node.join_settled(target, &mut read, Some(time)).await, Some(time));
    assert_eq!(read, bench.read(None).await, "the local record is joined");
    frontiers.forget(&[]);
    assert_eq!(bench.node.join_settled(target, &mut read, Some(time)).await, None);
}

#[tokio::test]
async fn a_local_edit_overtakes_one_that_waits_for_another_datacenter() {
    let bench = Bench::in_dcs(&["eu", "us"]);
    let silent = FakeLink::create();
    bench.deps.peers.adopt(NodeIndex(1), silent.clone());
    let Get { target, deadline, arrival, .. } = bench.get.clone();
    let edit = KeyEdit::new(EditAction::Add(10));
    let call = EditCall { target, edit, level: Level::Quorum, deadline, arrival };
    let (sender, mut remote) = tokio::sync::oneshot::channel();
    bench.node.edit(call, None, Box::new(move |result| drop(sender.send(result))));
    assert_eq!(bench.add(1, None).await, "1");
    assert!(remote.try_recv().is_err() && !silent.sent.lock().is_empty(), "it is still waiting");
}

#[tokio::test]
#[ignore = "slow"]
async fn an_expired_merge_is_purged_although_a_sibling_has_no_ttl() {
    const PURGE_AFTER: Duration = Duration::from_millis(250);
    let bench = Bench::new();
    bench.write_after(&bench.read(None).await, "incr k").await;
    let created = bench.read(None).await;
    for command in ["expire k 60", "incr k"] {
        bench.write_after(&created, command).await;
    }
    assert!(bench.read(None).await.needs_sweep(bench.deps.env.wall()));

    let repair = Repair::new(&bench.deps, RepairPacing { cycle: HOUR });
    let handoff = handoff_of(&bench.node.coordinator);
    let purge = Purge::start(&bench.deps, repair, handoff, PurgePacing { after: PURGE_AFTER });
    purge.set_key_sweeper(Box::new(bench.node.clone()));
    // bounded poll: the runner ends a test that hangs.
    while !bench.read(None).await.is_empty() {
        bench.deps.env.sleep(PURGE_AFTER).await;
    }
    assert_eq!(bench.add(1, None).await, "1");
}

#[tokio::test]
async fn a_forwarded_change_ends_with_its_reply_or_its_deadline() {
    const PEER: NodeIndex = NodeIndex(1);
    let bench = Bench::in_dcs(&["eu", "us"]);
    let (peers, link) = (&bench.deps.peers, FakeLink::create());
    let forward = |deadline: MonoTime| {
        let Get { target, level, arrival, .. } = bench.get.clone();
        let (change, value) = (Change::always(Action::Delete), Bytes::new());
        let request = KeyChange { target, level, change, value, hops: 0, deadline, arrival };
        let (sender, failure) = tokio::sync::oneshot::channel::<Failure>();
        let answer: Answer<Decided> =
            Box::new(move |result| drop(sender.send(result.err().unwrap())));
        let pending =
            Pending::new(request, None, None, answer, bench.node.coordinator.enter().unwrap());
        bench.node.forward(pending, vec![PEER], None);
        failure
    };
    assert!(!forward(bench.get.deadline).await.unwrap().may_have_applied(), "there is no link");

    peers.adopt(PEER, link.clone());
    let declined = forward(bench.get.deadline);
    let request = link.sent.lock().last().unwrap().request;
    let refusal = Failure::Storage { detail: "the disk is full".to_owned() };
    let envelope = Envelope { request, epoch: bench.get.target.planned(), budget: None };
    peers.complete(
        wire::to_frame(&PeerReply::Failed(refusal.clone()), Bytes::new(), envelope).unwrap(),
    );
    assert_eq!(declined.await.unwrap(), refusal);

    assert!(forward(bench.deps.env.mono()).await.unwrap().may_have_applied());
    assert_eq!(bench.node.coordinator.operations().running(), 0);
    assert!(peers.end_forwarding(PEER).now_or_never().is_some(), "no write is in flight");
}

#[tokio::test]
async fn a_forwarded_patch_returns_its_value_or_its_rejection() {
    let (bench, link) = (Bench::in_dcs(&["eu", "us"]), FakeLink::create());
    bench.deps.peers.adopt(NodeIndex(1), link.clone());
    for (outcome, payload, expected) in [
        (Outcome::Applied(Version(1)), encode_replies(vec![Reply::Bulk("{}".into())]), "{}"),
        (Outcome::PatchFailed(Rejection::NotJson), Bytes::new(), ""),
    ] {
        let Get { target, level, deadline, arrival, .. } = bench.get.clone();
        let (change, value) = (Change::always(Action::Patch(Options::default())), "{}".into());
        let request = KeyChange { target, level, change, value, hops: 0, deadline, arrival };
        let answered = answer_of(|answer| {
            let slot = bench.node.coordinator.enter().unwrap();
            bench.node.forward(
                Pending::new(request, None, None, answer, slot),
                vec![NodeIndex(1)],
                None,
            );
        });
        let request = link.sent.lock().last().unwrap().request;
        let envelope = Envelope { request, epoch: bench.get.target.planned(), budget: None };
        let reply =
            PeerReply::Decided(SerialReply { outcome, acknowledged: unwritten(Bytes::new(), 1) });
        bench.deps.peers.complete(wire::to_frame(&reply, payload, envelope).unwrap());
        let decided = answered.await.unwrap().unwrap();
        assert_eq!((decided.reply.outcome, decided.patched_value()), (outcome, expected.into()));
    }
}

#[tokio::test]
async fn a_step_that_ends_a_transaction_leaves_a_silent_proposer_without_denying_its_effect() {
    let bench = Bench::in_dcs(&["eu", "us", "ap"]);
    let (peers, silent, next) = (&bench.deps.peers, FakeLink::create(), FakeLink::create());
    peers.adopt(NodeIndex(1), silent.clone());
    peers.adopt(NodeIndex(2), next.clone());
    let proposal_on = |link: &FakeLink| {
        let sent = link.sent.lock();
        let mut frames = sent.iter().rev();
        frames
            .find(|frame| {
                wire::from_extended_frame::<PeerRequest>(frame)
                    .is_ok_and(|request| matches!(request.message, PeerRequest::Propose { .. }))
            })
            .cloned()
    };
    let Get { target, level, arrival, .. } = bench.get.clone();
    let (change, deadline) = (Change::always(Action::Read), arrival.at.after(HOUR));
    let request =
        KeyChange { target, level, change, value: Bytes::new(), hops: 0, deadline, arrival };
    let step = serial::Step::Forget(Term { time: Timestamp(1), incarnation: Incarnation(1) });
    let answered = answer_of(|answer| {
        let (step, slot) = (Some(Arc::new(step.clone())), bench.node.coordinator.enter().unwrap());
        let pending = Pending::new(request, Some(Preparation::Step), step, answer, slot);
        bench.node.forward(pending, vec![NodeIndex(1), NodeIndex(2)], None);
    });
    let first = proposal_on(&silent).expect("it needs no probe");
    assert_eq!(decode_payload::<serial::Step>(&first.payload).unwrap(), step);

    // bounded poll: the runner ends a test that hangs.
    while proposal_on(&next).is_none() {
        bench.deps.env.sleep(Duration::from_millis(10)).await;
    }
    let request = proposal_on(&next).unwrap().request;
    let refusal = PeerReply::Failed(Failure::Storage { detail: "the disk is full".to_owned() });
    let envelope = Envelope { request, epoch: bench.get.target.planned(), budget: None };
    peers.complete(wire::to_frame(&refusal, Bytes::new(), envelope).unwrap());
    assert!(answered.await.unwrap().err().unwrap().may_have_applied());
}

#[tokio::test]
async fn a_key_is_contended_once_changes_in_another_datacenter_wait_for_its_lock() {
    let Bench { deps, node, get, _folder } = Bench::in_dcs(&["eu", "us"]);
    let token = get.target.stored.token();
    let attempt = Term { time: Timestamp(1), incarnation: Incarnation(1) };
    let question =
        (Lock::new(RequestId::from_parts(deps.env.wall(), 1), attempt), Question::End(vec![token]));
    let payload = encode_payload(&question).unwrap();
    for (asker, is_contended) in [(NodeIndex(0), false), (NodeIndex(1), true)] {
        node.answer_peer(asker, &payload).await;
        assert_eq!(node.queues.is_contended(token, deps.env.mono()), is_contended);
    }
}
