//! Two datacenters race for one name in a serial keyspace while the third is killed.
//!
//! Invariant: exactly one claim wins, and every datacenter reads that claim afterwards.

use atoll_client::admin::{Grouping, KeyspaceRequest};
use atoll_client::{Conflict, Error, Keyspace};
use atoll_protocol::ids::Name;
use futures_util::future::join_all;

use super::DemoError;
use super::cluster::{DemoCluster, LOST, RETRY_MAX};
use super::reporter::Reporter;
use crate::dev::Verb;

/// The serial keyspace.
const NAMES: &str = "names";

/// The key that both want.
const NAME: &str = "ada";

/// Runs the race, and restarts the killed datacenter.
pub(super) async fn race(
    reporter: &mut Reporter<'_>,
    site: &DemoCluster<'_>,
) -> Result<(), DemoError> {
    reporter.begin(&format!("Race for one name while {LOST} dies"))?;
    let admin = site.cluster.administrator(site.home())?.deadline(RETRY_MAX);
    let request = KeyspaceRequest {
        name: Name::new(NAMES).expect("a valid name"),
        replication_factor: Vec::new(),
        conflict: Conflict::Lww,
        ttl: None,
        record_bytes_max: None,
    };
    let created =
        async { admin.connect().await?.create_serial_keyspace(request, Grouping::WholeKey).await };
    created.await.map_err(|error| reporter.failure(error.to_string()))?;

    let claims = join_all(site.survivors().map(|dc| retry(site, dc, claim)));
    let (claims, killed) = tokio::join!(claims, site.cluster.steer(Verb::Kill, LOST));
    killed?;
    let mut winners = Vec::new();
    for (dc, has_won) in site.survivors().zip(claims) {
        let has_won = has_won.map_err(|error| reporter.failure(format!("in {dc}: {error}")))?;
        let result = if has_won { "stored" } else { "condition failed" };
        reporter.say(&format!("{dc}: set {NAME} {dc} --if-absent: {result}"))?;
        winners.extend(has_won.then_some(dc));
    }
    let [winner] = winners[..] else {
        return Err(reporter.failure(format!("{} claims have won", winners.len())));
    };

    site.cluster.steer(Verb::Start, LOST).await?;
    site.cluster.wait_ready().await?;
    for dc in site.dcs() {
        let agrees = retry(site, dc, async |names, _| is_owner(names, winner).await).await;
        if !agrees.map_err(|error| reporter.failure(format!("in {dc}: {error}")))? {
            return Err(reporter.failure(format!("{dc} does not read the claim of {winner}")));
        }
    }
    Ok(reporter.done(format!("exactly one wins: {winner}; {LOST} agrees after its restart"))?)
}

/// Whether `dc` gets the name.
async fn claim(names: &Keyspace, dc: &Name) -> Result<bool, Error> {
    match names.set(NAME, dc.to_string()).if_absent().await {
        // An earlier attempt with an unknown outcome may have won.
        Err(Error::ConditionFailed { .. }) => is_owner(names, dc).await,
        written => written.map(|_| true),
    }
}

async fn is_owner(names: &Keyspace, dc: &Name) -> Result<bool, Error> {
    Ok(names.get(NAME).await?.bytes().is_some_and(|owner| owner == dc.as_str()))
}

/// Runs `request` from `dc` until it succeeds, or [`RETRY_MAX`] has passed.
async fn retry(
    site: &DemoCluster<'_>,
    dc: &Name,
    request: impl AsyncFn(&Keyspace, &Name) -> Result<bool, Error>,
) -> Result<bool, Error> {
    let names = site.client(dc).keyspace(NAMES);
    site.retry(async || request(&names, dc).await).await
}
