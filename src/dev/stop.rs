//! Stops the local cluster from another terminal.

use std::path::Path;
use std::time::Duration;

use atoll_node::runtime::env::RealEnv;
use rustix::process::{Pid, Signal, kill_process};

use super::layout::Layout;
use super::prepare::lock;
use super::process::LEAVE_MAX;
use super::{DevError, control};

/// How often the lock is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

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
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
