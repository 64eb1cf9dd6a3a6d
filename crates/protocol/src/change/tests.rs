//! What each command plans and rejects, and that repeating it changes nothing.

use super::*;
use crate::ids::{DEFAULT_KEYSPACE_ID, DcIndex, DirectoryId};
use crate::keyspace::Keyspace;
use crate::time::WallTime;
use crate::token::Partition;
use crate::topology::{
    Addresses, ClusterVersion, Database, DatabaseModes, DirectoryVersion, Doubts, IfAbsent,
    SectionEdit, TopologyFile,
};

/// A topology and its keyspaces, changed as a node does it.
struct Cluster {
    topology: Topology,
    keyspaces: KeyspaceMap,
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn remove(node: &str, removal: Removal) -> Change {
    Change::Remove { node: name(node), removal }
}

fn weigh(node: &str, capacity: u32) -> Change {
    Change::Edits(vec![Edit::Weigh { node: name(node), capacity }])
}

fn replace(old: &str, new: &str, address: &str) -> Change {
    let new =
        NewNode { node: name(new), dc: name("eu"), rack: name("a"), address: address.to_owned() };
    Change::Replace { old: name(old), new, removal: Removal::Leaving }
}

impl Cluster {
    /// Builds a cluster from one (name, node count, replication factor) per datacenter. All data directories are recorded.
    fn of(dcs: &[(&str, u8, u8)]) -> Self {
        let mut text = "cluster = \"c\"\npartitions = 8\n".to_owned();
        for (dc, nodes, factor) in dcs {
            text += &format!("[[dc]]\nname = \"{dc}\"\nreplication_factor = {factor}\n");
            for node in 1..=*nodes {
                text += &format!(
                    "[[node]]\nid = \"{dc}-{node}\"\ndc = \"{dc}\"\nrack = \"a\"\naddress = \"{dc}:{node}\"\n"
                );
            }
        }
        let founded = TopologyFile::parse(&text).unwrap().check(Addresses::Required).unwrap();
        let directory = DirectoryVersion { id: DirectoryId(7), generation: 0 };
        let directories =
            Edit::Directories(founded.node_indices().map(|node| (node, directory)).collect());
        Self {
            keyspaces: KeyspaceMap::new(&founded),
            topology: founded.after(&[directories]).unwrap(),
        }
    }

    /// Adds keyspace `single`, with one replica in `dc`.
    fn with_single_replica_in(mut self, dc: &str) -> Self {
        let replication_factor = [(name(dc), 1)].into();
        let single = Keyspace {
            id: KeyspaceId(2),
            name: name("single"),
            replication_factor,
            ..Keyspace::default_for(&self.topology)
        };
        self.keyspaces.insert_new(single).unwrap();
        self
    }

    /// Applies `change`, and returns the codes of its actions.
    fn make(&mut self, change: &Change) -> Result<Vec<String>, Rejection> {
        let plan = plan(change, &self.topology, &self.keyspaces)?;
        self.decide(&plan.edits);
        Ok(plan.actions.into_iter().map(|action| action.code).collect())
    }

    fn decide(&mut self, edits: &[Edit]) {
        let next = self.topology.after(edits).unwrap();
        assert_eq!(Topology::from_document(&next.to_document().unwrap()).as_ref(), Ok(&next));
        if !next.has_same_nodes(&self.topology) {
            self.topology = next;
        }
    }

    #[track_caller]
    fn assert_repeating_changes_nothing(&mut self, change: &Change) {
        let epoch = self.topology.epoch();
        self.make(change).unwrap();
        assert_eq!(self.topology.epoch(), epoch);
    }

    fn share(&self, node: &str) -> u32 {
        self.topology.node_by_name(&name(node)).unwrap().1.capacity
    }

    fn next_factors(&self, keyspace: KeyspaceId) -> Vec<(u8, u8)> {
        let next = &self.topology.next_factors(keyspace).unwrap().factors;
        next.iter().map(|(dc, factor)| (dc.0, *factor)).collect()
    }
}

#[test]
fn the_last_replica_goes_only_with_consent_and_stays_on_record() {
    let mut cluster = Cluster::of(&[("eu", 3, 2)]).with_single_replica_in("eu");
    for change in
        [remove("eu-3", Removal::Lost), Change::Edits(vec![Edit::Lose { node: name("eu-3") }])]
    {
        let rejection = cluster.make(&change).unwrap_err();
        assert_eq!(rejection.reason, Reason::LastReplicas);
        let (lost, _advice) = rejection.detail.split_once(" were on ").unwrap();
        assert!(lost.contains("`single`") && !lost.contains("`default`"), "{rejection}");
    }
    let accepted = remove("eu-3", Removal::LostWithData);
    assert_eq!(cluster.make(&accepted).unwrap(), ["data-lost", "node-lost"]);
    cluster.assert_repeating_changes_nothing(&accepted);
    assert_eq!(cluster.topology.losses().len(), 1);
    assert_eq!(cluster.make(&Change::AcknowledgeLoss).unwrap(), ["loss-acknowledged"]);
    assert_eq!(cluster.topology.losses(), []);
}

#[test]
fn giving_up_a_majority_of_a_serial_keyspace_warns_and_stays_on_record() {
    let (lost, given_up) = (remove("eu-1", Removal::Lost), remove("us-1", Removal::LostWithData));
    let whole_dc = |removal| Change::RemoveDc { dc: name("eu"), removal };
    for (in_us, changes, losses) in [
        (1, vec![whole_dc(Removal::LostWithData)], 1),
        (1, vec![lost.clone(), given_up], 1),
        (1, vec![lost], 0),
        // Losing two of four replicas is not a data loss, because every majority of four includes a survivor.
        (2, vec![whole_dc(Removal::Lost)], 0),
    ] {
        let mut cluster = Cluster::of(&[("eu", 2, 2), ("us", in_us, in_us)]);
        let serial = Keyspace {
            id: KeyspaceId(2).to_serial(),
            name: name("exact"),
            ..Keyspace::default_for(&cluster.topology)
        };
        cluster.keyspaces.insert_new(serial).unwrap();
        let codes = changes.iter().flat_map(|change| cluster.make(change).unwrap());
        assert_eq!(codes.filter(|code| code == "majority-lost").count(), losses, "{changes:?}");
        cluster.assert_repeating_changes_nothing(changes.last().unwrap());
        assert_eq!(cluster.topology.losses().len(), losses);
        for loss in cluster.topology.losses() {
            let text = describe_loss(loss, &cluster.topology, &cluster.keyspaces);
            assert!(
                text.contains("serial keys in `exact` (8 of 8") && !text.contains("default"),
                "{text}"
            );
        }
    }
}

#[test]
fn giving_up_a_majority_of_any_keyspace_warns() {
    let mut cluster = Cluster::of(&[("eu", 3, 3)]);
    cluster.make(&remove("eu-1", Removal::Lost)).unwrap();
    let second =
        plan(&remove("eu-2", Removal::Lost), &cluster.topology, &cluster.keyspaces).unwrap();
    let Action { code, detail } = &second.actions[0];
    assert_eq!(code, "majority-lost");
    assert!(detail.contains("`default` (8 of 8 partitions) were on eu-1, eu-2"), "{detail}");
    cluster.decide(&second.edits);
    assert_eq!(
        cluster.topology.losses(),
        [],
        "a record would mean that the last replicas are lost"
    );
    assert_eq!(cluster.topology.lost_majorities(), [], "older releases could not read it");
}

#[test]
fn giving_up_a_local_majority_only_warns() {
    let mut cluster = Cluster::of(&[("eu", 3, 3), ("us", 2, 2)]);
    cluster.decide(&[SectionEdit::Finalize { version: ClusterVersion::V6 }.to_edit()]);
    let mut warnings = |node| {
        let change = remove(node, Removal::Lost);
        let mut plan = plan(&change, &cluster.topology, &cluster.keyspaces).unwrap();
        cluster.decide(&plan.edits);
        plan.actions.retain(|action| action.code.contains("majority"));
        (plan.actions, cluster.topology.lost_majorities().len() + cluster.topology.losses().len())
    };
    assert_eq!(warnings("eu-1"), (vec![], 0));
    let (actions, recorded) = warnings("eu-2");
    let [Action { code, detail }] = &actions[..] else { panic!("{actions:?}") };
    assert_eq!((code.as_str(), recorded), ("local-majority-lost", 0));
    let named = "in `eu`, a majority of the replicas of keys in `default` (8 of 8 partitions) were on eu-1, eu-2.";
    assert!(detail.contains(named), "{detail}");
}

#[test]
fn after_finalization_a_lost_majority_stays_on_record() {
    let mut cluster = Cluster::of(&[("eu", 3, 3)]);
    for (version, node) in [(ClusterVersion::V5, "eu-2"), (ClusterVersion::V6, "eu-3")] {
        cluster.decide(&[SectionEdit::Finalize { version }.to_edit()]);
        cluster.make(&remove(node, Removal::Lost)).unwrap();
    }
    cluster.assert_repeating_changes_nothing(&remove("eu-3", Removal::Lost));
    assert_eq!((cluster.topology.losses().len(), cluster.topology.lost_majorities().len()), (0, 1));
    let document = cluster.topology.to_document().unwrap();
    let hex = hex::encode(&document);
    assert_eq!(hex, include_str!("lost-majority.hex").trim());
    assert_eq!(cluster.make(&Change::AcknowledgeLoss).unwrap(), ["loss-acknowledged"]);
    assert_eq!(cluster.topology.lost_majorities(), []);
}

/// Three nodes, with the serial keyspace `ids`.
fn with_serial_keyspace() -> (Cluster, KeyspaceId) {
    let mut cluster = Cluster::of(&[("eu", 3, 3)]);
    let id = KeyspaceId(2).to_serial();
    let ids = Keyspace { id, name: name("ids"), ..Keyspace::default_for(&cluster.topology) };
    cluster.keyspaces.insert_new(ids).unwrap();
    (cluster, id)
}

#[test]
fn losing_the_majority_of_a_serial_keyspace_needs_consent() {
    let (mut cluster, _) = with_serial_keyspace();
    cluster.make(&remove("eu-1", Removal::Lost)).unwrap();
    let Rejection { reason, detail, .. } =
        cluster.make(&remove("eu-2", Removal::Lost)).unwrap_err();
    assert_eq!(reason, Reason::LastReplicas);
    assert!(detail.contains("`ids`") && detail.contains("--accept-data-loss"), "{detail}");
    cluster.make(&remove("eu-2", Removal::LostWithData)).unwrap();
    assert_eq!(cluster.topology.losses().len(), 1);
}

#[test]
fn doubts_stay_on_record_until_they_are_listed_and_acknowledged() {
    let (mut cluster, id) = with_serial_keyspace();
    let doubt = |node, partitions: [_; 2]| {
        let mut doubts = Doubts::default();
        doubts.add(&name(node), &[DEFAULT_KEYSPACE_ID, id], &partitions.map(Partition));
        [SectionEdit::Doubts(doubts).to_edit()]
    };
    cluster.decide(&[SectionEdit::Finalize { version: ClusterVersion::V7 }.to_edit()]);
    assert!(cluster.topology.after(&doubt("eu-1", [0, 5])).is_err(), "0.1.4 could not read it");
    cluster.decide(&[SectionEdit::Finalize { version: ClusterVersion::V8 }.to_edit()]);
    cluster.decide(&doubt("eu-1", [0, 5]));
    cluster.decide(&doubt("eu-2", [5, 7]));
    let stored = include_str!("doubts.hex").trim();
    assert_eq!(hex::encode(cluster.topology.to_document().unwrap()), stored);
    cluster.topology = Topology::from_document(&hex::decode(stored).unwrap()).unwrap();
    let doubts = cluster.topology.doubts();
    let covered: Vec<_> =
        (0..8).filter(|partition| doubts.covers(id, Some(Partition(*partition)))).collect();
    assert!(covered == [0, 5, 7] && !doubts.covers(DEFAULT_KEYSPACE_ID, None));

    let plan = plan(&Change::AcknowledgeLoss, &cluster.topology, &cluster.keyspaces).unwrap();
    let [Action { detail, .. }] = &plan.actions[..] else { panic!("{:?}", plan.actions) };
    assert!(detail.ends_with("`ids` (3 of 8 partitions) were on eu-1, eu-2"), "{detail}");
    cluster.decide(&plan.edits);
    assert!(cluster.topology.doubts().is_empty());
}

#[test]
fn a_second_loss_counts_the_first_one() {
    let mut cluster = Cluster::of(&[("eu", 2, 2), ("us", 1, 1)]);
    cluster.make(&remove("eu-1", Removal::Lost)).unwrap();
    cluster.make(&remove("us-1", Removal::Lost)).unwrap();
    let add = Edit::Add {
        node: name("eu-3"),
        dc: name("eu"),
        rack: name("a"),
        address: "eu:3".to_owned(),
        capacity: 100,
    };
    cluster.make(&Change::Edits(vec![add])).unwrap();
    assert_eq!(
        cluster.make(&remove("eu-2", Removal::Lost)).unwrap_err().reason,
        Reason::LastReplicas
    );
}

#[test]
fn a_loss_without_a_spare_lowers_the_factor_and_a_removal_does_not() {
    let mut cluster = Cluster::of(&[("eu", 3, 3)]);
    let rejection = cluster.make(&remove("eu-3", Removal::Leaving)).unwrap_err();
    assert!(rejection.detail.contains("factor"), "{rejection}");
    let lost = remove("eu-3", Removal::Lost);
    assert_eq!(cluster.make(&lost).unwrap(), ["node-lost", "replicas-changed"]);
    assert_eq!(cluster.next_factors(DEFAULT_KEYSPACE_ID), [(0, 2)]);
    cluster.assert_repeating_changes_nothing(&lost);
}

#[test]
fn a_datacenter_with_the_only_replicas_of_a_keyspace_stays_whole() {
    let mut cluster = Cluster::of(&[("eu", 2, 2), ("us", 2, 2)]).with_single_replica_in("us");
    let change = |removal| Change::RemoveDc { dc: name("us"), removal };
    for removal in [Removal::Leaving, Removal::Lost] {
        let rejection = cluster.make(&change(removal)).unwrap_err();
        assert!(
            rejection.reason == Reason::LastReplicas && rejection.detail.contains("single"),
            "{rejection}"
        );
    }
    cluster.make(&change(Removal::LostWithData)).unwrap();
    assert!(cluster.topology.is_shrinking(DcIndex(1)));
    assert_eq!(cluster.next_factors(DEFAULT_KEYSPACE_ID), [(0, 2)]);
    assert!(cluster.topology.is_erased(KeyspaceId(2)));
    cluster.assert_repeating_changes_nothing(&change(Removal::LostWithData));
}

#[test]
fn a_factor_change_does_not_settle_on_a_node_that_was_lost_meanwhile() {
    let mut cluster = Cluster::of(&[("eu", 1, 1), ("us", 2, 1)]).with_single_replica_in("eu");
    let keyspace = KeyspaceId(2);
    let to_us = Edit::Replicate { keyspace, factors: vec![(name("us"), 1)] };
    cluster.decide(&[to_us, Edit::JoinKeyspace(keyspace)]);
    let in_flight = Edit::SettleKeyspace(keyspace, cluster.topology.epoch());
    cluster.make(&remove("us-1", Removal::Lost)).unwrap();
    cluster.decide(&[in_flight]);
    assert_eq!(cluster.topology.factors_of(keyspace), None, "the replica in eu still counts");
    assert_eq!(cluster.next_factors(keyspace), [(1, 1)]);
}

#[test]
fn a_replacement_can_be_repeated_and_is_never_by_the_node_itself() {
    let mut cluster = Cluster::of(&[("eu", 4, 3)]);
    assert!(
        cluster
            .make(&replace("eu-1", "eu-1", "eu:1"))
            .unwrap_err()
            .detail
            .contains("cannot replace itself")
    );
    cluster.make(&weigh("eu-1", 200)).unwrap();
    let change = replace("eu-1", "eu-9", "eu:9");
    assert_eq!(cluster.make(&change).unwrap(), ["node-added", "node-leaving"]);
    assert_eq!((cluster.share("eu-1"), cluster.share("eu-9")), (0, 200));
    cluster.assert_repeating_changes_nothing(&change);
    assert!(cluster.make(&replace("eu-1", "eu-9", "eu:10")).is_err(), "that is another node");
}

#[test]
fn a_repeated_revert_does_not_redo_the_change() {
    let mut cluster = Cluster::of(&[("eu", 3, 2)]);
    let revert = Change::Revert { to: None };
    assert!(cluster.make(&revert).is_err());
    for share in [200, 300] {
        cluster.make(&weigh("eu-1", share)).unwrap();
        assert_eq!(cluster.make(&revert).unwrap(), ["reverted"]);
        assert_eq!(cluster.make(&revert).unwrap(), ["already-reverted"]);
        assert_eq!(cluster.share("eu-1"), 100);
    }
}

#[test]
fn settings_and_factors_change_together_and_unnamed_datacenters_keep_their_replicas() {
    let mut cluster = Cluster::of(&[("eu", 3, 3), ("us", 3, 3)]);
    let ttl = [KeyspaceEdit::Ttl(Some(Duration::from_secs(1)))];
    let alter = |factor| {
        plan_keyspace(
            DEFAULT_KEYSPACE_ID,
            &ttl,
            &[(name("us"), factor)],
            &cluster.topology,
            &cluster.keyspaces,
        )
    };
    assert!(alter(4).is_err());
    let plan = alter(1).unwrap();
    cluster.decide(&plan.edits);
    assert_eq!(cluster.next_factors(DEFAULT_KEYSPACE_ID), [(0, 3), (1, 1)]);
    assert!(cluster.topology.has_changed_keyspaces());
}

#[test]
fn founders_that_did_not_vote_take_over_from_voters_that_leave() {
    let mut cluster = Cluster::of(&[("eu", 6, 3)]);
    for leaver in ["eu-1", "eu-2", "eu-3"] {
        let mut edits =
            plan(&remove(leaver, Removal::Leaving), &cluster.topology, &cluster.keyspaces)
                .unwrap()
                .edits;
        edits.push(Edit::Internal(InternalEdit::Electorate(
            cluster.topology.node_indices().collect(),
        )));
        cluster.decide(&edits);
    }
    let voters = cluster
        .topology
        .voters()
        .iter()
        .map(|voter| cluster.topology.node(*voter).unwrap().name.as_str());
    assert_eq!(voters.collect::<Vec<_>>(), ["eu-4", "eu-5", "eu-6"]);
}

#[test]
fn clients_cannot_make_internal_edits_and_unknown_reasons_read_as_invalid() {
    let mut cluster = Cluster::of(&[("eu", 1, 1)]);
    assert!(
        cluster
            .make(&Change::Edits(vec![Edit::Internal(InternalEdit::AcknowledgeLosses)]))
            .is_err()
    );
    assert_eq!(
        [1, 6, 7, 8].map(Reason::from),
        [Reason::NodeAnswers, Reason::Cancelled, Reason::StalePlan, Reason::Invalid]
    );
}

// format: topology document v5
#[test]
fn golden_bytes_of_a_document_with_intents() {
    let mut cluster = Cluster::of(&[("eu", 1, 1), ("us", 1, 1)]).with_single_replica_in("us");
    assert!(cluster.topology.to_document().unwrap()[0] < 5, "it is written only when it is needed");
    let removal = Change::RemoveDc { dc: name("us"), removal: Removal::LostWithData };
    let mut edits = plan(&removal, &cluster.topology, &cluster.keyspaces).unwrap().edits;
    // The release that wrote the fixture moved the keyspace instead of erasing it.
    edits.retain(|edit| !matches!(edit, Edit::Keyspace { .. }));
    edits.push(Edit::Replicate { keyspace: KeyspaceId(2), factors: vec![(name("eu"), 1)] });
    cluster.decide(&edits);
    let document = cluster.topology.to_document().unwrap();
    let hex = hex::encode(&document);
    assert_eq!(hex, include_str!("document.hex").trim());
    for length in 0..document.len() {
        assert!(Topology::from_document(&document[..length]).is_err(), "{length} bytes");
    }
    let for_operators = cluster.topology.to_operator_document().unwrap();
    assert!(
        for_operators[0] <= 3 && Topology::from_document(&for_operators).is_ok(),
        "released clients read it"
    );
}

#[test]
fn only_the_restore_that_closed_a_keyspace_publishes_it_and_only_under_a_free_name() {
    let mut cluster = Cluster::of(&[("eu", 3, 3)]).with_single_replica_in("eu");
    let (id, own, other) = (KeyspaceId(2), RestoreMarker(1), RestoreMarker(2));
    let begin = |marker| Change::Restore(RestoreStep::Begin { marker, id, name: name("single") });
    let publish = |marker, called| {
        let keyspace = RestoredKeyspace {
            id,
            name: name(called),
            ttl: None,
            record_bytes_max: 7,
            grants: Some([].into()),
        };
        Change::Restore(RestoreStep::Publish {
            marker,
            keyspaces: vec![keyspace],
            passwords: Vec::new(),
        })
    };
    cluster.make(&publish(own, "mail")).unwrap_err();
    cluster.make(&begin(own)).unwrap();
    cluster.assert_repeating_changes_nothing(&begin(own));
    assert_eq!(RestoreMarker::in_grants(cluster.topology.grants_of(id)), Some(own));
    for refused in [begin(other), publish(other, "mail"), publish(own, "default")] {
        cluster.make(&refused).unwrap_err();
    }
    cluster.make(&publish(own, "mail")).unwrap();
    cluster.assert_repeating_changes_nothing(&publish(own, "mail"));
    cluster.make(&begin(own)).expect_err("a late duplicate closes nothing");
    assert_eq!(cluster.topology.name_of(id), Some(&name("mail")));
    assert_eq!(cluster.topology.grants_of(id), Some(&[].into()), "closed without any grant");
    assert_eq!(cluster.topology.record_bytes_max_of(id, 0), 7);
}

fn database(number: u16, keyspace: KeyspaceId, if_absent: IfAbsent) -> Change {
    let modes = DatabaseModes { if_absent, ..DatabaseModes::default() };
    Change::Database(DatabaseEdit::Set(Database { number, keyspace, modes }))
}

/// Builds a cluster in which the keyspace `single` is Redis database 3.
fn with_database() -> Cluster {
    let mut cluster = Cluster::of(&[("eu", 1, 1)]).with_single_replica_in("eu");
    assert_eq!(
        cluster.make(&database(3, KeyspaceId(2), IfAbsent::Local)).unwrap(),
        ["database-set"]
    );
    cluster
}

#[test]
fn databases_and_keyspaces_pair_one_to_one() {
    let mut cluster = with_database();
    for (number, keyspace) in [(4, KeyspaceId(2)), (3, DEFAULT_KEYSPACE_ID), (4, KeyspaceId(9))] {
        assert!(cluster.make(&database(number, keyspace, IfAbsent::Local)).is_err());
    }
    for (change, mode) in [
        (database(3, KeyspaceId(2), IfAbsent::Refuse), Some(IfAbsent::Refuse)),
        (Change::Database(DatabaseEdit::Remove(3)), None),
    ] {
        cluster.make(&change).unwrap();
        cluster.assert_repeating_changes_nothing(&change);
        assert_eq!(cluster.topology.database(3).map(|database| database.modes.if_absent), mode);
    }
    assert!(cluster.topology.to_document().unwrap()[0] < 7, "earlier releases read it again");
}

#[test]
fn a_restored_keyspace_gets_its_number_back_if_it_is_free() {
    let edit = |edit| [Edit::Keyspace { keyspace: KeyspaceId(2), edit }];
    for holder in [KeyspaceId(2), DEFAULT_KEYSPACE_ID] {
        let mut cluster = with_database();
        cluster.decide(&edit(KeyspaceEdit::Drop(WallTime::MAX)));
        assert_eq!(cluster.topology.database(3), None);
        assert_eq!(
            cluster.make(&database(3, holder, IfAbsent::Local)).is_ok(),
            holder == DEFAULT_KEYSPACE_ID
        );
        cluster.decide(&edit(KeyspaceEdit::Name(name("single"))));
        assert_eq!(cluster.topology.database(3).unwrap().keyspace, holder);
    }
}

// format: topology document v7
#[test]
fn golden_bytes_of_a_document_with_databases() {
    let topology = with_database().topology;
    let document = topology.to_document().unwrap();
    let hex = hex::encode(&document);
    assert_eq!(hex, include_str!("databases.hex").trim());
    for released in [topology.to_client_document(), topology.to_operator_document()] {
        assert!(released.unwrap()[0] <= 2, "released clients read it");
    }
}

#[test]
fn after_finalization_keyspaces_become_joint_together() {
    for (version, expected) in [(ClusterVersion::V5, 1), (ClusterVersion::V6, 2)] {
        let mut cluster = Cluster::of(&[("eu", 3, 3)]);
        cluster.decide(&[SectionEdit::Finalize { version }.to_edit()]);
        let ids = [2, 3, 4].map(KeyspaceId);
        cluster.decide(
            &ids.map(|keyspace| Edit::Replicate { keyspace, factors: vec![(name("eu"), 2)] }),
        );
        for step in ids.map(Edit::JoinKeyspace).chunks(2) {
            cluster.decide(step);
        }
        let joint = cluster.topology.factor_changes().filter(|(_, next)| next.joint.is_some());
        assert_eq!(joint.count(), expected, "a later keyspace waits for the next joint phase");
    }
}
