//! Two datacenters race for one name in a serial keyspace, and move money, while the third is killed.
//!
//! Invariant: exactly one claim wins, and each transfer applies once. Every datacenter reads that afterwards.

use atoll_client::admin::CreateKeyspace;
use atoll_client::{BatchResult, Error, Keyspace, RequestId};
use atoll_protocol::ids::Name;
use futures_util::future::{join_all, try_join_all};

use super::DemoError;
use super::cluster::{DemoCluster, LOST, RETRY_MAX};
use super::reporter::Reporter;
use crate::dev::Verb;

/// The serial keyspace.
const NAMES: &str = "names";

/// The key that both want.
const NAME: &str = "ada";

/// Each surviving datacenter moves money from the first account to one of the others.
const ACCOUNTS: [&str; 3] = ["account/bank", "account/ada", "account/bob"];

/// The amounts that each moves.
const AMOUNTS: [i64; 2] = [30, 12];

/// Runs the race, and restarts the killed datacenter.
pub(super) async fn race(
    reporter: &mut Reporter<'_>,
    site: &DemoCluster<'_>,
) -> Result<(), DemoError> {
    reporter.begin(&format!("Race for one name and move money while {LOST} dies"))?;
    let admin = site.cluster.administrator(site.home())?.deadline(RETRY_MAX);
    let mut params = CreateKeyspace::new(Name::new(NAMES).expect("a valid name"));
    params.serial = true;
    let created = async { admin.connect().await?.create_keyspace(params).await };
    created.await.map_err(|error| reporter.failure(error.to_string()))?;

    let payers = site.survivors().zip(&ACCOUNTS[1..]);
    let transfers = try_join_all(payers.map(|(dc, account)| pay(site, dc, account)));
    let outage = async {
        let claims = join_all(site.survivors().map(|dc| retry(site, dc, claim)));
        let (claims, killed) = tokio::join!(claims, site.cluster.steer(Verb::Kill, LOST));
        killed?;
        site.cluster.steer(Verb::Start, LOST).await?;
        site.cluster.wait_ready().await?;
        Ok::<_, DemoError>(claims)
    };
    let (claims, paid) = tokio::join!(outage, transfers);
    let claims = claims?;
    paid.map_err(|error| reporter.failure(error.to_string()))?;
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

    let agrees = async |names: &Keyspace, _: &Name| {
        Ok(is_owner(names, winner).await? && is_paid(names).await?)
    };
    for (dc, agrees) in site.dcs().zip(join_all(site.dcs().map(|dc| retry(site, dc, agrees))).await)
    {
        if !agrees.map_err(|error| reporter.failure(format!("in {dc}: {error}")))? {
            return Err(reporter
                .failure(format!("{dc} does not read the claim of {winner} and all transfers")));
        }
    }
    reporter.say(&format!(
        "{} transfers between three accounts: each applied once, and the total is unchanged",
        2 * AMOUNTS.len()
    ))?;
    Ok(reporter.done(format!("exactly one wins: {winner}; {LOST} agrees after its restart"))?)
}

/// Moves the amounts to `account`. A request ID makes each transfer safe to repeat.
async fn pay(site: &DemoCluster<'_>, dc: &Name, account: &str) -> Result<(), Error> {
    for amount in AMOUNTS {
        let (names, id) = (site.client(dc).keyspace(NAMES), RequestId::new());
        let transfer =
            names.batch().add(ACCOUNTS[0], -amount).add(account, amount).atomic().once(id);
        site.retry(async || transfer.clone().await).await?;
    }
    Ok(())
}

/// Whether the accounts have exactly the transfers.
async fn is_paid(names: &Keyspace) -> Result<bool, Error> {
    let read = ACCOUNTS.iter().fold(names.batch(), |batch, account| batch.get(account));
    let each: i64 = AMOUNTS.iter().sum();
    let has = |(result, balance): (&BatchResult, i64)| matches!(result, BatchResult::Found(found) if found.bytes().is_some_and(|text| *text == balance.to_string()));
    Ok(read.atomic().await?.iter().zip([-2 * each, each, each]).all(has))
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
