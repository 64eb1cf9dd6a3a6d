//! The earlier certificates of a holder. A renewal leaves them valid, and a leaked key may belong to one of them.
//!
//! Invariants
//! - A certificate is never the predecessor of an earlier one.
//! - A predecessor that a node or the command's own profile may still use is not revoked, because that cannot be undone.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use atoll_client::{Client, ProfileFile};
use atoll_node::control::pki::issue::PemCertificate;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::methods::GetCertificates;

use super::inventory::{self, Entry};
use crate::cli::exit::Error;
use crate::cli::layout::{self, CA, CERTS, REMOVED};
use crate::cli::output::Console;
use crate::cli::{files, source};

/// The earlier certificates of the holders of `named` that nodes accept.
pub(super) fn find(
    ca_dir: &Path,
    named: &[PemCertificate],
    now: WallTime,
    console: &mut Console,
) -> Result<Vec<Entry>, Error> {
    let roots = PemCertificate::read_all(&ca_dir.join(CA))?;
    let current = inventory::current(ca_dir, console)?;
    let mut archived = inventory::replaced(ca_dir, console)?;
    if let Some(root) = layout::cluster_dir(ca_dir) {
        let folders = files::entries(&root.join(REMOVED))?;
        let dirs: Vec<PathBuf> = folders.iter().map(|folder| folder.join(CERTS)).collect();
        archived.extend(inventory::scan(ca_dir, &dirs, console)?);
    }
    let is_same = |entry: &Entry, other: &PemCertificate| entry.certificate.der() == other.der();
    let precedes = |entry: &Entry, later: &PemCertificate| {
        let (own, other) = (entry.certificate.summary(), later.summary());
        own.identity.is_some()
            && own.identity == other.identity
            && match archived.iter().find(|copy| is_same(copy, later)) {
                Some(copy) => age(entry) < age(copy),
                // A current certificate is the last one, even if the clock was set back.
                None => {
                    own.not_before <= other.not_before
                        || current.iter().any(|copy| is_same(copy, later))
                }
            }
    };
    let mut seen: BTreeSet<&[u8]> = named.iter().map(PemCertificate::der).collect();
    let earlier = archived.iter().filter(|entry| {
        named.iter().any(|later| precedes(entry, later))
            && entry.revoked.is_none()
            && now <= entry.certificate.summary().not_after
            && roots.iter().any(|ca| entry.certificate.is_signed_by(ca))
            && seen.insert(entry.certificate.der())
    });
    Ok(earlier.cloned().collect())
}

/// Describes who may still use one of `earlier`. Without a `client`, every node that was not removed may.
pub(super) async fn user(
    earlier: &[Entry],
    ca_dir: &Path,
    profile: Option<ProfileFile>,
    client: Option<&Client>,
) -> Result<Option<String>, Error> {
    let own = profile.into_iter().flat_map(|profile| {
        profile.admin.map(|admin| admin.certificate).into_iter().chain([profile.certificate])
    });
    for path in own {
        let used = PemCertificate::read(&path);
        if used.is_ok_and(|used| earlier.iter().any(|entry| entry.certificate.der() == used.der()))
        {
            return Ok(Some(format!("this command's profile uses {}", path.display())));
        }
    }
    let of_nodes: Vec<_> = earlier.iter().filter_map(|entry| Some((node(entry)?, entry))).collect();
    let user = match client {
        _ if of_nodes.is_empty() => None,
        Some(client) => {
            let replies = client.call(&GetCertificates::default()).await.map_err(Error::read)?;
            of_nodes.into_iter().find(|(name, entry)| {
                replies.iter().filter(|reply| reply.node == **name).any(|reply| {
                    let loaded =
                        reply.result.as_ref().ok().and_then(|all| all.fingerprint.as_ref());
                    loaded.is_none_or(|loaded| *loaded == entry.certificate.summary().fingerprint)
                })
            })
        }
        None => {
            let saved = layout::cluster_dir(ca_dir).as_deref().map(source::saved).transpose()?;
            let removed = saved.unwrap_or_default().removed;
            of_nodes.into_iter().find(|(name, _)| !removed.contains(*name))
        }
    };
    Ok(user.map(|(name, entry)| format!("node {name} may still use {}", entry.path.display())))
}

fn node(entry: &Entry) -> Option<&Name> {
    match &entry.certificate.summary().identity.as_ref()?.role {
        Role::Node { node, .. } => Some(node),
        Role::Client { .. } | Role::Admin { .. } => None,
    }
}

/// Orders archived certificates. Their dates have only seconds, so the time of archiving decides a tie.
fn age(entry: &Entry) -> (WallTime, Option<SystemTime>) {
    let archived = entry.path.metadata().and_then(|file| file.modified());
    (entry.certificate.summary().not_before, archived.ok())
}
