//! A secret that outlives the process, so that peers and clients notice a restart at once.
//!
//! After a restart, packets of old connections are answered with a token that only this node can compute (a stateless reset, RFC
//! 9000 §10.3). The tokens are derived from the secret. A leaked secret allows only resetting this node's connections.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use crate::runtime::env::Env;

/// The secret's file in the data directory, and its temporary name.
const FILE: &str = "reset.key";
const FILE_NEW: &str = "reset.key.new";

/// Loads the secret from `data_dir`, creating it on first use. Returns `None` if it cannot be stored; restarts are then detected
/// only by QUIC's idle timeout.
pub(super) fn keep(env: &Env, data_dir: &Path) -> Option<[u8; 32]> {
    if let Some(known) = fs::read(data_dir.join(FILE)).ok().and_then(|it| it.try_into().ok()) {
        return Some(known);
    }
    let mut secret = [0; 32];
    for part in secret.chunks_exact_mut(size_of::<u64>()) {
        part.copy_from_slice(&env.random_u64().to_le_bytes());
    }
    match write(data_dir, &secret) {
        Ok(()) => Some(secret),
        Err(error) => {
            tracing::warn!(%error, file = FILE, "not kept: clients will notice a restart late");
            None
        }
    }
}

/// Writes the secret without an fsync. If a crash loses it, the next start creates a new one.
fn write(data_dir: &Path, secret: &[u8; 32]) -> io::Result<()> {
    let new = data_dir.join(FILE_NEW);
    let mut options = fs::OpenOptions::new();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(secret)?;
    fs::rename(new, data_dir.join(FILE))
}
