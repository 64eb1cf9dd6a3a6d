//! Processes of other stores on loopback.

use std::ffi::OsStr;
use std::fs::File;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use rig::{Failure, pause};
use rustix::process::Pid;
use tokio::process::{Child, Command};

/// Longest wait until a store answers: three JVMs share two processors.
const START_MAX: Duration = Duration::from_secs(240);

/// The processes of one store; dropping it kills them.
#[derive(Default)]
pub(crate) struct Servers(Vec<(Child, PathBuf)>);

impl Servers {
    /// Starts one more, which writes what it says to `log`.
    pub(crate) fn spawn(&mut self, command: &mut Command, log: &Path) -> Result<(), Failure> {
        let file = File::create(log)?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).kill_on_drop(true);
        self.0.push((command.spawn()?, log.to_owned()));
        Ok(())
    }

    /// Repeats `attempt` until it succeeds, a process ends, or [`START_MAX`] has passed.
    pub(crate) async fn wait_for<T>(
        &mut self,
        attempt: impl AsyncFn() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let since = Instant::now();
        loop {
            for (process, log) in &mut self.0 {
                if let Some(status) = process.try_wait()? {
                    return Err(format!("a server ended: {status}; see {}", log.display()).into());
                }
            }
            match attempt().await {
                Err(_) if since.elapsed() < START_MAX => pause(Duration::from_millis(300)).await,
                outcome => return outcome,
            }
        }
    }

    pub(crate) fn pids(&self) -> Result<Vec<Pid>, Failure> {
        let pid = |(process, _): &(Child, _)| Pid::from_raw(i32::try_from(process.id()?).ok()?);
        Ok(self.0.iter().map(pid).collect::<Option<_>>().ok_or("a server has ended")?)
    }

    /// Kills them, and waits until they have ended.
    pub(crate) async fn stop(self) -> Result<(), Failure> {
        for (mut process, _) in self.0 {
            process.kill().await?;
        }
        Ok(())
    }
}

/// The first line of `PROGRAM --version`; `None` when there is no such program.
pub(crate) async fn version(program: &OsStr) -> Result<Option<String>, Failure> {
    match Command::new(program).arg("--version").output().await {
        Ok(said) => Ok(String::from_utf8_lossy(&said.stdout).lines().next().map(str::to_owned)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Ports that are free now. All are held at once, so that they differ.
pub(crate) fn free_ports<const COUNT: usize>() -> Result<[u16; COUNT], Failure> {
    let (mut ports, mut held) = ([0; COUNT], Vec::new());
    for port in &mut ports {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        *port = listener.local_addr()?.port();
        held.push(listener);
    }
    Ok(ports)
}
