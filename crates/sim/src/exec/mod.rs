//! The executor: one thread, virtual time, tasks picked at random.
//!
//! 1. A task that was woken is ready; [`Exec::step`] polls one ready task, chosen at random, never in order.
//! 2. When nothing is ready, time jumps to the next event (a timer, a job, a delivery) and that event is carried out.
//! 3. Every task, timer and job belongs to one *life* of a process, from a start to its exit ([`Owner`]). They are dropped when
//!    the process dies, and deferred while it is paused.
//!
//! Invariants
//! - Nothing here depends on anything but the seed and the order of calls.
//! - Time moves with every step, so that no two steps share an instant.
//! - A dead life is never polled again, and nothing that it does while it is being dropped reaches another process.
//! - No lock is held while foreign code runs (polls, events, drops).
//!
//! Source: FoundationDB's simulator (Zhou et al., SIGMOD 2021) for the idea; the random pick follows
//! Burckhardt et al., "A Randomized Scheduler with Probabilistic Guarantees of Finding Bugs", ASPLOS 2010.

mod lives;
mod env;
mod sleep;
mod process;
mod profile;
mod clock;
mod trace;
mod unwind;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use atoll_node::runtime::env::{BoxFuture, Thresholds};
use atoll_prng::Prng;
use atoll_protocol::record::Lock;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

pub use clock::ClockSetting;
pub(crate) use clock::Suspension;
pub use process::{Death, Owner, ProcessId};
pub(crate) use profile::{Profile, cpu_time};
pub use trace::{Notes, Trace};

use process::{Action, Event, Process, Task, Woken};

/// The virtual time that each poll of a task takes.
const POLL_COST_NANOS: u64 = 2_000;

/// The executor. Cheap to clone.
#[derive(Clone)]
pub struct Exec {
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<State>,
    /// Tasks woken since the last step. Locked separately, because wakers can be called from anywhere.
    woken: Arc<Woken>,
    notes: Notes,
}

struct State {
    now: u64,
    next: u64,
    pick: Prng,
    poll_nanos: u64,
    /// The duration of each group commit, if disks are the bottleneck.
    commit_time: Option<Duration>,
    /// The thresholds of all nodes.
    thresholds: Thresholds,
    /// The locks that transactions have sent, with their keys.
    locks: BTreeSet<(Lock, Vec<u8>)>,
    has_future_lock: bool,
    /// The name of the task that was polled last.
    polling: &'static str,
    /// The process whose CPU time is measured.
    profile: Option<(ProcessId, Profile)>,
    ready: Vec<Arc<Task>>,
    events: BTreeMap<(u64, u64), Event>,
    processes: Vec<Process>,
    deaths: Vec<Death>,
}

/// The work chosen for a step.
enum Work {
    Poll(Arc<Task>),
    Act {
        owner: Option<Owner>,
        action: Action,
    },
    /// The chosen item was deferred; choose again.
    Again,
    Nothing,
}

impl Exec {
    /// Whether a transaction has sent a lock whose term was far ahead of its driver's clock.
    pub(crate) fn has_future_lock(&self) -> bool {
        self.shared.state.lock().has_future_lock
    }

    /// An executor without processes at time zero.
    pub fn new(seed: u64, trace: Trace) -> Self {
        unwind::install_hook();
        let state = State {
            now: 0,
            next: 0,
            pick: Prng::stream(seed, "sched"),
            poll_nanos: POLL_COST_NANOS,
            commit_time: None,
            locks: BTreeSet::new(),
            has_future_lock: false,
            thresholds: Thresholds::DEFAULT,
            polling: "",
            profile: None,
            ready: Vec::new(),
            events: BTreeMap::new(),
            processes: Vec::new(),
            deaths: Vec::new(),
        };
        let woken = Arc::default();
        Self {
            shared: Arc::new(Shared { state: Mutex::new(state), woken, notes: Notes::new(trace) }),
        }
    }

    /// Divides the virtual time of each poll by `cores`, to model that many CPUs. Hundreds of nodes would saturate a single one.
    pub(crate) fn set_cores(&self, cores: u16) {
        self.shared.state.lock().poll_nanos = POLL_COST_NANOS.div_ceil(cores.into());
    }

    /// Makes each group commit take `time` longer. Nodes that start from now on have one stripe, so a commit holds one batch.
    pub(crate) fn set_commit_time(&self, time: Duration) {
        self.shared.state.lock().commit_time = Some(time);
    }

    /// Sets the thresholds of all nodes. Call it before any starts.
    pub(crate) fn set_thresholds(&self, thresholds: Thresholds) {
        self.shared.state.lock().thresholds = thresholds;
    }

    /// Measures the real CPU time of `process` from now on, and returns what was measured until now. The schedule is not affected.
    pub(crate) fn restart_profile(&self, process: ProcessId) -> Profile {
        let before = self.shared.state.lock().profile.replace((process, Profile::default()));
        before.map(|(_, profile)| profile).unwrap_or_default()
    }

    /// The global simulated time.
    pub fn now(&self) -> MonoTime {
        MonoTime::from_nanos(self.shared.state.lock().now)
    }

    /// The event trace.
    pub fn notes(&self) -> &Notes {
        &self.shared.notes
    }

    /// Runs `action` after `delay`, unless `owner` has exited. Deferred while `owner` is paused.
    pub fn after(
        &self,
        delay: Duration,
        owner: Option<Owner>,
        action: impl FnOnce() + Send + 'static,
    ) {
        let delay = u64::try_from(delay.as_nanos()).unwrap_or(u64::MAX);
        let mut state = self.shared.state.lock();
        let at = state.now.saturating_add(delay);
        state.schedule(at, Event { owner, action: Box::new(action) });
    }

    /// Spawns `future` as a task of `owner`, or drops it if `owner` has exited.
    pub fn spawn(&self, owner: Owner, name: &'static str, future: BoxFuture<'static, ()>) {
        let mut state = self.shared.state.lock();
        if !state.is_alive(owner) {
            drop(state);
            drop(future);
            return;
        }
        let id = state.number();
        let task = Arc::new(Task {
            id,
            owner,
            name,
            is_queued: AtomicBool::new(true),
            woken: Arc::downgrade(&self.shared.woken),
            future: Mutex::new(Some(future)),
        });
        if let Some(process) = state.processes.get_mut(owner.process.0) {
            process.tasks.insert(id, task.clone());
        }
        state.ready.push(task);
    }

    /// Polls one task or runs one event. Returns false if neither remains.
    pub fn step(&self) -> bool {
        let mut state = self.shared.state.lock();
        let work = self.choose(&mut state);
        let measured = state.profile.as_ref().and_then(|(process, _)| work.name_in(*process));
        drop(state);
        let measured = measured.map(|name| (name, cpu_time()));
        if self.shared.notes.is_printed() {
            self.shared.notes.set_now(self.now().as_nanos());
        }
        match work {
            Work::Poll(task) => self.poll(&task),
            Work::Act { owner, action } => {
                if let Err(panic) = unwind::catch(action) {
                    self.settle(owner, Some(panic));
                }
            }
            Work::Again => {}
            Work::Nothing => return false,
        }
        if let Some((name, began)) = measured
            && let Some((_, profile)) = &mut self.shared.state.lock().profile
        {
            profile.add(name, cpu_time().saturating_sub(began));
        }
        true
    }

    /// Runs `code` on behalf of `owner`.
    ///
    /// # Errors
    /// The exit reason or panic message, if it does not return.
    pub fn run_as<T>(&self, owner: Owner, code: impl FnOnce() -> T) -> Result<T, String> {
        debug_assert!(self.is_alive(owner), "the dead do nothing");
        unwind::catch(code).map_err(|panic| match panic {
            unwind::Panic::Exit(reason) => reason,
            unwind::Panic::Message(text) => format!("panicked: {text}"),
        })
    }

    /// Drops the resources of a dead process.
    ///
    /// # Errors
    /// What its destructors panicked with.
    pub fn drop_remains<T>(&self, remains: T) -> Result<(), String> {
        unwind::catch(move || drop(remains)).map_err(|panic| match panic {
            unwind::Panic::Exit(reason) => reason,
            unwind::Panic::Message(text) => text,
        })
    }

    /// Counts the unfinished tasks of a process, by task name.
    pub fn tasks_of(&self, process: ProcessId) -> BTreeMap<&'static str, usize> {
        let state = self.shared.state.lock();
        let mut names = BTreeMap::new();
        for task in
            state.processes.get(process.0).into_iter().flat_map(|process| process.tasks.values())
        {
            *names.entry(task.name).or_default() += 1;
        }
        names
    }

    fn choose(&self, state: &mut State) -> Work {
        state.ready.append(&mut self.shared.woken.lock());
        if state.ready.is_empty() {
            return state.next_event();
        }
        let picked = state.pick.index(state.ready.len());
        let task = state.ready.swap_remove(picked);
        if task.future.lock().is_none() {
            return Work::Again;
        }
        let owner = task.owner;
        let Some(process) = state.processes.get_mut(owner.process.0) else {
            return Work::Again;
        };
        if process.is_paused {
            process.parked_tasks.push(task);
            return Work::Again;
        }
        if process.busy_until > state.now {
            let at = process.busy_until;
            let again = move || task.enqueue();
            state.schedule(at, Event { owner: Some(owner), action: Box::new(again) });
            return Work::Again;
        }
        let cost = POLL_COST_NANOS * u64::from(process.slowness.max(1));
        process.busy_until = state.now + cost - POLL_COST_NANOS;
        state.now += state.poll_nanos;
        state.polling = task.name;
        task.is_queued.store(false, Ordering::Relaxed);
        Work::Poll(task)
    }

    fn poll(&self, task: &Arc<Task>) {
        let Some(mut future) = task.future.lock().take() else { return };
        self.shared.notes.count(task.id);
        let waker = Waker::from(task.clone());
        let polled = unwind::catch(|| future.as_mut().poll(&mut Context::from_waker(&waker)));
        let mut state = self.shared.state.lock();
        if matches!(polled, Ok(Poll::Pending)) && state.is_alive(task.owner) {
            *task.future.lock() = Some(future);
            return;
        }
        if let Some(process) = state.processes.get_mut(task.owner.process.0) {
            process.tasks.remove(&task.id);
        }
        self.settle_locked(&mut state, Some(task.owner), polled.err());
        drop(state);
        drop(future);
    }

    fn settle(&self, owner: Option<Owner>, panic: Option<unwind::Panic>) {
        self.settle_locked(&mut self.shared.state.lock(), owner, panic);
    }

    /// Records an exit or panic of `owner` as a `Death` for the world to collect.
    fn settle_locked(&self, state: &mut State, owner: Option<Owner>, panic: Option<unwind::Panic>) {
        let Some(owner) = owner else {
            if let Some(unwind::Panic::Message(text)) = panic {
                state
                    .deaths
                    .push(Death { owner: None, reason: format!("the simulator panicked: {text}") });
            }
            return;
        };
        let reason = match panic {
            Some(unwind::Panic::Message(text)) => Some(format!("panicked: {text}")),
            Some(unwind::Panic::Exit(reason)) => Some(reason),
            None => None,
        };
        if let Some(reason) = reason
            && state.is_alive(owner)
        {
            self.shared
                .notes
                .note("death", [owner.process.0 as u64, owner.life, 0, 0], || reason.clone());
            state.deaths.push(Death { owner: Some(owner), reason });
        }
    }
}

impl Work {
    /// The name of this work in the CPU profile of `process`; `None` if the work belongs to another process.
    fn name_in(&self, process: ProcessId) -> Option<&'static str> {
        match self {
            Self::Poll(task) if task.owner.process == process => Some(task.name),
            Self::Act { owner: Some(owner), .. } if owner.process == process => {
                Some(profile::EVENTS)
            }
            _ => None,
        }
    }
}

impl State {
    fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn schedule(&mut self, at: u64, event: Event) {
        let number = self.number();
        self.events.insert((at.max(self.now), number), event);
    }

    fn is_alive(&self, owner: Owner) -> bool {
        self.processes.get(owner.process.0).is_some_and(|process| process.life == Some(owner.life))
    }

    fn next_event(&mut self) -> Work {
        let Some(((at, _), event)) = self.events.pop_first() else {
            return Work::Nothing;
        };
        self.now = self.now.max(at) + 1;
        let Some(owner) = event.owner else {
            return Work::Act { owner: None, action: event.action };
        };
        if !self.is_alive(owner) {
            // The owner is dead, so only drop the action. Leave that to the caller, which first releases the lock.
            return Work::Act { owner: None, action: Box::new(move || drop(event.action)) };
        }
        match self.processes.get_mut(owner.process.0) {
            Some(process) if process.is_paused => {
                process.parked_events.push(event);
                Work::Again
            }
            _ => Work::Act { owner: Some(owner), action: event.action },
        }
    }
}

#[cfg(test)]
mod tests;
