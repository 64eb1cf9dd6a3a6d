//! Tables of what a put must read, forward or refuse.

use crate::ids::{Epoch, Incarnation};
use crate::put::{Fitness, Origin, PutDecision, PutFacts, ReadFirst, decide};
use crate::record::{CellBody, Ledger, Lineage, ValueType};
use crate::time::WallTime;
use crate::topology::ClusterVersion;
use crate::types::Kind::{self, Lww, Merged, Siblings};
use crate::version::{Context, Timestamp};
use crate::wire::Failure;

const LATEST: u64 = 100;

fn put<'a>(kind: Kind, body: &'a CellBody, context: &'a Context) -> PutFacts<'a> {
    PutFacts {
        body,
        context,
        has_session: false,
        kind,
        version: ClusterVersion::V3,
        is_database: &|| false,
        latest: &|| WallTime::from_micros(LATEST),
    }
}

#[test]
fn an_unfit_node_forwards_for_clients_but_never_in_a_loop() {
    let write = PutDecision::Write { read: None, keeps_context: false };
    let stalled = Failure::Storage { detail: "stalled".to_owned() };
    let detail = "a put was forwarded to a node that does not replicate its key".to_owned();
    let misrouted = PutDecision::Refuse(Failure::Internal { detail });
    // The decisions for a client, and for a peer in epoch 2.
    let table = [
        (Fitness::Fit, [write.clone(), write.clone()]),
        (Fitness::NotPreferred, [PutDecision::Forward, write.clone()]),
        (Fitness::DiskFull, [PutDecision::Forward, write]),
        (Fitness::Impaired(stalled.clone()), [PutDecision::Forward, PutDecision::Refuse(stalled)]),
        (Fitness::NoReplica(Epoch(1)), [PutDecision::Forward, misrouted.clone()]),
        (Fitness::NoReplica(Epoch(2)), [PutDecision::Forward, misrouted]),
        (Fitness::NoReplica(Epoch(3)), [PutDecision::Forward, PutDecision::Forward]),
    ];
    let (body, context) = (CellBody::Value("v".into()), Context::new(0));
    for (fitness, expected) in table {
        let from = |origin| decide(&put(Siblings, &body, &context), origin, fitness.clone());
        assert_eq!([Origin::Client, Origin::Peer(Epoch(2))].map(from), expected, "{fitness:?}");
    }
}

#[test]
fn a_put_reads_only_what_its_keyspace_and_context_require() {
    let blind = &Context::new(0);
    let [seen, ahead] = &[LATEST, LATEST + 1].map(|time| {
        let mut context = Context::new(0);
        context.observe(Incarnation(1), 1);
        context.observe_timestamp(Timestamp(time));
        context
    });
    let (value, deletion) = (&CellBody::Value("v".into()), &CellBody::Tombstone);
    let hash = &CellBody::of_type(ValueType::Hash, "".into());
    let edit = &CellBody::mergeable(None, &Lineage::after(seen), &Ledger::default());
    let in_session = |put| PutFacts { has_session: true, ..put };
    let in_database = |put| PutFacts { is_database: &|| true, ..put };
    let (versions, key) = (Some(ReadFirst::Versions), Some(ReadFirst::Key));
    let table = [
        (put(Siblings, value, ahead), None, false),
        (put(Lww, value, seen), None, false),
        (put(Lww, value, ahead), versions, false),
        (in_session(put(Siblings, value, blind)), versions, false),
        (in_database(put(Siblings, value, seen)), versions, false),
        (in_database(put(Siblings, deletion, seen)), versions, true),
        (in_database(put(Siblings, value, blind)), None, false),
        (in_database(put(Siblings, hash, seen)), None, false),
        (in_database(put(Lww, value, seen)), None, false),
        (put(Merged, value, blind), key, false),
        (in_session(put(Merged, hash, seen)), key, false),
        (put(Merged, deletion, seen), key, true),
        (in_database(put(Merged, edit, seen)), None, false),
        (put(Siblings, deletion, seen), None, true),
        (put(Lww, deletion, seen), None, false),
        (PutFacts { version: ClusterVersion::V2, ..put(Siblings, deletion, seen) }, None, false),
    ];
    for (row, (put, read, keeps_context)) in table.into_iter().enumerate() {
        let expected = PutDecision::Write { read, keeps_context };
        assert_eq!(decide(&put, Origin::Client, Fitness::Fit), expected, "row {row}");
    }
}
