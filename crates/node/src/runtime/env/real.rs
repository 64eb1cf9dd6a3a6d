//! The real environment: the machine's clocks and random source, tokio's tasks and threads.
//!
//! The only file of the node that reads a clock or draws randomness.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use atoll_protocol::time::{MonoTime, WallTime};

use super::{BoxFuture, Env, EnvBackend, Memory, Sizing};
use crate::runtime::logging;

/// Exit code of a process that stopped itself; the same as for any internal error.
const EXIT_INTERNAL: i32 = 1;

/// The environment of a real process. Must be used inside a tokio runtime.
pub struct RealEnv {
    /// The start time, on a clock that keeps running while the machine is suspended. Deadlines, ages and the cluster's time
    /// therefore see a suspension as an ordinary pause.
    start: Duration,
    runtime: tokio::runtime::Handle,
    background: BackgroundThreads,
}

/// A pool of low-priority threads, created on first use.
#[derive(Default)]
struct BackgroundThreads(OnceLock<tokio::runtime::Runtime>);

/// The nice value of the pool. Against a busy thread of normal priority, a pool thread gets about a tenth of a CPU.
const BACKGROUND_NICE: i32 = 10;

impl BackgroundThreads {
    fn run(&self, env: &RealEnv, job: Box<dyn FnOnce() + Send>) {
        let runtime = self.0.get_or_init(|| {
            let sizing = Sizing::new(env.parallelism(), env.memory().limit);
            let mut builder = tokio::runtime::Builder::new_current_thread();
            builder.thread_name("background").max_blocking_threads(sizing.background_threads());
            // If lowering the priority is not permitted, the threads keep normal priority.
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
    pub fn create() -> Env {
        Env::new(Arc::new(Self {
            start: atoll_platform::boot_time(),
            runtime: tokio::runtime::Handle::current(),
            background: BackgroundThreads::default(),
        }))
    }
}

/// Installs a hook that terminates the process when any thread or task panics, including those of libraries. A partly failed node
/// must not look healthy.
pub fn stop_at_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let thread = std::thread::current();
        let thread = thread.name().unwrap_or_default();
        tracing::error!(thread, %panic, "stopping at once");
        logging::flush();
        std::process::exit(EXIT_INTERNAL);
    }));
}

/// The number of request threads for each of `nodes` nodes on this machine. One CPU is reserved for kernel I/O, syncs, flushes
/// and compactions, and the rest are divided evenly.
///
/// On two CPUs (64 requests in flight, client on the same machine), one thread instead of two served 1.14 times the gets on one
/// node and 1.26 times the puts on three, at the same p99. A thread that stays busy needs no wakeups.
pub fn spare_processors(nodes: usize) -> usize {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    (processors.saturating_sub(1) / nodes.max(1)).max(1)
}

/// The number of request threads of the current runtime, for code that has no [`Env`]. It must not affect the order of events.
pub(crate) fn runtime_threads() -> usize {
    tokio::runtime::Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers())
}

impl EnvBackend for RealEnv {
    fn mono(&self) -> MonoTime {
        let elapsed = atoll_platform::boot_time().saturating_sub(self.start);
        let nanos = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX);
        MonoTime::from_nanos(nanos)
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real Env")]
    fn wall(&self) -> WallTime {
        // Clamp a clock before 1970 to the epoch. Write timestamps advance past those already seen in any case.
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        WallTime::from_micros(u64::try_from(since_epoch.as_micros()).unwrap_or(u64::MAX))
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real Env")]
    fn sleep_until(&self, at: MonoTime) -> BoxFuture<'static, ()> {
        // tokio's clock omits suspensions, so the offset between the two clocks is not constant.
        let mono = self.mono();
        let now = Instant::now();
        // Keep a past deadline in the past, or the timer would wait for tokio's next tick.
        let instant = now.checked_sub(mono.since(at)).unwrap_or(now) + at.since(mono);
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
        self.background.run(self, job);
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

    fn cpu_wait(&self) -> Option<Duration> {
        atoll_platform::cpu_wait()
    }

    fn open_files(&self) -> Option<usize> {
        atoll_platform::open_files()
    }

    fn processors(&self) -> usize {
        std::thread::available_parallelism().map_or(1, usize::from)
    }
}
