//! Starts, pauses, slows down and kills processes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_node::runtime::env::Env;
use atoll_prng::Prng;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::Features;

use super::clock::{Clock, ClockSetting, Suspension};
use super::env::SimEnv;
use super::process::{Death, Owner, Process, ProcessId};
use super::{Exec, State, unwind};

impl Exec {
    /// Adds a process that does not run yet.
    pub fn add_process(&self, clock: ClockSetting, prng: Prng) -> ProcessId {
        let mut state = self.shared.state.lock();
        let id = ProcessId(state.processes.len());
        state.processes.push(Process {
            life: None,
            lives: 0,
            clock: Clock::new(clock),
            prng,
            is_paused: false,
            slowness: 1,
            busy_until: 0,
            stall_nanos: 0,
            hung_until: 0,
            tasks: BTreeMap::new(),
            parked_tasks: Vec::new(),
            parked_events: Vec::new(),
        });
        id
    }

    /// The number of processes created so far.
    pub fn processes(&self) -> usize {
        self.shared.state.lock().processes.len()
    }

    /// Starts a new instance of a stopped process, and returns its environment.
    ///
    /// # Panics
    /// If it is running.
    pub fn start_process(&self, id: ProcessId) -> (Owner, Env) {
        self.start_process_with(id, Features::OWN, None)
    }

    /// Like `start_process`, for a node that supports only `features`, and may have an unusual number of `cores`.
    pub(crate) fn start_process_with(
        &self,
        id: ProcessId,
        features: Features,
        cores: Option<u8>,
    ) -> (Owner, Env) {
        let mut state = self.shared.state.lock();
        let now = state.now;
        let process = state.processes.get_mut(id.0);
        let Some(process) = process.filter(|process| process.life.is_none()) else {
            panic!("{id:?} does not exist or is running already");
        };
        process.lives += 1;
        process.life = Some(process.lives);
        process.clock.boot(now);
        process.busy_until = 0;
        let owner = Owner { process: id, life: process.lives };
        drop(state);
        (owner, Env::new(Arc::new(SimEnv::new(self.clone(), owner, features, cores))))
    }

    /// Kills a process, dropping its tasks and pending waits.
    pub fn kill(&self, id: ProcessId) {
        let mut state = self.shared.state.lock();
        let Some(process) = state.processes.get_mut(id.0) else { return };
        process.life = None;
        process.is_paused = false;
        process.parked_tasks.clear();
        let parked = std::mem::take(&mut process.parked_events);
        let tasks = std::mem::take(&mut process.tasks);
        drop(state);
        // Destructors run simulated code, so no lock may be held. Ignore their panics: the process is already dead.
        for task in tasks.into_values() {
            let future = task.future.lock().take();
            let _ = unwind::catch(move || drop(future));
        }
        let _ = unwind::catch(move || drop(parked));
    }

    /// Whether this instance of the process is still running.
    pub fn is_alive(&self, owner: Owner) -> bool {
        self.shared.state.lock().is_alive(owner)
    }

    /// Stops a process from running: SIGSTOP.
    pub fn pause(&self, id: ProcessId) {
        if let Some(process) = self.shared.state.lock().processes.get_mut(id.0) {
            process.is_paused = true;
        }
    }

    /// Suspends the machine of a process until [`resume`](Self::resume).
    pub(crate) fn suspend(&self, id: ProcessId, suspension: Suspension) {
        let state = &mut *self.shared.state.lock();
        if let Some(process) = state.processes.get_mut(id.0) {
            process.is_paused = true;
            process.clock.suspend(suspension, state.now);
        }
    }

    /// Whether the clocks of a process stand still.
    pub(crate) fn is_frozen(&self, id: ProcessId) -> bool {
        let state = self.shared.state.lock();
        state.processes.get(id.0).is_some_and(|process| process.clock.frozen_at().is_some())
    }

    /// Resumes a paused process, like SIGCONT.
    pub fn resume(&self, id: ProcessId) {
        let mut state = self.shared.state.lock();
        let state = &mut *state;
        let Some(process) = state.processes.get_mut(id.0) else { return };
        process.is_paused = false;
        process.clock.resume(state.now);
        let tasks = std::mem::take(&mut process.parked_tasks);
        let events = std::mem::take(&mut process.parked_events);
        state.ready.extend(tasks);
        let now = state.now;
        for event in events {
            state.schedule(now, event);
        }
    }

    /// Whether a process is paused.
    pub fn is_paused(&self, id: ProcessId) -> bool {
        let state = self.shared.state.lock();
        state.processes.get(id.0).is_some_and(|process| process.is_paused)
    }

    /// Slows every poll of a process by `factor`.
    pub fn set_slowness(&self, id: ProcessId, factor: u32) {
        if let Some(process) = self.shared.state.lock().processes.get_mut(id.0) {
            process.slowness = factor;
        }
    }

    /// Adds a random delay of up to `longest` to each blocking disk call of a process.
    pub fn set_stall(&self, id: ProcessId, longest: Duration) {
        if let Some(process) = self.shared.state.lock().processes.get_mut(id.0) {
            process.stall_nanos = u64::try_from(longest.as_nanos()).unwrap_or(u64::MAX);
        }
    }

    /// Stalls all blocking disk calls of a process for `lasting`.
    pub(crate) fn hang_disk(&self, id: ProcessId, lasting: Duration) {
        let until = self.now().after(lasting).as_nanos();
        if let Some(process) = self.shared.state.lock().processes.get_mut(id.0) {
            process.hung_until = until;
        }
    }

    /// Moves a process's wall clock.
    pub fn jump_clock(&self, id: ProcessId, by_ms: i64) {
        if let Some(process) = self.shared.state.lock().processes.get_mut(id.0) {
            process.clock.jump(by_ms);
        }
    }

    /// A process's wall clock.
    pub fn wall(&self, id: ProcessId) -> WallTime {
        let state = self.shared.state.lock();
        state.wall(id)
    }

    /// Returns the process exits and panics since the last call, in order.
    pub fn take_deaths(&self) -> Vec<Death> {
        std::mem::take(&mut self.shared.state.lock().deaths)
    }
}

impl State {
    pub(super) fn suspended_nanos(&self, id: ProcessId) -> u64 {
        self.processes.get(id.0).map_or(0, |process| process.clock.suspended_nanos)
    }

    pub(super) fn wall(&self, id: ProcessId) -> WallTime {
        let clock = self.processes.get(id.0).map(|process| &process.clock);
        clock.map_or(WallTime::from_micros(0), |clock| clock.wall(self.now))
    }
}
