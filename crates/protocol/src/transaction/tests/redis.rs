//! What the programs of Redis connections compute, and which values they need.

use std::time::Duration;

use super::*;
use crate::codec::{decode_payload, encode_payload};
use crate::record::ValueType;
use crate::redis::cache::{CacheAction, CacheCommand};
use crate::redis::{COMMANDS, Call, Commands, NoScripts, Operation, Run, Step};
use crate::serial::Needs;
use crate::time::WallTime;
use crate::types::Reply;
use crate::types::tests::command;
use crate::wire::{Failure, Invalid};

/// The `lines` as a `MULTI`, and as a run.
fn programs(lines: &[&str]) -> [Program; 2] {
    let (mut commands, mut run) = (Commands::default(), Run::default());
    for operation in lines.iter().map(|line| command(line)) {
        let [Step::Command(words)] = operation.steps() else { panic!("it is one command") };
        commands.push(Call::Command(words.clone()));
        run.push(&words[1], operation.clone());
    }
    [Program::Commands(commands.into()), Program::Run(run.into())]
}

fn compute(program: &Program, cells: Vec<Cell>, limits: &Limits) -> (Results, Vec<(Bytes, Cell)>) {
    let computed = program.compute(cells, WallTime::from_micros(100), limits, &NoScripts);
    let named = |(index, cell): (usize, _)| (program.keys()[index].0.clone(), cell);
    (computed.results, computed.cells.into_iter().map(named).collect())
}

fn needs_value(program: &Program) -> bool {
    program.keys()[0].2 == Needs::Value
}

#[test]
fn a_value_that_is_not_needed_changes_nothing() {
    let limits = Limits::new(Keyspace { ttl: Some(Duration::from_secs(9)), ..keyspace() }, None);
    let expires_at = Some(WallTime::from_micros(5_000_000));
    let flagged = CellBody::of_type(ValueType::String(7), "5".into());
    let stored = [value(3, "5"), Cell { expires_at, body: flagged, ..value(3, "") }];
    let too_large = "x".repeat(100);
    let arguments = ["", "1", "1 1", "1 nx", "1 xx keepttl", "1 get", "1 ex 0", &too_large];
    let mut ignoring = 0;
    for (name, arguments) in
        COMMANDS.iter().flat_map(|found| arguments.map(|rest| (found.name, rest)))
    {
        let line = format!("{name} k {arguments}");
        for lines in [&[&*line][..], &[&line, "get k"]] {
            let is_judged = |program: &Program| program.len() == 1 && !needs_value(program);
            // A gateway splits these commands by key before they join a run.
            let count =
                if matches!(name, "del" | "unlink") && !arguments.is_empty() { 1 } else { 2 };
            for program in programs(lines).into_iter().take(count).filter(is_judged) {
                ignoring += 1;
                for cell in &stored {
                    let placeholder = Cell { body: CellBody::Value(Bytes::new()), ..*cell };
                    let [with, without] = [cell.clone(), placeholder]
                        .map(|cell| compute(&program, vec![cell], &limits));
                    assert_eq!(with, without, "{lines:?}");
                }
            }
        }
    }
    assert!(ignoring > 50);
}

#[test]
fn a_change_of_the_expiry_raises_the_version() {
    let stored = Cell { expires_at: Some(WallTime::from_micros(5_000_000)), ..value(300, "5") };
    for line in [
        "expire k 9",
        "pexpireat k 9000",
        "expire k 0",
        "persist k",
        "getex k ex 9",
        "getex k persist",
    ] {
        for program in programs(&[line]) {
            let (_, cells) = compute(&program, vec![stored.clone()], &limits());
            let [(_, cell)] = &cells[..] else { panic!("`{line}` writes the key") };
            assert!(cell.timestamp > stored.timestamp, "{line}");
        }
    }
    // Outside a transaction, a memcached touch keeps the version.
    let (mut run, touch) =
        (Run::default(), CacheCommand { exptime: Some(9), ..CacheAction::Get.into() });
    run.push(&Bytes::from("k"), Operation::Single(Step::Cache(touch.into())));
    let (_, cells) = compute(&Program::Run(run.into()), vec![stored.clone()], &limits());
    assert!(cells[0].1.timestamp > stored.timestamp);
    for program in programs(&["getex k", "expire k 9 nx"]) {
        assert_eq!(compute(&program, vec![stored.clone()], &limits()).1, []);
    }
}

#[test]
fn a_run_tells_whether_a_command_has_several_keys() {
    for (line, expected) in [("incr b", true), ("del b b", true), ("del b c", false)] {
        let [_, Program::Run(run)] = programs(&["set a 1", line]) else { panic!("it is a run") };
        assert_eq!(run.has_only_single_keys(), expected, "{line}");
    }
}

#[test]
fn deletions_and_plain_sets_need_no_value() {
    for (lines, expected) in [
        (&["del k", "rpush k 1"][..], false),
        (&["set k 1 ex 5", "exists k"], false),
        (&["set k 1 nx", "get k"], true),
        (&["type k", "del k"], true),
    ] {
        assert_eq!(programs(lines).each_ref().map(needs_value), [expected; 2], "{lines:?}");
    }
}

#[test]
fn each_command_of_a_run_meets_the_size_limit_and_the_quota_alone() {
    let [_, run] = programs(&[&format!("set a {}", "x".repeat(100)), "incr b", "del c"]);
    let full = Failure::from(Invalid::Message { detail: "full".to_owned() });
    for (quota, errors, written) in
        [(None, [true, false, false], 2), (Some(full), [true, true, false], 1)]
    {
        let cells = vec![missing(), missing(), value(3, "")];
        let (results, cells) = compute(&run, cells, &Limits::new(keyspace(), quota));
        let Results::Replied(Reply::Array(replies)) = results else { panic!("{results:?}") };
        let failed: Vec<_> = replies.iter().map(|reply| matches!(reply, Reply::Error(_))).collect();
        assert_eq!((&failed[..], cells.len()), (&errors[..], written));
    }
}

#[test]
fn a_run_with_large_values_writes_nothing() {
    let [_, run] = programs(&["incr a", "strlen b", "strlen c", "incr a"]);
    let large = Cell { body: CellBody::Value(vec![0; 600_000].into()), ..missing() };
    let (results, cells) = compute(&run, vec![missing(), large.clone(), large], &limits());
    assert!(matches!(results, Results::Aborted(_, Cause::Refused(Failure::Invalid(_)))));
    assert!(cells.is_empty());
}

#[test]
fn the_encoding_of_a_run_is_fixed() {
    let [_, run] = programs(&["incr a", "get b"]);
    let encoded = encode_payload(&run).unwrap();
    let hex: Vec<_> = encoded.iter().map(|byte| format!("{byte:02x}")).collect();
    let expected = concat!(
        "03000000020000000000000001000000000000006101000000000000006202000000000000000000",
        "000000000000000000000000000002000000000000000400000000000000696e6372010000000000",
        "00006101000000000000000000000000000000020000000000000003000000000000006765740100",
        "00000000000062",
    );
    assert_eq!(hex.concat(), expected);
    assert_eq!(decode_payload(&encoded), Ok(run));
}
