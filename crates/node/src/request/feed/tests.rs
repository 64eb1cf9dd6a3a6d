//! Tests of change feed pages, read from three replicas with prepared records. The peers answer over fake links, but take no
//! part in consensus.

use atoll_protocol::feed::{FeedStart, ReadFeed, Scope};
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{Incarnation, NodeIndex};
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::{Cell, CellBody, PartState, RoundId, Term};
use atoll_protocol::time::WallTime;
use atoll_protocol::token::Token;
use atoll_protocol::transaction::decision_key;
use atoll_protocol::types::RequestId;
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_protocol::wire::{self, Envelope, Kind, PeerReply, PeerRequest};
use tempfile::TempDir;

use super::*;
use crate::cluster::net::PeerMethod;
use crate::cluster::net::fake_link::FakeLink;
use crate::deps::tests::first_of_three;
use crate::healing::data_dir::tests::serving;
use crate::request::coordinator::tests::coordinator;

const HOUR: Duration = Duration::from_hours(1);

struct Node {
    deps: Deps,
    coordinator: Coordinator,
    changes: KeyChanges,
    directory: Directory,
    link: Arc<FakeLink>,
    refuses_reads: bool,
    _folder: TempDir,
}

struct Trio {
    nodes: [Node; 3],
    feed: Feed,
    key: StoredKey,
    cursor: Cursor,
}

impl Node {
    fn new() -> Self {
        let folder = TempDir::new().unwrap();
        let deps = first_of_three(&folder);
        let coordinator = coordinator(&folder, &deps);
        Self {
            changes: KeyChanges::new(&deps, &coordinator, HOUR),
            coordinator,
            directory: serving(&deps),
            deps,
            link: FakeLink::create(),
            refuses_reads: false,
            _folder: folder,
        }
    }

    fn feeds(&self) -> Feeds<'_> {
        Feeds {
            deps: &self.deps,
            coordinator: &self.coordinator,
            changes: &self.changes,
            directory: &self.directory,
            boot: 1,
            purge_after: HOUR,
        }
    }

    async fn answer(&self, frame: Frame, key: &StoredKey) -> Option<Frame> {
        if Kind::from_byte(frame.kind) != Some(Kind::PeerRequest) {
            return None;
        }
        let replica = &self.deps.replica;
        let (reply, payload) = match wire::from_frame(&frame).ok()? {
            PeerRequest::Call(_) => self
                .feeds()
                .answer_peer(&frame.payload, frame.epoch, self.deps.env.mono().after(HOUR))
                .await
                .map_or_else(
                    |failure| (PeerReply::Failed(failure), Bytes::new()),
                    AskReplica::encode_reply,
                ),
            PeerRequest::Read { .. } if !self.refuses_reads => {
                match replica.read_own(key).await.unwrap() {
                    Some(record) => (PeerReply::Record, record.encode()),
                    None => (PeerReply::Absent, Bytes::new()),
                }
            }
            PeerRequest::Repair { .. } => {
                replica.apply(key.clone(), frame.payload).await.unwrap();
                (PeerReply::Repaired, Bytes::new())
            }
            _ => {
                (PeerReply::Failed(Failure::Storage { detail: "refused".to_owned() }), Bytes::new())
            }
        };
        wire::to_frame(
            &reply,
            payload,
            Envelope { request: frame.request, epoch: frame.epoch, budget: None },
        )
        .ok()
    }
}

impl Trio {
    fn new(adjust: impl Fn(&mut Keyspace)) -> Self {
        let nodes = [(); 3].map(|()| Node::new());
        let deps = &nodes[0].deps;
        for peer in [1, 2] {
            deps.peers.adopt(NodeIndex(peer), nodes[usize::from(peer)].link.clone());
        }
        let mut keyspace = Keyspace::default_for(&deps.cluster.view().topology);
        keyspace.name = "followed".parse().unwrap();
        keyspace.conflict = Conflict::Lww;
        keyspace.id = keyspace.derive_id();
        adjust(&mut keyspace);
        deps.cluster.change_keyspaces(|all| all.insert_new(keyspace.clone())).unwrap();
        let request = ReadFeed::new(keyspace.name.clone(), FeedStart::Beginning);
        let cursor = Cursor::new(Scope::new(&request, keyspace.id, Level::Quorum, DcIndex(0)));
        let range = StoredKey::range((Token(0), Token(u64::MAX)));
        let feed = Feed {
            checks: Arc::default(),
            selection: Selection {
                keyspace: keyspace.id,
                range: range.start.into()..range.end.into(),
                keys: request.keys,
            },
            keyspace: Arc::new(keyspace),
            level: Level::Quorum,
            local: DcIndex(0),
            states_max: 10,
            reader: None,
            deadline: deps.env.mono().after(HOUR),
        };
        Self { key: StoredKey::new(feed.keyspace.id, b"key"), nodes, feed, cursor }
    }

    /// A reader of a serial keyspace, whose key is a hidden one.
    fn of_reader() -> Self {
        let mut trio = Self::new(|keyspace| keyspace.id = keyspace.id.to_serial());
        trio.key = StoredKey::new(
            trio.feed.keyspace.id,
            &decision_key(RequestId::from_parts(WallTime::default(), 7)),
        );
        trio.feed.reader = Some(ReaderId(1));
        trio
    }

    async fn store(&self, nodes: &[usize], record: &Record) {
        for node in nodes {
            self.nodes[*node].deps.replica.apply(self.key.clone(), record.encode()).await.unwrap();
        }
    }

    async fn pass(&mut self) -> Result<Vec<Record>, Failure> {
        let peers = async {
            loop {
                for node in &self.nodes[1..] {
                    let frames = std::mem::take(&mut *node.link.sent.lock());
                    for frame in frames {
                        if let Some(reply) = node.answer(frame, &self.key).await {
                            self.nodes[0].deps.peers.complete(reply);
                        }
                    }
                }
                tokio::task::yield_now().await;
            }
        };
        let feeds = self.nodes[0].feeds();
        let page = tokio::select! {
            biased;
            page = feeds.page(&self.feed, &self.cursor) => page?,
            never = peers => never,
        };
        assert!(page.mark.is_some());
        self.cursor = page.cursor;
        Ok(page.changed.into_iter().map(|changed| changed.record).collect())
    }
}

fn cell() -> Cell {
    Cell { timestamp: Timestamp(5), expires_at: None, body: CellBody::Value("value".into()) }
}

#[tokio::test]
async fn a_lister_that_cannot_be_read_lists_its_write_again() {
    let mut trio = Trio::new(|_| {});
    let mut record = Record::empty(Conflict::Lww);
    record.apply_put(
        Dot { incarnation: Incarnation(9), counter: 1 },
        cell(),
        &Context::new(trio.key.binding()),
    );
    trio.store(&[2], &record).await;
    trio.nodes[2].refuses_reads = true;
    assert!(!trio.pass().await.unwrap().contains(&record), "no quorum has it");
    assert!(!trio.cursor.is_current(NodeIndex(2)));
    trio.nodes[2].refuses_reads = false;
    // On a busy machine, a pass may finish without node 2's answer, so repeat until the record is delivered.
    while !trio.pass().await.unwrap().contains(&record) {
        assert!(!trio.cursor.is_current(NodeIndex(2)), "its position has passed the write");
    }
}

#[tokio::test]
async fn a_serial_cell_under_a_promise_is_not_delivered_without_a_vote() {
    let mut trio = Trio::new(|keyspace| keyspace.id = keyspace.id.to_serial());
    let term = |time| Term { time: Timestamp(time), incarnation: Incarnation(9) };
    let proposed = |counter| Record::proposing(RoundId { term: term(5), counter }, cell(), []);
    trio.store(&[0, 1, 2], &proposed(1)).await;
    assert_eq!(trio.pass().await.unwrap(), [proposed(1)]);
    trio.store(&[0, 1, 2], &Record::promising(term(6))).await;
    trio.store(&[0, 1, 2], &proposed(2)).await;
    trio.feed.deadline = trio.nodes[0].deps.env.mono().after(Duration::from_secs(1));
    assert!(trio.pass().await.is_err());
}

const ATTEMPT: Term = Term { time: Timestamp(5), incarnation: Incarnation(9) };

/// A part without keys, from the bytes of record version 5.
fn part(state: PartState, counter: u64) -> Record {
    let tombstone = Cell { body: CellBody::Tombstone, ..cell() };
    let plain = Record::proposing(RoundId { term: ATTEMPT, counter }, tombstone, []).encode();
    let head = [ATTEMPT.time.0, ATTEMPT.incarnation.0, 1 << 60].map(u64::to_le_bytes);
    let bytes = [&[5], &plain[1..], &[5], head.as_flattened(), &[state as u8], &[0; 15]].concat();
    Record::decode(bytes.into()).unwrap()
}

#[tokio::test]
async fn a_reader_skips_a_bare_promise_without_a_get_and_receives_its_part_later() {
    let mut trio = Trio::of_reader();
    trio.nodes.iter_mut().for_each(|node| node.refuses_reads = true);
    trio.store(&[0], &Record::promising(ATTEMPT)).await;
    assert_eq!(trio.pass().await.unwrap(), []);
    trio.nodes.iter_mut().for_each(|node| node.refuses_reads = false);
    trio.store(&[0, 1, 2], &part(PartState::Committed, 1)).await;
    assert_eq!(trio.pass().await.unwrap(), [part(PartState::Committed, 1)]);
    trio.feed.reader = None;
    trio.store(&[0, 1, 2], &part(PartState::Done, 2)).await;
    assert_eq!(trio.pass().await.unwrap(), [], "other feeds hide it");
}

#[tokio::test]
async fn a_part_that_is_prepared_or_not_known_to_be_chosen_holds_the_page() {
    for (state, holders) in [(PartState::Prepared, &[0, 1, 2][..]), (PartState::Committed, &[0])] {
        let mut trio = Trio::of_reader();
        trio.store(holders, &part(state, 1)).await;
        trio.nodes.iter_mut().for_each(|node| node.refuses_reads = holders.len() == 1);
        trio.feed.deadline = trio.nodes[0].deps.env.mono().after(Duration::from_millis(500));
        assert!(trio.pass().await.is_err(), "{state:?}");
    }
}

#[test]
fn concurrent_reads_are_limited_by_the_largest_records() {
    let with_large =
        |count, bytes| resolve::reads_at_once([vec![100; 200], vec![bytes; count]].concat());
    assert_eq!(with_large(3, 1 << 20), 64);
    assert_eq!(with_large(9, 1 << 20), 4);
    assert_eq!(with_large(1, 8 << 20), 1);
}
