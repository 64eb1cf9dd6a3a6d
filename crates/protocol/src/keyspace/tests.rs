use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::collections::VecMap;
use crate::ids::KeyspaceId;
use crate::limits::KEYSPACES_MAX;
use crate::topology::{Addresses, TopologyFile};

const THREE_DCS: &str = include_str!("../../../../topology/three-dcs.toml");

fn topology() -> Topology {
    TopologyFile::parse(THREE_DCS).unwrap().check(Addresses::Optional).unwrap()
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn keyspace(text: &str, id: u64, created: u64) -> Keyspace {
    Keyspace { id: KeyspaceId(id), name: name(text), created, ..Keyspace::default_for(&topology()) }
}

#[test]
fn the_default_keyspace() {
    let topology = topology();
    let map = KeyspaceMap::new(&topology);
    let default = map.by_name(&name("default")).unwrap();
    assert_eq!(map.by_id(DEFAULT_KEYSPACE_ID), Some(default));
    assert_eq!((default.created, default.ttl), (0, None));
    assert_eq!(default.conflict, Conflict::Siblings);
    assert_eq!(default.replicas_in(&topology, DcIndex(2)), 3);
    assert_eq!(default.replicas_in(&topology, DcIndex(3)), 0);
    let all: Vec<_> = (0..3).map(|dc| (DcIndex(dc), 3)).collect();
    assert_eq!(map.pairs(&topology).into_iter().collect::<Vec<_>>(), all);
}

#[test]
fn conflict_modes_are_words() {
    for mode in [Conflict::Siblings, Conflict::Lww] {
        assert_eq!(mode.to_string().parse(), Ok(mode));
    }
    assert_eq!("LWW".parse(), Ok(Conflict::Lww));
    let error = "last".parse::<Conflict>().unwrap_err();
    assert_eq!(error.to_string(), "`last` is not a conflict mode: write `siblings` or `lww`");
}

#[test]
fn first_come_first_served() {
    let mut map = KeyspaceMap::new(&topology());
    map.insert_new(keyspace("carts", 7, 100)).unwrap();
    let taken = map.insert_new(keyspace("carts", 8, 50)).unwrap_err();
    assert_eq!(taken.to_string(), "keyspace `carts` exists already (id 0000000000000007)");
    assert_eq!(taken.existing.id, KeyspaceId(7));
    let same_id = map.insert_new(keyspace("users", 7, 100)).unwrap_err();
    assert_eq!(same_id.existing.name, name("carts"));
    assert_eq!(map.len(), 2);
}

/// A keyspace ID whose upper half is `digits`. They also form the suffix of the keyspace's alias.
fn id(digits: u64) -> u64 {
    digits << 32 | digits
}

fn names(map: &KeyspaceMap) -> Vec<&str> {
    map.iter().map(|keyspace| keyspace.name.as_str()).collect()
}

#[test]
fn different_definitions_of_a_name_both_stay() {
    let mut ours = KeyspaceMap::new(&topology());
    let mut peer = ours.clone();
    let (lost, stands) = (keyspace("carts", id(7), 100), keyspace("carts", id(8), 99));
    ours.insert_new(lost.clone()).unwrap();
    peer.insert_new(stands.clone()).unwrap();
    peer.insert_new(keyspace("users", id(9), 101)).unwrap();
    assert_ne!(ours.digest(), peer.digest());
    let changes = ours.merge(&peer);
    let (lost, stands) = (Arc::new(lost), Arc::new(stands));
    let added = |keyspace: Keyspace| KeyspaceChange::Added { keyspace: Arc::new(keyspace) };
    let expected = [
        KeyspaceChange::Replaced { lost: lost.clone(), stands: stands.clone() },
        added(lost.under_own_name()),
        added(stands.under_own_name()),
        added(keyspace("users", id(9), 101)),
    ];
    assert_eq!(changes, expected);
    assert_eq!(names(&ours), ["carts", "carts.00000007", "carts.00000008", "default", "users"]);
    assert_eq!(ours.by_id(lost.id).unwrap().name, name("carts.00000007"));
    assert_eq!(ours.by_id(stands.id), Some(&stands));
    peer.merge(&ours);
    assert_eq!(ours, peer);
    assert_eq!(ours.digest(), peer.digest());
    assert_eq!(ours.merge(&peer), []);
}

#[test]
fn equal_definitions_are_one_keyspace() {
    let mut wanted = keyspace("carts", 0, 100);
    wanted.id = wanted.derive_id();
    let later = Keyspace { created: 101, ..wanted.clone() };
    assert_eq!(later.derive_id(), wanted.id);
    // Data is stored under this id, so it must be the same in every release.
    assert_eq!(format!("{:016x}", wanted.id.0), "972ec5fe73512c1e");
    let of = |keyspace: &Keyspace| KeyspaceMap::from(vec![Arc::new(keyspace.clone())]);
    let (mut ours, mut theirs) = (of(&later), of(&wanted));
    let backdated = KeyspaceChange::Backdated { keyspace: Arc::new(wanted.clone()) };
    assert_eq!(ours.merge(&theirs), [backdated]);
    assert_eq!(theirs.merge(&of(&later)), []);
    assert_eq!((names(&ours), ours.digest()), (vec!["carts"], theirs.digest()));
}

#[test]
fn other_definitions_have_other_ids() {
    let carts = keyspace("carts", 0, 1);
    let fewer = BTreeMap::from([(name("eu"), 3)]);
    let ids = [
        carts.clone(),
        Keyspace { name: name("cart"), ..carts.clone() },
        Keyspace { replication_factor: fewer, ..carts.clone() },
        Keyspace { conflict: Conflict::Lww, ..carts.clone() },
        Keyspace { ttl: Some(Duration::from_secs(1)), ..carts.clone() },
        Keyspace { ttl: Some(Duration::from_nanos(1)), ..carts.clone() },
        Keyspace { record_bytes_max: 1, ..carts },
    ]
    .map(|keyspace| keyspace.derive_id());
    assert_eq!(std::collections::BTreeSet::from(ids).len(), ids.len(), "{ids:?}");
    assert!(ids.iter().all(|id| *id > DEFAULT_KEYSPACE_ID));
}

#[test]
fn own_names_are_names() {
    let long = "a".repeat(crate::limits::NAME_BYTES_MAX);
    let rows = [
        ("carts", "carts.00000007"),
        ("carts.00000007", "carts.00000007.10b061af"),
        (&*long, "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa.00000007"),
    ];
    for (text, own) in rows {
        assert_eq!(keyspace(text, id(7), 1).own_name(), name(own));
    }
}

/// A losing definition stays reachable even if another keyspace already has its alias.
#[test]
fn an_own_name_that_is_taken_is_gone_on_from() {
    let definitions = [
        keyspace("carts", id(7), 100),
        keyspace("carts", id(8), 99),
        keyspace("carts.00000007", id(9), 50),
    ];
    let of = |keyspace: &Keyspace| KeyspaceMap::from(vec![Arc::new(keyspace.clone())]);
    let [one, two, three] = [&definitions[0], &definitions[1], &definitions[2]].map(of);
    let all = joined(&joined(&one, &two), &three);
    assert_eq!(all, joined(&joined(&three, &one), &two));
    for keyspace in &definitions {
        assert_eq!(all.by_id(keyspace.id).unwrap().id, keyspace.id);
        assert!(all.iter().any(|known| known.id == keyspace.id));
    }
    assert_eq!(all.by_name(&name("carts.00000007")).unwrap().id, KeyspaceId(id(9)));
}

/// The error message of every validation rule.
#[test]
fn problems_of_a_definition() {
    let topology = topology();
    let map = KeyspaceMap::new(&topology);
    let with = |dc: &str, replicas: u8| Keyspace {
        replication_factor: BTreeMap::from([(name(dc), replicas)]),
        ..keyspace("carts", 7, 1)
    };
    let carts = keyspace("carts", 7, 1);
    let rows = [
        (
            with("zz", 3),
            "replication_factor.zz: there is no datacenter `zz`\n  fix: use one of `ap`, `eu`, `us`, or add it",
        ),
        (
            with("usa", 3),
            "replication_factor.usa: there is no datacenter `usa`\n  fix: did you mean `us`?",
        ),
        (
            with("eu", 0),
            "replication_factor.eu: replication factor 0 in `eu`\n  fix: write at least 1, or leave `eu` out",
        ),
        (
            with("eu", 4),
            "replication_factor.eu: replication factor 4, but `eu` has 3 node(s)\n  fix: write at most 3, or add nodes to `eu`",
        ),
        (
            with("eu", 16),
            "replication_factor.eu: replication factor 16 in `eu`, the limit is 15\n  fix: write at most 3",
        ),
        (
            Keyspace { replication_factor: BTreeMap::new(), ..carts.clone() },
            "replication_factor: no datacenter has a replica\n  fix: give a replication factor for at least one datacenter",
        ),
        (
            Keyspace { ttl: Some(Duration::ZERO), ..carts.clone() },
            "ttl: 0: every record would be born expired\n  fix: leave it out for no expiry",
        ),
        (
            Keyspace { record_bytes_max: 1_048_577, ..carts.clone() },
            "record_bytes_max: 1048577 bytes, the limit is 1048576\n  fix: write 1 to 1048576, and split larger values",
        ),
    ];
    for (wanted, expected) in rows {
        assert_eq!(map.check(&wanted, &topology).unwrap_err().to_string(), expected);
    }
    let both = Keyspace { ttl: Some(Duration::ZERO), ..with("eu", 0) };
    assert_eq!(map.check(&both, &topology).unwrap_err().problems.len(), 2);
    map.check(&with("eu", 3), &topology).unwrap();
    map.check(&carts, &topology).unwrap();
}

#[test]
fn too_many_keyspaces() {
    let topology = topology();
    let mut map = KeyspaceMap::new(&topology);
    for id in 2..=KEYSPACES_MAX as u64 {
        map.insert_new(keyspace(&format!("k{id}"), id, 1)).unwrap();
    }
    let problems = map.check(&keyspace("one-more", 9_999, 1), &topology).unwrap_err().to_string();
    let expected = "keyspace: 1024 keyspaces, the limit is 1024\n  fix: put the keys into an existing keyspace, or drop one";
    assert_eq!(problems, expected);
}

#[test]
fn maps_survive_the_codec() {
    let mut map = KeyspaceMap::new(&topology());
    map.insert_new(keyspace("carts", 7, 100)).unwrap();
    let bytes = bincode::serde::encode_to_vec(&map, bincode::config::legacy()).unwrap();
    let (back, _): (KeyspaceMap, usize) =
        bincode::serde::decode_from_slice(&bytes, bincode::config::legacy()).unwrap();
    assert_eq!(back, map);
    assert_eq!(format!("{:016x}", back.digest()), "71c330bb965f9531");
}

prop_compose! {
    /// Few names, ids and times, so that definitions collide in every way.
    fn any_map()(definitions in prop::collection::vec((0u8..4, 2u64..6, 0u64..3, 1u8..3), 0..6)) -> KeyspaceMap {
        let define = |(text, digits, created, replicas): (u8, u64, u64, u8)| Arc::new(Keyspace {
            replication_factor: BTreeMap::from([(name("eu"), replicas)]),
            id: KeyspaceId(id(digits)),
            name: name(&format!("k{text}")),
            created,
            conflict: Conflict::Siblings,
            ttl: None,
            record_bytes_max: DEFAULT_RECORD_BYTES_MAX,
        });
        KeyspaceMap::from(definitions.into_iter().map(define).collect::<Vec<_>>())
    }
}

fn joined(a: &KeyspaceMap, b: &KeyspaceMap) -> KeyspaceMap {
    let mut map = a.clone();
    map.merge(b);
    map
}

/// The merge of commit `3dc9da8`, which keeps the earlier definition of each name and adds no aliases.
fn joined_by_released_node(a: &KeyspaceMap, b: &KeyspaceMap) -> KeyspaceMap {
    let mut definitions: VecMap<Name, Arc<Keyspace>> = VecMap::new();
    for keyspace in a.iter().chain(b.iter()) {
        let known = definitions.entry(keyspace.name.clone()).or_insert_with(|| keyspace.clone());
        if keyspace.precedes(known) {
            *known = keyspace.clone();
        }
    }
    KeyspaceMap::from(definitions.into_values().collect::<Vec<_>>())
}

/// The (name, id) pairs.
fn pairs(map: &KeyspaceMap) -> Vec<(&Name, KeyspaceId)> {
    map.iter().map(|keyspace| (&keyspace.name, keyspace.id)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn merge_is_a_join(a in any_map(), b in any_map(), c in any_map(), d in any_map()) {
        prop_assert_eq!(joined(&a, &b), joined(&b, &a));
        prop_assert_eq!(joined(&joined(&a, &b), &c), joined(&a, &joined(&b, &c)));
        let (ab, cd) = (joined(&a, &b), joined(&c, &d));
        prop_assert_eq!(joined(&ab, &cd), joined(&joined(&joined(&d, &b), &a), &c));
        prop_assert_eq!(joined(&a, &a), a.clone());
        prop_assert_eq!(joined(&joined(&a, &b), &b), joined(&a, &b));
        prop_assert_eq!(joined(&a, &b).digest(), joined(&b, &a).digest());
    }

    #[test]
    fn a_merge_forgets_no_definition(a in any_map(), b in any_map()) {
        let map = joined(&a, &b);
        for keyspace in a.iter().chain(b.iter()) {
            prop_assert!(map.by_id(keyspace.id).is_some());
            let own = (&keyspace.own_name(), keyspace.id);
            let has_it = |pair: &(&Name, KeyspaceId)| *pair == (&keyspace.name, keyspace.id) || *pair == own;
            prop_assert!(pairs(&map).iter().any(has_it), "{keyspace:?} is gone from {map:?}");
        }
    }

    /// Two current nodes and one of an older release exchange keyspace maps in random order, and then pairwise. All must end with
    /// the same map, and the current nodes must keep every keyspace that they knew.
    #[test]
    fn a_mixed_cluster_comes_to_rest(
        (a, b, c) in (any_map(), any_map(), any_map()),
        exchanges in prop::collection::vec((0usize..3, 0usize..3), 0..8),
    ) {
        let known = joined(&a, &b);
        let mut maps = [a, b, c];
        let all = [(0, 1), (1, 2), (0, 2), (0, 1), (1, 2), (0, 2)];
        for (to, from) in exchanges.into_iter().chain(all) {
            for (to, from) in [(to, from), (from, to)] {
                let join = if to == 2 { joined_by_released_node } else { joined };
                maps[to] = join(&maps[to], &maps[from]);
            }
        }
        prop_assert_eq!(&maps[0], &maps[1]);
        prop_assert_eq!(&maps[0], &maps[2]);
        prop_assert_eq!(joined(&maps[0], &known).digest(), maps[2].digest());
    }

    #[test]
    fn changes_tell_the_difference(a in any_map(), b in any_map()) {
        let mut map = a.clone();
        let changes = map.merge(&b);
        prop_assert_eq!(changes.is_empty(), map == a);
        for change in changes {
            let stands = match change {
                KeyspaceChange::Added { keyspace } | KeyspaceChange::Backdated { keyspace } => keyspace,
                KeyspaceChange::Replaced { lost, stands } => {
                    prop_assert_eq!(map.by_name(&lost.own_name()).map(|own| own.id), Some(lost.id));
                    stands
                }
            };
            prop_assert_eq!(map.by_name(&stands.name), Some(&stands));
        }
    }
}
