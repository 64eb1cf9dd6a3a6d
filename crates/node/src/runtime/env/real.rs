//! The real environment: the machine's clocks and random source, tokio's tasks and threads.
//!
//! The only file of the node that reads a clock or draws randomness.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use atoll_protocol::time::{MonoTime, WallTime};

use super::{BoxFuture, Env, EnvBackend, Memory};
use crate::runtime::logging;

/// Exit code of a process that stopped itself; the same as for any internal error.
const EXIT_INTERNAL: i32 = 1;

/// The environment of a real process. Must be used inside a tokio runtime.
pub struct RealEnv {
    start: Instant,
    runtime: tokio::runtime::Handle,
    background: BackgroundThreads,
}

/// Threads of low priority, made at the first job.
#[derive(Default)]
struct BackgroundThreads(OnceLock<tokio::runtime::Runtime>);

/// At most. Some jobs take seconds, and others must not wait for them.
const BACKGROUND_THREADS: usize = 8;

/// How far they step back: beside a busy thread of ordinary priority, one gets a tenth of a processor.
const BACKGROUND_NICE: i32 = 10;

impl BackgroundThreads {
    fn run(&self, job: Box<dyn FnOnce() + Send>) {
        let runtime = self.0.get_or_init(|| {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            builder.thread_name("background").max_blocking_threads(BACKGROUND_THREADS);
            // Where that is not permitted, they are ordinary threads.
            builder.on_thread_start(|| atoll_platform::lower_thread_priority(BACKGROUND_NICE));
            builder.build().expect("it has no driver that could fail")
        });
        runtime.spawn_blocking(job);
    }
}

impl Drop for BackgroundThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl RealEnv {
    /// The environment of this process, on the current tokio runtime.
    #[expect(clippy::disallowed_methods, reason = "this is the real Env")]
    pub fn create() -> Env {
        Env::new(Arc::new(Self {
            start: Instant::now(),
            runtime: tokio::runtime::Handle::current(),
            background: BackgroundThreads::default(),
        }))
    }
}

/// From now on a panic of any thread or task ends the process, those of libraries included: a node that lost a part of itself must
/// not look alive.
pub fn stop_at_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let thread = std::thread::current();
        let thread = thread.name().unwrap_or_default();
        tracing::error!(thread, %panic, "stopping at once");
        logging::flush();
        std::process::exit(EXIT_INTERNAL);
    }));
}

/// Threads for requests in each of `nodes` nodes that share this machine: one processor is left to what else goes on, the
/// kernel's network and disk, syncs, flushes and compactions, and each node gets its part of the others.
///
/// Measured with two processors (64 requests under way, client on the same machine): one thread instead of two serves
/// 1.14 times the gets of one node, and 1.26 times the puts of three, with the same 99th percentile: a thread that finds
/// work by itself needs no waking.
pub fn spare_processors(nodes: usize) -> usize {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    (processors.saturating_sub(1) / nodes.max(1)).max(1)
}

impl EnvBackend for RealEnv {
    fn mono(&self) -> MonoTime {
        let nanos = u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX);
        MonoTime::from_nanos(nanos)
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real Env")]
    fn wall(&self) -> WallTime {
        // A clock before 1970 counts as 1970: timestamps are pushed forward by what was seen anyway.
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        WallTime::from_micros(u64::try_from(since_epoch.as_micros()).unwrap_or(u64::MAX))
    }

    fn sleep_until(&self, at: MonoTime) -> BoxFuture<'static, ()> {
        let instant = self.start + Duration::from_nanos(at.as_nanos());
        Box::pin(tokio::time::sleep_until(instant.into()))
    }

    fn random(&self, out: &mut [u8]) {
        if let Err(error) = getrandom::fill(out) {
            self.exit(&format!("the operating system gives no randomness: {error}"));
        }
    }

    fn spawn(&self, _name: &'static str, task: BoxFuture<'static, ()>) {
        self.runtime.spawn(task);
    }

    fn blocking(&self, job: Box<dyn FnOnce() + Send>) {
        self.runtime.spawn_blocking(job);
    }

    fn background(&self, job: Box<dyn FnOnce() + Send>) {
        self.background.run(job);
    }

    fn exit(&self, reason: &str) -> ! {
        tracing::error!(reason, "stopping at once");
        logging::flush();
        std::process::exit(EXIT_INTERNAL);
    }

    fn parallelism(&self) -> usize {
        self.runtime.metrics().num_workers()
    }

    fn processor_time(&self) -> Duration {
        let taken = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        taken.try_into().unwrap_or_default()
    }

    fn memory(&self) -> Memory {
        Memory::of_process()
    }

    fn open_files(&self) -> Option<usize> {
        atoll_platform::open_files()
    }

    fn processors(&self) -> usize {
        std::thread::available_parallelism().map_or(1, usize::from)
    }
}
