//! A secret that outlives the process, so that peers and clients notice a restart at once.
//!
//! After a restart, packets of old connections are answered with a token that only this node can make (a stateless reset, RFC 9000
//! §10.3). The tokens follow from the secret. Who has it can end connections of this node, and nothing else.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use crate::runtime::env::Env;

/// Its file in the data directory, and the name under which that is written.
const FILE: &str = "reset.key";
const FILE_NEW: &str = "reset.key.new";

/// The secret in `data_dir`, made on first use. `None` if it cannot be kept: restarts are then noticed after QUIC's idle time-out.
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

/// Not synced: if it is lost, the next start makes another one.
fn write(data_dir: &Path, secret: &[u8; 32]) -> io::Result<()> {
    let new = data_dir.join(FILE_NEW);
    let mut options = fs::OpenOptions::new();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(secret)?;
    fs::rename(new, data_dir.join(FILE))
}
