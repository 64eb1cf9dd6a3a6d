//! All datacenters add to one counter while one of them is cut off.
//!
//! Invariant: during the partition each side reads exactly its own additions, and afterwards every datacenter reads their sum.

use atoll_client::admin::{CreateKeyspace, LinkFault};
use atoll_client::{Client, Level, RequestId};
use atoll_protocol::ids::Name;
use futures_util::future::try_join_all;

use super::DemoError;
use super::cluster::{DemoCluster, LOST, RETRY_MAX};
use super::reporter::Reporter;
use crate::dev::{FaultOrder, Ways, apply};

/// The merged keyspace.
const COUNTERS: &str = "counters";

/// The shared counter.
const KEY: &str = "views";

/// The number of additions in each datacenter.
const ADDITIONS: usize = 20;

/// Counts on both sides of a partition, and heals it.
pub(super) async fn count(
    reporter: &mut Reporter<'_>,
    site: &DemoCluster<'_>,
) -> Result<(), DemoError> {
    reporter.begin(&format!("Count everywhere while {LOST} is cut off"))?;
    let admin = site.cluster.administrator(site.home())?.deadline(RETRY_MAX).connect().await;
    let admin = admin.map_err(|error| reporter.failure(error.to_string()))?;
    count_apart(site, &admin).await.map_err(|what| reporter.failure(what))?;
    for dc in site.dcs() {
        // These levels overlap all writes of a side, so no read waits for background repair.
        let (side, level) = match dc.as_str() {
            LOST => (1, Level::LocalQuorum),
            _ => (site.survivors().count(), Level::Quorum),
        };
        let sum = side * ADDITIONS;
        check_sum(site, dc, level, sum).await.map_err(|what| reporter.failure(what))?;
        reporter.say(&format!("{dc}: added 1 to `{KEY}` {ADDITIONS} times, and reads {sum}"))?;
    }

    order_all(site, &admin, &FaultOrder::Heal).await.map_err(|what| reporter.failure(what))?;
    admin.close().await;
    site.cluster.wait_ready().await?;
    let total = site.dcs().count() * ADDITIONS;
    for dc in site.dcs() {
        check_sum(site, dc, Level::All, total).await.map_err(|what| reporter.failure(what))?;
    }
    Ok(reporter.done(format!("after healing, every datacenter reads exactly {total}"))?)
}

/// Creates the counter, cuts the links, and adds in all datacenters at once.
async fn count_apart(site: &DemoCluster<'_>, admin: &Client) -> Result<(), String> {
    let mut keyspace = CreateKeyspace::new(Name::new(COUNTERS).expect("a valid name"));
    keyspace.settings.data_types = Some(true);
    admin.create_keyspace(keyspace).await.map_err(|error| error.to_string())?;
    // Adding 0 waits until each datacenter knows the keyspace.
    try_join_all(site.dcs().map(|dc| add(site, dc, 0))).await?;
    let cut = FaultOrder::Set {
        one: LOST.to_owned(),
        other: None,
        ways: Ways::Both,
        fault: LinkFault::Block,
    };
    order_all(site, admin, &cut).await?;
    for _ in 0..ADDITIONS {
        try_join_all(site.dcs().map(|dc| add(site, dc, 1))).await?;
    }
    Ok(())
}

/// Adds `amount` in `dc`. The request ID makes retries safe.
async fn add(site: &DemoCluster<'_>, dc: &Name, amount: i64) -> Result<(), String> {
    let add = site.client(dc).keyspace(COUNTERS).add(KEY, amount);
    let add = add.level(Level::LocalQuorum).once(RequestId::new());
    let added = site.retry(async || add.clone().await).await;
    added.map(drop).map_err(|error| format!("in {dc}: {error}"))
}

/// Repeats `order` until every node has confirmed it, because [`apply`] skips silent nodes.
async fn order_all(
    site: &DemoCluster<'_>,
    admin: &Client,
    order: &FaultOrder,
) -> Result<(), String> {
    site.retry(async || {
        let reports = apply(admin, order).await.map_err(|error| error.to_string())?;
        reports.into_iter().find_map(|report| report.skipped).map_or(Ok(()), Err)
    })
    .await
}

/// Checks that the first successful read in `dc` returns `expected`.
async fn check_sum(
    site: &DemoCluster<'_>,
    dc: &Name,
    level: Level,
    expected: usize,
) -> Result<(), String> {
    let get = site.client(dc).keyspace(COUNTERS).get(KEY).level(level);
    let found = site.retry(async || get.clone().await).await;
    let found = found.map_err(|error| format!("in {dc}: {error}"))?;
    let sum = found.bytes().map(|sum| String::from_utf8_lossy(sum)).unwrap_or_default();
    if sum == expected.to_string() {
        return Ok(());
    }
    Err(format!("{dc} must read {expected}, and reads `{sum}`"))
}
