//! The largest cluster that the limits allow, passed through the wire encoders and the reports. No process runs.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_admin::documents::ring::Ring;
use atoll_admin::documents::topology::TopologyDocument;
use atoll_admin::report::Answers;
use atoll_admin::status::Status;
use atoll_protocol::ids::{Epoch, Incarnation, Name};
use atoll_protocol::keyspace::{Keyspace, KeyspaceMap};
use atoll_protocol::limits::{
    DCS_MAX, GRANTS_MAX, KEYSPACES_MAX, NAME_BYTES_MAX, NODES_MAX, PARTITIONS_MAX, PASSWORDS_MAX,
};
use atoll_protocol::topology::{
    Addresses, Edit, InternalEdit, PasswordReport, Right, Topology, TopologyFile,
};
use atoll_protocol::wire::large::{self, ReplySpace};
use atoll_protocol::wire::methods::{
    AuditPage, AuditRecord, KeyTraffic, ReplicationLink, RequestCounts, Traffic,
};
use atoll_protocol::wire::{self, Envelope, NodeReply, NodeReport, NodeState, Reply, Severity};
use serde::Serialize;
use serde::de::DeserializeOwned;

const PER_DC: usize = NODES_MAX / DCS_MAX;
const SECOND: Duration = Duration::from_secs(1);
const SPACES: [ReplySpace; 2] = [ReplySpace::Meta, ReplySpace::Payload];

/// Whether one node is connected to another.
type Reaches = fn(usize, usize) -> bool;

fn long(kind: &str, number: usize) -> Name {
    Name::new(&format!("{:x<NAME_BYTES_MAX$}", format!("{kind}{number:05}"))).unwrap()
}

fn node(index: usize) -> Name {
    long("node", index)
}

fn dc_of(index: usize) -> Name {
    long("dc", index / PER_DC)
}

fn rack_of(index: usize) -> Name {
    long("rack", index % 3)
}

fn topology(nodes: usize, partitions: u32) -> Topology {
    let mut text = format!("cluster = 'large'\npartitions = {partitions}\n");
    for index in 0..nodes {
        let (node, dc, rack) = (node(index), dc_of(index), rack_of(index));
        if index % PER_DC == 0 {
            text += &format!("[[dc]]\nname = '{dc}'\nreplication_factor = 3\n");
        }
        text += &format!("[[node]]\nid = '{node}'\ndc = '{dc}'\nrack = '{rack}'\n");
    }
    TopologyFile::parse(&text).unwrap().check(Addresses::Optional).unwrap()
}

fn view(topology: Topology) -> wire::ClusterView {
    wire::ClusterView { keyspaces: KeyspaceMap::new(&topology), topology, answered_by: node(0) }
}

/// What a client receives. A released one has only [`ReplySpace::Meta`].
fn received(reply: Reply, space: ReplySpace) -> Reply {
    let (reply, payload) = large::pack(reply, space);
    assert!(space == ReplySpace::Payload || payload.is_empty());
    let mut reply = wire::Extended::<&Reply>::from(&reply);
    reply.extensions.is_impaired = true;
    let envelope = Envelope { request: 1, epoch: Epoch(1), budget: None };
    let frame = reply.to_frame(payload, envelope).unwrap();
    large::unpack(wire::from_frame(&frame).unwrap(), frame.payload).unwrap().0
}

/// The result of a call, as a released client receives it.
fn called<T: Serialize + DeserializeOwned>(result: &T) -> T {
    match received(Reply::Call(wire::to_json(result)), ReplySpace::Meta) {
        Reply::Call(json) => wire::from_json(&json).unwrap(),
        other => panic!("{other:?}"),
    }
}

fn of_all<T>(result: impl Fn(usize) -> Option<T>) -> Vec<NodeReply<T>> {
    let result = |index| result(index).ok_or_else(|| "not connected".to_owned());
    (0..NODES_MAX).map(|index| NodeReply::new(node(index), dc_of(index), result(index))).collect()
}

fn full_status(names: &[Name], own: usize, reaches: Reaches) -> wire::NodeStatus {
    let others = || (0..names.len()).filter(|other| *other != own);
    let path = wire::PathStatus {
        silent_for: SECOND,
        sent_packets: 1,
        lost_packets: 0,
        sent_bytes: 1,
        received_bytes: 1,
    };
    let peers = others().map(|other| wire::PeerStatus {
        node: names[other].clone(),
        rtt: reaches(own, other).then_some(SECOND),
        since: SECOND,
        path: reaches(own, other).then_some(path),
    });
    let suspicions =
        others().filter(|peer| !reaches(own, *peer)).map(|other| wire::SuspicionStatus {
            node: names[other].clone(),
            state: wire::SuspicionState::Convicted,
            since: SECOND,
            observers: names[..8].to_vec(),
        });
    wire::NodeStatus {
        version: "0.1.2".to_owned(),
        pid: 1,
        uptime: SECOND,
        epoch: Epoch(1),
        incarnation: Incarnation(1),
        data_bytes: 1,
        tables: 1,
        clients: 1,
        peers: peers.collect(),
        suspicions: suspicions.collect(),
        operations: 0,
        puts: 0,
        gets: 0,
        missed: 0,
        repaired: 0,
        lww_dropped: 0,
        speculation: wire::SpeculationStatus::default(),
    }
}

/// The status that node 0 gathers.
fn gather(reaches: Reaches) -> Reply {
    let names: Vec<_> = (0..NODES_MAX).map(node).collect();
    let down = BTreeSet::from_iter((0..NODES_MAX).filter(|peer| !reaches(0, *peer)).map(node));
    let state = |index| {
        if !reaches(0, index) {
            return NodeState::Down { silent_for: Some(60 * SECOND), reason: "x".repeat(1_000) };
        }
        let mut status = full_status(&names, index, reaches);
        if index > 0 {
            large::shorten_status(&mut status, &names[0], &down);
        }
        NodeState::Up(status)
    };
    Reply::Status(
        (0..NODES_MAX)
            .map(|index| NodeReport {
                node: node(index),
                dc: dc_of(index),
                rack: rack_of(index),
                address: "x".repeat(259),
                owns_per_mille: 93,
                state: state(index),
            })
            .collect::<Vec<_>>(),
    )
}

fn status(view: &wire::ClusterView, reaches: Reaches, space: ReplySpace) -> Status {
    let names: Vec<_> = (0..NODES_MAX).map(node).collect();
    let links = |own: usize| {
        (0..DCS_MAX)
            .filter(|dc| *dc != own / PER_DC)
            .map(|dc| {
                let mut link = ReplicationLink::new(long("dc", dc));
                let missing =
                    (dc * PER_DC..(dc + 1) * PER_DC).filter(|other| !reaches(own, *other));
                link.unreachable = missing.map(|other| names[other].clone()).collect();
                (link.sent_bytes, link.uncompressed_bytes, link.backlog_hints) =
                    (1 << 50, 1 << 50, 1);
                link
            })
            .collect::<Vec<_>>()
    };
    let mut replies = of_all(|index| reaches(0, index).then(|| links(index)));
    large::merge_replication(&mut replies, &names[0], &view.topology);
    let replication =
        called(&replies).into_iter().filter_map(|reply| Some((reply.node, reply.result.ok()?)));
    let Reply::Status(statuses) = received(gather(reaches), space) else { panic!() };
    assert_eq!(statuses.len(), NODES_MAX);
    let answers = Answers { statuses, replication: replication.collect(), ..Answers::default() };
    Status::new(view, &view.topology, answers)
}

/// The codes and subjects of the problems that make the cluster unhealthy.
fn problems(status: &Status) -> Vec<String> {
    let mut groups = status.problem_groups();
    groups.retain(|group| {
        group.severity == Severity::Degraded.into() && group.code != "no-voter-majority"
    });
    groups
        .iter()
        .map(|group| format!("{} {}", group.code, group.subject.replace('x', "")))
        .collect()
}

#[test]
#[ignore = "slow"]
fn status_and_ring_of_the_most_nodes_and_partitions() {
    // The most partitions that 32 datacenters may have.
    let partitions = PARTITIONS_MAX / 8;
    let view = view(topology(NODES_MAX, partitions));
    let status = status(&view, |_, other| other % 3 != 1, ReplySpace::Meta);
    assert_eq!(problems(&status), ["node-down 341 nodes"]);
    assert!(status.dcs.iter().all(|dc| (dc.without_quorum, dc.all_share) == (0, Some(0.0))));
    let link = status.report.replication().pop().unwrap();
    assert_eq!(link.backlog_hints, Some(status.dcs[31].up as u64));
    assert_eq!(link.unreachable_nodes.len(), PER_DC - status.dcs[30].up);
    assert!(serde_json::to_vec(&status.document()).unwrap().len() < 4 << 20);
    let ring = Ring::of(&view, &Keyspace::default_for(&view.topology));
    assert_eq!(ring.nodes.iter().map(|node| node.partitions).sum::<u32>(), 96 * partitions);
}

#[test]
#[ignore = "slow"]
fn a_short_status_tells_outages_from_cut_links() {
    let view = view(topology(NODES_MAX, 64));
    let cases: [(Reaches, &[&str]); 4] = [
        (|_, _| true, &[]),
        (|one, other| (one, other) != (40, 1_000), &["link-down dc00001 – dc00031"]),
        (|_, other| other < 992, &["dc-down dc00031", "no-quorum dc00031"]),
        (|one, other| one >= PER_DC || other < 992, &["dc-cut-off dc00031"]),
    ];
    for (reaches, expected) in cases {
        assert_eq!(problems(&status(&view, reaches, ReplySpace::Payload)), expected);
    }
    // Only the coordinator's datacenter reaches the others, so every list is truncated.
    let star: Reaches = |one, other| one.min(other) < PER_DC || one / PER_DC == other / PER_DC;
    assert_eq!(problems(&status(&view, star, ReplySpace::Meta)), ["link-down 465 links"]);
}

#[test]
#[ignore = "slow"]
fn reports_omit_retired_nodes() {
    let mut topology = topology(3, 16);
    for round in 1..=4 {
        let numbers = || round * 1_000..(round + 1) * 1_000;
        let add = numbers().map(|number| Edit::Add {
            node: node(number),
            dc: dc_of(0),
            rack: rack_of(0),
            address: format!("host{number}.invalid:7400"),
            capacity: 0,
        });
        let add = add.chain([Edit::Internal(InternalEdit::IgnoreRemoved)]);
        topology = topology.after(&add.collect::<Vec<_>>()).unwrap();
        let remove = numbers().map(|number| Edit::Remove { node: node(number) });
        topology = topology.after(&remove.into_iter().collect::<Vec<_>>()).unwrap();
    }
    let view = view(topology);
    assert_eq!(Status::new(&view, &view.topology, Answers::default()).report.nodes.len(), 3);
    assert_eq!(Ring::of(&view, &Keyspace::default_for(&view.topology)).nodes.len(), 3);
    assert_eq!(TopologyDocument::of(&view.topology).nodes.len(), 3);
}

#[test]
#[ignore = "slow"]
fn the_longest_lists_keep_their_worst_item_and_their_totals() {
    let mut conditions = vec![
        wire::Condition {
            code: "keyspace-defined-twice".to_owned(),
            severity: Severity::Notice,
            detail: "x".repeat(wire::REASON_BYTES_MAX),
            since: SECOND,
        };
        wire::CONDITIONS_MAX
    ];
    conditions[30..].iter_mut().for_each(|condition| condition.severity = Severity::Degraded);
    conditions[60].code = "disk-full".to_owned();
    let waiting =
        |index| wire::HintsWaiting { target: node(index), hints: 1, bytes: 9, oldest: SECOND };
    let mut hints = wire::HintsStatus {
        waiting: (1..NODES_MAX).map(waiting).collect(),
        bytes_max: 1,
        written: 0,
        delivered: 0,
        superseded: 0,
        expired: 0,
        dropped: 0,
        overflowed: 0,
    };
    large::shorten_hints(&mut hints, large::HINT_TARGETS_MAX);
    let obstacle =
        |keys| wire::PurgeObstacle { node: node(1), reason: "x".repeat(256), keys, since: SECOND };
    let tombstones = wire::TombstonesStatus {
        purge_after: SECOND,
        waiting: 1,
        bytes: 1,
        oldest: Some(SECOND),
        purged: 0,
        obstacles: (1..).take(wire::OBSTACLES_MAX).map(obstacle).collect(),
    };
    let counter = wire::CounterStatus { name: "x".repeat(30), unit: wire::Unit::Count, value: 1 };
    let activity = wire::Activity { workers: Vec::new(), counters: vec![counter; 200] };
    macro_rules! results {
        ($kind:ident, $report:ident, $told:ident, $space:expr) => {{
            let report = |index| wire::$report {
                node: node(index),
                dc: dc_of(index),
                told: Ok($told.clone()),
            };
            let reply = Reply::$kind((0..NODES_MAX).map(report).collect());
            let Reply::$kind(reports) = received(reply, $space) else { panic!("it must fit") };
            assert_eq!(reports.len(), NODES_MAX);
            reports.into_iter().map(|report| report.told)
        }};
    }
    for space in SPACES {
        for list in results!(Conditions, ConditionsReport, conditions, space) {
            let list = list.unwrap();
            assert_eq!(list[0].severity, Severity::Degraded);
            assert!(list.iter().any(|condition| condition.code == "disk-full"));
        }
        for status in results!(Hints, HintsReport, hints, space) {
            assert_eq!(
                status.unwrap().waiting.iter().map(|waiting| waiting.hints).sum::<u64>(),
                1_023
            );
        }
        for status in results!(Tombstones, TombstonesReport, tombstones, space) {
            assert_eq!(status.unwrap().obstacles[0].keys, 64);
        }
        let complete = results!(Activity, ActivityReport, activity, space).flatten().count();
        assert_eq!(complete, if space == ReplySpace::Payload { NODES_MAX } else { 64 });
    }
}

#[test]
fn the_most_keyspaces_grants_and_passwords_are_listed() {
    let grants = (0..GRANTS_MAX / KEYSPACES_MAX).map(|index| (long("client", index), Right::Read));
    let mut definition = Keyspace::default_for(&topology(3, 16));
    definition.name = long("keyspace", 0);
    definition.replication_factor = (0..DCS_MAX).map(|dc| (long("dc", dc), 3)).collect();
    let report =
        wire::KeyspaceReport { definition, grants: Some(grants.collect()), dropped_until: None };
    let keyspaces = Reply::Keyspaces(vec![report; KEYSPACES_MAX]);
    assert!(received(keyspaces.clone(), ReplySpace::Payload) == keyspaces);
    let Reply::Failed(failure) = received(keyspaces, ReplySpace::Meta) else { panic!() };
    assert!(failure.to_string().contains("upgrade the client"), "{failure}");
    let id = "0123abcd".parse().unwrap();
    let password = PasswordReport { name: long("client", 0), created: Default::default(), id };
    let passwords = Reply::Passwords(vec![password; PASSWORDS_MAX]);
    assert!(received(passwords.clone(), ReplySpace::Meta) == passwords);
}

#[test]
#[ignore = "slow"]
fn merged_audit_pages_have_every_record_once() {
    let record = |number: usize| {
        let mut record = AuditRecord::default();
        (record.time, record.error) = (format!("{number:05}"), Some("x".repeat(1_000)));
        record
    };
    // The nodes have written the records in turn, and each returns two at a time.
    let mut unread = 3 * NODES_MAX;
    while unread > 0 {
        let mut replies = of_all(|index| {
            let mut own = (index..unread).step_by(NODES_MAX).rev();
            let mut page = AuditPage::default();
            page.records = own.by_ref().take(2).map(record).collect();
            page.more = own.next().is_some();
            Some(page)
        });
        large::merge_audit(&mut replies, usize::MAX);
        let pages = called(&replies).into_iter().flat_map(|reply| reply.result);
        let page = AuditPage::merge(pages.collect(), usize::MAX);
        assert!(page.records.len() >= unread.min(400));
        for found in page.records {
            unread -= 1;
            assert_eq!(found, record(unread));
        }
        assert_eq!(page.more, unread > 0);
    }
}

#[test]
fn merged_traffic_has_the_rates_of_all_nodes() {
    let mut replies = of_all(|index| {
        let seconds = 10 + index as u64 % 10;
        let (mut traffic, mut counts) = (Traffic::default(), RequestCounts::default());
        (traffic.period, counts.reads) = (Duration::from_secs(seconds), 7 * seconds);
        traffic.clients = [("web".to_owned(), counts), (node(index).to_string(), counts)].into();
        traffic.keyspaces = traffic.clients.clone();
        let mut key = KeyTraffic::default();
        (key.keyspace, key.key, key.requests) = (node(index).to_string(), "\\".repeat(200), 1);
        traffic.keys.push(key);
        Some(traffic)
    });
    large::merge_traffic(&mut replies);
    let all = called(&replies).into_iter().flat_map(|reply| reply.result);
    let rates = all
        .filter_map(|traffic| Some(traffic.clients.get("web")?.reads / traffic.period.as_secs()));
    assert_eq!(rates.sum::<u64>(), 7 * 1_024);
}
