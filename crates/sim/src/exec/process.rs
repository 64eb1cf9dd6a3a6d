//! What a process is: its clock, its random numbers, and what waits for it while it stands still.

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
    /// Its last words.
    pub reason: String,
}

/// What is carried out at an instant.
pub(super) type Action = Box<dyn FnOnce() + Send>;

/// What happens at an instant, unless its owner has died by then.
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
    /// Extra time of calls that wait for the disk, at most.
    pub(super) stall_nanos: u64,
    /// Until when no such call returns.
    pub(super) hung_until: u64,
    pub(super) parked_tasks: Vec<u64>,
    pub(super) parked_events: Vec<Event>,
}
