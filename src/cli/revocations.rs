//! The revocation lists of a cluster directory. Every folder has a copy, so that a rebuilt cluster enforces them from its start.
//!
//! Invariants
//! - Lists are merged, so no file loses a revocation.
//! - The lock is that of the cluster directory, so callers may hold the lock of `certs`.

use std::path::Path;

use atoll_client::Client;
use atoll_node::control::pki::issue;
use atoll_quic::{REVOKED_FILE, Revoked};

use super::exit::Error;
use super::files;
use super::layout::{self, CA};

/// Adds `more` to the lists in `ca_dir`, and those to the folders of nodes and applications. A folder that fails does not keep
/// the others from being updated.
pub(super) fn save(ca_dir: &Path, more: &Revoked) -> Result<(), Error> {
    let all = join(&issue::read_revoked(ca_dir)?, more)?;
    let Some(root) = layout::cluster_dir(ca_dir).filter(|_| !all.is_empty()) else { return Ok(()) };
    let add = |dir: &Path| -> Result<(), Error> {
        let present = read_copy(dir)?;
        if join(&present, &all)? != present {
            let _lock = files::lock(&root)?;
            issue::write_revoked(dir, &join(&read_copy(dir)?, &all)?)?;
        }
        Ok(())
    };
    let mut result = Ok(());
    for dir in layout::certificate_dirs(ca_dir)?.iter().filter(|dir| dir.join(CA).exists()) {
        result = result.and(add(dir));
    }
    result
}

/// The lists in the certificate directory of a node or an application.
pub(super) fn read_copy(dir: &Path) -> Result<Revoked, Error> {
    issue::read_revoked(dir).map_err(|error| {
        let path = dir.join(REVOKED_FILE);
        Error::usage(
            error.to_string(),
            format!("move {} away, and repeat the command", path.display()),
        )
    })
}

/// The lists that the cluster enforces.
pub(super) async fn fetch(client: &Client) -> Result<Revoked, Error> {
    Ok(Box::pin(ask(client, String::new())).await?.0)
}

/// Gives `lists` to a node; what is revoked then, and which nodes know it.
pub(super) async fn ask(
    client: &Client,
    lists: String,
) -> Result<(Revoked, Vec<atoll_client::admin::RevocationsReport>), Error> {
    let answer = client.revoke(lists).await.map_err(Error::read)?;
    Ok((read(&answer.lists)?, answer.nodes))
}

fn read(lists: &str) -> Result<Revoked, Error> {
    if lists.is_empty() {
        return Ok(Revoked::default());
    }
    Revoked::from_pem(lists.as_bytes()).map_err(|problem| unusable(&problem))
}

pub(super) fn join(ours: &Revoked, theirs: &Revoked) -> Result<Revoked, Error> {
    ours.join(theirs).map_err(|problem| unusable(&problem))
}

fn unusable(problem: &atoll_quic::RevocationError) -> Error {
    let source = std::io::Error::new(std::io::ErrorKind::InvalidData, problem.to_string());
    Error::Io { action: "use the cluster's lists of revoked certificates".to_owned(), source }
}
