//! Serial keyspaces: conditions, counters and leases, through the command line and the SDK.

use std::time::Duration;

use atoll_client::{BatchResult, Context, Error, ErrorCode, Level, Resolution, Transaction};
use futures_util::future::join_all;
use rustix::process::Signal;
use serde_json::json;

use crate::grants::{run, shop};
use crate::harness::{Cli, Cluster, PATIENCE, Process, Seats, admin_port, http, until};
use crate::topology::decided;

/// Creates the serial keyspace `s`, and returns a command line that uses it.
pub(crate) async fn serial(cluster: &Cluster) -> Cli {
    decided(&cluster.cli()).await;
    run(&cluster.cli(), "keyspace create s --conflict serial").await.expect_code(0);
    cluster.cli().with_env("ATOLL_KEYSPACE", "s")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_condition_writes_nothing_and_returns_the_current_version() {
    let cluster = Cluster::single().await;
    let cli = serial(&cluster).await;
    for line in ["set k v --if-absent", "add k 1", "lease run k -- true"] {
        run(&cluster.cli(), line).await.expect_code(2).expect_words(&["--kind serial"]);
    }
    let version = async |line: &str, code| {
        run(&cli, &format!("{line} -o json")).await.expect_code(code).json()["version"].clone()
    };
    let first = version("set k one --if-absent", 0).await;
    assert_eq!(version("put k two --if-absent", 9).await, first);
    assert_eq!(version("get k", 0).await, first);
    let second = version(&format!("set k two --if-version {first}"), 0).await;
    assert!(second.as_u64() > first.as_u64());
    assert_eq!(version(&format!("delete k --if-version {first}"), 9).await, second);
    run(&cli, "add k 1").await.expect_code(2).expect_words(&["not a 64-bit integer"]);
    assert_eq!(run(&cli, "get k -o raw").await.text(), "two");
    version(&format!("delete k --if-version {second}"), 0).await;
    assert!(version(&format!("set k three --if-version {second}"), 9).await.is_null());

    version("set k brief --if-absent --ttl 1ms", 0).await;
    assert_eq!(run(&cli, "add k 2").await.text().trim(), "2");
    let refused = run(&cli, "add k -3 --min 0 -o json").await.expect_code(9);
    assert_eq!(refused.json(), json!({"applied": false, "value": 2}));
    run(&cli, &format!("add k {}", i64::MAX)).await.expect_code(9);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_context_is_a_condition() {
    let cluster = Cluster::single().await;
    let cli = serial(&cluster).await;
    let keys = cluster.client().await.keyspace("s");
    let read = async || keys.get("k").deadline(PATIENCE).await.unwrap().context().clone();
    let put = |seen: &Context| keys.put("k", "mine").after(seen).deadline(PATIENCE);
    let delete = |seen: &Context| keys.delete("k").after(seen).deadline(PATIENCE);
    let atomic = |seen: &Context| keys.batch().with(put(seen)).atomic().deadline(PATIENCE);
    let is_stale = async |seen: &Context| {
        let before = read().await;
        let errors = [put(seen).await.err(), delete(seen).await.err(), atomic(seen).await.err()];
        for error in errors.map(Option::unwrap) {
            assert_eq!(error.code(), Some(ErrorCode::StaleContext), "{error}");
            assert!(!error.may_have_applied(), "{error}");
        }
        assert_eq!(read().await, before);
    };

    let unwritten = read().await;
    let first = put(&unwritten).await.unwrap();
    is_stale(&unwritten).await;
    let second = put(first.context()).await.unwrap();
    is_stale(first.context()).await;
    let stale = format!("put k other --context {}", first.context());
    run(&cli, &stale).await.expect_code(2).expect_words(&["read it again"]);

    let deleted = delete(second.context()).await.unwrap();
    is_stale(second.context()).await;
    put(deleted.context()).await.unwrap();
    is_stale(deleted.context()).await;
    let results = keys.batch().with(delete(&read().await)).atomic().await.unwrap();
    let [BatchResult::Deleted(deleted)] = &results[..] else { panic!("{results:?}") };
    atomic(deleted.context()).await.unwrap();

    let page = keys.scan().page().await.unwrap();
    let scanned = page.items()[0].versions().context();
    put(scanned).expires_at(std::time::UNIX_EPOCH).await.unwrap();
    is_stale(scanned).await;
    let expired = keys.get("k").level(Level::One).deadline(PATIENCE).await.unwrap();
    let last = put(expired.context()).await.unwrap();

    // An explicit condition replaces the context, and `set` sends none.
    put(scanned).if_version(last.version()).await.unwrap();
    keys.set("k", "last").deadline(PATIENCE).await.unwrap();
    let foreign = keys.batch().with(keys.put("other", "v").after(&unwritten)).atomic().await;
    assert!(foreign.unwrap_err().to_string().contains("another key"));
}

#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::disallowed_methods, reason = "an application starts these tasks")]
async fn a_transaction_fails_if_its_function_leaves_work_unfinished() {
    let cluster = Cluster::single().await;
    serial(&cluster).await;
    let keys = cluster.client().await.keyspace("s");
    let take_stock = |tx: Transaction| {
        tx.set("order", "1 tea");
        async move { tx.get("tea").await.map(|_| tx.set("tea", "4")) }
    };
    let unawaited = keys.transact_within(PATIENCE, async |tx| Ok::<_, Error>(take_stock(tx)));
    let detached = keys.transact_within(PATIENCE, async |tx| {
        let (release, released) = tokio::sync::oneshot::channel::<()>();
        let rest = take_stock(tx);
        tokio::spawn(async move { (released.await, rest.await) });
        Ok::<_, Error>(release)
    });
    for error in [unawaited.await.err(), detached.await.err()].map(Option::unwrap) {
        assert!(error.to_string().contains("still holds"), "{error}");
    }
    let found = async || {
        join_all(["order", "tea"].map(|key| keys.get(key).deadline(PATIENCE).into_future())).await
    };
    assert!(found().await.into_iter().all(|found| found.unwrap().is_none()));

    let awaited = async |tx| tokio::spawn(take_stock(tx)).await.unwrap();
    keys.transact_within(PATIENCE, awaited).await.unwrap();
    assert!(found().await.into_iter().all(|found| !found.unwrap().is_none()));
}

#[tokio::test(flavor = "multi_thread")]
async fn other_commands_work_on_serial_keys() {
    let cluster = Cluster::single().await;
    let (cli, shop) = (serial(&cluster).await, shop(&cluster));
    cluster.write("rows.csv", "key,value\na,1\nb,2\nc,3\n");
    for line in [
        "load rows.csv",
        "add a 4",
        "delete b",
        "export --file rows.jsonl",
        "keyspace create copy --conflict serial",
        "load rows.jsonl -k copy",
        "backup keygen key.txt",
        "backup create",
        "backup restore -k s --as restored",
        "keyspace grant s shop read",
    ] {
        let cli = if line.starts_with("backup") { cluster.cli() } else { cli.clone() };
        let cli = cli.with_env("ATOLL_BACKUP_REPOSITORY", cluster.path("repository"));
        run(&cli.with_env("ATOLL_BACKUP_KEY_FILE", cluster.path("key.txt")), line)
            .await
            .expect_code(0);
    }
    run(&shop, "add a 1 -k s").await.expect_code(7);
    for keyspace in ["s", "copy", "restored"] {
        assert_eq!(run(&cli, &format!("add a 1 -k {keyspace}")).await.text().trim(), "6");
        run(&cli, &format!("set missing v --if-version 1 -k {keyspace}")).await.expect_code(9);
        let scanned = run(&cli, &format!("scan -k {keyspace} -o json")).await.expect_code(0);
        assert_eq!(scanned.text().lines().count(), 2, "{}", scanned.text());
    }
    assert!(run(&cli, "explain a").await.text().contains("one replica holds the record"));
    assert!(run(&cli, "keyspace list").await.text().contains("serial"));
    let (_, page) = http(&admin_port(&cli, 0).await, "GET /metrics").await;
    let changes = page.lines().find(|line| line.starts_with("atoll_serial_changes"));
    assert!(!changes.unwrap().ends_with(" 0"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn concurrent_additions_and_updates_are_exact_with_each_node_down_in_turn() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    serial(&cluster).await;
    let mut sums = Vec::new();
    for down in 0..3 {
        assert!(cluster.stop(down).await.success());
        let keyspace = cluster.client().await.keyspace("s");
        let add = async |_| keyspace.add("n", 1).deadline(PATIENCE).await.unwrap().sum();
        sums.extend(join_all((0..40).map(add)).await);
        let append = async |_| {
            let update = keyspace.update("text", |values| {
                let before = values.first().map_or(0, |value| value.bytes().len());
                Resolution::Put("x".repeat(before + 1).into())
            });
            update.deadline(PATIENCE).await.unwrap()
        };
        join_all((0..5).map(append)).await;
        assert_eq!(keyspace.get("text").await.unwrap().bytes().unwrap().len(), 5 * (down + 1));
        cluster.restart(down).await;
        cluster.connected().await;
    }
    sums.sort_unstable();
    assert_eq!(sums, (1..=120).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_keeps_the_expiry_unless_it_removes_it() {
    let cluster = Cluster::single().await;
    serial(&cluster).await;
    let client = cluster.client().await;
    let hour = Duration::from_hours(1);
    for name in ["s", "default"] {
        let keys = client.keyspace(name);
        let update = || keys.update("k", |_| "new").deadline(PATIENCE);
        let expiry = async || {
            let found = keys.get("k").deadline(PATIENCE).await.unwrap();
            found.values().iter().filter_map(atoll_client::Value::expires_at).max()
        };
        update().keep_ttl().ttl(hour).await.unwrap();
        assert!(expiry().await.is_some(), "{name}");
        // A sibling in `default`.
        keys.put("k", "longer").ttl(2 * hour).deadline(PATIENCE).await.unwrap();
        let latest = expiry().await;
        update().keep_ttl().ttl(hour).await.unwrap();
        assert_eq!(expiry().await, latest, "{name}");
        update().await.unwrap();
        assert_eq!(expiry().await, latest, "{name}");
        update().remove_ttl().await.unwrap();
        update().keep_ttl().ttl(hour).await.unwrap();
        assert_eq!(expiry().await, None, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_excludes_others_and_its_command_ends_with_it() {
    let cluster = Cluster::single().await;
    let cli = serial(&cluster).await;
    let locks = cluster.client().await.keyspace("s");
    let acquire = || locks.lease("job", Duration::from_secs(600)).label("the test");
    let first = acquire().await.unwrap();
    assert!(matches!(acquire().wait(Duration::ZERO).await, Err(Error::LeaseHeld { .. })));
    run(&cli, "lease run job --wait 0s -- true").await.expect_code(9).expect_words(&["the test"]);
    first.release().await.unwrap();
    let script = "echo $ATOLL_LEASE_FENCE; exit 42";
    let ran = cli.run(&["lease", "run", "job", "--", "sh", "-c", script]).await.expect_code(42);
    let second: u64 = ran.text().trim().parse().unwrap();
    assert!(second > first.fence());
    run(&cli, "lease run job --wait 0s -- no-such-program").await.expect_code(2);

    let script = "echo holding; exec tail -f /dev/null";
    let mut command =
        cli.command(&["lease", "run", "job", "--ttl", "3s", "--", "sh", "-c", script]);
    let mut holder = Process::spawn(command.as_std_mut(), &cluster.path("holder.log")).unwrap();
    holder.prints(&["holding"]).await;
    holder.signal(Signal::STOP);
    let last = acquire().wait(PATIENCE).await.unwrap();
    holder.signal(Signal::CONT);
    assert_eq!(holder.ended().await.0.code(), Some(9));
    assert!(last.fence() > second);
    run(&cli, "lease run job --wait 0s -- true").await.expect_code(9);
    drop(last);
    until("the dropped lease is released", async || {
        acquire().wait(Duration::ZERO).await.map(drop).map_err(|error| error.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_emptied_node_is_refilled_while_serial_writes_continue() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    serial(&cluster).await;
    let client = cluster.client().await;
    let (keyspace, plain) = (&client.keyspace("s"), client.keyspace("default"));
    until("a write reaches all", async || {
        plain.set("k", "v").level(Level::All).await.map_err(|error| error.to_string())
    })
    .await;
    cluster.kill(2);
    std::fs::remove_dir_all(cluster.path("eu-2")).unwrap();
    let writers = join_all((0..16).map(|key| async move {
        loop {
            drop(keyspace.add(key.to_string(), 1).await);
        }
    }));
    let refilled = async {
        cluster.restart(2).await;
        until("it answers reads", async || {
            plain.get("k").level(Level::All).await.map_err(|error| error.to_string())
        })
        .await
    };
    tokio::select! {
        _ = writers => unreachable!("they do not end"),
        found = refilled => assert_eq!(found.bytes().unwrap(), "v"),
    }
}
