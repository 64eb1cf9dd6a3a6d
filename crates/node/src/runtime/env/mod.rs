//! The environment: the node's only source of time, randomness, tasks and blocking threads.
//!
//! All nondeterminism other than disk and network goes through [`Env`], so that the simulator can run the production node with
//! its own clock, randomness and executor. Drivers depend only on their clone of it.
//!
//! Invariants
//! - Only an implementation of [`EnvBackend`] reads a clock, draws from the operating system's random source or
//!   spawns. `tasks.rs` is the only caller of [`Env::spawn`].
//! - [`Env::mono`] never decreases.

mod real;
mod time;
mod sizing;
mod thresholds;
mod memory;
mod io;
mod job;

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use atoll_protocol::record::Lock;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::transaction::Address;
use atoll_protocol::wire::Features;

pub(crate) use io::IoKind;
pub use memory::Memory;
pub(crate) use real::runtime_threads;
pub use real::{RealEnv, spare_processors, stop_at_panics};
pub(crate) use sizing::Sizing;
pub use thresholds::Thresholds;
pub(crate) use time::PeerClocks;

/// A boxed future, for the traits that the simulator replaces.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The implementation of an environment, real or simulated.
pub trait EnvBackend: Send + Sync + 'static {
    /// Time since the process (or its simulation) started.
    fn mono(&self) -> MonoTime;
    /// The wall clock.
    fn wall(&self) -> WallTime;
    /// Resolves at `at`, or at once if that has passed.
    fn sleep_until(&self, at: MonoTime) -> BoxFuture<'static, ()>;
    /// Fills `out` with randomness fit for ids and secrets.
    fn random(&self, out: &mut [u8]);
    /// Spawns `task` as a detached task.
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>);
    /// Runs `job` where blocking is allowed.
    fn blocking(&self, job: Box<dyn FnOnce() + Send>);
    /// Runs a blocking `job` at low priority, so that requests come first on a busy machine.
    fn background(&self, job: Box<dyn FnOnce() + Send>) {
        self.blocking(job);
    }
    /// Terminates the process immediately after a fatal error.
    fn exit(&self, reason: &str) -> !;
    /// The number of tasks that can run in parallel; at least one.
    fn parallelism(&self) -> usize;
    /// The CPU time used by the process; zero in the simulator.
    fn processor_time(&self) -> Duration {
        Duration::ZERO
    }
    /// How long the calling thread has waited for a CPU so far, if that is known.
    fn cpu_wait(&self) -> Option<Duration> {
        None
    }
    /// The number of available CPUs.
    fn processors(&self) -> usize {
        1
    }
    /// Open file descriptors of the process, if known.
    fn open_files(&self) -> Option<usize> {
        None
    }
    /// The process's memory figures. Unavailable in simulations.
    fn memory(&self) -> Memory {
        Memory::default()
    }
    /// The cluster version that the node announces. The simulator lowers it to model an older release.
    fn features(&self) -> Features {
        Features::OWN
    }
    /// The sizes at which the node switches code paths. Only the simulator changes them.
    fn thresholds(&self) -> Thresholds {
        Thresholds::DEFAULT
    }
    /// A transaction sends `lock` to `key`. The simulator asserts that this happens only once.
    fn note_lock(&self, _lock: Lock, _key: &Address) {}
}

/// The environment of one node. Cheap to clone.
#[derive(Clone)]
pub struct Env {
    backend: Arc<dyn EnvBackend>,
    shared: Arc<Shared>,
}

struct Shared {
    time: time::ClusterTime,
    io: io::IoCounters,
    sizing: OnceLock<Sizing>,
}

impl Env {
    /// An environment on `backend`.
    pub fn new(backend: Arc<dyn EnvBackend>) -> Self {
        let shared = Shared {
            time: time::ClusterTime::new(),
            io: io::IoCounters::default(),
            sizing: OnceLock::new(),
        };
        Self { backend, shared: Arc::new(shared) }
    }

    /// Time since the process started, including suspensions of the machine; never decreases.
    pub fn mono(&self) -> MonoTime {
        self.backend.mono()
    }

    /// Resolves at `at`, or at once if that has passed.
    pub fn sleep_until(&self, at: MonoTime) -> BoxFuture<'static, ()> {
        self.backend.sleep_until(at)
    }

    /// Resolves after `span`.
    pub fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        self.backend.sleep_until(self.mono().after(span))
    }

    /// The sizes at which the node switches code paths.
    pub(crate) fn thresholds(&self) -> Thresholds {
        self.backend.thresholds()
    }

    /// A transaction sends `lock` to `key`.
    pub(crate) fn note_lock(&self, lock: Lock, key: &Address) {
        self.backend.note_lock(lock, key);
    }

    /// A random number.
    pub fn random_u64(&self) -> u64 {
        let mut bytes = [0; 8];
        self.backend.random(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    /// A random duration between `span` and twice `span`.
    pub fn jitter(&self, span: Duration) -> Duration {
        let micros = u64::try_from(span.as_micros()).unwrap_or(u64::MAX).max(1);
        span + Duration::from_micros(self.random_u64() % micros)
    }

    /// Runs `task` to its end. For `tasks.rs` only.
    pub fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.backend.spawn(name, task);
    }

    /// Runs `job` where blocking is allowed and returns its result.
    ///
    /// # Cancellation
    /// The job runs to its end even if the returned future is dropped.
    pub async fn blocking<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let (job, result) = job::with_result(job);
        self.backend.blocking(job);
        self.wait_for(&result.end).await;
        result.take()
    }

    /// Runs a blocking `job` at low priority and returns its result. To avoid priority inversion, the job must hold no lock that
    /// requests wait for.
    ///
    /// # Cancellation
    /// As [`blocking`](Self::blocking).
    pub async fn background<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let (job, result) = job::with_result(job);
        self.backend.background(job);
        self.wait_for(&result.end).await;
        result.take()
    }

    /// Wraps a blocking `job`, so that it also returns how long it has worked: on the CPU or for the disk, but not waiting for a
    /// thread or a CPU. Where those waits are not known, they count too.
    pub(crate) fn timed<T, J: FnOnce() -> T>(
        &self,
        job: J,
    ) -> impl FnOnce() -> (T, Duration) + use<T, J> {
        let (env, queued) = (self.clone(), self.mono());
        move || {
            let (began, before) = (env.mono(), env.backend.cpu_wait());
            let result = job();
            let waited = before.and_then(|before| env.backend.cpu_wait()?.checked_sub(before));
            let worked = match waited {
                Some(waited) => env.mono().since(began).saturating_sub(waited),
                None => env.mono().since(queued),
            };
            (result, worked)
        }
    }

    /// Runs a `job` that visits each of `partitions`: directly if they are few, otherwise off the request threads.
    pub(crate) async fn walk<T: Send + 'static>(
        &self,
        partitions: impl TryInto<u32>,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        /// The most partitions that are visited on the calling thread. This many take less than a millisecond.
        const FEW: u32 = 1_024;
        let are_few = partitions.try_into().is_ok_and(|count| count <= FEW);
        if are_few { job() } else { self.blocking(job).await }
    }

    async fn wait_for(&self, job: &job::JobEnd) {
        if !job.wait().await {
            // The job panicked, or the runtime is shutting down. In a shutdown the yield never returns, so only a panic exits.
            tokio::task::yield_now().await;
            self.exit("a blocking job did not finish")
        }
    }

    /// Waits for `future` until `deadline`; `None` if the deadline comes first.
    pub async fn until<T>(&self, deadline: MonoTime, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            value = future => Some(value),
            () = self.sleep_until(deadline) => None,
        }
    }

    /// Terminates the process immediately after a fatal error.
    pub fn exit(&self, reason: &str) -> ! {
        self.backend.exit(reason)
    }

    /// The number of tasks that can run in parallel; at least one.
    pub fn parallelism(&self) -> usize {
        self.backend.parallelism()
    }

    /// How many queues, locks and threads the node has. It does not change while the node runs.
    pub(crate) fn sizing(&self) -> Sizing {
        *self.shared.sizing.get_or_init(|| Sizing::new(self.parallelism(), self.memory().limit))
    }

    /// The CPU time used by the process.
    pub fn processor_time(&self) -> Duration {
        self.backend.processor_time()
    }

    /// The number of available CPUs; at least one.
    pub fn processors(&self) -> usize {
        self.backend.processors()
    }

    /// Memory of the process, and its limit.
    pub fn memory(&self) -> Memory {
        self.backend.memory()
    }

    /// Open file descriptors of the process, if known.
    pub fn open_files(&self) -> Option<usize> {
        self.backend.open_files()
    }

    /// The cluster version that this node announces.
    pub fn features(&self) -> Features {
        self.backend.features()
    }
}

impl std::fmt::Debug for Env {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Env")
    }
}
