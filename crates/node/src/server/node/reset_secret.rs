//! A secret that outlives the process, so that peers and clients notice a restart at once.
//!
//! After a restart, packets of old connections are answered with a token that only this node can compute (a stateless reset, RFC
//! 9000 §10.3). The tokens are derived from the secret. A leaked secret allows only resetting this node's connections.
//!
//! A new secret is derived from the node's private key, so an emptied data directory gets the same one again. Otherwise the peers of
//! an emptied founder would redial only after their idle timeout, when it is about to found a second cluster. The secret is stored
//! so that it also outlives a change of the key.

use std::fs;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use atoll_protocol::time::WallTime;
use aws_lc_rs::hmac;

/// The secret's file in the data directory, and its temporary name.
const FILE: &str = "reset.key";
const FILE_NEW: &str = "reset.key.new";

/// Loads the secret from `data_dir`, creating it on first use. Returns `None` if it cannot be stored; restarts are then detected
/// only by QUIC's idle timeout.
pub(super) fn keep(data_dir: &Path, key_file: &Path, listen: SocketAddr) -> Option<[u8; 32]> {
    if let Some(known) = fs::read(data_dir.join(FILE)).ok().and_then(|bytes| bytes.try_into().ok())
    {
        return Some(known);
    }
    match derive(key_file, listen).and_then(|secret| write(data_dir, &secret).map(|()| secret)) {
        Ok(secret) => Some(secret),
        Err(error) => {
            tracing::warn!(%error, file = FILE, "not kept: clients will notice a restart late");
            None
        }
    }
}

/// When the secret was stored. That happens once, so it dates the first start on `data_dir`.
pub(super) fn written_at(data_dir: &Path) -> Option<WallTime> {
    let modified = fs::metadata(data_dir.join(FILE)).ok()?.modified().ok()?;
    let micros = modified.duration_since(UNIX_EPOCH).ok()?.as_micros();
    u64::try_from(micros).ok().map(WallTime::from_micros)
}

/// Computes the secret of the node that has the private key in `key_file`, and listens on `listen`.
fn derive(key_file: &Path, listen: SocketAddr) -> io::Result<[u8; 32]> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &fs::read(key_file)?);
    let tag = hmac::sign(&key, format!("atoll reset secret {listen}").as_bytes());
    <[u8; 32]>::try_from(tag.as_ref()).map_err(io::Error::other)
}

/// Writes the secret without an fsync. If a crash loses it, the next start creates a new one.
fn write(data_dir: &Path, secret: &[u8; 32]) -> io::Result<()> {
    let new = data_dir.join(FILE_NEW);
    let mut options = fs::OpenOptions::new();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(secret)?;
    fs::rename(new, data_dir.join(FILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secret_outlives_either_the_data_directory_or_the_key() {
        let folder = tempfile::tempdir().unwrap();
        let start = |directory: &str, key: &str| {
            let (data_dir, key_file) = (folder.path().join(directory), folder.path().join("key"));
            fs::create_dir_all(&data_dir).unwrap();
            fs::write(&key_file, key).unwrap();
            keep(&data_dir, &key_file, SocketAddr::from(([127, 0, 0, 1], 0))).unwrap()
        };
        let secret: [u8; 32] = start("first", "a");
        assert_eq!(start("emptied", "a"), secret);
        assert_eq!(start("first", "b"), secret);
        assert_ne!(start("other", "b"), secret);
    }
}
