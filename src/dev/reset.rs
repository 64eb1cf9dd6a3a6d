//! Deletes the data of the local cluster.
//!
//! Invariant: data is only removed while the folder's lock is held, so that no cluster runs on it.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::DevError;
use super::layout::{Layout, remove_if_present, write_atomically};
use super::prepare::lock;

/// Removes the data of all nodes in `dir`; certificates, topology and addresses stay. Returns how many nodes had some.
///
/// # Errors
/// [`DevError::AlreadyRunning`], [`DevError::NotRunning`] if there is no cluster in it, [`DevError::Io`].
pub fn reset(dir: &Path) -> Result<usize, DevError> {
    let layout = Layout::at(dir);
    if !layout.topology().is_file() {
        return Err(DevError::NotRunning { dir: dir.to_path_buf() });
    }
    let _lock: File = lock(&layout)?;
    let nodes = layout.root().join("nodes");
    let mut count = 0;
    for entry in fs::read_dir(&nodes).map_err(DevError::io("read", &nodes))? {
        let node = entry.map_err(DevError::io("read", &nodes))?.path();
        let data = node.join("data");
        match fs::remove_dir_all(&data) {
            Ok(()) => count += 1,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(DevError::io("remove", &data)(error)),
        }
        remove_if_present(&node.join("log"))?;
        // All nodes found the next cluster together.
        let config = node.join("atoll.toml");
        if let Ok(text) = fs::read_to_string(&config) {
            write_atomically(&config, text.replace("join = true", "join = false").as_bytes())?;
        }
    }
    Ok(count)
}
