//! Plans of small clusters, whose numbers can be told by hand.

use atoll_client::admin::TopologyEdit;
use atoll_protocol::ids::DEFAULT_KEYSPACE_ID;
use atoll_protocol::keyspace::KeyspaceMap;
use atoll_protocol::report::activity::DiskSpace;
use atoll_protocol::topology::{Addresses, TopologyFile};

use super::*;
use crate::plan::syntax::parse_addition;

/// What a partition of these clusters takes.
const PARTITION_BYTES: u64 = 1_000;

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn topology(text: &str) -> Topology {
    TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap()
}

/// One datacenter with three nodes in three racks, and three replicas of 256 partitions.
fn single() -> Topology {
    topology(include_str!("../../../../../topology/single-dc.toml"))
}

fn add(place: &str) -> TopologyEdit {
    let (place, address) = parse_addition(place).unwrap();
    let (node, dc, rack) = (place.node, place.dc, place.rack);
    TopologyEdit::Add { node, dc, rack, address, capacity: 100 }
}

/// The plan of `edits`, where each node has what `of_node` says.
fn plan_with(topology: &Topology, edits: &[TopologyEdit], of_node: Measured) -> Plan {
    let next = topology.after(edits).unwrap();
    let keyspaces = KeyspaceMap::new(topology);
    let view = ClusterView { topology: topology.clone(), keyspaces, answered_by: name("eu-1") };
    let nodes = topology.nodes().iter().map(|node| (node.name.clone(), of_node));
    Plan::compute(topology, &next, &view, &nodes.collect())
}

fn plan(topology: &Topology, edits: &[TopologyEdit]) -> Plan {
    let data = PARTITION_BYTES * 256;
    plan_with(topology, edits, Measured { data, ..Measured::default() })
}

#[test]
fn a_plan_says_what_moves_and_where_it_is_afterwards() {
    let leave = TopologyEdit::Weigh { node: name("eu-1"), capacity: 0 };
    let plan = plan(&single(), &[add("eu/a/eu-4=10.0.0.4:7400"), leave]);
    assert_eq!((plan.moves, plan.moves_least, plan.replicas), (256, 256, 768), "its place");
    assert_eq!((plan.bytes, plan.bytes_between_dcs), (256_000, 0));
    let after: Vec<_> = plan.nodes.iter().map(|node| (node.partitions, node.bytes_after)).collect();
    assert_eq!(after, [(256, 0), (256, 256_000), (256, 256_000), (0, 256_000)]);
    let link =
        PlannedTransfer { from: name("eu-1"), to: name("eu-4"), partitions: 256, bytes: 256_000 };
    assert_eq!(plan.links, [link]);
    let survives = Some(Survives { nodes: 1, racks: 1 });
    assert_eq!(plan.survives, [FaultTolerance { dc: name("eu"), now: survives, after: survives }]);
}

#[test]
fn a_new_datacenter_copies_each_partition_from_afar_once() {
    let adding = ["us/a/us-1=10.1.0.1:7400", "us/a/us-2=10.1.0.2:7400"].map(add);
    let factors = vec![(name("eu"), 3), (name("us"), 2)];
    let replicate = TopologyEdit::Replicate { keyspace: DEFAULT_KEYSPACE_ID, factors };
    let mut edits = vec![TopologyEdit::AddDc { dc: name("us") }];
    edits.extend(adding);
    edits.push(replicate);
    let plan = plan(&single(), &edits);
    assert_eq!((plan.moves, plan.bytes, plan.bytes_between_dcs), (512, 512_000, 256_000));
    let survives = plan.survives.last().unwrap();
    assert_eq!((survives.now, survives.after), (None, Some(Survives { nodes: 0, racks: 0 })));
    let lines = plan.summary(Some(2_000_000.0));
    assert_eq!(lines[2], "250.0 KiB of it go between datacenters, which costs about 476.84");
    assert!(lines[4].contains("us has no replicas now, and survives the loss of 0 nodes"));
}

#[test]
fn nodes_that_get_data_get_requests_too() {
    let edits = [add("eu/a/eu-4=10.0.0.4:7400")];
    let of_node = |load| Measured { data: 1 << 20, load, ..Measured::default() };
    let busy = |load| -> Vec<_> {
        let plan = plan_with(&single(), &edits, of_node(load));
        plan.nodes.iter().map(|node| (node.busy_percent, node.busy_percent_most)).collect()
    };
    // The new node gets half of what the one in its rack has.
    let as_now = (Some(60), Some(60));
    assert_eq!(busy(Some(600)), [as_now, as_now, as_now, (None, Some(29))]);
    assert_eq!(busy(None), [(None, None); 4], "no node says");
}

#[test]
fn time_follows_from_the_speed_of_earlier_changes() {
    let of_node = |calm| {
        let rates = Rates { calm, busy: None };
        Measured { data: 256 << 20, rates, ..Measured::default() }
    };
    let edits = [add("eu/a/eu-4=10.0.0.4:7400")];
    let seconds = |rate| plan_with(&single(), &edits, of_node(rate)).seconds;
    let switch = SWITCH.as_secs();
    // It gets half of the data of the node in its rack.
    assert_eq!(seconds(Some(1 << 20)), 128 + switch);
    assert_eq!(seconds(Some(32 << 20)), 4 + switch);
    assert_eq!(seconds(None), 2 + switch, "the default is 48 MiB per second");
}

#[test]
fn a_node_copies_faster_until_its_partitions_bring_it_many_requests() {
    let of_node = |timed_requests| Measured {
        data: 768 << 20,
        rates: Rates { calm: None, busy: Some(1 << 20) },
        has_requests: true,
        timed_requests,
        ..Measured::default()
    };
    let seconds = |edit, timed| plan_with(&single(), &[edit], of_node(timed)).seconds;
    let switch = SWITCH.as_secs();
    // It gets 128 partitions of 3 MiB, and half of the requests of the node in its rack.
    let joining = |timed| seconds(add("eu/a/eu-4=10.0.0.4:7400"), timed) - switch;
    assert_eq!(joining(100), 128, "only its source rests");
    assert_eq!(joining(200), 64 + 192, "it rests itself for the second half");
    assert_eq!(joining(100_000), 384);
}

#[test]
fn a_change_that_would_fill_a_disk_is_refused() {
    let leave = [TopologyEdit::Weigh { node: name("eu-1"), capacity: 0 }];
    let four = single().after(&[add("eu/a/eu-4=10.0.0.4:7400")]).unwrap();
    let free = |free| Measured {
        data: 1 << 30,
        room: Some(DiskSpace { size: 1 << 34, free }),
        ..Measured::default()
    };
    let refused = plan_with(&four, &leave, free(1 << 20)).refuse_full_disks().unwrap_err();
    assert!(refused.to_string().contains("its disk has 1.0 MiB free"), "{refused}");
    assert!(plan_with(&four, &leave, free(1 << 33)).refuse_full_disks().is_ok());
    // Nothing is known of the disk of a node that has not answered.
    let unknown = Measured { room: None, ..free(0) };
    assert!(plan_with(&four, &leave, unknown).refuse_full_disks().is_ok());
}

#[test]
fn copies_are_uncompressed_and_unsorted_values_are_read_slowly() {
    let edits = [add("eu/a/eu-4=10.0.0.4:7400")];
    let mut node = Measured { data: 16 << 30, ..Measured::default() };
    node.values.sorted_bytes = 8 << 30;
    node.values.sorted_raw_bytes = 32 << 30;
    let sorted = plan_with(&single(), &edits, node);
    assert_eq!((sorted.bytes, sorted.nodes[3].bytes_after), (20 << 30, 8 << 30));
    node.values.unsorted_bytes = UNSORTED_CACHED_BYTES + 5_120_000_000;
    assert_eq!(plan_with(&single(), &edits, node).seconds, sorted.seconds + 512);
}

#[test]
fn a_plan_names_the_nodes_that_are_down_instead_of_a_duration() {
    let (topology, dead) = (single(), name("eu-1"));
    let keyspaces = KeyspaceMap::new(&topology);
    let view = ClusterView { topology: topology.clone(), keyspaces, answered_by: name("eu-2") };
    let measured = ["eu-2", "eu-3"].map(|node| (name(node), Measured::default())).into();
    let plan = |edits: &[TopologyEdit]| {
        Plan::compute(&topology, &topology.after(edits).unwrap(), &view, &measured)
    };
    let leave = TopologyEdit::Weigh { node: dead.clone(), capacity: 0 };
    let blocked = plan(&[add("eu/a/eu-4=10.0.0.4:7400"), leave]);
    assert_eq!(blocked.down_nodes, [dead]);
    let summary = blocked.summary(None).join("\n");
    assert!(summary.contains("remove eu-1 --lost") && !summary.contains("it takes"), "{summary}");
    assert!(plan(&[TopologyEdit::AddDc { dc: name("us") }]).down_nodes.is_empty());
}
