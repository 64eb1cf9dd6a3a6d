//! What a rule refuses, how long it lasts, and when it holds.

use super::*;
use crate::change::{self, Change, Plan, Rejection, Removal};
use crate::ids::DirectoryId;
use crate::keyspace::{Keyspace, KeyspaceMap};
use crate::time::WallTime;
use crate::topology::{Addresses, DirectoryVersion, KeyspaceEdit, TopologyFile};
use crate::wire::methods::{ResidencyReport, ResidencyState};

const PEOPLE: KeyspaceId = KeyspaceId(2);
const OTHER: KeyspaceId = KeyspaceId(3);

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn rule(dcs: &[&str]) -> Datacenters {
    dcs.iter().map(|dc| name(dc)).collect()
}

/// One node in each of `ap`, `eu` and `us`, and the keyspace `people` in `dcs`.
fn cluster(dcs: &[&str]) -> (Topology, KeyspaceMap) {
    let dc = |dc| {
        format!(
            "[[dc]]\nname = '{dc}'\nreplication_factor = 1\n[[node]]\nid = '{dc}-1'\ndc = '{dc}'\nrack = 'a'\naddress = '{dc}:1'\n"
        )
    };
    let text = format!("cluster = 'c'\npartitions = 8\n{}", ["ap", "eu", "us"].map(dc).concat());
    let topology = TopologyFile::parse(&text).unwrap().check(Addresses::Required).unwrap();
    let mut keyspaces = KeyspaceMap::new(&topology);
    let replication_factor = dcs.iter().map(|dc| (name(dc), 1)).collect();
    keyspaces
        .insert_new(Keyspace {
            id: PEOPLE,
            name: name("people"),
            created: 9,
            replication_factor,
            ..Keyspace::default_for(&topology)
        })
        .unwrap();
    (topology, keyspaces)
}

fn created(topology: &Topology, dcs: &[&str]) -> Topology {
    topology
        .after(&[ResidencyEdit::Create(RuleChange::new(PEOPLE, name("people"), rule(dcs))).into()])
        .unwrap()
}

fn alter(
    topology: &Topology,
    keyspaces: &KeyspaceMap,
    dcs: &[&str],
) -> Result<Topology, Rejection> {
    let plan = change::plan_residency(
        (keyspaces.by_id(PEOPLE).unwrap(), &rule(dcs)),
        &[],
        &[],
        topology,
        keyspaces,
    )?;
    Ok(topology.after(&plan.edits)?)
}

fn lose_eu(topology: &Topology, keyspaces: &KeyspaceMap) -> Result<Plan, Rejection> {
    change::plan(
        &Change::RemoveDc { dc: name("eu"), removal: Removal::LostWithData },
        topology,
        keyspaces,
    )
}

#[test]
fn no_edit_puts_replicas_elsewhere_until_the_rule_is_lifted() {
    let (topology, keyspaces) = cluster(&["eu"]);
    let ruled = created(&topology, &["eu"]);
    let abroad =
        [Edit::Replicate { keyspace: PEOPLE, factors: vec![(name("eu"), 1), (name("us"), 1)] }];
    assert!(ruled.after(&abroad).unwrap_err().fix.contains("--residency eu,us"));
    assert!(alter(&ruled, &keyspaces, &["us"]).unwrap_err().detail.contains("--rf"));
    assert!(alter(&ruled, &keyspaces, &["mars"]).is_err());
    let default =
        ResidencyEdit::Adopt(RuleChange::new(DEFAULT_KEYSPACE_ID, name("default"), rule(&["eu"])));
    assert!(ruled.after(&[default.into()]).is_err());

    let lifted = alter(&ruled, &keyspaces, &[]).unwrap();
    assert!(
        !lifted.has_residency() && !lifted.has_changed_factors() && lifted.after(&abroad).is_ok()
    );
}

#[test]
fn the_name_keeps_its_rule_after_an_erasure_and_from_rivals() {
    let (topology, mut keyspaces) = cluster(&["eu"]);
    let erase = [KeyspaceEdit::Drop(WallTime::default()), KeyspaceEdit::Erase];
    let erased = created(&topology, &["eu"])
        .after(&erase.map(|edit| Edit::Keyspace { keyspace: PEOPLE, edit }))
        .unwrap();
    for called in ["people", "people.restoring-00000001"] {
        assert_eq!(erased.residency_of_name(&name(called)), Some(&rule(&["eu"])));
        assert!(
            erased
                .after(&[Edit::Keyspace {
                    keyspace: OTHER,
                    edit: KeyspaceEdit::Name(name(called))
                }])
                .is_err()
        );
    }

    let rival = Keyspace {
        id: OTHER,
        name: name("people"),
        created: 1,
        ..Keyspace::default_for(&topology)
    };
    keyspaces.merge(&vec![Arc::new(rival.clone())].into());
    let in_use = keyspaces.as_changed(&erased);
    assert!(
        in_use.by_name(&name("people")).is_none() && in_use.by_name(&rival.own_name()).is_some()
    );
}

#[test]
fn a_rule_holds_once_every_node_abroad_has_reported_this_adoption() {
    let (topology, keyspaces) = cluster(&["ap", "eu", "us"]);
    let wide = alter(&topology, &keyspaces, &["eu", "us"]).unwrap();
    let narrow = alter(&wide, &keyspaces, &["eu"]).unwrap();
    assert_eq!(narrow.next_factors(PEOPLE).unwrap().factors, [(DcIndex(1), 1)].into());

    let clean = |topology: &Topology, node, since: &Topology| {
        topology
            .after(&[ResidencyEdit::Cleaned {
                node: NodeIndex(node),
                adoptions: vec![(PEOPLE, since.epoch())],
            }
            .into()])
            .unwrap()
    };
    let late = clean(&clean(&narrow, 0, &wide), 2, &narrow);
    assert_eq!(late.unclean_nodes(PEOPLE).collect::<Vec<_>>(), [NodeIndex(0)]);
    let successor = late
        .after(&[
            ResidencyEdit::Create(RuleChange::new(OTHER, name("people"), rule(&["eu"]))).into()
        ])
        .unwrap();
    assert_eq!(successor.unclean_nodes_of_name(&name("people"), OTHER), [NodeIndex(0)].into());
    let holding = clean(&late, 0, &narrow);
    assert_eq!(holding.adoptions().count(), 0);
    assert_eq!(
        alter(&holding, &keyspaces, &["eu", "us"]).unwrap().adoptions().count(),
        0,
        "a wider rule holds too"
    );
}

fn finalized(topology: &Topology) -> Topology {
    let directory = DirectoryVersion { id: DirectoryId(1), generation: 0 };
    let known = Edit::Directories(topology.node_indices().map(|node| (node, directory)).collect());
    let finalize = SectionEdit::Finalize { version: ClusterVersion::V8 };
    topology.after(&[known, finalize.to_edit()]).unwrap()
}

fn edit_people(topology: &Topology, edits: &[KeyspaceEdit]) -> Topology {
    let edits = edits.iter().map(|edit| Edit::Keyspace { keyspace: PEOPLE, edit: edit.clone() });
    topology.after(&edits.collect::<Vec<_>>()).unwrap()
}

/// Another keyspace takes the name `called`, with the rule `dcs`.
fn succeeded(topology: &Topology, called: &str, dcs: &[&str]) -> Topology {
    let create = ResidencyEdit::Create(RuleChange::new(OTHER, name(called), rule(dcs)));
    topology.after(&[create.into()]).unwrap()
}

const ERASURE: [KeyspaceEdit; 2] =
    [KeyspaceEdit::Drop(WallTime::from_micros(0)), KeyspaceEdit::Erase];

#[test]
fn a_rule_holds_only_once_the_earlier_keyspaces_of_its_name_have_left_the_files() {
    let (topology, keyspaces) = cluster(&["ap", "eu", "us"]);
    let report = |topology: &Topology| ResidencyReport::all(topology, &keyspaces).remove(0);
    let renamed = edit_people(&finalized(&topology), &[KeyspaceEdit::Name(name("users"))]);
    let dropped = succeeded(&edit_people(&renamed, &ERASURE[..1]), "users", &["eu"]);
    assert_eq!(report(&dropped).unclean_nodes, [name("ap-1"), name("us-1")]);
    assert!(report(&dropped).remedy.unwrap().contains("atoll keyspace erase users"));
    assert!(keyspaces.due_expunges(&dropped).is_empty(), "it can still be restored");

    let erased = edit_people(&dropped, &ERASURE);
    assert_eq!((report(&erased).state, report(&erased).remedy), (ResidencyState::Adopting, None));
    let mut cleaning = erased.after(&keyspaces.due_expunges(&erased)).unwrap();
    assert!(keyspaces.due_expunges(&cleaning).is_empty());
    assert_eq!(Topology::from_document(&cleaning.to_document().unwrap()).unwrap(), cleaning);
    for node in [NodeIndex(0), NodeIndex(2)] {
        assert_eq!(report(&cleaning).state, ResidencyState::Adopting);
        let adoptions = cleaning.adoptions().collect();
        cleaning = cleaning.after(&[ResidencyEdit::Cleaned { node, adoptions }.into()]).unwrap();
    }
    assert_eq!((report(&cleaning).state, report(&cleaning).id), (ResidencyState::Holds, OTHER));
}

#[test]
fn an_erasure_before_finalization_is_found_by_its_definition() {
    let (topology, _) = cluster(&["eu"]);
    let erased = edit_people(&topology, &ERASURE);
    let long = "u".repeat(crate::limits::NAME_BYTES_MAX);
    for (defined, called, is_predecessor) in [
        ("users", "users", true),
        ("users.2", "users", true),
        ("users.restoring-0000000a.2", "users", true),
        (&format!("{}.2", &long[2..]), &long, true),
        ("users.old", "users", false),
        ("user.2", "users", false),
    ] {
        let earlier =
            Keyspace { id: PEOPLE, name: name(defined), ..Keyspace::default_for(&erased) };
        let (keyspaces, ruled) =
            (KeyspaceMap::from(vec![Arc::new(earlier)]), succeeded(&erased, called, &["eu"]));
        let remedy = ResidencyReport::all(&ruled, &keyspaces).remove(0).remedy;
        assert_eq!(remedy.is_some_and(|remedy| remedy.contains("finalize")), is_predecessor);
        assert!(keyspaces.due_expunges(&ruled).is_empty());
        assert_eq!(keyspaces.due_expunges(&finalized(&ruled)).len(), usize::from(is_predecessor));
    }
}

#[test]
fn only_nodes_that_an_earlier_rule_permitted_rewrite_their_files() {
    let (topology, keyspaces) = cluster(&["eu"]);
    let erased = edit_people(&created(&finalized(&topology), &["eu"]), &ERASURE);
    assert!(keyspaces.due_expunges(&succeeded(&erased, "people", &["eu", "us"])).is_empty());
    let moved = succeeded(&erased, "people", &["us"]);
    let cleaning = moved.after(&keyspaces.due_expunges(&moved)).unwrap();
    assert_eq!(cleaning.unclean_nodes(PEOPLE).collect::<Vec<_>>(), [NodeIndex(1)]);
}

#[test]
fn the_loss_of_its_only_datacenter_erases_a_keyspace_with_or_without_a_rule() {
    let (topology, keyspaces) = cluster(&["eu"]);
    for dcs in [&[][..], &["eu", "us"], &["eu"]] {
        let ruled = created(&topology, dcs);
        let removal = Change::RemoveDc { dc: name("eu"), removal: Removal::Lost };
        let refusal = change::plan(&removal, &ruled, &keyspaces).unwrap_err().detail;
        assert!(
            refusal.starts_with("with --accept-data-loss, this would erase `people`"),
            "{refusal}"
        );
        let plan = lose_eu(&ruled, &keyspaces).unwrap();
        let after = ruled.edited(&plan.edits).unwrap();
        assert_eq!(plan.actions[0].code, "keyspace-erased");
        assert!(after.is_erased(PEOPLE) && after.next_factors(PEOPLE).is_none());
    }
}

#[test]
fn a_loss_during_a_change_of_factors_adds_no_datacenter() {
    let replicate = |topology: &Topology, dc| {
        topology
            .after(&[Edit::Replicate { keyspace: PEOPLE, factors: vec![(name(dc), 1)] }])
            .unwrap()
    };
    // The current datacenters, the pending one, and the one that has the keyspace after the loss of `eu`.
    for (current, pending, left) in
        [(&["eu", "us"][..], "eu", Some(2)), (&["eu"], "ap", Some(0)), (&["eu"], "eu", None)]
    {
        let (topology, keyspaces) = cluster(current);
        let changing = replicate(&topology, pending);
        let after = changing.edited(&lose_eu(&changing, &keyspaces).unwrap().edits).unwrap();
        let factors = after.next_factors(PEOPLE).map(|next| next.factors.clone());
        assert_eq!(factors, left.map(|dc| [(DcIndex(dc), 1)].into()));
        assert_eq!((after.is_erased(PEOPLE), after.has_residency()), (left.is_none(), false));
    }
}

#[test]
fn a_loss_during_an_adoption_erases_no_surviving_replica() {
    let (topology, keyspaces) = cluster(&["eu", "us"]);
    let adopting = alter(&topology, &keyspaces, &["eu"]).unwrap();
    assert!(lose_eu(&adopting, &keyspaces).unwrap_err().detail.contains("--residency"));
}

#[test]
fn the_section_is_stable() {
    let (topology, keyspaces) = cluster(&["ap", "eu", "us"]);
    let adopting = alter(&topology, &keyspaces, &["eu"]).unwrap();
    let adopting = adopting
        .after(&[ResidencyEdit::Cleaned {
            node: NodeIndex(2),
            adoptions: vec![(PEOPLE, adopting.epoch())],
        }
        .into()])
        .unwrap();
    let stored = b"\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0eu\
        \x01\x02\0\0\0\0\0\0\0\x06\0\0\0\0\0\0\0people\x01\0\0\0\0\0\0\0\x02\0\
        \x01\0\0\0\0\0\0\0\x06\0\0\0\0\0\0\0people\x02\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0eu";
    assert_eq!(codec::encode_payload(&*adopting.residency).unwrap(), &stored[..]);
    assert_eq!(Topology::from_document(&adopting.to_document().unwrap()).unwrap(), adopting);
}
