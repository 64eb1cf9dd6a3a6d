//! Many keys at once, with one result each; and lives that are extended.

use std::time::Duration;

use atoll_client::{BatchResult, ErrorKind, Level};
use futures_util::TryStreamExt;
use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{Cluster, Process, Seats, Strace, counter, replicas_equal, until};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_caller_knows_which_part_of_a_batch_failed() {
    let cluster = Cluster::single().await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    let users = client.keyspace("default");
    // Every second value is too long.
    let add = |batch: atoll_client::Batch, number: usize| {
        batch.set(format!("u:{number}"), vec![b'x'; 1 + number % 2 * 20_000])
    };
    let failed = (0..600).fold(users.batch(), add).await.into_result().unwrap_err();
    let places: Vec<usize> = failed.errors().iter().map(|(place, _)| *place).collect();
    assert_eq!(places, (1..600).step_by(2).collect::<Vec<_>>());
    assert_eq!(failed.errors()[0].1.kind(), ErrorKind::Invalid);
    let found = users.get_many(["u:0", "u:1", "u:2"]).await;
    let absent: Vec<bool> = found.into_iter().map(|found| found.unwrap().is_none()).collect();
    assert_eq!(absent, [false, true, false]);

    cli.ok(&["keyspace", "alter", "default", "--record-bytes-max", "32KiB"]).await;
    let again = failed.into_again().await.into_result().unwrap();
    assert!(again.len() == 300 && matches!(again[0], BatchResult::Written(_)));
    let all: Vec<_> = users.scan().stream().try_collect().await.unwrap();
    assert_eq!(all.len(), 600);
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_batch_command_validates_every_line_and_reports_each_result() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    cli.ok(&["keyspace", "create", "shop", "--kind", "serial"]).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let words = ["batch", file.path().to_str().unwrap(), "-k", "shop", "--deadline", "10s"];
    let run = async |lines: &[&str]| {
        std::fs::write(file.path(), format!("\u{feff}{}", lines.join("\r\n"))).unwrap();
        cli.run(&words).await
    };
    let parse = |text: &str| -> Vec<Value> {
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    let add = r#"{"op": "add", "key": "visits", "by": 2}"#;
    let edit = r#"{"op": "edit", "key": "cart", "edit": {"type": "map", "add": {"tea": 3}}}"#;
    let set = r#"{"op": "set", "key": "owner", "value": "ada", "if_absent": true}"#;
    let gets = (0..1_000)
        .map(|key| format!(r#"{{"op": "get", "key": "{key}"}}"#))
        .collect::<Vec<_>>()
        .join("\n");
    let long = " ".repeat(4 << 20);
    for (bad, cause) in [
        ("add visits 2", "line 3: expected a JSON object"),
        (add, "line 3: line 1 has the same key"),
        (r#"{"op": "get", "key": ""}"#, "line 3: the key is empty"),
        (r#"{"op": "add", "key": "a", "bye": 1}"#, "line 3: unknown field"),
        (r#"{"op": "add", "key": "a", "by": null}"#, "must be 64-bit integers"),
        (r#"{"op": "touch", "key": "a"}"#, "line 3: a touch needs"),
        (
            r#"{"op": "edit", "key": "a", "edit": {"type": "map", "insert": ["b"]}}"#,
            "line 3: a set",
        ),
        (
            r#"{"op": "edit", "key": "a", "edit": {"type": "map"}}"#,
            "line 3: the edit has 0 changes",
        ),
        (
            r#"{"op": "edit", "key": "a", "edit": {"type": "zset", "add": {"b": "n/a"}}}"#,
            "line 3: an amount is not a finite number",
        ),
        ("{", "one JSON object per line"),
        (gets.as_str(), "line 1002: a batch has at most 1000 operations"),
        (long.as_str(), "at most 4194304 bytes"),
    ] {
        run(&[add, "", bad]).await.expect_code(2).expect_words(&[cause, "nothing was written"]);
    }

    let results: Vec<Value> = parse(run(&[add, "", edit, set]).await.expect_code(0).text());
    assert_eq!(results.len(), 3);
    assert_eq!(results[0]["sum"], "2", "the refused batches added nothing");
    assert_eq!(results[1]["line"], 3);
    assert_eq!(results[1]["edit"]["sums"]["tea"], "3");

    let partial = run(&[set, add]).await.expect_code(9).expect_words(&[
        "1 of 2",
        "the others succeeded",
        "line 1",
    ]);
    let results: Vec<Value> = parse(partial.text());
    assert_eq!(results[0]["error"]["code"], "condition-failed");
    assert_eq!(results[1]["sum"], "4");
    assert_eq!(cli.ok(&["batch"]).await.text(), "", "stdin is empty");

    let array = format!("\u{feff}[\r\n  {edit},\r\n  {}\r\n]", add.replace(", ", ",\r\n"));
    let utf16: Vec<u8> = array.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(file.path(), &utf16[..utf16.len() - 1]).unwrap();
    cli.run(&words).await.expect_code(2).expect_words(&["not valid UTF-16LE"]);
    std::fs::write(file.path(), utf16).unwrap();
    let results: Vec<Value> = parse(cli.ok(&words).await.text());
    assert_eq!((&results[1]["line"], &results[1]["sum"]), (&2.into(), &"6".into()));
    run(&["[", add, edit, "]"]).await.expect_code(2).expect_words(&["JSON array", "at line 3"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_interrupted_batch_prints_its_results() {
    let Some(strace) = Strace::find() else {
        return;
    };
    let cluster = Cluster::single().await;
    let (client, cli, input) = (cluster.client().await, cluster.cli(), cluster.path("batch.jsonl"));
    std::fs::write(&input, r#"{"op": "set", "key": "k", "value": "v"}"#).unwrap();
    let before = counter(&client, "puts").await;
    let hanging = strace.hang_syncs(cluster.node(0), &cluster.path("")).await;
    let mut command = cli.command(&["batch", input.to_str().unwrap(), "--deadline", "60s"]);
    let mut batch = Process::spawn(command.as_std_mut(), &cluster.path("batch.log")).unwrap();
    until("the put waits for the disk", async || {
        (counter(&client, "puts").await > before).then_some(()).ok_or_else(|| batch.output())
    })
    .await;
    batch.signal(Signal::INT);
    batch.prints(&["finishing the batch"]).await;
    hanging.lift().await;
    let (status, output) = batch.ended().await;
    assert!(status.success() && output.contains(r#"{"line":1,"context":"#), "{output}");
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_read_and_delete_several_keys() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    for key in ["a:1", "a:2", "b:1", "b:2", "c"] {
        cli.ok(&["set", key, "v"]).await;
    }
    let found = cli.run(&["get", "a:1", "nowhere", "c", "-o", "json"]).await.expect_code(3);
    assert_eq!(found.expect_words(&["nowhere"]).text().lines().count(), 2);
    cli.run(&["get", "a:1", "c", "-o", "raw"]).await.expect_code(2).expect_words(&["one key"]);

    let shown = cli.ok(&["delete", "--prefix", "a:"]).await.expect_words(&["2 keys", "--yes"]);
    assert!(shown.text().contains("a:2"), "{shown}");
    let deleted = cli.ok(&["delete", "--prefix", "a:", "--yes", "-o", "json"]).await;
    assert_eq!(deleted.json()["deleted"], 2, "showing them deleted none");
    assert_eq!(cli.ok(&["delete", "b:1", "b:2", "nowhere"]).await.text().trim(), "2 deleted");
    assert_eq!(cli.ok(&["scan", "--keys-only"]).await.text().trim(), "c");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_prefix_is_deleted_although_the_node_refuses_most_of_a_batch() {
    let cluster =
        Cluster::start(Seats::one().await, &[("eu", 1)], &["--requests-max", "100"]).await;
    let client = cluster.client().await;
    for number in 0..300 {
        let put = || client.keyspace("default").put(format!("a:{number}"), "v");
        until("a key is written", async || put().await.map_err(|error| error.to_string())).await;
    }
    client.close().await;
    let deleted = cluster.cli().ok(&["delete", "--prefix", "a:", "--yes", "-o", "json"]).await;
    assert_eq!(deleted.json()["deleted"], 300);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_touch_reaches_other_datacenters_and_conflicts_with_no_write() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    let (sessions, hour) = (client.keyspace("default"), Duration::from_hours(1));
    let written = sessions.put("s", "ada").ttl(hour).level(Level::All).await.unwrap();
    let expiry = async |ttl| {
        let touched = sessions.touch("s", ttl).level(Level::LocalOne).await.unwrap();
        let [value] = touched.values() else { panic!("{touched:?}") };
        value.expires_at()
    };
    let first = expiry(hour / 2).await.unwrap();
    let second = expiry(3 * hour).await.unwrap();
    assert!(second >= first + 2 * hour);
    assert_eq!(expiry(hour).await, Some(second), "it never shortens");
    replicas_equal(&client, "s", 2).await;

    cluster.kill(1);
    assert!(expiry(5 * hour).await > Some(second));
    cluster.restart(1).await;
    replicas_equal(&client, "s", 2).await;

    sessions.put("s", "grace").after(written.context()).await.unwrap();
    assert_eq!(expiry(hour).await, None, "one value, which lives for ever");
    cli.run(&["touch", "nobody", "--ttl", "1h"]).await.expect_code(3);
    client.close().await;
}
