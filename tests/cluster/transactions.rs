//! Transactions through the command line, the SDK and HTTP.

use std::cell::Cell;

use atoll_client::{BatchResult, Client, Error, ErrorKind, Level, RequestId, Role};
use futures_util::future::{join, join_all, try_join_all};
use serde_json::json;

use crate::gateway::Gateway;
use crate::grants::{run, shop};
use crate::harness::{
    Cli, Cluster, Outcome, Seats, admin_port, connect, counter, http, name, until,
};
use crate::serial::serial;

const ORDER: &str = r#"{"op": "set", "key": "order/1", "value": "2 tea", "if_absent": true}
{"op": "add", "key": "stock/tea", "by": -2, "min": 0}"#;

/// Creates the serial keyspace `s`, and waits until the cluster has finalized itself.
pub(crate) async fn transactional(cluster: &Cluster) -> Cli {
    let cli = serial(cluster).await;
    until("transactions are enabled", async || {
        let read = atomic(&cli, r#"{"op": "get", "key": "any"}"#, &[]).await;
        (read.code == Some(0)).then_some(()).ok_or(format!("{read:?}"))
    })
    .await;
    cli
}

pub(crate) async fn atomic(cli: &Cli, lines: &str, options: &[&str]) -> Outcome {
    cli.run_with_input(&[&["batch", "--atomic"], options].concat(), lines.as_bytes()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_takes_its_stock_once_or_not_at_all() {
    let cluster = Cluster::single().await;
    let cli = transactional(&cluster).await;
    atomic(&cli, ORDER, &[]).await.expect_code(9).expect_words(&["wrote nothing", "line 2"]);
    run(&cli, "get order/1").await.expect_code(3);

    run(&cli, "set stock/tea 5").await.expect_code(0);
    let id = RequestId::new().to_string();
    let first = atomic(&cli, ORDER, &["--once", &id]).await.expect_code(0);
    assert_eq!(atomic(&cli, ORDER, &["--once", &id]).await.expect_code(0).text(), first.text());
    atomic(&cli, ORDER, &[]).await.expect_code(9).expect_words(&["line 1"]);
    atomic(&cli, r#"{"op": "delete", "key": "stock/tea"}"#, &["--once", &id])
        .await
        .expect_code(2)
        .expect_words(&["already used"]);
    assert_eq!(run(&cli, "get stock/tea -o raw").await.text(), "3");
    assert_eq!(run(&cli, "scan -o json").await.text().lines().count(), 2, "decisions are hidden");

    run(&cli, "backup keygen key.txt").await.expect_code(0);
    let backups = cluster
        .cli()
        .with_env("ATOLL_BACKUP_REPOSITORY", cluster.path("repository"))
        .with_env("ATOLL_BACKUP_KEY_FILE", cluster.path("key.txt"));
    run(&backups, "backup create").await.expect_code(0);
    let restored = run(&backups, "backup restore -k s --as copy -o json").await.expect_code(0);
    assert_eq!(restored.json()["may_be_torn"], json!([]));
    assert_eq!(run(&cli, "get stock/tea -k copy -o raw").await.text(), "3");
    assert_eq!(run(&cli, "scan -k copy -o json").await.text().lines().count(), 2);
    run(&backups, "backup restore -k s --as whole --whole").await.expect_code(0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_atomic_batch_writes_nothing_and_names_the_cause() {
    let cluster = Cluster::single().await;
    let cli = transactional(&cluster).await;
    let set = |key: &str| format!("{}\n", json!({"op": "set", "key": key, "value": "v"}));
    for (lines, options, cause) in [
        (set("a") + &set("a"), &[][..], "same key"),
        ((0..101).map(|key| set(&key.to_string())).collect(), &[], "1 to 100 keys"),
        (set("a") + r#"{"op": "get", "key": "b"}"#, &[], "only gets"),
        (set("a") + r#"{"op": "touch", "key": "b", "ttl": "1h"}"#, &[], "line 2"),
        (set("a"), &["--level", "ALL"], "above QUORUM"),
        (set("a"), &["-k", "default"], "serial keyspace"),
    ] {
        atomic(&cli, &lines, options).await.expect_code(2).expect_words(&[cause]);
    }
    run(&cli, "keyspace grant s shop read").await.expect_code(0);
    let shop = shop(&cluster);
    atomic(&shop, &set("a"), &["-k", "s"]).await.expect_code(7);
    atomic(&shop, r#"{"op": "get", "key": "a"}"#, &["-k", "s"]).await.expect_code(0);
    assert_eq!(run(&cli, "scan -o json").await.text(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_serial_addition_with_an_idempotency_key_counts_once() {
    let mut cluster = Cluster::single().await;
    let caller = Gateway::enable(&mut cluster, "").await;
    transactional(&cluster).await;
    let add = async |query: &str, id: RequestId| {
        caller.send(&format!("POST /v1/keyspaces/s/add/n?{query}\nIdempotency-Key: {id}"), "").await
    };
    let (first, second) = (RequestId::new(), RequestId::new());
    for (id, sum) in [(first, "5"), (first, "5"), (second, "10"), (first, "5")] {
        let added = add("by=5&max=12", id).await.is(200);
        assert_eq!((added.header("atoll-sum"), added.header("atoll-repeated")), (sum, ""));
    }
    add("by=1", first).await.is(400);
    let refused = add("by=5&max=12", RequestId::new()).await.json();
    assert_eq!((&refused["code"], &refused["operation"]), (&json!("out-of-bounds"), &json!(null)));
    assert_eq!(caller.send("GET /v1/keyspaces/s/keys/n", "").await.is(200).body, b"10");
}

#[tokio::test(flavor = "multi_thread")]
async fn http_repeats_the_result_of_a_key_and_names_a_failed_operation() {
    let mut cluster = Cluster::single().await;
    let caller = Gateway::enable(&mut cluster, "").await;
    transactional(&cluster).await;
    let body = json!({"atomic": true, "operations": [{"op": "check", "key": "a", "if_absent": true}, {"op": "add", "key": "b", "by": 1, "max": 1}]});
    let post = async |id: RequestId| {
        caller
            .send(&format!("POST /v1/keyspaces/s/batch\nIdempotency-Key: {id}"), body.to_string())
            .await
    };
    let id = RequestId::new();
    let first = post(id).await.is(200).json();
    assert_eq!(post(id).await.is(200).json(), first);
    let refused = post(RequestId::new()).await.json();
    assert_eq!((&refused["code"], &refused["operation"]), (&json!("out-of-bounds"), &json!(1)));

    let expired = post("017f22e2-79b0-7cc3-98c4-dc0c0c07398f".parse().unwrap()).await.json();
    assert_eq!(
        (&expired["code"], &expired["may_have_applied"]),
        (&json!("request-expired"), &json!(true))
    );

    caller
        .send(
            "POST /v1/keyspaces/s/edit/tags",
            json!({"type": "hash", "add": {"n": 2}}).to_string(),
        )
        .await
        .is(200);
    let read = json!({"atomic": true, "operations": [{"op": "get", "key": "b"}, {"op": "get", "key": "tags"}]}).to_string();
    assert_eq!(
        caller.send("POST /v1/keyspaces/s/batch", read.clone()).await.json()["operation"],
        1
    );
    caller.send("POST /v1/keyspaces/s/batch?types=true", read).await.is(200);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn concurrent_functions_keep_the_total_with_each_node_down_in_turn() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    transactional(&cluster).await;
    let accounts = cluster.client().await.keyspace("s");
    let number = |text: Option<&bytes::Bytes>| {
        text.map_or(0, |text| str::from_utf8(text).unwrap().parse::<i64>().unwrap())
    };
    let transfer = |from: &'static str, to: &'static str| {
        accounts.transact_within(crate::harness::PATIENCE, move |tx| async move {
            for (key, amount) in [(from, -1), (to, 1)] {
                tx.set(key, (number(tx.get(key).await?.as_ref()) + amount).to_string());
            }
            Ok::<_, Error>(())
        })
    };
    for node in 0..3 {
        cluster.kill(node);
        try_join_all([transfer("a", "b"), transfer("b", "c"), transfer("a", "c")]).await.unwrap();
        cluster.restart(node).await;
    }
    let balances = accounts.batch().get("a").get("b").get("c").atomic().await.unwrap();
    let balance = |result: &BatchResult| {
        if let BatchResult::Found(found) = result {
            number(found.bytes())
        } else {
            panic!("{result:?}")
        }
    };
    assert_eq!(balances.iter().map(balance).collect::<Vec<_>>(), [-6, 0, 6]);

    let refused =
        accounts.batch().with(accounts.get("a").level(Level::All)).atomic().await.unwrap_err();
    assert!(
        matches!(refused, Error::NotCommitted { index: 0, .. })
            && refused.kind() == ErrorKind::Invalid
    );
}

/// Stores `count` values of 1 MB in the new serial keyspace `files`, and returns their keys.
async fn store_files(cluster: &Cluster, count: usize) -> Vec<String> {
    let cli = transactional(cluster).await;
    run(&cli, "keyspace create files --conflict serial --record-bytes-max 1MiB")
        .await
        .expect_code(0);
    let files = cluster.client().await.keyspace("files");
    let keys: Vec<_> = (0..count).map(|number| format!("f{number}")).collect();
    for key in &keys {
        until("the file is stored", async || {
            files.set(key, vec![b'x'; 1_000_000]).await.map_err(|error| error.to_string())
        })
        .await;
    }
    keys
}

/// The lines of a batch that checks that all `keys` exist.
pub(crate) fn checks(keys: &[String]) -> String {
    let check = |key| format!("{}\n", json!({"op": "check", "key": key, "if_present": true}));
    keys.iter().map(check).collect::<Vec<_>>().concat()
}

async fn written_bytes(client: &Client) -> u64 {
    let reports = client.storage().await.unwrap();
    reports.iter().map(|report| report.told.as_ref().unwrap().written_bytes).sum()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_atomic_read_above_the_limit_is_refused_before_it_has_read_its_values() {
    let cluster = Cluster::single().await;
    let keys = store_files(&cluster, 100).await;
    let client = cluster.client().await;
    let lines: Vec<_> =
        keys.iter().map(|key| json!({"op": "get", "key": key}).to_string()).collect();
    let refused = async || {
        let before = counter(&client, "gets").await;
        let outcome = atomic(&cluster.cli(), &lines.join("\n"), &["-k", "files"]).await;
        outcome.expect_code(2).expect_words(&["the limit is 4194304"]);
        counter(&client, "gets").await - before
    };
    // The node has seen only small values, so it starts as many gets as their smallest reservations allow.
    let gets = refused().await;
    assert!((5..100).contains(&gets), "{gets} values were read");
    // Five values exceed the limit, and the memory of atomic reads has room for 13 more.
    let gets = refused().await;

    assert!((5..50).contains(&gets), "{gets} values were read");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn checks_of_large_values_do_not_write_them_again() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let keys = store_files(&cluster, 20).await;
    let client = cluster.client().await;
    let stored = until("all replicas have the values", async || {
        let written = written_bytes(&client).await;
        (written >= 3 * 20 * 1_000_000).then_some(written).ok_or(format!("{written} bytes"))
    })
    .await;
    // The locks of the second transaction follow the finishes of the first.
    for _ in 0..2 {
        atomic(&cluster.cli(), &checks(&keys), &["-k", "files"]).await.expect_code(0);
    }
    let written = written_bytes(&client).await - stored;
    assert!(written < 20 * 1_000_000, "locks and finishes have written {written} bytes");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_locks_of_a_killed_driver_fail_no_get_and_tear_no_transaction() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    transactional(&cluster).await;
    let client = cluster.client().await;
    let accounts = client.keyspace("s");
    let keys = |group: usize| (0..50).map(move |index| format!("g{group}-{index}"));
    let write = async |group| {
        loop {
            let batch = keys(group).fold(accounts.batch(), |batch, key| batch.add(key, 1));
            // Any outcome is right while nodes are killed.
            drop(batch.atomic().await);
        }
    };
    let committed = until("transactions commit", async || {
        let count = counter(&client, "transactions_committed").await;
        (count >= 32).then_some(()).ok_or(format!("{count} commits"))
    });
    tokio::select! {
        _ = join_all((0..8).map(write)) => unreachable!("writers never end"),
        // The writers are not retried, so no request of theirs removes the locks.
        () = committed => (0..3).for_each(|node| cluster.kill(node)),
    }
    cluster.restart_all().await;
    let client = cluster.client().await;
    let accounts = client.keyspace("s");
    for group in 0..8 {
        let mut counts = Vec::new();
        for key in keys(group) {
            counts.push(accounts.get(key).await.unwrap().bytes().cloned());
        }
        counts.dedup();
        assert_eq!(counts.len(), 1, "the keys of group {group} have {counts:?}");
    }
    assert!(counter(&client, "transactions_resolved").await > 0, "the kill has left no lock");
    assert_eq!(counter(&client, "lock_timeouts").await, 0);
}

/// The number of lock waits in the metrics of all nodes.
async fn lock_waits(cluster: &Cluster) -> usize {
    let mut waits = 0;
    for node in 0..cluster.members.len() {
        let (_, metrics) = http(&admin_port(&cluster.cli(), node).await, "GET /metrics").await;
        waits += metrics
            .lines()
            .filter(|line| line.starts_with("atoll_transactions_lock_wait_seconds_count"))
            .map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap())
            .sum::<usize>();
    }
    waits
}

/// Repeats `request` on each key of a running transaction, until more waits are counted than the transaction explains.
async fn waits_are_counted(cluster: &Cluster, cli: &Cli, what: &str, request: impl AsyncFn(&str)) {
    let keys: Vec<_> = (0..16).map(|number| format!("{what}-{number}")).collect();
    let set = |key| json!({"op": "set", "key": key, "value": "v"}).to_string();
    let lines = keys.iter().map(set).collect::<Vec<_>>().join("\n");
    until(&format!("the waits of {what} are counted"), async || {
        let (before, is_running) = (lock_waits(cluster).await, Cell::new(true));
        let transaction = async {
            atomic(cli, &lines, &[]).await.expect_code(0);
            is_running.set(false);
        };
        let requests = keys.iter().map(async |key| {
            while is_running.get() {
                request(key).await;
            }
        });
        join(transaction, join_all(requests)).await;
        let waits = lock_waits(cluster).await - before;
        // The transaction itself counts at most once on each node.
        (waits > cluster.members.len()).then_some(()).ok_or(format!("{waits} waits"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn gets_and_writes_that_meet_a_lock_are_counted() {
    let regions = [("eu", 1), ("us", 1)];
    let cluster = Cluster::start(Seats::one().await, &regions, &["--allow-faults"]).await;
    let cli = transactional(&cluster).await;
    let mut profile = cluster.profile();
    profile.dc = Some(name("us"));
    let (near, far) = (cluster.client().await, connect(&profile, Role::Client).await);
    run(&cluster.cli(), "fault delay 30ms eu us").await.expect_code(0);
    // A get in the driver's own region may have its answer too soon to count.
    waits_are_counted(&cluster, &cli, "gets", async |key: &str| {
        far.keyspace("s").get(key).await.unwrap();
    })
    .await;
    waits_are_counted(&cluster, &cli, "writes", async |key: &str| {
        near.keyspace("s").set(key, "plain").await.unwrap();
    })
    .await;
}
