//! A simulated process: its tasks, its clock, its random number generator, and the work deferred while it is paused.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::Wake;

use atoll_node::runtime::env::BoxFuture;
use atoll_prng::Prng;
use parking_lot::Mutex;

use super::clock::Clock;

/// Identifies the simulated process of a node or a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId(pub usize);

/// One instance of a process, from its start to its exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The process.
    pub process: ProcessId,
    /// Identifies one run of the process, from start to exit.
    pub life: u64,
}

/// A process that exited or panicked.
#[derive(Clone, Debug)]
pub struct Death {
    /// The process instance; `None` for the simulator itself.
    pub owner: Option<Owner>,
    /// The exit reason or panic message.
    pub reason: String,
}

/// An event's callback.
pub(super) type Action = Box<dyn FnOnce() + Send>;

/// A scheduled action, which is dropped if its owner dies first.
pub(super) struct Event {
    pub(super) owner: Option<Owner>,
    pub(super) action: Action,
}

pub(super) struct Process {
    /// The number of the running instance; `None` while the process is down.
    pub(super) life: Option<u64>,
    pub(super) lives: u64,
    pub(super) clock: Clock,
    pub(super) prng: Prng,
    pub(super) is_paused: bool,
    pub(super) slowness: u32,
    pub(super) busy_until: u64,
    /// The maximum extra delay of a blocking disk call.
    pub(super) stall_nanos: u64,
    /// Disk calls hang until this time.
    pub(super) hung_until: u64,
    pub(super) tasks: BTreeMap<u64, Arc<Task>>,
    pub(super) parked_tasks: Vec<Arc<Task>>,
    pub(super) parked_events: Vec<Event>,
}

/// The queue of woken tasks.
pub(super) type Woken = Mutex<Vec<Arc<Task>>>;

/// A task, which is also its own waker.
pub(super) struct Task {
    pub(super) id: u64,
    pub(super) owner: Owner,
    pub(super) name: &'static str,
    pub(super) is_queued: AtomicBool,
    pub(super) woken: Weak<Woken>,
    /// `None` while the task is being polled, and after it has ended.
    pub(super) future: Mutex<Option<BoxFuture<'static, ()>>>,
}

impl Task {
    pub(super) fn enqueue(self: Arc<Self>) {
        if let Some(woken) = self.woken.upgrade() {
            woken.lock().push(self);
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::Relaxed) {
            self.enqueue();
        }
    }
}
