//! The contents of the fixtures that have a `want.json`, read with the command line.
//!
//! That file maps `KEYSPACE/KEY` to what the release printed for `atoll get -o json`.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use atoll_backup::format_time;
use atoll_protocol::identity::Role;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use super::{Stage, read_line};
use crate::grants::run;
use crate::harness::{Cli, Cluster, Outcome, name, now, replaced, until};

/// Values that expire this soon are not compared: `4bece52` gave some a TTL of 30 days.
const EXPIRY_MARGIN: Duration = Duration::from_mins(10);

/// The time in the feed cursor of `f64c48b9`, in microseconds.
const CURSOR_TIME: u64 = 1_799_137_884_379_559;

/// Each keyspace has the recorded keys and no others, with the same values, times and versions.
pub(super) async fn values(cluster: &Cluster, _: Stage) {
    let recorded: BTreeMap<String, Value> =
        serde_json::from_slice(&fs::read(cluster.path("want.json")).unwrap()).unwrap();
    let mut keyspaces = BTreeMap::<_, Vec<_>>::new();
    for (place, answer) in &recorded {
        keyspaces.entry(place.split_once('/').unwrap().0).or_default().push(answer.clone());
    }
    let (reader, horizon) = (reader(cluster), format_time(now().after(EXPIRY_MARGIN)));
    for (keyspace, answers) in keyspaces {
        let scan = served(&reader, &format!("scan -k {keyspace} --level ALL -o json")).await;
        assert_eq!(versions(&lines(&scan), &horizon), versions(&answers, &horizon), "{keyspace}");
    }
}

/// The session token of `3dc9da8` is accepted.
pub(super) async fn session(cluster: &Cluster, _: Stage) {
    cluster.write("resumed", read_line(cluster, "session"));
    let cli = cluster.cli();
    let resumed = served(&cli, "get session-4 --level ONE --session resumed -o raw").await;
    assert_eq!(resumed.text(), served(&cli, "get session-4 --level ALL -o raw").await.text());
}

/// `4bece52` has granted, altered and dropped a keyspace. The dropped one is restored, so that its values can be compared.
pub(super) async fn keyspace_changes(cluster: &Cluster, stage: Stage) {
    let cli = cluster.cli();
    let sessions = served(&cli, "keyspace show sessions -o json").await.json();
    assert_eq!(sessions["ttl_seconds"], 60 * 86_400, "{sessions}");
    let stranger = cluster.cli_with(|profile| profile.admin = None);
    run(&stranger, "get p -k private").await.expect_code(2);
    run(&reader(cluster), "set p v -k private").await.expect_code(7);
    if stage == Stage::Opened {
        run(&cli, "get o -k old").await.expect_code(2);
        run(&cli, "keyspace restore old").await.expect_code(0);
    }
}

/// `f64c48b9` was killed during two transfers. The decided one must be finished, and the other one must leave no trace.
pub(super) async fn transactions(cluster: &Cluster, _: Stage) {
    let balances = [("ada", "70"), ("bob", "130"), ("cat", "100"), ("dan", "100")];
    let gets = balances.map(|(key, _)| json!({"op": "get", "key": key}).to_string());
    cluster.write("balances.jsonl", gets.join("\n"));
    let results = lines(&served(&cluster.cli(), "batch balances.jsonl --atomic -k accounts").await);
    let found: Vec<_> = results.iter().map(|result| &result["values"][0]["value"]).collect();
    assert_eq!(found, balances.map(|(_, balance)| balance));
}

/// The rule of `people` is still enforced.
pub(super) async fn residency(cluster: &Cluster, _: Stage) {
    let cli = cluster.cli();
    let people = run(&cli, "keyspace show people -o json").await.expect_code(0).json();
    assert_eq!(people["residency"], json!(["eu"]), "{people}");
    assert_eq!(people["residency_state"], "holds", "{people}");
    run(&cli, "topology factor people us=1").await.expect_code(2).expect_words(&["--residency"]);
}

/// The stored cursor has expired. With the present time in it, it delivers exactly the later changes.
pub(super) async fn feed(cluster: &Cluster, _: Stage) {
    let (cli, stored) = (cluster.cli(), read_line(cluster, "feed-cursor.txt"));
    let resume = |cursor: &str| format!("changes --after {cursor} --until-caught-up -o json");
    run(&cli, &resume(&stored)).await.expect_code(10).expect_words(&["deletions are kept for"]);

    let bytes = BASE64_URL_SAFE_NO_PAD.decode(stored).unwrap();
    let times = (CURSOR_TIME.to_le_bytes().into(), now().as_micros().to_le_bytes().into());
    let mut renewed = replaced(bytes.split_last_chunk::<8>().unwrap().0, &[times]);
    renewed.extend(xxh3_64(&renewed).to_le_bytes());
    let changes = lines(&served(&cli, &resume(&BASE64_URL_SAFE_NO_PAD.encode(renewed))).await);
    let states: BTreeMap<_, _> = changes
        .iter()
        .map(|state| (state["key"].as_str().unwrap(), state["values"][0]["value"].as_str()))
        .collect();
    assert_eq!(
        states,
        [("added", Some("late")), ("changed", Some("new")), ("deleted", None)].into()
    );
}

/// The command line of the client that `4bece52` has given a grant.
fn reader(cluster: &Cluster) -> Cli {
    let files = ["crt", "key"].map(|end| cluster.certificates().join(format!("reader.{end}")));
    if !files[0].exists() {
        cluster.issue(Role::Client { name: name("reader") });
    }
    cluster.cli_with(|profile| {
        [profile.certificate, profile.key] = files;
        profile.admin = None;
    })
}

/// Runs a read, and repeats it while the nodes are unavailable after their start.
async fn served(cli: &Cli, line: &str) -> Outcome {
    let outcome = until("the nodes serve", async || {
        let outcome = run(cli, line).await;
        if outcome.code == Some(4) { Err(outcome.to_string()) } else { Ok(outcome) }
    });
    outcome.await.expect_code(0)
}

fn lines(outcome: &Outcome) -> Vec<Value> {
    outcome.text().lines().map(|line| line.parse().unwrap()).collect()
}

/// One sorted line for each value of `answers` that outlives `horizon`.
fn versions(answers: &[Value], horizon: &str) -> Vec<String> {
    let mut versions = Vec::new();
    for answer in answers {
        for value in answer["values"].as_array().unwrap() {
            if value["expires_at"].as_str().is_none_or(|expiry| expiry > horizon) {
                // The dot of a serial value changes with each Paxos round.
                let version = answer.get("version").unwrap_or(&value["dot"]);
                let fields = ["value", "written_at", "expires_at"].map(|field| &value[field]);
                versions.push(json!([answer["key"], version, fields]).to_string());
            }
        }
    }
    versions.sort_unstable();
    versions
}
