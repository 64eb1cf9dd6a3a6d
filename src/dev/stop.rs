//! The local cluster as a whole: stopped from another terminal, or emptied.
//!
//! Invariant: data is only removed while the folder's lock is held, so that no cluster runs on it.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Duration;

use atoll_node::runtime::env::RealEnv;
use rustix::process::{Pid, Signal, kill_process};

use super::layout::{Layout, remove_if_present, write_atomically};
use super::prepare::lock;
use super::process::LEAVE_MAX;
use super::{DevError, control};

/// Pause between two looks at the lock.
const LOOK: Duration = Duration::from_millis(20);

/// Ends the `atoll dev` in `dir` as Ctrl-C does, and waits until it has ended.
///
/// # Errors
/// [`DevError::NotRunning`], [`DevError::Control`].
pub async fn stop_all(dir: &Path) -> Result<(), DevError> {
    let env = RealEnv::create();
    let layout = Layout::at(dir);
    let failed = |detail: String| DevError::Control { dir: dir.to_path_buf(), detail };
    let supervisor = control::connect(&layout).await?;
    let credentials = supervisor.peer_cred().map_err(|error| failed(error.to_string()))?;
    let pid = credentials.pid().and_then(Pid::from_raw);
    let pid =
        pid.ok_or_else(|| failed("the system does not say which process it is".to_owned()))?;
    kill_process(pid, Signal::TERM).map_err(|error| failed(error.to_string()))?;
    let deadline = env.mono().after(LEAVE_MAX.saturating_mul(2));
    while lock(&layout).is_err() {
        if env.mono() >= deadline {
            return Err(failed("it was told to stop, and still runs".to_owned()));
        }
        tokio::time::sleep(LOOK).await;
    }
    Ok(())
}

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
