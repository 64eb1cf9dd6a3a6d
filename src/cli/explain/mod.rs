//! `atoll explain`: what every replica of a key holds.
//!
//! 1. One node asks all replicas for their record: live versions and a digest of the whole record.
//! 2. Replicas with the same digest hold the same record; the others are named.
//! 3. A LOCAL_QUORUM get asked at that node takes the nearest replicas of its datacenter, up to a majority.
//!
//! Invariants
//! - It only reads; no replica is repaired by it.

use std::ffi::OsString;

use atoll_admin::documents::explain::{Findings, KeyReplicas, when};
use atoll_client::Name;
use atoll_client::admin::Explanation;
use atoll_protocol::token::Token;
use atoll_protocol::transaction::{GetLock, LockReport};
use atoll_protocol::wire::{ReplicaReport, ReplicaState};
use clap::Args;

use super::common::{ConnectArgs, KeyspaceArg, ReportArg, key_bytes};
use super::context::connect_for;
use super::exit::Error;
use super::output::{Align, Columns, Console, NOTHING, ReportFormat, brief, moment, round_trip};

#[cfg(test)]
mod tests;

/// Show the versions of one key at every replica
#[derive(Debug, Args)]
pub(super) struct ExplainArgs {
    /// The key
    key: OsString,
    #[command(flatten)]
    keyspace: KeyspaceArg,
    #[command(flatten)]
    output: ReportArg,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The JSON output.
#[derive(serde::Serialize)]
struct Explained {
    #[serde(flatten)]
    replicas: KeyReplicas,
    #[serde(skip_serializing_if = "Option::is_none")]
    lock: Option<LockReport>,
}

/// `atoll explain`.
pub(super) async fn explain(args: ExplainArgs, console: &mut Console) -> Result<(), Error> {
    let ExplainArgs { key, keyspace, output, connect: connection } = args;
    let key = key_bytes(key);
    super::ring::check_key(&key)?;
    let client = connect_for(&connection, &keyspace.keyspace).await?;
    let (explained, metadata) = client
        .explain_with_metadata(keyspace.keyspace.as_str(), &key)
        .await
        .map_err(Error::read)?;
    // The replicas are worth showing even if too few are up to read the lock.
    let lock = client.call(&GetLock::new(keyspace.keyspace.clone(), &key)).await.ok().flatten();
    client.close().await;
    let findings = Findings::of(&explained);
    match output.output {
        ReportFormat::Json => {
            console.json(&Explained { replicas: KeyReplicas::of(&explained, &metadata), lock })
        }
        ReportFormat::Table => {
            let keyspace = &keyspace.keyspace;
            console.data(format!("key        {}   keyspace {keyspace}", brief(&key)))?;
            if !metadata.is_empty() {
                let bytes: u64 = metadata.values().sum();
                console.data(format!("metadata   {bytes} bytes in all versions"))?;
            }
            if let Some(LockReport { transaction, age_ms, .. }) = lock {
                console.data(format!("lock       transaction {transaction}, for {age_ms} ms"))?;
            }
            print(&explained, &findings, console)
        }
    }
}

fn print(
    explained: &Explanation,
    findings: &Findings<'_>,
    console: &mut Console,
) -> Result<(), Error> {
    let Explanation { token, partition, replicas, fallbacks } = explained;
    console.data(format!("token      {}   partition {partition}", Token(*token)))?;
    console.data(format!("replicas   {}", findings.agreement(replicas)))?;
    if !fallbacks.is_empty() {
        let names: Vec<&str> = fallbacks.iter().map(Name::as_str).collect();
        console.data(format!("fallbacks  {}", names.join(" ")))?;
    }
    console.data("")?;
    console.data(replica_table(replicas, findings).render(0))?;
    if !findings.versions.is_empty() {
        console.data("")?;
        console.data(version_table(findings).render(0))?;
    }
    for dc in &findings.without_quorum {
        console.talk(format!("a LOCAL_QUORUM in {dc} is not possible now"));
    }
    Ok(())
}

fn replica_table(replicas: &[ReplicaReport], findings: &Findings<'_>) -> Columns {
    let mut table = Columns::new(&[
        ("DC", Align::Left),
        ("NODE", Align::Left),
        ("RACK", Align::Left),
        ("VERSIONS", Align::Right),
        ("RECORD", Align::Left),
        ("LOCAL_QUORUM", Align::Left),
        ("RTT", Align::Right),
        ("NOTE", Align::Left),
    ]);
    for report in replicas {
        let (versions, record, note) = match &report.state {
            ReplicaState::Present { versions, digest } => {
                (versions.len().to_string(), short(*digest), String::new())
            }
            ReplicaState::Absent => ("0".to_owned(), "none".to_owned(), String::new()),
            ReplicaState::Unreachable { reason } => {
                (NOTHING.to_owned(), NOTHING.to_owned(), reason.clone())
            }
        };
        let serves = if findings.serving.contains(&report.node) { "serves" } else { NOTHING };
        table.row([
            report.dc.to_string(),
            report.node.to_string(),
            report.rack.to_string(),
            versions,
            record,
            serves.to_owned(),
            report.rtt.map_or_else(|| NOTHING.to_owned(), round_trip),
            note,
        ]);
    }
    table
}

fn version_table(findings: &Findings<'_>) -> Columns {
    let mut table = Columns::new(&[
        ("VERSION", Align::Left),
        ("WRITTEN", Align::Left),
        ("BYTES", Align::Right),
        ("HELD BY", Align::Left),
    ]);
    for (dot, (version, nodes)) in &findings.versions {
        let length =
            version.length.map_or_else(|| "deleted".to_owned(), |length| length.to_string());
        let nodes: Vec<&str> = nodes.iter().map(|node| node.as_str()).collect();
        table.row([dot.to_string(), moment(when(version.timestamp)), length, nodes.join(" ")]);
    }
    table
}

/// The beginning of a digest: enough to tell a dozen records apart.
fn short(digest: u128) -> String {
    format!("{digest:032x}").chars().take(8).collect()
}
