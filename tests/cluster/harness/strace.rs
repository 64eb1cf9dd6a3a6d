//! Failing system calls of a node that runs: strace puts errors of our choice in the place of the kernel's answers.
//!
//! The files, the node and its threads are real; only what a call returns is not. Where strace is not installed, or may
//! not trace, these tests are skipped.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::{Process, is_available, until};

/// An strace that works.
#[derive(Debug)]
pub(crate) struct Strace {
    /// The files whose calls fail; all if empty.
    files: Vec<PathBuf>,
}

/// Makes calls of a node fail until it is lifted or dropped.
#[derive(Debug)]
pub(crate) struct FailingCalls {
    strace: Child,
}

impl Strace {
    /// `None`, with a word on stderr, if there is none.
    pub(crate) fn find() -> Option<Strace> {
        is_available("strace -o /dev/null true", "a test of a failing disk")
            .then(|| Strace { files: Vec::new() })
    }

    /// Restricts failures to the write-ahead log in the folder `storage`, so that background work on other files succeeds.
    pub(crate) fn only_log_in(mut self, storage: &Path) -> Self {
        let files = storage.read_dir().unwrap().map(|entry| entry.unwrap().path());
        self.files.extend(files.filter(|file| file.extension().is_some_and(|kind| kind == "wal")));
        assert!(!self.files.is_empty(), "{} has no log", storage.display());
        self
    }

    /// Lets every one of `calls` of `node` fail with `error`, from now on; `folder` is for what strace says.
    pub(crate) async fn fail(
        &self,
        node: &Process,
        calls: &[&str],
        error: &str,
        folder: &Path,
    ) -> FailingCalls {
        self.inject(node, calls, &format!("error={error}"), folder).await
    }

    /// Blocks every sync of `node` until the fault is lifted.
    pub(crate) async fn hang_syncs(&self, node: &Process, folder: &Path) -> FailingCalls {
        self.inject(node, &["fdatasync", "fsync"], "delay_enter=600s", folder).await
    }

    /// Makes the disk of `node` report `blocks` free blocks of 4 KiB, until the fault is lifted. Writes to it still succeed.
    pub(crate) async fn leave_free(
        &self,
        node: &Process,
        blocks: u64,
        folder: &Path,
    ) -> FailingCalls {
        // The start of `struct statfs`: type, block size, total, free and available blocks, two counts of inodes, ID, name length
        // and fragment size.
        let fields = [0, 4_096, 1_000 * blocks, blocks, blocks, 0, 0, 0, 255, 4_096];
        let bytes = fields.map(|field| format!("{:016x}", field.to_be())).concat();
        self.inject(node, &["statfs"], &format!("poke_exit=@arg2={bytes}"), folder).await
    }

    async fn inject(
        &self,
        node: &Process,
        calls: &[&str],
        effect: &str,
        folder: &Path,
    ) -> FailingCalls {
        let said: PathBuf = folder.join("strace.log");
        let calls = calls.join(",");
        let strace = Command::new("strace")
            .args(["--follow-forks", "--attach", &node.pid().to_string()])
            .args(["--trace", &calls, "--inject", &format!("{calls}:{effect}")])
            .args(self.files.iter().flat_map(|file| [Path::new("--trace-path"), file]))
            .args(["--output", "/dev/null"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&said).unwrap())
            .spawn()
            .unwrap();
        let mut failing = FailingCalls { strace };
        until("strace is attached", async || {
            let said = std::fs::read_to_string(&said).unwrap_or_default();
            let ended = failing.strace.try_wait().unwrap();
            assert!(ended.is_none(), "strace ended with {ended:?}: {said}");
            if said.contains(" attached") { Ok(()) } else { Err(said) }
        })
        .await;
        failing
    }
}

impl FailingCalls {
    /// Waits until the node's calls are the kernel's again.
    pub(crate) async fn lift(mut self) {
        kill_process(Pid::from_child(&self.strace), Signal::TERM).unwrap();
        until("strace has let go", async || {
            self.strace.try_wait().unwrap().ok_or_else(|| "it runs".to_owned())
        })
        .await;
    }
}

impl Drop for FailingCalls {
    fn drop(&mut self) {
        // The kernel lets go of what is traced when the tracer dies.
        let _ = self.strace.kill();
        let _ = self.strace.wait();
    }
}
