//! Batches of `load`, and bulk transfers to new replicas.

use std::time::Duration;

use atoll_client::{Failure, Invalid, Level};
use atoll_protocol::wire::{BATCH_KEYS_MAX, BatchRequest, BatchedPut, PutBody, Reply, Request};

use crate::grants::run;
use crate::harness::{Cluster, Seats, name, until};

const KEYS: usize = 1_000;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_new_datacenter_ingests_its_records_and_keeps_them_after_a_kill() {
    let dcs = [("eu", 2), ("us", 1)];
    let mut cluster = Cluster::start_varied(Seats::one().await, &dcs, &[], |raw| {
        raw.storage.memtable_bytes_max = Some(1 << 20)
    })
    .await;
    let (cli, client) = (cluster.cli(), cluster.client().await);
    // Values of both kinds: in tables, and separated.
    let rows = String::from_iter(
        (0..KEYS).map(|key| format!("{{\"key\":\"k{key}\",\"value\":\"v{}\"}}\n", "x".repeat(key))),
    );
    let file = cluster.write("rows.jsonl", rows);
    run(&cli, "keyspace create app --rf eu=1,us=0").await.expect_code(0);
    cli.ok(&["load", file.to_str().unwrap(), "-k", "app"]).await;
    let loaded = run(&cli, "export -k app").await.expect_code(0).stdout;
    assert_eq!(str::from_utf8(&loaded).unwrap().lines().count(), KEYS);

    crate::topology::decided(&cli).await;
    run(&cli, "keyspace alter app --rf eu=0,us=1").await.expect_code(0);
    until("the keyspace has moved", async || {
        let topology = client.topology().await.map_err(|error| error.to_string())?;
        let is_done = topology.has_changed_factors() && topology.factor_changes().next().is_none();
        is_done.then_some(()).ok_or_else(|| "it is being copied".to_owned())
    })
    .await;
    let reports = client.activity().await.unwrap();
    let ingested: u64 = reports
        .into_iter()
        .filter_map(|report| report.told.unwrap().counter("repair_records_ingested"))
        .sum();
    assert!(ingested > KEYS as u64 / 2, "{ingested}");
    cluster.kill(2);
    cluster.restart(2).await;
    cluster.connected().await;
    assert!(run(&cli, "export -k app --level ALL").await.expect_code(0).stdout == loaded);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_put_fails_alone_and_a_malformed_batch_writes_nothing() {
    let cluster = Cluster::single().await;
    let client = cluster.client().await;
    let send = |puts: &[(&'static str, usize)], values: &'static str| {
        let put = |&(key, length): &(&'static str, usize)| BatchedPut {
            key: key.into(),
            context: None,
            body: PutBody::Value,
            ttl: None,
            length,
        };
        let batch = BatchRequest {
            keyspace: name("default"),
            level: Level::One,
            items: puts.iter().map(put).collect(),
        };
        client.send_raw(Request::Puts(batch), values.into(), Duration::from_secs(30))
    };
    for (puts, values) in [
        (&[("a", 1)][..], "12"),
        (&[("a", 1), ("b", usize::MAX)], "1"),
        (&[("a", 0); BATCH_KEYS_MAX + 1], ""),
    ] {
        let error = send(puts, values).await.unwrap_err();
        assert!(error.to_string().contains("a batch has at most"), "{error}");
    }
    assert!(client.keyspace("default").get("a").await.unwrap().is_none());
    let (Reply::Puts(results), _) = send(&[("a", 1), ("", 2), ("b", 3)], "122333").await.unwrap()
    else {
        panic!("another reply")
    };
    assert!(
        matches!(results[..], [Ok(_), Err(Failure::Invalid(Invalid::EmptyKey)), Ok(_)]),
        "{results:?}"
    );
    assert_eq!(run(&cluster.cli(), "get b -o raw").await.stdout, b"333");
}
