use proptest::prelude::*;

use super::*;

/// A datacenter as (rack number, capacity) per node; indices in list order.
fn candidates(nodes: &[(u8, u32)]) -> Vec<Candidate> {
    let candidate = |(index, &(rack, capacity)): (usize, &(u8, u32))| Candidate {
        node: NodeIndex(u16::try_from(index).unwrap()),
        rack: Name::new(&format!("rack-{rack}")).unwrap(),
        capacity,
    };
    nodes.iter().enumerate().map(candidate).collect()
}

fn partitions(count: u32) -> Partitions {
    Partitions::new(count).unwrap()
}

/// Replicas in `table` that `previous` does not have.
fn moved(previous: &Table, table: &Table) -> u32 {
    let new_in = |partition| {
        let old = previous.row(partition);
        table.row(partition).iter().filter(|node| !old.contains(node)).count()
    };
    u32::try_from(table.partitions().iter().map(new_in).sum::<usize>()).unwrap()
}

/// The most replicas of one partition that a rack may hold, computed by brute force.
fn cap_of(nodes: &[Candidate], replication_factor: usize) -> usize {
    let size = |rack: &Name| nodes.iter().filter(|node| node.rack == *rack).count();
    let mut racks: Vec<&Name> = nodes.iter().map(|node| &node.rack).collect();
    racks.sort();
    racks.dedup();
    (1..)
        .find(|cap| {
            racks.iter().map(|rack| size(rack).min(*cap)).sum::<usize>() >= replication_factor
        })
        .unwrap()
}

/// Checks a table's invariants: distinct nodes per partition, the rack cap, the nodes' targets, and balanced first replicas.
fn check(nodes: &[Candidate], table: &Table, previous: Option<&Table>) {
    let replication_factor = usize::from(table.replication_factor());
    let cap = cap_of(nodes, replication_factor);
    let rack = |node: &NodeIndex| &nodes.iter().find(|n| n.node == *node).unwrap().rack;
    for partition in table.partitions().iter() {
        let row = table.row(partition);
        assert_eq!(row.len(), replication_factor);
        for (place, node) in row.iter().enumerate() {
            assert!(!row[..place].contains(node), "{row:?} repeats a node");
            let in_rack = row.iter().filter(|other| rack(other) == rack(node)).count();
            assert!(in_rack <= cap, "{row:?} has {in_rack} of one rack, cap {cap}");
        }
    }
    let rf = table.replication_factor();
    for (node, target) in targets(nodes, table.partitions(), rf, previous) {
        assert_eq!(table.load(node), target);
        let leads = table.partitions().iter().filter(|p| table.row(*p)[0] == node).count();
        assert!(leads <= (target as usize).div_ceil(replication_factor), "{node:?} leads {leads}");
    }
}

/// No table with these targets and this rack cap moves less than this.
///
/// Remove departed nodes and rack rule violations from the replica lists of `previous`; the gaps must be filled. Some remaining
/// replicas must also move: at least those above their nodes' targets, and at least one for each gain that fits no gap because
/// the partitions with gaps already have that node, or enough of its rack.
fn movement_bound(nodes: &[Candidate], replication_factor: u8, previous: &Table) -> u32 {
    let replication_factor = nodes.len().min(usize::from(replication_factor));
    let cap = cap_of(nodes, replication_factor);
    let rf = u8::try_from(replication_factor).unwrap();
    let rack = |node: &NodeIndex| nodes.iter().find(|n| n.node == *node).map(|n| &n.rack);
    let mut rows: Vec<Vec<NodeIndex>> = Vec::new();
    for partition in previous.partitions().iter() {
        let mut row: Vec<NodeIndex> = Vec::new();
        for node in previous.row(partition).iter().filter(|node| rack(node).is_some()) {
            let in_rack = row.iter().filter(|other| rack(other) == rack(node)).count();
            row.extend((in_rack < cap && row.len() < replication_factor).then_some(node));
        }
        rows.push(row);
    }
    let struck = rows.iter().flatten().count();
    let survivors = previous.rows.iter().filter(|node| rack(node).is_some()).count();
    let gaps: usize = rows.iter().map(|row| replication_factor - row.len()).sum();
    let (mut above, mut stuck) = (0, 0);
    for (node, target) in targets(nodes, previous.partitions(), rf, Some(previous)) {
        let held = rows.iter().filter(|row| row.contains(&node)).count();
        let takes = |row: &&Vec<NodeIndex>| {
            let in_rack = row.iter().filter(|other| rack(other) == rack(&node)).count();
            row.len() < replication_factor && !row.contains(&node) && in_rack < cap
        };
        above += held.saturating_sub(target as usize);
        stuck += (target as usize).saturating_sub(held + rows.iter().filter(takes).count());
    }
    // With several violations there is a choice of which to remove, so only the number of gaps is certain.
    let displaced = if struck < survivors { 0 } else { above.max(stuck) };
    u32::try_from(gaps + displaced).unwrap()
}

/// Computes and checks the table after `previous`. Returns the number of moved replicas, and the lower bound for that number.
fn checked_moves(nodes: &[Candidate], replication_factor: u8, previous: &Table) -> (u32, u32) {
    let table = assign(nodes, previous.partitions(), replication_factor, Some(previous));
    check(nodes, &table, Some(previous));
    let moved = moved(previous, &table);
    let bound = movement_bound(nodes, replication_factor, previous);
    assert!(moved >= bound, "the bound is none: moved {moved}, bound {bound}");
    let scattered = reassign(nodes, replication_factor, previous, Handing::Scattered);
    check(nodes, &scattered, Some(previous));
    assert_eq!(self::moved(previous, &scattered), moved, "scattering costs no move");
    let replanned = replan(nodes, replication_factor, previous);
    check(nodes, &replanned, Some(previous));
    assert!((bound..=moved).contains(&self::moved(previous, &replanned)));
    assert_eq!(replan(nodes, replication_factor, &replanned), replanned, "nothing is left to do");
    (moved, bound)
}

#[test]
fn every_node_holds_everything_when_rf_is_the_node_count() {
    let nodes = candidates(&[(0, 100), (1, 100), (2, 100)]);
    let table = assign(&nodes, partitions(64), 3, None);
    check(&nodes, &table, None);
    assert!(nodes.iter().all(|node| table.load(node.node) == 64));
    let capped = assign(&nodes, partitions(64), 9, None);
    assert_eq!(capped, table, "a replication factor above the node count counts as the node count");
}

#[test]
fn no_nodes() {
    let table = assign(&[], partitions(8), 3, None);
    assert_eq!(table.replication_factor(), 0);
    assert!(table.row(Partition(7)).is_empty());
    let nodes = candidates(&[(0, 100)]);
    let table = assign(&nodes, partitions(8), 3, Some(&table));
    assert_eq!(table.row(Partition(7)), [NodeIndex(0)]);
    assert!(table.row(Partition(8)).is_empty(), "no such partition");
}

/// Each row has the nodes as (rack, capacity), the replication factor, the partition count, and the expected replicas per node.
#[test]
fn targets_by_hand() {
    type Row = (&'static [(u8, u32)], u8, u32, &'static [u32]);
    let rows: [Row; 8] = [
        // Four equal nodes in one rack share 256 partitions × 3 replicas evenly.
        (&[(0, 1), (0, 1), (0, 1), (0, 1)], 3, 256, &[192, 192, 192, 192]),
        // With one replica per partition, 64 partitions are divided in the ratio of the capacities, 1:1:2.
        (&[(0, 1), (0, 1), (0, 2)], 1, 64, &[16, 16, 32]),
        // The large node can hold each of the 64 partitions only once, so the other nodes share the second replicas.
        (&[(0, 100), (0, 1), (0, 1), (0, 1)], 2, 64, &[64, 22, 21, 21]),
        // Three racks at RF 3: each holds every partition once, however few its nodes are.
        (&[(0, 1), (1, 1), (1, 1), (2, 1), (2, 3)], 3, 64, &[64, 32, 32, 16, 48]),
        // With two racks and three replicas, a rack holds at most two. Rack 1 has twice the capacity, so it holds two.
        (&[(0, 1), (0, 1), (1, 2), (1, 2)], 3, 32, &[16, 16, 32, 32]),
        // Rack 0 has only one node, so rack 1 must hold three of each partition's four replicas.
        (&[(0, 1), (1, 1), (1, 1), (1, 1), (1, 1)], 4, 16, &[16, 12, 12, 12, 12]),
        // With more racks than replicas, no rack reaches its limit, so all nodes get about the same share.
        (&[(0, 1), (1, 1), (2, 1), (3, 1), (3, 1)], 2, 16, &[7, 6, 6, 7, 6]),
        // A rack of very large nodes is capped at one replica per partition; the rest is divided by capacity.
        (&[(0, 50), (0, 50), (1, 1), (2, 1)], 2, 32, &[16, 16, 16, 16]),
    ];
    for (nodes, rf, count, expected) in rows {
        let found = targets(&candidates(nodes), partitions(count), rf, None);
        let found: Vec<u32> = found.into_iter().map(|(_, target)| target).collect();
        assert_eq!(found, expected, "{nodes:?} rf {rf} partitions {count}");
        check(&candidates(nodes), &assign(&candidates(nodes), partitions(count), rf, None), None);
    }
}

#[test]
fn survivors_keep_their_places() {
    let nodes = candidates(&[(0, 1), (1, 1), (2, 1), (0, 1), (1, 1), (2, 1)]);
    let before = assign(&nodes, partitions(64), 3, None);
    let left = &nodes[1..];
    let after = assign(left, partitions(64), 3, Some(&before));
    check(left, &after, Some(&before));
    let mut changed_first = 0;
    for partition in before.partitions().iter() {
        let (old, new) = (before.row(partition), after.row(partition));
        // Apart from the new first replica, the remaining nodes keep their order.
        let survivors: Vec<_> = old.iter().filter(|n| new.contains(n) && **n != new[0]).collect();
        let kept: Vec<_> = new.iter().filter(|n| old.contains(n) && **n != new[0]).collect();
        assert_eq!(survivors, kept);
        changed_first += u32::from(old[0] != new[0] && old[0] != NodeIndex(0));
    }
    assert!(changed_first <= 8, "{changed_first} of 64 first places changed hands");
}

#[test]
fn an_unchanged_datacenter_keeps_its_table() {
    let nodes = candidates(&[(0, 3), (1, 1), (2, 1), (0, 1), (1, 2)]);
    let before = assign(&nodes, partitions(128), 2, None);
    assert_eq!(assign(&nodes, partitions(128), 2, Some(&before)), before);
    assert_eq!(replan(&nodes, 2, &before), before);
}

#[test]
fn rf_changes_keep_what_they_can() {
    let nodes = candidates(&[(0, 1), (1, 1), (2, 1), (0, 1), (1, 1), (2, 1), (0, 1)]);
    let two = assign(&nodes, partitions(128), 2, None);
    let three = assign(&nodes, partitions(128), 3, Some(&two));
    check(&nodes, &three, Some(&two));
    assert!(moved(&two, &three) <= 128 + 13, "one new replica per partition");
    let back = assign(&nodes, partitions(128), 2, Some(&three));
    check(&nodes, &back, Some(&three));
    assert_eq!(moved(&three, &back), 0);
}

#[test]
fn tables_are_checked_when_decoded() {
    let nodes = candidates(&[(0, 1), (1, 1)]);
    let table = assign(&nodes, partitions(4), 1, None);
    let config = bincode::config::legacy();
    let bytes = bincode::serde::encode_to_vec(&table, config).unwrap();
    let (back, _): (Table, usize) = bincode::serde::decode_from_slice(&bytes, config).unwrap();
    assert_eq!(back, table);
    let spoilt = |replication_factor: u8, rows: &[u16]| {
        let rows = rows.iter().map(|&node| NodeIndex(node)).collect();
        let raw = RawTable { partitions: partitions(2), replication_factor, rows };
        Table::try_from(raw).unwrap_err().to_string()
    };
    let short = "a table of 2 partitions and 2 replicas has 3 entries";
    assert_eq!(spoilt(2, &[0, 1, 2]), short);
    assert_eq!(spoilt(2, &[0, 1, 2, 2]), "the row of partition 1 repeats a node");
    let wide: Vec<u16> = (0..32).collect();
    let too_wide = "a table of 2 partitions and 16 replicas has 32 entries";
    assert_eq!(spoilt(16, &wide), too_wide);
}

#[test]
fn fallbacks_are_the_others_in_a_stable_order() {
    let names: Vec<Name> = (0..6).map(|n| Name::new(&format!("n{n}")).unwrap()).collect();
    let nodes = || (0..).map(NodeIndex).zip(&names);
    let primaries = [NodeIndex(1), NodeIndex(4)];
    let mut firsts = std::collections::BTreeSet::new();
    for partition in partitions(64).iter() {
        let all = fallbacks(partition, &primaries, nodes());
        assert_eq!(all.len(), 4);
        assert!(all.iter().all(|node| !primaries.contains(node)));
        let without_5 = fallbacks(partition, &primaries, nodes().take(5));
        let expected: Vec<_> = all.iter().copied().filter(|node| node.0 != 5).collect();
        assert_eq!(without_5, expected);
        firsts.insert(all[0]);
    }
    assert_eq!(firsts.len(), 4, "every node is the first fallback of another");
}

/// When a node dies, its work should go to many nodes: a fresh table pairs it with all nodes of the other racks.
#[test]
fn a_fresh_table_scatters() {
    let nodes =
        candidates(&[(0, 1), (0, 1), (0, 1), (1, 1), (1, 1), (1, 1), (2, 1), (2, 1), (2, 1)]);
    let table = assign(&nodes, partitions(256), 3, None);
    for (a, b) in [(0u16, 3u16), (0, 8), (4, 7)] {
        let both = |row: &[NodeIndex]| row.contains(&NodeIndex(a)) && row.contains(&NodeIndex(b));
        let shared = table.partitions().iter().filter(|p| both(table.row(*p))).count();
        assert!((14..=43).contains(&shared), "{a} and {b} share {shared}, expected about 28");
    }
}

/// The most partitions shared by two nodes, as a percentage of one node's partitions.
fn most_shared(nodes: &[Candidate], table: &Table) -> usize {
    let rows_with = |all: &[NodeIndex]| {
        let rows = table.partitions().iter().map(|partition| table.row(partition));
        rows.filter(|row| all.iter().all(|node| row.contains(node))).count()
    };
    let pairs = nodes.iter().flat_map(|a| nodes.iter().map(|b| [a.node, b.node]));
    let shares =
        pairs.filter(|[a, b]| a != b).map(|two| rows_with(&two) * 100 / rows_with(&two[..1]));
    shares.max().unwrap()
}

/// A datacenter gets one more node in each of its three racks, again and again.
#[test]
fn a_grown_table_scatters() {
    let nodes = candidates(&(0..12).map(|node| (node % 3, 100)).collect::<Vec<_>>());
    let founded = assign(&nodes[..3], partitions(256), 3, None);
    let together = reassign(&nodes[..6], 3, &founded, Handing::Together);
    assert_eq!(most_shared(&nodes[..6], &together), 100, "released nodes compute this");
    for plan in [scattered, replan] {
        let mut table = founded.clone();
        for per_rack in 2..=4 {
            let nodes = &nodes[..3 * per_rack];
            table = plan(nodes, 3, &table);
            let (most, even) = (most_shared(nodes, &table), 100 / per_rack);
            assert!(
                most <= even + 20,
                "{per_rack} in each rack share {most}%, expected about {even}%"
            );
        }
    }
}

/// With 50 nodes, two partitions reorder their replicas without a move: due to rounding, the other nodes of the new node's rack
/// must give up the first position in more partitions than the new node may take.
#[test]
fn replanning_for_a_new_node_reorders_few_other_rows() {
    for (count, reordered) in [(6, 0), (12, 0), (50, 2)] {
        let nodes = candidates(&(0..=count).map(|node| (node % 3, 100)).collect::<Vec<_>>());
        let (new, founders) = nodes.split_last().unwrap();
        let before = assign(founders, partitions(512), 3, None);
        let after = replan(&nodes, 3, &before);
        let changed = before.partitions().iter().filter(|&p| before.row(p) != after.row(p));
        assert_eq!(changed.count(), after.load(new.node) as usize + reordered, "{count} nodes");
    }
}

fn scattered(nodes: &[Candidate], replication_factor: u8, previous: &Table) -> Table {
    reassign(nodes, replication_factor, previous, Handing::Scattered)
}

/// A hash of the tables of various datacenters as they are founded, grow, shrink, lose a rack and change their factor.
fn history_hash(plan: fn(&[Candidate], u8, &Table) -> Table) -> u64 {
    /// A datacenter as (node count, function from node to rack and capacity, replication factor, partition count).
    type Shape = (u8, fn(u8) -> (u8, u32), u8, u32);
    let shapes: [Shape; 9] = [
        (4, |n| (n % 3, 100), 3, 64),
        (9, |n| (n % 2, 100), 1, 64),
        (12, |n| (n % 3, 100), 3, 128),
        // Some racks have more nodes than one partition may use from a rack, and others do not.
        (11, |n| (n % 7, 50 + 30 * u32::from(n)), 2, 64),
        (14, |n| (n.min(3), 50 + 70 * u32::from(n % 5)), 5, 64),
        // More nodes than the 32 that a partition initially chooses from.
        (70, |n| (n % 4, 100 + 100 * u32::from(n % 3)), 3, 128),
        (66, |n| (n, 1 << (n % 9)), 2, 64),
        // The nodes that a partition initially chooses from are not enough, so more must be considered.
        (60, |n| (n % 3, 100), 15, 16),
        (200, |n| (n.min(2), 100), 3, 32),
    ];
    let mut bytes = Vec::new();
    for (count, node, rf, partition_count) in shapes {
        let all = candidates(&(0..count).map(node).collect::<Vec<_>>());
        let founders = all.len() * 3 / 4;
        let other_racks: Vec<_> = all.iter().filter(|n| n.rack != all[0].rack).cloned().collect();
        let mut tables = vec![assign(&all[..founders], partitions(partition_count), rf, None)];
        let changes: [(&[Candidate], u8); 6] = [
            (&all[..=founders], rf),
            (&all, rf),
            (&all[1..], rf),
            (&other_racks, rf),
            (&all, rf + 1),
            (&all, rf),
        ];
        for (nodes, rf) in changes {
            tables.push(plan(nodes, rf, tables.last().unwrap()));
        }
        bytes.extend(tables.iter().flat_map(Table::nodes).flat_map(|node| node.0.to_le_bytes()));
    }
    xxh3_64_with_seed(&bytes, 0)
}

/// Nodes of different releases must agree on every table. These hashes come from `297eb6ba`.
#[test]
fn released_tables_never_change() {
    let together = history_hash(|nodes, rf, table| reassign(nodes, rf, table, Handing::Together));
    assert_eq!((together, history_hash(scattered)), (0xbd71_31cd_5ca1_e7d7, 0x7100_e766_f9da_2ea0));
}

/// All nodes must compute the same tables, so a change of this hash needs a new cluster version.
#[test]
fn replanned_tables_never_change() {
    assert_eq!(history_hash(replan), 0x04a0_edf3_825f_cc18);
}

#[test]
fn a_large_datacenter_is_quick() {
    let nodes: Vec<(u8, u32)> = (0..30).map(|n| (n % 5, 100 + u32::from(n) * 10)).collect();
    let nodes = candidates(&nodes);
    let before = assign(&nodes, partitions(1_024), 3, None);
    check(&nodes, &before, None);
    let after = assign(&nodes[..29], partitions(1_024), 3, Some(&before));
    check(&nodes[..29], &after, Some(&before));
}

/// Tests datacenters with more than the 32 nodes that a partition initially considers. One has equal racks. The other has two
/// racks with a single node, which forces partitions to consider more nodes.
#[test]
fn partitions_choose_among_some_of_many_nodes() {
    let even: Vec<(u8, u32)> = (0..90).map(|node| (node % 3, 100)).collect();
    let lopsided = [vec![(0, 100); 70], vec![(1, 100), (2, 100)]].concat();
    for nodes in [even, lopsided] {
        let nodes = candidates(&nodes);
        let first = &nodes[1..];
        let before = assign(first, partitions(512), 3, None);
        check(first, &before, None);
        let (moved, bound) = checked_moves(&nodes, 3, &before);
        assert!(moved <= bound + bound / 10, "{moved} moved, {bound} must");
    }
}

/// Enumerates all tables of a tiny datacenter to find the true minimum number of moves.
#[test]
fn movement_is_the_least_possible() {
    let nodes = candidates(&[(0, 1), (0, 1), (1, 1), (1, 1)]);
    let choices: Vec<[u16; 2]> = vec![[0, 2], [0, 3], [1, 2], [1, 3]];
    let tables: Vec<Vec<[u16; 2]>> =
        (0..256usize).map(|code| (0..4).map(|p| choices[code >> (2 * p) & 3]).collect()).collect();
    for old in &tables {
        let rows = old.iter().flatten().map(|&n| NodeIndex(n)).collect();
        let previous = Table { partitions: partitions(4), replication_factor: 2, rows };
        let moved = moved(&previous, &assign(&nodes, partitions(4), 2, Some(&previous)));
        let balanced = |t: &&Vec<[u16; 2]>| {
            (0..4).all(|node| t.iter().flatten().filter(|&&n| n == node).count() == 2)
        };
        let distance = |new: &Vec<[u16; 2]>| {
            let added = |(old, new): (&[u16; 2], &[u16; 2])| {
                new.iter().filter(|n| !old.contains(n)).count()
            };
            old.iter().zip(new).map(added).sum::<usize>()
        };
        let best = tables.iter().filter(balanced).map(distance).min().unwrap();
        assert_eq!(moved as usize, best, "{old:?}");
        assert_eq!(self::moved(&previous, &replan(&nodes, 2, &previous)), moved, "{old:?}");
    }
}

prop_compose! {
    fn datacenter()(racks in 1u8..6)
        (nodes in prop::collection::vec((0..racks, 50u32..=400), 1..12)) -> Vec<(u8, u32)> {
        nodes
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_datacenter_is_balanced(nodes in datacenter(), rf in 1u8..6, bits in 0u32..8) {
        let nodes = candidates(&nodes);
        let table = assign(&nodes, partitions(1 << bits), rf, None);
        check(&nodes, &table, None);
    }

    /// Without racks, and below the per-node cap, a node's number of replicas is proportional to its weight.
    #[test]
    fn targets_are_proportional(weights in prop::collection::vec(100u32..200, 8..12)) {
        let nodes: Vec<(u8, u32)> = weights.iter().map(|&weight| (0, weight)).collect();
        let total: u32 = weights.iter().sum();
        for (node, target) in targets(&candidates(&nodes), partitions(256), 3, None) {
            let exact = 256 * 3 * weights[usize::from(node.0)];
            let off = exact.abs_diff(target * total);
            prop_assert!(off < total, "{node:?} is a partition or more off its share");
        }
    }

    #[test]
    fn the_order_of_candidates_does_not_matter(
        nodes in datacenter(),
        rf in 1u8..5,
        shuffled in Just((0..12usize).collect::<Vec<_>>()).prop_shuffle(),
    ) {
        let nodes = candidates(&nodes);
        let other: Vec<Candidate> =
            shuffled.iter().filter_map(|&position| nodes.get(position).cloned()).collect();
        let table = assign(&nodes, partitions(32), rf, None);
        prop_assert_eq!(&table, &assign(&other, partitions(32), rf, None));
        let fewer = &nodes[..nodes.len().max(2) - 1];
        let fewer_shuffled: Vec<Candidate> =
            other.iter().filter(|node| fewer.contains(node)).cloned().collect();
        prop_assert_eq!(
            assign(fewer, partitions(32), rf, Some(&table)),
            assign(&fewer_shuffled, partitions(32), rf, Some(&table))
        );
        prop_assert_eq!(replan(fewer, rf, &table), replan(&fewer_shuffled, rf, &table));
    }

    /// After one change to a datacenter of equal nodes and racks, the number of moves is within 10% of the lower bound.
    #[test]
    #[ignore = "slow"]
    fn one_change_moves_little(
        (racks, per_rack, rf) in (1u8..=6, 2u8..=4, 1u8..=5),
        (newcomer, resized) in (0u8..6, 50u32..=150),
    ) {
        let now: Vec<(u8, u32)> = (0..racks * per_rack).map(|n| (n % racks, 100)).collect();
        let previous = assign(&candidates(&now), partitions(256), rf, None);
        let mut grown = now.clone();
        grown.push((newcomer % racks, 100));
        let mut tilted = now.clone();
        tilted[0].1 = resized;
        for changed in [&grown, &tilted, &now[..now.len() - 1]] {
            let (moved, bound) = checked_moves(&candidates(changed), rf, &previous);
            prop_assert!(moved <= bound + bound.div_ceil(10), "moved {moved}, bound {bound}");
        }
    }

    /// Repeated changes to datacenters with unequal nodes also move few replicas, although no table may reach the lower bound
    /// there.
    #[test]
    #[ignore = "slow"]
    fn many_changes_move_little(
        mut now in datacenter(),
        (newcomer, resized) in ((0u8..6, 50u32..=400), 50u32..=400),
        rf in 1u8..5,
    ) {
        let mut previous = assign(&candidates(&now), partitions(64), rf, None);
        for step in 0..3 {
            match step {
                0 => now.push(newcomer),
                1 => now[0].1 = resized,
                _ => drop(now.pop()),
            }
            let nodes = candidates(&now);
            let (moved, bound) = checked_moves(&nodes, rf, &previous);
            prop_assert!(moved <= 2 * bound, "step {step}: moved {moved}, bound {bound}");
            previous = assign(&nodes, partitions(64), rf, Some(&previous));
        }
    }
}
