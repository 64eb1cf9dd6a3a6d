//! The client certificates that a CA has issued, for `atoll app`.
//!
//! Invariant: the cluster decides what is revoked, so a revocation that did not reach it is repeated.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use atoll_client::Client;
use atoll_node::control::pki::issue::{self, PemCertificate, Revocation};
use atoll_protocol::identity::Role;
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_quic::Revoked;

use super::inventory::{self, Entry, REPLACED};
use crate::cli::exit::Error;
use crate::cli::files;
use crate::cli::layout::{CA, CA_KEY};
use crate::cli::output::{Console, counted};
use crate::cli::revocations::{ask, join};
use crate::cli::source;

/// Client certificates on disk that the cluster accepts.
pub(in crate::cli) struct Issued {
    ca_dir: PathBuf,
    revoked: Revoked,
    entries: Vec<Entry>,
}

impl Issued {
    /// Finds the current and replaced certificates of the CA in `ca_dir`, and those in `folders`.
    pub(in crate::cli) async fn find(
        ca_dir: &Path,
        folders: &[PathBuf],
        client: &Client,
        now: WallTime,
        console: &mut Console,
    ) -> Result<Self, Error> {
        let mut entries = inventory::scan(ca_dir, folders, console)?;
        entries.extend(inventory::current(ca_dir, console)?);
        entries.extend(inventory::replaced(ca_dir, console)?);
        let ca = ca_dir.join(CA);
        let roots = ca.exists().then(|| PemCertificate::read_all(&ca)).transpose()?;
        let (revoked, _) = Box::pin(ask(client, String::new())).await?;
        let mut seen = BTreeSet::new();
        entries.retain(|Entry { certificate, .. }| {
            holder(certificate).is_some()
                && now <= certificate.summary().not_after
                && revoked.since(certificate.der()).is_none()
                && roots
                    .as_ref()
                    .is_none_or(|all| all.iter().any(|ca| certificate.is_signed_by(ca)))
                && seen.insert(certificate.der().to_vec())
        });
        Ok(Self { ca_dir: ca_dir.to_path_buf(), revoked, entries })
    }

    /// The client name of each certificate.
    pub(in crate::cli) fn holders(&self) -> impl Iterator<Item = &Name> {
        self.entries.iter().filter_map(|entry| holder(&entry.certificate))
    }

    /// Whether `certificate` is one of them, and is not revoked offline either.
    pub(in crate::cli) fn is_valid(&self, certificate: &PemCertificate) -> bool {
        self.entries
            .iter()
            .any(|entry| entry.certificate.der() == certificate.der() && entry.revoked.is_none())
    }

    pub(in crate::cli) fn held_by(mut self, name: &Name) -> Self {
        self.entries.retain(|entry| holder(&entry.certificate) == Some(name));
        self
    }

    /// Keeps those that have a successor.
    pub(in crate::cli) fn replaced(mut self) -> Self {
        self.entries.retain(|entry| entry.path.starts_with(self.ca_dir.join(REPLACED)));
        self
    }

    /// Revokes them all, and returns their serial numbers. During a CA rotation, each CA revokes its own.
    pub(in crate::cli) async fn revoke(
        self,
        client: &Client,
        now: WallTime,
        console: &mut Console,
    ) -> Result<Vec<String>, Error> {
        let Self { ca_dir, revoked, mut entries } = self;
        let mut serials = Vec::new();
        for (dir, ca) in inventory::authorities(&ca_dir)? {
            let has_key = dir.join(CA_KEY).exists();
            let own: Vec<Entry> = entries
                .extract_if(.., |entry| has_key && entry.certificate.is_signed_by(&ca))
                .collect();
            if own.is_empty() {
                continue;
            }
            let _lock = files::lock(&ca_dir)?;
            let certificates = own.iter().map(|entry| entry.path.clone()).collect();
            let wanted = Revocation { certificates, serials: Vec::new() };
            let known = join(&issue::read_revoked(&ca_dir)?, &revoked)?;
            let signed = issue::revoke(&dir, &wanted, &known, now)?;
            issue::write_revoked(&ca_dir, &signed)?;
            source::save_revoked(&ca_dir, &signed, console);
            let (_, nodes) = Box::pin(ask(client, signed.to_pem())).await?;
            console.talk(format!("revoked {}", counted(own.len(), "certificate")));
            for report in nodes.iter().filter(|report| report.told.is_err()) {
                console.talk(format!(
                    "warning: {} did not confirm the revocation; it gets it when it reconnects",
                    report.node
                ));
            }
            serials.extend(own.iter().map(|entry| entry.certificate.summary().serial.clone()));
        }
        match entries.first() {
            None => Ok(serials),
            Some(entry) => Err(Error::usage(
                format!("cannot revoke {}: the key of its CA is not here", entry.path.display()),
                "restore ca.key, or replace the CA with `atoll cert rotate-ca`; then repeat the command",
            )),
        }
    }
}

/// The name in a client certificate.
fn holder(certificate: &PemCertificate) -> Option<&Name> {
    match &certificate.summary().identity.as_ref()?.role {
        Role::Client { name } => Some(name),
        Role::Node { .. } | Role::Admin { .. } => None,
    }
}
