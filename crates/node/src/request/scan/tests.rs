//! Scans over five nodes with prepared records. The peers answer over fake links.

use std::cell::Cell;

use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{DEFAULT_KEYSPACE_ID, Incarnation, KeyspaceId, NodeIndex};
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::{self, CellBody};
use atoll_protocol::token::{Partition, Partitions};
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_protocol::wire::{self, Envelope, PeerReply, PeerRequest};
use futures_util::future::join_all;
use tempfile::TempDir;

use super::*;
use crate::cluster::net::fake_link::FakeLink;
use crate::deps::Deps;
use crate::deps::tests::first_of;
use crate::request::coordinator::tests::coordinator;
use crate::store::replica::Span;

const HOUR: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Behaviour {
    Answers,
    Fails,
}

struct Node {
    deps: Deps,
    link: Arc<FakeLink>,
    behaviour: Behaviour,
    folder: TempDir,
}

struct Five {
    coordinator: Coordinator,
    nodes: [Node; 5],
    requests: Cell<usize>,
}

impl Node {
    async fn answer(&self, frame: Frame) -> Frame {
        let (replica, deadline) = (&self.deps.replica, self.deps.env.mono().after(HOUR));
        let has_spans = !frame.payload.is_empty();
        let (reply, payload) = match wire::from_frame::<PeerRequest>(&frame).unwrap() {
            _ if self.behaviour == Behaviour::Fails => {
                (PeerReply::Failed(Failure::Storage { detail: "refused".to_owned() }), Bytes::new())
            }
            PeerRequest::Range(request) if has_spans => {
                let spans = decode_payload(&frame.payload).unwrap();
                let lists = replica.list_spans(request, spans, deadline).await.unwrap();
                crate::cluster::net::binary_reply(&lists)
            }
            PeerRequest::Range(request) => {
                let (reply, records) =
                    replica.list(Order::Forward, request, deadline).await.unwrap();
                (PeerReply::Range(reply), records.concat().into())
            }
            request => panic!("the replicas agree, but got {request:?}"),
        };
        let envelope = Envelope { request: frame.request, epoch: frame.epoch, budget: None };
        wire::to_frame(&reply, payload, envelope).unwrap()
    }
}

impl Five {
    fn new(partitions: u32) -> Self {
        let mut text = format!(
            "cluster = 'c'\npartitions = {partitions}\n[[dc]]\nname = 'eu'\nreplication_factor = 3\n"
        );
        text.extend((0..5).map(|n| format!("[[node]]\nid = 'n{n}'\ndc = 'eu'\nrack = 'r{n}'\n")));
        let nodes = [(); 5].map(|()| {
            let folder = TempDir::new().unwrap();
            let deps = first_of(&folder, &text);
            deps.replica.index_page(Partition(0), None).unwrap();
            Node { deps, link: FakeLink::create(), behaviour: Behaviour::Answers, folder }
        });
        let Node { deps, folder, .. } = &nodes[0];
        for (index, node) in (1..).zip(&nodes[1..]) {
            deps.peers.adopt(NodeIndex(index), node.link.clone());
        }
        Self { coordinator: coordinator(folder, deps), nodes, requests: Cell::new(0) }
    }

    fn scans(&self) -> Scans<'_> {
        Scans { deps: &self.nodes[0].deps, coordinator: &self.coordinator }
    }

    fn keyspace(&self) -> Arc<Keyspace> {
        self.nodes[0].deps.cluster.view().keyspaces.by_id(DEFAULT_KEYSPACE_ID).unwrap().clone()
    }

    fn owners(&self, partition: Partition) -> Vec<usize> {
        let replicas = self.nodes[0].deps.cluster.view().replicas(&self.keyspace(), partition);
        replicas.nodes.iter().map(|(node, _)| node.0.into()).collect()
    }

    fn partitions(&self) -> Partitions {
        self.nodes[0].deps.replica.partitions()
    }

    /// Stores `keys` on their owners, each with itself as the value. Returns them in scan order.
    async fn store(&self, keys: impl Iterator<Item = StoredKey>) -> Vec<StoredKey> {
        let (mut keys, mut writes) = (keys.into_iter().collect::<Vec<_>>(), Vec::new());
        for key in &keys {
            let body = CellBody::Value(key.user_key());
            let mut record = Record::empty(Conflict::Siblings);
            record.apply_put(
                Dot { incarnation: Incarnation(9), counter: 1 },
                record::Cell { timestamp: Timestamp(5), expires_at: None, body },
                &Context::new(key.binding()),
            );
            for owner in self.owners(key.partition(self.partitions())) {
                writes.push(self.nodes[owner].deps.replica.apply(key.clone(), record.encode()));
            }
        }
        assert!(join_all(writes).await.iter().all(Result::is_ok));
        keys.sort();
        keys
    }

    async fn serve(&self) -> Result<ScanPage, Failure> {
        loop {
            for node in &self.nodes {
                let frames = std::mem::take(&mut *node.link.sent.lock());
                for frame in frames
                    .into_iter()
                    .filter(|frame| frame.kind == wire::Kind::PeerRequest.as_byte())
                {
                    self.requests.set(self.requests.get() + 1);
                    self.nodes[0].deps.peers.complete(node.answer(frame).await);
                }
            }
            tokio::task::yield_now().await;
        }
    }

    /// The keys of all pages at `QUORUM`, and the failure that has ended the scan.
    async fn scan(&self, items_max: usize) -> (Vec<StoredKey>, Option<Failure>) {
        let scans = self.scans();
        let mut scan = Scan {
            keyspace: self.keyspace(),
            range: StoredKey::range((Token(0), Token(u64::MAX))),
            keys: KeyFilter::default(),
            wanted: Wanted::Values,
            purpose: ScanPurpose::Application,
            level: Level::Quorum,
            local: DcIndex(0),
            items_max,
            pace: Pace::Prompt,
            deadline: self.nodes[0].deps.env.mono().after(HOUR),
        };
        let mut keys = Vec::new();
        loop {
            let page = tokio::select! {
                biased;
                page = scans.page(Order::Forward, scan.clone()) => page,
                never = self.serve() => never,
            };
            let Ok(page) = page else { return (keys, page.err()) };
            assert!(page.items.len() <= items_max);
            for Found { stored, record, .. } in page.items {
                let record = record.unwrap();
                assert_eq!(
                    record.cells().next().unwrap().1.body,
                    CellBody::Value(stored.user_key())
                );
                keys.push(stored);
            }
            let Some(next) = page.next else { return (keys, None) };
            scan.range.start = next;
        }
    }
}

fn keys(keyspace: KeyspaceId) -> impl Iterator<Item = StoredKey> {
    (0_u32..).map(move |number| StoredKey::new(keyspace, &number.to_le_bytes()))
}

#[tokio::test]
async fn requests_grow_with_the_nodes_and_not_with_the_partitions() {
    let mut five = Five::new(1_024);
    let stored = five.store(keys(DEFAULT_KEYSPACE_ID).take(40)).await;
    for behaviour in [Behaviour::Answers, Behaviour::Fails] {
        five.nodes[1].behaviour = behaviour;
        assert_eq!(five.scan(1_000).await, (stored.clone(), None));
        let requests = five.requests.take();
        assert!(requests <= 100, "{behaviour:?}: {requests}");
    }
}

#[tokio::test]
async fn pages_have_every_key_once_and_in_order() {
    let mut five = Five::new(64);
    five.store(keys(KeyspaceId(2)).take(20)).await;
    // Leave the first half of the token range empty, so that the scan then requests more partitions than fit in a page.
    let late = keys(DEFAULT_KEYSPACE_ID).filter(|key| key.token().0 > u64::MAX / 2);
    let expected = (five.store(late.take(40)).await, None);
    for behaviour in [Behaviour::Answers, Behaviour::Fails] {
        five.nodes[1].behaviour = behaviour;
        for items_max in [1, 7, 1_000] {
            assert_eq!(five.scan(items_max).await, expected, "{behaviour:?}, {items_max}");
        }
    }
}

#[tokio::test]
async fn a_scan_fails_at_the_first_partition_without_a_quorum() {
    let mut five = Five::new(64);
    let stored = five.store(keys(DEFAULT_KEYSPACE_ID).take(60)).await;
    for failing in [[1, 2], [1, 3], [2, 4], [3, 4]] {
        for (index, node) in five.nodes.iter_mut().enumerate() {
            node.behaviour =
                if failing.contains(&index) { Behaviour::Fails } else { Behaviour::Answers };
        }
        let is_lost = |partition: &Partition| {
            failing.iter().all(|node| five.owners(*partition).contains(node))
        };
        let lost = five.partitions().iter().find(is_lost);
        let is_before =
            |key: &&StoredKey| lost.is_none_or(|lost| key.partition(five.partitions()) < lost);
        let (found, failure) = five.scan(1_000).await;
        assert!(found.iter().eq(stored.iter().filter(is_before)), "{failing:?}");
        assert_eq!(matches!(failure, Some(Failure::Unavailable { .. })), lost.is_some());
    }
}

#[tokio::test]
async fn a_replica_reports_where_its_limit_has_ended_the_spans() {
    let five = Five::new(64);
    let replica = &five.nodes[0].deps.replica;
    let partition = |key: &StoredKey| key.partition(five.partitions());
    let own = keys(DEFAULT_KEYSPACE_ID).filter(|key| five.owners(partition(key)).contains(&0));
    let stored = five.store(own.take(2)).await;
    let span = |first, last| Span { first, last, list: 7, told: Told::Digests };
    let spans: Vec<_> =
        stored.iter().map(partition).map(|partition| span(partition, partition)).collect();
    let range = StoredKey::range((Token(0), Token(u64::MAX)));
    let request = wire::RangeRequest {
        keyspace: DEFAULT_KEYSPACE_ID,
        start: range.start.into(),
        end: range.end.into(),
        keys: KeyFilter::default(),
        told: Told::Digests,
        keys_max: 1,
        bytes_max: 1_000,
        pace: Pace::Prompt,
    };
    let deadline = five.nodes[0].deps.env.mono().after(HOUR);
    let listed = replica.list_spans(request, spans.clone(), deadline).await.unwrap();
    assert_eq!(listed.lists[&7].0.entries.len(), 1);
    assert_eq!(
        listed.next.unwrap(),
        replica.stored_range(spans[1].first, spans[1].last).unwrap().start
    );

    assert!(!replica.are_valid(&[spans[1], spans[0]]));
    assert!(!replica.are_valid(&[span(Partition(0), Partition(64))]));
    let encoded = encode_payload(&span(Partition(1), Partition(2))).unwrap();
    assert_eq!(encoded[..], [1, 0, 0, 0, 2, 0, 0, 0, 7, 0, 0, 0, 0, 0], "the wire format");
}
