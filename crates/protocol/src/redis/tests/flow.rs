//! When commands start, and which ones share a run.

use std::time::Duration;

use bytes::Bytes;

use crate::outcome::{Failure, Invalid};
use crate::quorum::Level;
use crate::redis::{Flow, Halt, Operation, Runs};
use crate::time::MonoTime;
use crate::topology::Right::{Read, Write};
use crate::types::tests::command;

fn at(millis: u64) -> MonoTime {
    MonoTime::ZERO.after(Duration::from_millis(millis))
}

fn flow_of(library: &str) -> Flow {
    let mut flow = Flow::default();
    flow.note_library(library.as_bytes());
    flow.note_request(at(0));
    flow
}

/// The length of the next run. Each word is a key, which is read if it is in upper case.
fn next(runs: &mut Runs, keys: &str) -> usize {
    let operation = |key: &str| {
        let name = if key.starts_with(char::is_uppercase) { "get" } else { "incr" };
        (Bytes::from(key.to_owned()), command(&format!("{name} {key}")))
    };
    let waiting: Vec<(Bytes, Operation)> = keys.split_whitespace().map(operation).collect();
    let run = runs.next(waiting.iter().map(|(key, operation)| (key, operation)), 3);
    run.map_or(0, |run| run.commands())
}

#[test]
fn a_halt_lasts_until_the_pipeline_ends_and_a_stall_for_one_timeout() {
    let mut flow = flow_of("");
    flow.halt(Halt::Failed);
    assert_eq!(flow.start(Write, at(60_000)), Err(Halt::Failed));
    flow.end_pipeline();
    flow.stall(at(0));
    assert_eq!(flow.start(Write, at(3_999)), Err(Halt::Stalled));
    assert_eq!(flow.start(Write, at(4_000)), Ok(at(6_500)));
}

#[test]
fn only_a_single_request_may_be_repeated() {
    let mut flow = flow_of("");
    assert!(flow.may_repeat());
    flow.note_request(at(0));
    assert!(!flow.may_repeat());
}

#[test]
fn only_go_redis_has_one_deadline_for_a_pipeline_that_writes() {
    let mut other = flow_of("redis-py");
    assert_eq!(other.start(Write, at(60_000)), Ok(at(62_500)));
    assert_eq!(other.start(Read, at(60_000)), Ok(at(64_000)));

    let mut flow = flow_of("go-redis(,go1.23.0)");
    assert_eq!(flow.start(Read, at(1_000)), Ok(at(2_500)));
    assert_eq!(flow.start(Read, at(5_000)), Ok(at(9_000)));
    assert_eq!(flow.start(Write, at(5_000)), Err(Halt::Late));
    flow.end_pipeline();
    flow.note_request(at(10_000));
    assert_eq!(flow.start(Write, at(11_000)), Ok(at(12_500)));
    assert_eq!(flow.start(Read, at(12_000)), Err(Halt::Late));
}

#[test]
fn commands_start_for_one_second_after_the_client_has_left() {
    let mut flow = flow_of("");
    flow.note_abandoned(at(100));
    assert!(flow.start(Write, at(1_100)).is_ok());
    flow.end_pipeline();
    assert_eq!(flow.start(Write, at(1_101)), Err(Halt::Abandoned));
}

#[test]
fn only_a_run_without_an_effect_is_resumed_and_it_keeps_its_deadline() {
    let (mut flow, locked) = (flow_of(""), Failure::locked(Level::Quorum));
    assert!(!flow.resume(&Failure::nothing_acked(Level::Quorum), at(2_500), at(100)));
    assert!(!flow.resume(&locked, at(2_500), at(2_100)));
    assert!(flow.resume(&locked, at(2_500), at(1_900)));
    assert!(flow.resume(&locked, at(2_500), at(1_000)));
    assert_eq!(flow.start(Write, at(1_000)), Ok(at(2_500)));
    flow.finish();
    assert_eq!(flow.start(Write, at(1_500)), Ok(at(4_000)));
}

#[test]
fn a_run_begins_and_ends_with_a_write_and_saves_requests() {
    let many: String = (0..200).map(|key| format!(" k{key}")).collect();
    for (keys, length) in [
        ("a b c", 3),
        ("a B a C D", 3),
        ("A b c d", 0),
        ("a a a b b", 0),
        ("a B C", 0),
        (&many, 128),
    ] {
        assert_eq!(next(&mut Runs::default(), keys), length, "{keys}");
    }
}

#[test]
fn a_refused_run_is_halved_or_runs_command_by_command() {
    let (mut runs, keys) = (Runs::default(), "a b c d e f g h");
    runs.note_refusal(8, &Invalid::Message { detail: String::new() }.into());
    assert_eq!(next(&mut runs, keys), 0);
    runs.advance(1);
    assert_eq!(next(&mut runs, keys), 4);
    runs.note_refusal(4, &Failure::Storage { detail: String::new() });
    runs.advance(3);
    assert_eq!(next(&mut runs, keys), 0);
    runs.advance(10_000);
    assert_eq!(next(&mut runs, keys), 8);
    runs.note_refusal(128, &Failure::locked(Level::Quorum));
    runs.advance(128);
    assert_eq!(next(&mut runs, &"a b ".repeat(100)), 64);
}
