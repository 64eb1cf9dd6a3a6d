//! `atoll cert renew`: replaces certificates and keys in place. Gateway certificates gain their node's current addresses.
//!
//! Invariants
//! - Only certificates with a signature of this cluster's CAs are renewed.
//! - Revoked certificates, and those of removed nodes or a retired CA, are renewed only by name.
//! - All certificates are signed before the first file changes.
//! - A key is replaced before its certificate, so repeating an interrupted run repairs the pair.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_node::control::pki::issue::{self, LEAF_DAYS, PemCertificate, PemPair, Validity};
use atoll_protocol::time::WallTime;
use atoll_protocol::units::parse_positive_span;
use atoll_quic::Revoked;
use clap::Args;

use super::cluster::Cluster;
use super::gateway::warn_of_rejection;
use super::inventory::{self, CaLocation, Entry, REPLACED};
use crate::cli::exit::Error;
use crate::cli::files::{self, Draft, PRIVATE, PUBLIC};
use crate::cli::layout::{self, GATEWAY_CA};
use crate::cli::output::{Console, counted};

#[derive(Debug, Args)]
pub(super) struct RenewArgs {
    /// Certificates to renew, each with its NAME.key beside it [default: all in `atoll cert list`, except CAs, revoked ones and those of removed nodes]
    #[arg(value_name = "FILE")]
    certificates: Vec<PathBuf>,
    /// Renew only certificates that expire within this time, such as 30d, or lack their node's address
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    within: Option<Duration>,
    /// Validity period of the new certificates
    #[arg(long, value_name = "DAYS", default_value_t = LEAF_DAYS, value_parser = clap::value_parser!(u32).range(1..))]
    days: u32,
    /// Use the saved topology without contacting the cluster
    #[arg(long)]
    offline: bool,
    #[command(flatten)]
    ca: CaLocation,
}

pub(super) async fn renew(
    args: &RenewArgs,
    now: WallTime,
    console: &mut Console,
) -> Result<(), Error> {
    let ca_dir: PathBuf = args.ca.find()?;
    let _lock: File = files::lock(&ca_dir)?;
    let mut entries: Vec<Entry> = named(&ca_dir, &args.certificates)?;
    let needs_topology =
        entries.is_empty() || entries.iter().any(|entry| entry.certificate.is_gateway());
    let cluster = if needs_topology && !args.offline {
        Cluster::reach(&args.ca, &ca_dir, now, console).await?
    } else {
        Cluster::offline(&ca_dir)?
    };
    if entries.is_empty() {
        let all = inventory::current(&ca_dir, console)?;
        cluster.warn_of_omitted(&ca_dir, &all, console).await;
        cluster.update_app_profiles(console)?;
        entries = renewable(&ca_dir, all, &cluster, console)?;
    }
    if let Some(within) = args.within {
        entries.retain(|entry| {
            entry.certificate.summary().not_after <= now.after(within)
                || !cluster.missing_hosts(entry).is_empty()
        });
    }
    let result = replace(&ca_dir, &entries, &cluster, Validity::days(now, args.days), console);
    cluster.close().await;
    if result.is_ok() && !entries.is_empty() {
        console.talk(deployment_hint(&ca_dir));
    }
    result
}

/// Renews the gateway certificates that lack the saved address of their node.
pub(in crate::cli) fn add_missing_hosts(
    ca_dir: &Path,
    now: WallTime,
    console: &mut Console,
) -> Result<(), Error> {
    let cluster = Cluster::offline(ca_dir)?;
    let mut entries = inventory::current(ca_dir, console)?;
    entries.retain(|entry| !cluster.missing_hosts(entry).is_empty());
    let entries = renewable(ca_dir, entries, &cluster, console)?;
    if entries.is_empty() {
        return Ok(());
    }
    replace(ca_dir, &entries, &cluster, Validity::of_leaf(now), console)
}

/// Reissues `entries` with new keys, and prints the changed files.
pub(super) fn replace(
    ca_dir: &Path,
    entries: &[Entry],
    cluster: &Cluster,
    validity: Validity,
    console: &mut Console,
) -> Result<(), Error> {
    let sign = |entry: &Entry| match &entry.certificate {
        old if old.is_gateway() => {
            let hosts = [old.hosts(), cluster.missing_hosts(entry)].concat();
            issue::reissue_for_gateway(ca_dir, old, &hosts, validity)
        }
        old => issue::reissue(ca_dir, old, validity),
    };
    let pairs: Vec<PemPair> = entries.iter().map(sign).collect::<Result<_, _>>()?;
    for (entry, pair) in entries.iter().zip(pairs) {
        replace_files(ca_dir, &entry.path, &entry.certificate, &pair)?;
        for host in cluster.missing_hosts(entry) {
            console.talk(format!("added {host} to {}", entry.path.display()));
        }
    }
    // Printed last, so that a closed pipe cannot end the renewal halfway.
    for Entry { path, .. } in entries {
        console.data(format!("{}\n{}", path.display(), path.with_extension("key").display()))?;
    }
    console.flush()?;
    if entries.iter().any(|entry| entry.certificate.is_gateway()) {
        warn_of_rejection(ca_dir, validity, console)?;
    }
    console.talk(format!("renewed {}", counted(entries.len(), "certificate")));
    Ok(())
}

/// Archives `old`, and writes `pair` to `path` and the key file beside it.
pub(in crate::cli) fn replace_files(
    ca_dir: &Path,
    path: &Path,
    old: &PemCertificate,
    pair: &PemPair,
) -> Result<(), Error> {
    archive(ca_dir, path, old)?;
    let key: Draft = Draft::new(&path.with_extension("key"), pair.key.as_bytes(), PRIVATE)?;
    let certificate: Draft = Draft::new(path, pair.certificate.as_bytes(), PUBLIC)?;
    key.commit()?;
    certificate.commit()
}

/// Keeps a copy of `old`, the certificate at `path`, so that it can be revoked and identified later.
pub(in crate::cli) fn archive(
    ca_dir: &Path,
    path: &Path,
    old: &PemCertificate,
) -> Result<(), Error> {
    let dir: PathBuf = ca_dir.join(REPLACED);
    let stem = path.file_stem().unwrap_or_default().display();
    files::create_dir(&dir)?;
    files::write_if_missing(&dir.join(format!("{stem}-{}.crt", old.summary().serial)), old.pem())
}

pub(super) fn deployment_hint(ca_dir: &Path) -> &'static str {
    match layout::cluster_dir(ca_dir) {
        Some(_) => {
            "Copy each node's folder to its machine and run `atoll install` there; nodes need no restart. Give applications their changed files."
        }
        None => {
            "Copy the changed files to the nodes and applications that use them; nodes need no restart."
        }
    }
}

fn renewable(
    ca_dir: &Path,
    all: Vec<Entry>,
    cluster: &Cluster,
    console: &mut Console,
) -> Result<Vec<Entry>, Error> {
    let issuers: Vec<PemCertificate> = issuers(ca_dir)?;
    let retired = inventory::retired(ca_dir)?;
    let mut entries: Vec<Entry> = Vec::new();
    for entry in all.into_iter().filter(|entry| !entry.is_ca()) {
        let reason = if cluster.is_obsolete(&entry) {
            Some("its node was removed")
        } else if entry.revoked.is_some() {
            Some("it is revoked")
        } else if retired.iter().any(|(_, ca)| entry.certificate.is_signed_by(ca)) {
            Some("a retired CA issued it; name the file to renew it")
        } else {
            obstacle(&entry, &issuers)
        };
        match reason {
            Some(reason) => console.talk(format!("skipped {}: {reason}", entry.path.display())),
            None => entries.push(entry),
        }
    }
    Ok(entries)
}

fn named(ca_dir: &Path, paths: &[PathBuf]) -> Result<Vec<Entry>, Error> {
    let own_dirs: Vec<PathBuf> = layout::certificate_dirs(ca_dir)?
        .iter()
        .filter_map(|dir| dir.canonicalize().ok())
        .collect();
    let revoked: Revoked = issue::read_revoked(ca_dir)?;
    let mut entries: Vec<Entry> = Vec::new();
    for path in paths {
        let entry: Entry = Entry::new(path, PemCertificate::read(path)?, &revoked);
        let mut issuers: Vec<PemCertificate> = issuers(ca_dir)?;
        // A retired key may have leaked, so its signature proves nothing about a file from elsewhere.
        if files::parent(path).canonicalize().is_ok_and(|dir| own_dirs.contains(&dir)) {
            issuers.extend(inventory::retired(ca_dir)?.into_iter().map(|(_, ca)| ca));
        }
        if let Some(reason) = obstacle(&entry, &issuers) {
            return Err(Error::usage(
                format!("cannot renew {}: {reason}", path.display()),
                "nothing was changed",
            ));
        }
        entries.push(entry);
    }
    Ok(entries)
}

/// The cluster's CA, its predecessor during a rotation, and the gateway CA.
fn issuers(ca_dir: &Path) -> Result<Vec<PemCertificate>, Error> {
    let path = ca_dir.join(GATEWAY_CA);
    let gateway_ca = path.exists().then(|| PemCertificate::read(&path)).transpose()?;
    Ok(inventory::authorities(ca_dir)?.into_iter().map(|(_, ca)| ca).chain(gateway_ca).collect())
}

/// Why `entry` cannot be renewed.
fn obstacle(entry: &Entry, issuers: &[PemCertificate]) -> Option<&'static str> {
    if entry.is_ca() {
        Some("it is a CA; use `atoll cert rotate-ca`")
    } else if !issuers.iter().any(|ca| entry.certificate.is_signed_by(ca)) {
        Some("another CA issued it; renew it there, or issue a new certificate")
    } else if entry.certificate.summary().identity.is_none() && !entry.certificate.is_gateway() {
        Some("it has neither an Atoll identity nor a host name")
    } else {
        None
    }
}
