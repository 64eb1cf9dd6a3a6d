//! A cluster's life as the manual describes it, while a client writes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use atoll_client::{Client, Level, ProfileFile, Role};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::site::Site;
use crate::harness::{Seats, connect, until};

/// The writer reconnects often, so that it depends on the profile's current seeds and certificates.
const WRITES_PER_CONNECTION: u32 = 10;

/// The keys whose writes were acknowledged.
type Acknowledged = watch::Receiver<Vec<String>>;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_write_is_lost_in_the_life_of_a_cluster() {
    let _seats = Seats::one().await;
    let mut site = Site::found().await;
    site.bash("cp -rp shop first").await;
    let (sender, keys) = watch::channel(Vec::new());
    let mut writer = JoinSet::new();
    writer.spawn(write(site.path("shop/client.toml"), sender));
    writes_continue(&keys, "one node").await;

    site.grow(&["eu/b/eu-2", "eu/c/eu-3"]).await;
    site.ok("topology factor default eu=3").await;
    writes_continue(&keys, "three nodes").await;

    site.grow(&["us/a/us-1", "us/b/us-2", "ap/a/ap-1"]).await;
    site.ok("topology factor default us=2,ap=1").await;
    writes_continue(&keys, "three regions").await;
    revoke_without_each_region(&mut site).await;
    writes_continue(&keys, "outages").await;

    reinstall_the_founder(&mut site).await;
    writes_continue(&keys, "a reinstalled founder").await;
    replace_the_other_machines(&mut site).await;
    writes_continue(&keys, "new machines").await;

    site.ok("cert rotate-ca start").await;
    complete_rotation(&site).await;
    writes_continue(&keys, "a new CA").await;

    site.bash("rm -r shop").await;
    site.ok(&format!("init --out shop --adopt machines/{}", site.nodes("").join(" machines/")))
        .await;
    site.extend_deadline();
    complete_rotation(&site).await;
    writes_continue(&keys, "a rebuilt directory").await;

    site.ok("topology remove-dc eu").await;
    site.nodes("eu").iter().for_each(|node| site.erase(node));
    site.settled().await;
    writes_continue(&keys, "two regions").await;

    writer.shutdown().await;
    let profile = ProfileFile::load(&site.path("shop/client.toml")).unwrap();
    assert_eq!(profile.seeds.len(), 3, "{profile:?}");
    let keyspace = connect(&profile, Role::Admin).await.keyspace("default");
    let keys = keys.borrow().clone();
    for key in keys {
        let found = keyspace.get(&key).level(Level::Quorum).await.unwrap();
        assert!(!found.is_none(), "{key} was lost");
    }
}

async fn revoke_without_each_region(site: &mut Site) {
    until("no region is needed for a majority", async || {
        let shown = site.ok("topology show -o json").await.json();
        let mut votes: BTreeMap<String, u64> = BTreeMap::new();
        for node in shown["nodes"].as_array().unwrap().iter().filter(|node| node["voter"] == true) {
            *votes.entry(node["dc"].to_string()).or_default() += 1;
        }
        let left = votes.values().sum::<u64>() - votes.values().max().unwrap();
        if left >= shown["votes_needed"].as_u64().unwrap() {
            Ok(())
        } else {
            Err(shown.to_string())
        }
    })
    .await;
    for region in ["eu", "us", "ap"] {
        site.ok("password create leaked").await;
        let nodes = site.nodes(region);
        nodes.iter().for_each(|node| site.kill(node));
        site.ok("password revoke leaked").await;
        assert!(!site.ok("password list").await.text().contains("leaked"), "without {region}");
        for node in &nodes {
            site.boot(node);
        }
        site.settled().await;
    }
}

async fn reinstall_the_founder(site: &mut Site) {
    site.erase("eu-1");
    site.retry("topology lost eu-1").await;
    site.bash("rm -r machines/eu-1").await;
    site.install("first/eu-1", "eu-1").await;
    site.boot("eu-1");
    // The founder is this profile's only seed.
    site.retry("set through-founder v --level QUORUM --profile first/client.toml").await;
    site.ok("get through-founder --level QUORUM").await;
    site.ok(&format!("topology add eu/a/eu-1 {}", site.addresses["eu-1"])).await;
    site.restart_on_exit("eu-1").await;
    site.settled().await;
}

/// One machine hands its data over. The other dies, and its successor gets its address.
async fn replace_the_other_machines(site: &mut Site) {
    site.prepare("eu/b/eu-4").await;
    site.ok(&format!("topology replace eu-2 eu/b/eu-4 {}", site.addresses["eu-4"])).await;
    site.erase("eu-2");
    site.erase("eu-3");
    site.retry("topology lost eu-3").await;
    let freed = site.addresses["eu-3"];
    site.addresses.insert("eu-5".to_owned(), freed);
    site.grow(&["eu/c/eu-5"]).await;
}

/// Each step is refused until the nodes have reloaded the files of the previous one.
async fn complete_rotation(site: &Site) {
    for step in ["switch", "finish"] {
        site.install_all().await;
        site.retry(&format!("cert rotate-ca {step}")).await;
    }
    site.install_all().await;
    site.settled().await;
}

async fn write(profile: PathBuf, acknowledged: watch::Sender<Vec<String>>) {
    let mut pace = interval(Duration::from_millis(50));
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for round in 0..u32::MAX {
        pace.tick().await;
        let Ok(profile) = ProfileFile::load(&profile) else { continue };
        let builder = Client::from_profile(&profile, Role::Admin).unwrap().level(Level::Quorum);
        let Ok(client) = builder.deadline(Duration::from_secs(2)).connect().await else { continue };
        for number in 0..WRITES_PER_CONNECTION {
            pace.tick().await;
            let key = format!("key-{round}-{number}");
            if client.keyspace("default").put(&key, "value").await.is_err() {
                break;
            }
            acknowledged.send_modify(|keys| keys.push(key));
        }
        client.close().await;
    }
}

/// Waits until a new connection has written.
async fn writes_continue(keys: &Acknowledged, stage: &str) {
    let goal = keys.borrow().len() + WRITES_PER_CONNECTION as usize + 1;
    until(&format!("writes continue with {stage}"), async || {
        let count = keys.borrow().len();
        if count >= goal { Ok(()) } else { Err(format!("{count} of {goal}")) }
    })
    .await;
    eprintln!("{stage}: {goal} writes");
}
