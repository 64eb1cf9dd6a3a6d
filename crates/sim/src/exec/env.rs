//! The environment that a simulated process sees.

use std::time::Duration;

use atoll_node::runtime::env::{BoxFuture, EnvBackend, Thresholds};
use atoll_protocol::record::Lock;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::transaction::Address;
use atoll_protocol::wire::Features;

use super::process::Owner;
use super::sleep::Sleep;
use super::{Exec, unwind};

/// The latency range of a blocking job, in nanoseconds, modelled on an NVMe write and sync.
const JOB_NANOS: (u64, u64) = (20_000, 400_000);

/// The usual parallelism of a process. Execution is sequential, but the node creates several queues, as on a large machine.
const PARALLELISM: usize = 4;

/// The name of the node's task that writes and syncs the log.
const COMMITTER: &str = "replica-commit";

pub(super) struct SimEnv {
    exec: Exec,
    owner: Owner,
    features: Features,
    threads: usize,
}

impl SimEnv {
    pub(super) fn new(exec: Exec, owner: Owner, features: Features, cores: Option<u8>) -> Self {
        // Every third start has the usual size, so that data written with one core count is opened with another.
        let cores: Option<u8> = cores.filter(|_| owner.life % 3 != 2);
        let threads = cores.map_or(PARALLELISM, |cores| usize::from(cores.max(2)) - 1);
        Self { exec, owner, features, threads }
    }
}

impl EnvBackend for SimEnv {
    fn mono(&self) -> MonoTime {
        let state = self.exec.shared.state.lock();
        let process = state.processes.get(self.owner.process.0);
        process.map_or(MonoTime::ZERO, |process| process.clock.mono(state.now))
    }

    fn wall(&self) -> WallTime {
        self.exec.shared.state.lock().wall(self.owner.process)
    }

    fn sleep_until(&self, at: MonoTime) -> BoxFuture<'static, ()> {
        let state = self.exec.shared.state.lock();
        let process = state.processes.get(self.owner.process.0);
        let at = process.map_or(u64::MAX, |process| process.clock.world(at));
        let suspended_nanos = state.suspended_nanos(self.owner.process);
        drop(state);
        Box::pin(Sleep::new(self.exec.clone(), self.owner, at, suspended_nanos))
    }

    fn random(&self, out: &mut [u8]) {
        if let Some(process) = self.exec.shared.state.lock().processes.get_mut(self.owner.process.0)
        {
            process.prng.fill(out);
        }
    }

    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.exec.spawn(self.owner, name, task);
    }

    /// Runs the job inline after the simulated device latency, so no task sees its effects earlier. A crash before then leaves it
    /// undone; if the disk halts during the job, it is partly done.
    fn blocking(&self, job: Box<dyn FnOnce() + Send>) {
        let mut state = self.exec.shared.state.lock();
        let now = state.now;
        let commit = state.commit_time.filter(|_| state.polling == COMMITTER).unwrap_or_default();
        let Some(process) = state.processes.get_mut(self.owner.process.0) else { return };
        let stall = process
            .prng
            .below(process.stall_nanos.saturating_add(1))
            .max(process.hung_until.saturating_sub(now));
        let delay = process.prng.between(JOB_NANOS.0, JOB_NANOS.1).saturating_add(stall);
        drop(state);
        self.exec.after(Duration::from_nanos(delay) + commit, Some(self.owner), job);
    }

    fn exit(&self, reason: &str) -> ! {
        unwind::exit(reason)
    }

    fn parallelism(&self) -> usize {
        if self.exec.shared.state.lock().commit_time.is_some() { 1 } else { self.threads }
    }

    fn thresholds(&self) -> Thresholds {
        self.exec.shared.state.lock().thresholds
    }

    fn note_lock(&self, lock: Lock, key: &Address) {
        let soon = self.wall().after(Duration::from_secs(30));
        let mut state = self.exec.shared.state.lock();
        state.has_future_lock |= lock.attempt.time.0 > soon.as_micros();
        let is_new =
            state.locks.insert((lock, [&key.keyspace.0.to_le_bytes(), &key.key[..]].concat()));
        drop(state);
        assert!(is_new, "two attempts have the lock {lock:?}");
    }

    fn features(&self) -> Features {
        self.features
    }
}
