//! Wrong answers and records, which the checks of a counter must report.

use atoll_protocol::ids::Incarnation;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::{Cell, CellBody};
use atoll_protocol::types::{self, encode_replies};
use atoll_protocol::version::{Dot, Timestamp};

use super::*;
use crate::check::snapshots::Snapshot;
use crate::exec::Trace;
use crate::run::merged::keyspace;
use crate::run::tests::{assert_clean, assert_reported, freeze, plan, started};

/// Judges operations that ran one after the other, each with the sum that it found.
fn judged(steps: &[(Effect, &'static str)], record: Option<&Record>) -> World {
    let world = World::new(&plan(1, 1), Trace::Hash).unwrap();
    let (mut counter, query) = (Counter::new(Usage::Total, 0), Query::Commands("get".to_owned()));
    for (at, &(effect, sum)) in (0..).zip(steps) {
        let operation = Operation { begin: at, end: at, reach: Reach::All, effect, found: None };
        let payload =
            encode_replies(vec![types::Reply::Array(vec![types::Reply::Bulk(sum.into())])]);
        counter.note(operation, &query, Some((Reply::Redis, payload)), &world.recorder);
    }
    counter.judge(record, Disks::Intact, &world.recorder);
    world
}

#[test]
fn a_wrong_sum_is_reported() {
    let after = |effect: Effect, sum: &'static str| {
        judged(&[(Effect::Add(0), "0"), (effect, "1"), (Effect::Read, sum)], None)
    };
    assert_clean(&after(Effect::Add(1), "5"));
    assert_clean(&after(Effect::Add(0), "1"));
    assert_clean(&after(Effect::Delete, "0"));
    assert_reported(
        "I65 an acknowledged addition counts until it is removed",
        &after(Effect::Add(1), "4"),
    );
    assert_reported("I66 nothing counts twice", &after(Effect::Add(0), "2"));
    assert_reported("I67 a reset removes exactly what it saw", &after(Effect::Delete, "1"));
    assert_reported("I69 replicas show one value, and tallies shrink", &after(Effect::Read, "one"));
}

#[test]
fn a_lost_ttl_is_reported() {
    let mut record = Record::empty(Conflict::Siblings);
    let cell =
        Cell { timestamp: Timestamp(1), expires_at: None, body: CellBody::Value("1".into()) };
    let context = record.context(0);
    record.apply_put(Dot { incarnation: Incarnation(1), counter: 1 }, cell, &context);
    let after = |effect: Effect| {
        judged(&[(Effect::Add(0), "0"), (effect, "1"), (Effect::Read, "1")], Some(&record))
    };
    assert_clean(&after(Effect::Read));
    assert_reported("I68 windows end", &after(Effect::Renew));
}

/// A cluster whose counters have been written and checked.
fn checked() -> (World, Arc<Counters>) {
    let mut plan = plan(1, 1);
    (plan.workload.data.counter_clients, plan.workload.data.final_additions) = (1, 1);
    let mut world = started(&plan);
    let counters = Counters::start(&mut world).unwrap();
    counters.check(&mut world);
    (world, counters)
}

#[test]
fn a_refused_request_id_is_reported() {
    let (mut world, counters) = checked();
    counters.check_request_ids(&mut world);
    assert_clean(&world);
    freeze(&world);
    counters.check_request_ids(&mut world);
    assert_reported("I74 a new request ID is accepted", &world);
}

#[test]
fn a_scan_that_misses_a_counter_is_reported() {
    let world = World::new(&plan(1, 1), Trace::Hash).unwrap();
    let mut counter = Counter::new(Usage::Total, 0);
    let addition =
        Operation { begin: 2, end: 3, reach: Reach::All, effect: Effect::Add(0), found: None };
    let before = encode_replies(vec![types::Reply::Array(vec![types::Reply::Bulk("0".into())])]);
    let query = Query::Commands("get".to_owned());
    counter.note(addition, &query, Some((Reply::Redis, before)), &world.recorder);
    let scan_finds_nothing = |during| {
        let scan = Snapshot { source: "a scan", during, reach: Reach::All, values: [].into() };
        world.recorder.note_snapshot(&keyspace(), scan);
        counter.judge(None, Disks::Intact, &world.recorder);
    };
    scan_finds_nothing(0..1);
    assert_clean(&world);
    scan_finds_nothing(4..5);
    assert_reported("I73/P3 scans, feeds and backups show every kind of keyspace", &world);
}
