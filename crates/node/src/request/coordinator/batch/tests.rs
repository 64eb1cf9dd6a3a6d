//! Batches over links that record their frames.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::ids::Incarnation;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Cell, CellBody, Record, Term};
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_protocol::wire::{self, Envelope, Extended, PeerNotice, PeerReply, PeerRequest};
use bytes::Bytes;
use tempfile::TempDir;
use tokio::sync::oneshot;

use super::*;
use crate::cluster::net::fake_link::FakeLink;
use crate::deps::Deps;
use crate::deps::tests::first_of_three;
use crate::request::coordinator::tests::{coordinator, requests};
use crate::request::coordinator::{Answer, ChangingGets, GetAnswer};
use crate::store::replica::StoredKey;

struct Fixture {
    deps: Deps,
    coordinator: Coordinator,
    links: Vec<Arc<FakeLink>>,
    _folder: TempDir,
}

impl Fixture {
    /// Node 0 with links to `peers` nodes. It stores the keys `a` and `b`.
    async fn new(peers: u16) -> Self {
        let folder = TempDir::new().unwrap();
        let deps = first_of_three(&folder);
        let connect = |peer| {
            let link = FakeLink::create();
            deps.peers.adopt(NodeIndex(peer), link.clone());
            link
        };
        let links = (1..=peers).map(connect).collect();
        let this = Self { coordinator: coordinator(&folder, &deps), deps, links, _folder: folder };
        for key in ["a", "b"] {
            this.deps
                .replica
                .apply(this.target(key).stored, record(key, 1).encode())
                .await
                .unwrap();
        }
        this
    }

    fn target(&self, key: &'static str) -> Target {
        Target::locate(&self.deps.cluster, &"default".parse().unwrap(), key.into()).unwrap()
    }

    fn get(&self, key: &'static str, level: Level) -> oneshot::Receiver<Option<Record>> {
        let (sender, found) = oneshot::channel();
        let get = Get { target: self.target(key), level, ..requests(&self.deps, None).0 };
        self.coordinator.get(get, |got| drop(sender.send(got.ok().map(|got| got.record))));
        found
    }

    /// Waits until `N` frames have been sent on the links, and returns them.
    async fn sent<const N: usize>(&self) -> [Frame; N] {
        let mut frames = Vec::new();
        let deadline = self.deps.env.mono().after(Duration::from_secs(20));
        // bounded poll: until the deadline.
        while frames.len() < N && self.deps.env.mono() < deadline {
            tokio::task::yield_now().await;
            self.links.iter().for_each(|link| frames.append(&mut link.sent.lock()));
        }
        frames.try_into().unwrap()
    }

    fn reply(&self, to: &Frame, reply: &PeerReply, payload: Bytes) {
        let envelope = Envelope { request: to.request, epoch: to.epoch, budget: None };
        self.deps.peers.complete(wire::to_frame(reply, payload, envelope).unwrap());
    }

    fn answer(&self, to: &Frame, answers: &[Held]) {
        assert_eq!(batch::decode_request(to.payload.clone()).unwrap().1.len(), answers.len());
        let mut payload = Vec::new();
        answers.iter().for_each(|answer| answer.encode(&mut payload));
        self.reply(to, &PeerReply::Noted, payload.into());
    }
}

fn record(value: &'static str, writer: u64) -> Record {
    let mut record = Record::empty(Conflict::Siblings);
    let cell =
        Cell { timestamp: Timestamp(1), expires_at: None, body: CellBody::Value(value.into()) };
    record.apply_put(
        Dot { incarnation: Incarnation(10 + writer), counter: 1 },
        cell,
        &Context::new(0),
    );
    record
}

fn same(key: &'static str) -> Held {
    Held::Digest(batch::digest(&record(key, 1).encode()))
}

#[tokio::test]
async fn a_key_that_differs_follows_separately() {
    let node = Fixture::new(1).await;
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|key| node.get(key, Level::Quorum));
    let [request] = node.sent().await;
    node.answer(&request, &[same("a"), Held::Digest(7), Held::Absent]);
    assert_eq!(a.try_recv(), Ok(Some(record("a", 1))));
    assert_eq!(c.try_recv(), Ok(Some(Record::empty(Conflict::Siblings))));
    assert!(b.try_recv().is_err());

    let [read] = node.sent().await;
    let Extended { message, extensions, .. } = wire::from_extended_frame(&read).unwrap();
    assert!(matches!(message, PeerRequest::Read { key, known: Some(_), .. } if key == "b"));
    assert_eq!(Held::Digest(extensions.stored_digest.unwrap().get()), same("b"));
    let mut newer = record("b", 1);
    newer.join(&record("other", 2));
    node.reply(&read, &PeerReply::Record, newer.encode());
    assert_eq!(b.await, Ok(Some(newer)));
    node.deps.tasks.stop().await;
}

#[tokio::test]
async fn a_cached_digest_is_compared_and_follows_writes() {
    let node = Fixture::new(1).await;
    for _ in 0..2 {
        let mut a = node.get("a", Level::Quorum);
        let [request] = node.sent().await;
        node.answer(&request, &[same("a")]);
        assert_eq!(a.try_recv(), Ok(Some(record("a", 1))));
    }
    assert!(matches!(node.coordinator.held_in_memory(&node.target("a")), Some(Held::Cached(..))));
    node.deps.replica.apply(node.target("a").stored, record("other", 2).encode()).await.unwrap();
    let mut gets = ["a", "a"].map(|key| node.get(key, Level::Quorum));
    let [request] = node.sent().await;
    node.answer(&request, &[same("a"), same("a")]);
    assert!(gets.iter_mut().all(|get| get.try_recv().is_err()));
    node.deps.tasks.stop().await;
}

#[tokio::test]
async fn overdue_gets_speculate_and_still_take_the_reply() {
    let node = Fixture::new(2).await;
    let [mut a, mut b] = ["a", "b"].map(|key| node.get(key, Level::Quorum));
    let mut frames = node.sent().await;
    frames.sort_by_key(|frame: &Frame| frame.request);
    let [request, backup_of_a, _] = frames;
    node.reply(&backup_of_a, &PeerReply::Same, Bytes::new());
    assert_eq!(a.try_recv(), Ok(Some(record("a", 1))));
    node.answer(&request, &[Held::Unknown, same("b")]);
    assert_eq!(b.try_recv(), Ok(Some(record("b", 1))));
    assert_eq!(node.coordinator.operations().running(), 0);
    node.deps.tasks.stop().await;
}

#[tokio::test]
async fn a_batch_is_cancelled_with_its_last_get() {
    let node = Fixture::new(2).await;
    let _a = node.get("a", Level::Quorum);
    let mut frames = node.sent().await;
    frames.sort_by_key(|frame: &Frame| frame.request);
    let [request, backup] = frames;
    node.reply(&backup, &PeerReply::Same, Bytes::new());
    let [cancel] = node.sent().await;
    assert_eq!(wire::from_frame(&cancel), Ok(PeerNotice::Cancel { request: request.request }));
    assert_eq!(node.coordinator.operations().running(), 0);
    node.deps.tasks.stop().await;
}

#[tokio::test]
async fn a_replaced_directory_confirms_nothing() {
    let node = Fixture::new(2).await;
    let mut a = node.get("a", Level::All);
    let [first, second] = node.sent().await;
    node.answer(&first, &[same("a")]);
    node.coordinator.operations().on_directory_replaced(NodeIndex(1));
    node.answer(&second, &[same("a")]);
    assert!(!matches!(a.try_recv(), Ok(Some(_))));
    node.deps.tasks.stop().await;
}

#[tokio::test]
async fn an_unsettled_serial_record_is_no_answer() {
    #[derive(Default)]
    struct Unsettled(parking_lot::Mutex<Vec<Answer<GetAnswer>>>);
    impl ChangingGets for Unsettled {
        fn settle(self: Arc<Self>, _: Get, _: Option<GetAnswer>, answer: Answer<GetAnswer>) {
            self.0.lock().push(answer);
        }
        fn touch(self: Arc<Self>, _: Get, _: Duration, _: Answer<GetAnswer>) {}
    }
    let (node, unsettled) = (Fixture::new(1).await, Arc::<Unsettled>::default());
    node.coordinator.set_changing_gets(Arc::<Unsettled>::downgrade(&unsettled));
    let mut get = Get { level: Level::Quorum, ..requests(&node.deps, None).0 };
    let keyspace = Arc::make_mut(&mut get.target.keyspace);
    keyspace.id = keyspace.id.to_serial();
    keyspace.conflict = Conflict::Lww;
    get.target.stored = StoredKey::new(keyspace.id, b"k");
    let promise =
        Record::promising(Term { time: Timestamp(5), incarnation: Incarnation(9) }).encode();
    node.deps.replica.apply(get.target.stored.clone(), promise.clone()).await.unwrap();
    let (sender, mut found) = oneshot::channel();
    node.coordinator.get(get, |got| drop(sender.send(got)));
    let [request] = node.sent().await;
    node.answer(&request, &[Held::Digest(batch::digest(&promise))]);
    assert!(found.try_recv().is_err(), "the proposer decides");
    assert_eq!(unsettled.0.lock().len(), 1);
}

#[tokio::test]
async fn levels_do_not_share_a_batch() {
    let node = Fixture::new(1).await;
    node.deps.peers.note_trouble(NodeIndex(2), "refused");
    let mut quorum = node.get("a", Level::Quorum);
    let mut all = node.get("b", Level::All);
    let [request] = node.sent().await;
    node.answer(&request, &[same("a")]);
    assert_eq!(quorum.try_recv(), Ok(Some(record("a", 1))));
    assert_eq!(all.try_recv(), Ok(None));
    node.deps.tasks.stop().await;
}
