//! A simulated process: its clock, its random number generator, and the work deferred while it is paused.

use atoll_prng::Prng;

use super::clock::Clock;

/// A process: a node's or a client's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId(pub usize);

/// One life of a process, from a start to a death.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The process.
    pub process: ProcessId,
    /// Which of its lives.
    pub life: u64,
}

/// A process that ended itself, or panicked.
#[derive(Clone, Debug)]
pub struct Death {
    /// Which life; `None` if it was the simulator itself.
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
    /// `None` while it is not running.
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
    pub(super) parked_tasks: Vec<u64>,
    pub(super) parked_events: Vec<Event>,
}
