//! A process whose output goes to a file, where it can be read while the process runs and after its end.

use std::fs::{self, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};

use rustix::io::retry_on_intr;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process, test_kill_process, waitid,
};

use crate::poll::until;

/// A running process. Dropping it kills the process and waits for its end.
#[derive(Debug)]
pub struct Process {
    child: Child,
    file: PathBuf,
    /// Where in the file the output of this process begins.
    begins_at: usize,
}

/// How a start went.
#[derive(Debug)]
pub enum Start {
    /// The process serves.
    Serving,
    /// It ended.
    Ended {
        /// How.
        status: ExitStatus,
        /// What it had printed.
        output: String,
    },
}

impl Process {
    /// Starts `command`. What it prints, on standard output and standard error, is appended to `file`.
    ///
    /// # Errors
    /// The file cannot be opened, or the program cannot be started.
    pub fn spawn(command: &mut Command, file: &Path) -> io::Result<Self> {
        let begins_at = fs::metadata(file).map_or(0, |found| found.len());
        let begins_at = usize::try_from(begins_at).map_err(io::Error::other)?;
        let output = OpenOptions::new().create(true).append(true).open(file)?;
        let child = command.stdout(output.try_clone()?).stderr(output).spawn()?;
        Ok(Self { child, file: file.to_owned(), begins_at })
    }

    /// Waits until the process has printed `sign`, by which it says that it serves, or has ended.
    pub async fn started(&mut self, sign: &str) -> Start {
        until("a process serves or ends", async || {
            let ended = self.try_wait();
            // Read after the end was seen, so that nothing of it is missed.
            let output = self.output();
            match ended {
                Some(status) => Ok(Start::Ended { status, output }),
                None if output.contains(sign) => Ok(Start::Serving),
                None => Err(output),
            }
        })
        .await
    }

    /// Everything that the process has printed until now.
    pub fn output(&self) -> String {
        let bytes = fs::read(&self.file).unwrap_or_default();
        String::from_utf8_lossy(bytes.get(self.begins_at..).unwrap_or_default()).into_owned()
    }

    /// Waits until the process has printed a line with all of `words`; that line.
    pub async fn prints(&self, words: &[&str]) -> String {
        until(&format!("the output has {words:?}"), async || {
            let output = self.output();
            let found = output.lines().find(|line| words.iter().all(|word| line.contains(word)));
            found.map(str::to_owned).ok_or_else(|| output.clone())
        })
        .await
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends `signal`. For SIGSTOP it returns once all threads have stopped, because they keep running until one of them takes it.
    ///
    /// # Panics
    /// The process has ended, and its end was seen.
    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(&self.child);
        assert_eq!(kill_process(pid, signal), Ok(()), "{signal:?} to process {pid}");
        if signal == Signal::STOP {
            let events = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            retry_on_intr(|| waitid(WaitId::Pid(pid), events)).expect("the process is a child");
        }
    }

    /// Kills the process with SIGKILL, unless it has ended by itself, and waits for its end.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Asks the process to stop, with SIGTERM, and waits for its end.
    pub async fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.ended().await.0
    }

    /// Waits for the end of the process: how it ended, and everything that it printed.
    pub async fn ended(&mut self) -> (ExitStatus, String) {
        let status =
            until("a process has ended", async || self.try_wait().ok_or_else(|| self.output()))
                .await;
        (status, self.output())
    }

    fn try_wait(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("the process is a child of this one")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Whether a process with this id runs. One that has ended does not, even if its parent has not asked how it ended: in a
/// container the orphans of a supervisor may have no parent that does.
pub fn is_running(pid: u32) -> bool {
    let Ok(stat) = fs::read_to_string(format!("/proc/{pid}/stat")) else {
        let pid = Pid::from_raw(pid.cast_signed());
        return pid.is_some_and(|pid| test_kill_process(pid).is_ok());
    };
    // The name before the state stands in parentheses and may hold anything.
    let state = stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next());
    !matches!(state, Some('Z' | 'X'))
}
