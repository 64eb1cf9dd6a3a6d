//! Local reads: the option, and gets in three regions through the SDK, HTTP and Redis.
//!
//! The nodes' own counters tell which gets were local, so no test measures time.

use std::time::Duration;

use atoll_client::Keyspace;
use serde_json::{Value, json};

use crate::gateway::{Gateway, atoll};
use crate::grants::{run, shop};
use crate::harness::{Cli, Cluster, DevCluster, PATIENCE, Seats, until};
use crate::redis::connect_dev;
use crate::redis::connection::Connection;
use crate::topology::decided;

/// A gateway in `eu` is the holder of only half the partitions.
const TOPOLOGY: &str = r#"
cluster = "reef"
partitions = 16
dc = [
    { name = "ap", replication_factor = 1 },
    { name = "eu", replication_factor = 1 },
    { name = "us", replication_factor = 1 },
]
node = [
    { id = "ap-1", dc = "ap", rack = "a" },
    { id = "eu-1", dc = "eu", rack = "a" },
    { id = "eu-2", dc = "eu", rack = "b" },
    { id = "us-1", dc = "us", rack = "a" },
]
link = [
    { between = ["ap", "eu"], rtt = "40ms" },
    { between = ["eu", "us"], rtt = "20ms" },
    { between = ["us", "ap"], rtt = "40ms" },
]
"#;

/// The gets in a row that must all be local.
const GETS: u64 = 5;

/// The deadline of a get that cannot succeed.
const HOPELESS: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Interface {
    Sdk,
    Http,
    Redis,
}

const INTERFACES: [Interface; 3] = [Interface::Sdk, Interface::Http, Interface::Redis];

/// The clients in one region of the keyspace `redis`, which is database 0.
struct Region {
    dc: &'static str,
    cli: Cli,
    keys: Keyspace,
    http: Gateway,
    redis: Connection,
}

impl Region {
    async fn of(cluster: &DevCluster, dc: &'static str) -> Self {
        let (cli, redis) = (cluster.cli(), connect_dev(cluster, dc, "ATOLL_REDIS").await);
        let node = cluster.roster().iter().position(|node| node.id.starts_with(dc)).unwrap();
        let http = Gateway::of(&cli, node).await.login(&cli, &format!("app-{dc}")).await;
        http.answers(200).await;
        Self { dc, keys: cluster.client(dc).await.keyspace("redis"), cli, http, redis }
    }

    async fn set(&self, key: &str, value: &str) {
        self.keys.set(key, value.to_owned()).deadline(PATIENCE).await.unwrap();
    }

    /// The value, or the error.
    async fn get(&mut self, via: Interface, key: &str, limit: Duration) -> Result<String, String> {
        match via {
            Interface::Sdk => {
                let found = self.keys.get(key).deadline(limit).await;
                let found = found.map_err(|error| error.to_string())?;
                Ok(String::from_utf8(found.bytes().unwrap().to_vec()).unwrap())
            }
            Interface::Http => {
                let path = format!("/v1/keyspaces/redis/keys/{key}?timeout={}", limit.as_secs());
                let response = self.http.send(&format!("GET {path}"), "").await;
                assert!(response.status == 200 || response.status >= 500, "{}", response.status);
                let body = String::from_utf8(response.body).unwrap();
                if response.status == 200 { Ok(body) } else { Err(body) }
            }
            Interface::Redis => {
                let reply = self.redis.call(&format!("GET {key}")).await.to_string();
                assert!(reply.starts_with(['$', '-']), "{reply}");
                reply.strip_prefix('$').map(str::to_owned).ok_or(reply)
            }
        }
    }

    /// Gets `key` until the region answers alone. Every answer must be `value`, the first included.
    async fn reads_locally(&mut self, via: Interface, key: &str, value: &str) {
        until(&format!("{via:?} gets stay in {}", self.dc), async || {
            let before = self.status().await?["local_gets"].as_u64().unwrap();
            // The first may have to renew the leases.
            for _ in 0..=GETS {
                assert_eq!(self.get(via, key, HOPELESS * 30).await?, value, "{via:?}");
            }
            let after = self.status().await?;
            let is_local = after["local_gets"].as_u64().unwrap() >= before + GETS;
            is_local.then_some(()).ok_or(after.to_string())
        })
        .await;
    }

    /// Its element of `local_reads`.
    async fn status(&self) -> Result<Value, String> {
        let status = atoll(&self.cli, "status -o json").await.json();
        let mut all = status["local_reads"].as_array().into_iter().flatten();
        all.find(|reads| reads["dc"] == self.dc).cloned().ok_or_else(|| status.to_string())
    }
}

/// A cluster whose database 0 has local reads, and its clients in `ap` and `eu`.
async fn start() -> (DevCluster, Region, Region) {
    let cluster = DevCluster::start(Seats::one().await, TOPOLOGY, &["--wan"]).await;
    cluster.connected().await;
    let (ap, eu) = (Region::of(&cluster, "ap").await, Region::of(&cluster, "eu").await);
    atoll(&cluster.cli(), "redis create 0 redis --reads local").await;
    (cluster, ap, eu)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_serial_keyspaces_and_databases_take_the_option() {
    let mut cluster = Cluster::single().await;
    let http = Gateway::enable(&mut cluster, "").await;
    let cli = cluster.cli();
    decided(&cli).await;
    let shown = async |line: &str| atoll(&cli, &format!("{line} -o json")).await.json();
    for line in [
        "keyspace create other --reads local",
        "keyspace create other --kind lww --reads local",
        "keyspace create other --kind merged --reads local",
        "keyspace alter default --reads local",
        "redis create 1 other --kind siblings --reads local",
        "redis create 1 default --reads local",
    ] {
        run(&cli, line).await.expect_code(2).expect_words(&["local", "a serial"]);
    }
    assert_eq!(shown("keyspace list").await.as_array().unwrap().len(), 1);
    assert_eq!(shown("redis create 1 default").await["reads"], json!(null));
    assert_eq!(shown("redis create 0 prices").await["reads"], "quorum");
    assert!(shown("status").await.get("local_reads").is_none());

    let created = atoll(&cli, "redis create 0 prices --reads local -o json").await;
    assert_eq!(created.expect_words(&["local reads", "2%"]).json()["reads"], "local");
    assert_eq!(shown("redis create 0 prices --pipelines concurrent").await["reads"], "local");
    run(&cli, "redis create 2 prices --reads quorum").await.expect_code(2);
    assert_eq!(shown("redis list").await[0]["reads"], "local");
    assert_eq!(shown("keyspace show prices").await["reads"], "local");
    assert_eq!(http.send("GET /v1/keyspaces/prices", "").await.is(200).json()["reads"], "local");
    assert_eq!(shown("status").await["local_reads"][0]["holders"][0]["node"], "eu-0");
    assert!(atoll(&cli, "status").await.text().contains("Local reads"));

    atoll(&cli, "keyspace alter prices --reads quorum").await;
    assert_eq!(shown("redis list").await[0]["reads"], "quorum");
    assert!(!atoll(&cli, "status").await.text().contains("Local reads"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_status_names_no_keyspace_without_a_grant() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    decided(&cli).await;
    for (keyspace, client) in [("prices", "shop"), ("secret", "finance")] {
        atoll(&cli, &format!("keyspace create {keyspace} --kind serial --reads local")).await;
        atoll(&cli, &format!("keyspace grant {keyspace} {client} read")).await;
    }
    let status = atoll(&shop(&cluster), "status").await;
    assert!(status.text().contains("prices") && !status.text().contains("secret"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_restore_keeps_the_option() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli().with_env("ATOLL_BACKUP_REPOSITORY", cluster.path("repository"));
    let cli = cli.with_env("ATOLL_BACKUP_KEY_FILE", cluster.path("key.txt"));
    decided(&cli).await;
    for line in [
        "keyspace create prices --kind serial --reads local",
        "set tea 4 -k prices",
        "backup keygen key.txt",
        "backup create",
        "backup restore -k prices --as copy",
    ] {
        atoll(&cli, line).await;
    }
    assert_eq!(atoll(&cli, "keyspace show copy -o json").await.json()["reads"], "local");
    assert_eq!(atoll(&cli, "get tea -k copy -o raw").await.text(), "4");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn gets_stay_in_their_region_and_see_every_acknowledged_write() {
    let (cluster, mut ap, mut eu) = start().await;
    ap.redis.becomes("INFO atoll", "…atoll_db0:…reads=local…").await;
    for (round, via) in INTERFACES.into_iter().cycle().take(6).enumerate() {
        let (key, [first, second]) =
            (format!("k{round}"), ["a", "b"].map(|v| format!("{v}{round}")));
        ap.set(&key, &first).await;
        eu.reads_locally(via, &key, &first).await;
        ap.reads_locally(via, &key, &first).await;
        // Without its lease, `ap` would not be in this write's quorum.
        eu.set(&key, &second).await;
        assert_eq!(ap.get(via, &key, HOPELESS * 30).await.as_ref(), Ok(&second), "{via:?}");
        ap.reads_locally(via, &key, &second).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_region_that_is_cut_off_never_returns_a_replaced_value() {
    let (cluster, mut ap, eu) = start().await;
    eu.set("price", "first").await;
    let mut value = "first";
    // `ap` is cut off, and then it only receives nothing.
    for cuts in [&["ap"][..], &["--one-way eu ap", "--one-way us ap"]] {
        ap.reads_locally(Interface::Sdk, "price", value).await;
        let cut = async |cut| atoll(&cluster.cli(), &format!("fault partition {cut}")).await;
        let replaced = async {
            futures_util::future::join_all(cuts.iter().map(cut)).await;
            eu.set("price", cuts[0]).await;
        };
        // Its gets keep the leases in use.
        let reading = async {
            loop {
                drop(ap.get(Interface::Sdk, "price", HOPELESS).await);
            }
        };
        tokio::select! {
            () = replaced => {}
            () = reading => unreachable!("it does not end"),
        }
        value = cuts[0];
        for via in INTERFACES {
            let found = ap.get(via, "price", HOPELESS).await;
            assert!(found.is_err(), "{via:?} behind {cuts:?}: {found:?}");
        }
        atoll(&cluster.cli(), "fault heal").await;
        cluster.connected().await;
    }
    ap.reads_locally(Interface::Redis, "price", value).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn writes_go_on_after_a_holder_is_killed() {
    let (cluster, mut ap, mut eu) = start().await;
    eu.set("price", "old").await;
    ap.reads_locally(Interface::Sdk, "price", "old").await;
    until("the holder in ap has a lease from each other node", async || {
        for key in 0..16 {
            drop(ap.keys.get(format!("other{key}")).await);
        }
        let status = ap.status().await?;
        let has_all = status["holders"][0]["leases_from"] == json!(["eu-1", "eu-2", "us-1"]);
        has_all.then_some(()).ok_or(status.to_string())
    })
    .await;
    atoll(&cluster.cli(), "dev kill ap --dir dev").await;
    for value in ["new", "newer"] {
        eu.set("price", value).await;
    }
    eu.reads_locally(Interface::Sdk, "price", "newer").await;
    atoll(&cluster.cli(), "dev start ap --dir dev").await;
    cluster.connected().await;
    ap.reads_locally(Interface::Sdk, "price", "newer").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_option_can_be_turned_off_and_on_again() {
    let (cluster, mut ap, eu) = start().await;
    eu.set("price", "old").await;
    ap.reads_locally(Interface::Sdk, "price", "old").await;
    atoll(&cluster.cli(), "keyspace alter redis --reads quorum --dc ap").await;
    assert!(
        atoll(&cluster.cli(), "status --dc ap -o json").await.json().get("local_reads").is_none()
    );

    // `ap` misses a write while the option is off, and must not trust what it knew before.
    atoll(&cluster.cli(), "fault partition ap").await;
    assert!(ap.get(Interface::Sdk, "price", HOPELESS).await.is_err());
    eu.set("price", "new").await;
    atoll(&cluster.cli(), "fault heal").await;
    cluster.connected().await;
    atoll(&cluster.cli(), "keyspace alter redis --reads local").await;
    ap.reads_locally(Interface::Sdk, "price", "new").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_slow_region_is_left_out_and_fails_no_more_writes() {
    let (cluster, mut ap, eu) = start().await;
    eu.set("price", "first").await;
    ap.reads_locally(Interface::Sdk, "price", "first").await;
    atoll(&cluster.cli(), "fault delay 600ms ap").await;
    let reading = async {
        loop {
            drop(ap.get(Interface::Sdk, "price", HOPELESS).await);
        }
    };
    let writing = until("writes succeed in less than a round trip to ap", async || {
        for _ in 0..GETS {
            let set = eu.keys.set("price", "second").deadline(HOPELESS).await;
            set.map_err(|error| error.to_string())?;
        }
        Ok(())
    });
    tokio::select! {
        () = writing => {}
        () = reading => unreachable!("it does not end"),
    }
    cluster.stop().await;
}

/// Only `eu` can tell `ap` of the drop, over a slow link.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_holder_answers_after_the_drop_of_its_keyspace() {
    let cluster = DevCluster::start(Seats::one().await, TOPOLOGY, &["--wan"]).await;
    cluster.connected().await;
    let cli = cluster.cli();
    atoll(&cli, "keyspace create prices --kind serial --reads local").await;
    atoll(&cli, "set -k prices tea 4").await;
    let ap = cluster.client("ap").await.keyspace("prices");
    atoll(&cli, "fault delay 150ms eu ap").await;
    atoll(&cli, "fault partition us ap").await;
    let reading = async {
        loop {
            drop(ap.get("tea").deadline(HOPELESS * 3).await);
        }
    };
    let dropping = async {
        until("ap answers alone, and us has given it up", async || {
            let status = run(&cli, "status -o json --dc eu").await.json();
            let mut all = status["local_reads"].as_array().into_iter().flatten();
            let is_local = all.any(|of| of["dc"] == "ap" && of["local_gets"].as_u64() > Some(0));
            let us = run(&cli, "status -o json --dc us").await.json();
            let mut all = us["local_reads"].as_array().into_iter().flatten();
            (is_local && all.all(|of| of["dc"] != "ap")).then_some(()).ok_or(status.to_string())
        })
        .await;
        atoll(&cli, "keyspace drop prices --confirm prices --dc us").await;
    };
    tokio::select! {
        () = dropping => {}
        () = reading => unreachable!("it does not end"),
    }
    assert!(ap.get("tea").deadline(HOPELESS * 3).await.is_err());
    cluster.stop().await;
}

/// A page that waited for `ap` after each partition would end after the first.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_distant_holder_does_not_shorten_the_pages_of_a_scan() {
    let (cluster, _, eu) = start().await;
    let keys: Vec<_> = (0..64).map(|number| format!("key{number}")).collect();
    futures_util::future::join_all(keys.iter().map(|key| eu.set(key, "value"))).await;
    atoll(&cluster.cli(), "fault delay 150ms ap").await;
    until("a page has half of the keys", async || {
        let page = eu.keys.scan().page().await.map_err(|error| error.to_string())?;
        let count = page.items().len();
        (2 * count >= keys.len()).then_some(()).ok_or(format!("it has {count}"))
    })
    .await;
    cluster.stop().await;
}
