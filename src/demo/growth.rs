//! Step: the cluster grows while all datacenters write. Three nodes join, one leaves, and every write is still there.
//!
//! 1. Start a node in each datacenter, and have the cluster take all of them in with one change.
//! 2. Wait until they have taken their share of the data over; then have another node hand its data over and leave.
//! 3. Read everything that was ever acknowledged, from everywhere.
//!
//! Invariant: every datacenter writes from the first change to the end of the last.

use std::cell::Cell;
use std::time::Duration;

use atoll_admin::operator;
use atoll_client::{Client, Level};
use atoll_protocol::ids::Name;
use bytes::Bytes;
use futures_util::future::join_all;

use super::DemoError;
use super::cluster::DemoCluster;
use super::ledger::{Entry, Ledger};
use super::records::read_everywhere;
use super::reporter::Reporter;
use crate::dev::{self, Verb};

/// Puts of one datacenter at the same time.
const HANDS: usize = 4;

/// Longest wait for data that moves; it takes seconds.
const MOVES_MAX: Duration = Duration::from_secs(120);

/// Pause between two looks.
const PAUSE: Duration = Duration::from_millis(500);

/// Adds three nodes and removes one while others write.
pub(super) async fn grow(
    reporter: &mut Reporter<'_>,
    site: &DemoCluster<'_>,
    ledger: &mut Ledger,
) -> Result<(), DemoError> {
    reporter.begin("Add three nodes and remove one while others write")?;
    let goes_on = Cell::new(true);
    let write = async |dc: &Name| {
        let entry = |hand, number| {
            let value = Bytes::from(format!("written while data moved, {number}"));
            Entry { key: format!("growth/{dc}/{hand}/{number}"), value }
        };
        let traffic = site.traffic(dc, Level::Quorum, HANDS);
        let written = traffic.write_while(|| goes_on.get(), entry).await;
        written.map_err(|what| format!("in {dc}: {what}"))
    };
    let change = async {
        let changed = change(reporter, site).await;
        goes_on.set(false);
        changed
    };
    let (changed, written) = tokio::join!(change, join_all(site.dcs().map(write)));
    changed?;
    let mut acked = 0;
    for written in written {
        let written = written.map_err(|what| reporter.failure(what))?;
        acked += written.len();
        ledger.extend(written.into_iter().map(|(entry, _)| entry));
    }
    let reads = read_everywhere(reporter, site, ledger).await?;
    reporter
        .done(format!("{acked} of {acked} writes acknowledged, {reads} of {reads} reads found"))?;
    Ok(())
}

async fn change(reporter: &mut Reporter<'_>, site: &DemoCluster<'_>) -> Result<(), DemoError> {
    let builder = site.cluster.administrator(site.home())?.deadline(MOVES_MAX);
    let admin = builder.connect().await.map_err(|error| reporter.failure(error.to_string()))?;
    let until = site.env.mono().after(MOVES_MAX);
    let joined = site.env.until(until, join(reporter, site, &admin)).await;
    joined.unwrap_or_else(|| {
        Err(reporter.failure(format!("data still moves after {MOVES_MAX:?}")))
    })?;
    let until = site.env.mono().after(MOVES_MAX);
    let left = site.env.until(until, part(reporter, site, &admin)).await;
    left.unwrap_or_else(|| Err(reporter.failure(format!("data still moves after {MOVES_MAX:?}"))))?;
    admin.close().await;
    Ok(())
}

/// Has a node join in every datacenter, and waits until each has its share of the data.
async fn join(
    reporter: &mut Reporter<'_>,
    site: &DemoCluster<'_>,
    admin: &Client,
) -> Result<(), DemoError> {
    let dir = site.cluster.layout().root();
    let (mut edits, mut names) = (Vec::new(), Vec::new());
    for _ in site.dcs() {
        let node = dev::add(dir, None).await?;
        names.push(node.name.to_string());
        edits.push(node.addition());
    }
    let changed = admin.change_topology(edits).await;
    let mut topology = changed.map_err(|error| reporter.failure(error.to_string()))?;
    let partitions = topology.moves().len();
    while topology.moves().len() > 0 {
        site.env.sleep(PAUSE).await;
        topology = admin.topology().await.map_err(|error| reporter.failure(error.to_string()))?;
    }
    let names = names.join(", ");
    reporter
        .say(&format!("{names} have joined and taken their share of {partitions} partitions"))?;
    Ok(())
}

/// Has the last node of the home datacenter that was there from the start hand its data over, and leave.
async fn part(
    reporter: &mut Reporter<'_>,
    site: &DemoCluster<'_>,
    admin: &Client,
) -> Result<(), DemoError> {
    let topology = site.cluster.topology();
    let home = topology.dc_by_name(site.home()).map(|(dc, _)| dc);
    let Some(node) = topology.nodes().iter().rfind(|node| Some(node.dc) == home) else {
        return Err(reporter.failure(format!("{} has no node", site.home())));
    };
    let removed = operator::complete(admin, &operator::removal_of(&node.name), &mut |_| ()).await;
    removed.map_err(|error| reporter.failure(error.to_string()))?;
    site.cluster.steer(Verb::Stop, node.name.as_str()).await?;
    reporter.say(&format!("{} has handed its data over and left", node.name))?;
    Ok(())
}
