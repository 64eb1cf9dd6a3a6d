//! Renames, updates, overwrites and sessions of keys that other clients write at the same time.

use std::cell::Cell;

use atoll_client::ErrorCode;

use super::connection::Connection;
use super::{Gateways, OPEN, atoll, run, single_with_data_types};
use crate::harness::{Cluster, Seats, until};

/// Repeats `command`, in which `{n}` is its number, until `work` has ended. Returns the result and the number of commands.
async fn while_writing<T>(
    redis: &mut Connection,
    command: &str,
    work: impl Future<Output = T>,
) -> (T, u64) {
    let is_done = Cell::new(false);
    let work = async {
        let result: T = work.await;
        is_done.set(true);
        result
    };
    let write = async {
        let mut count: u64 = 0;
        while !is_done.get() {
            number(redis, &command.replace("{n}", &count.to_string())).await;
            count += 1;
        }
        count
    };
    tokio::join!(work, write)
}

async fn number(redis: &mut Connection, command: &str) -> u64 {
    let reply = redis.call(command).await.to_string();
    reply.trim_start_matches(':').parse().expect(&reply)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_rename_neither_loses_nor_repeats_a_write() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &[]).await;
    let gateways = Gateways::enable(&mut cluster, 0, OPEN).await;
    // Without a replica in `eu`, the gateway's node forwards the command.
    for (database, options, write, read) in [
        (0, "merged --rf eu=0,us=1", "INCR hits", "INCRBY done 0"),
        (1, "siblings --rf eu=1,us=0", "SADD hits {n}", "SCARD done"),
    ] {
        let create =
            format!("redis create {database} db{database} --across-keys each --kind {options}");
        atoll(&cluster.cli(), &create).await;
        let (mut job, mut writer) =
            (gateways.database(database).await, gateways.database(database).await);
        job.check("RENAME hits done => -ERR no such key").await;
        let collect = async {
            let mut sum: u64 = 0;
            for _ in 0..20 {
                job.becomes("RENAME hits done", "+OK").await;
                sum += number(&mut job, read).await;
            }
            sum
        };
        let (collected, written) = while_writing(&mut writer, write, collect).await;
        let left = number(&mut job, &read.replace("done", "hits")).await;
        assert_eq!(collected + left, written, "{options}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn only_a_write_with_an_explicit_context_is_refused() {
    let (cluster, gateways) = single_with_data_types().await;
    let (cli, client, mut redis) =
        (cluster.cli(), cluster.client().await, gateways.database(0).await);
    let app = client.keyspace("app");
    // The first read finds no key.
    for value in ["a", "b"] {
        let found = app.get("views/idle").await.unwrap();
        app.set("views/idle", value).await.unwrap();
        let refused = app.put("views/idle", "c").resolves(&found).await.unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::StaleContext));
    }
    let overwrite = async {
        for line in
            ["set views/home 0", "delete views/home", "delete --prefix views/ --yes"].repeat(3)
        {
            atoll(&cli, &format!("{line} -k app")).await;
        }
    };
    while_writing(&mut redis, "INCR views/home", overwrite).await;
    redis.check("EXISTS views/idle => :0").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_edit_in_a_cut_off_region_never_misses_its_session() {
    let cluster =
        Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &["--allow-faults"]).await;
    let cli = cluster.cli();
    atoll(&cli, "keyspace create shop --kind merged").await;
    for dc in ["eu", "us"] {
        until("the region knows the keyspace", async || {
            let added = run(&cli, &format!("add other 1 -k shop --dc {dc}")).await;
            if added.code == Some(0) { Ok(()) } else { Err(added.to_string()) }
        })
        .await;
    }
    atoll(&cli, "fault partition eu-0 us-0").await;
    atoll(&cli, "add used 100 -k shop --dc eu --session seen").await;
    let add = "add used 1 -k shop --dc us --session seen";
    for options in ["", "--once new"] {
        let refused = run(&cli, format!("{add} --deadline 2s {options}").trim_end()).await;
        assert_ne!(refused.code, Some(0), "{refused}");
    }
    assert_eq!(atoll(&cli, "add used 10 -k shop --dc us").await.text().trim(), "10");
    atoll(&cli, "fault heal").await;
    cluster.connected().await;
    assert_eq!(atoll(&cli, add).await.text().trim(), "111");
}
