//! Divides a run into measured phases, and reports its progress.

use std::time::Duration;

use atoll_protocol::time::MonoTime;

use super::measurement::{Measurement, Phase};
use crate::exec::{ProcessId, cpu_time};
use crate::run::visitor::PATIENCE;
use crate::world::World;

/// The virtual time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Observer<'a> {
    pub(super) measurement: Measurement,
    progress: &'a mut dyn FnMut(&str),
    /// The node whose CPU time is measured.
    profiled: ProcessId,
    phase: &'static str,
    began: MonoTime,
    cpu_before: Duration,
}

impl<'a> Observer<'a> {
    /// Creates an observer. `nodes` is the number of real nodes.
    pub(super) fn new(
        nodes: usize,
        profiled: ProcessId,
        progress: &'a mut dyn FnMut(&str),
    ) -> Self {
        Self {
            measurement: Measurement { nodes, phases: Vec::new() },
            progress,
            profiled,
            phase: "",
            began: MonoTime::ZERO,
            cpu_before: cpu_time(),
        }
    }

    pub(super) fn begin(&mut self, world: &World, phase: &'static str) {
        (self.phase, self.began) = (phase, world.exec.now());
        world.recorder.restart_meter();
        world.exec.restart_profile(self.profiled);
    }

    /// Runs until `is_done`. On a timeout, records a violation and returns `None`.
    pub(super) fn wait(
        &mut self,
        world: &mut World,
        goal: &str,
        is_done: impl Fn(&World) -> bool,
    ) -> Option<()> {
        let end = world.exec.now().after(PATIENCE);
        while !world.run_until(world.exec.now().after(PROGRESS_INTERVAL), &is_done) {
            self.report(world, &format!("waiting until {goal}"));
            if world.exec.now() >= end {
                let detail = format!("{}: timed out waiting until {goal}", self.phase);
                world.recorder.find("I13 liveness", detail);
                self.end(world, Duration::ZERO);
                return None;
            }
        }
        Some(())
    }

    /// Ends the phase once it has lasted for `span`. Equal spans make clusters of different sizes comparable.
    pub(super) fn end(&mut self, world: &mut World, span: Duration) {
        let end = self.began.after(span);
        while world.exec.now() < end {
            world.run_until(end.min(world.exec.now().after(PROGRESS_INTERVAL)), |_| false);
            self.report(world, "running");
        }
        self.measurement.phases.push(Phase {
            name: self.phase,
            span: world.exec.now().since(self.began),
            nodes: world.topologies().len().max(self.measurement.nodes),
            traffic: world.recorder.restart_meter(),
            profile: world.exec.restart_profile(self.profiled),
        });
    }

    pub(super) fn report(&mut self, world: &World, state: &str) {
        let now = world.exec.now().since(MonoTime::ZERO);
        let cpu = cpu_time().saturating_sub(self.cpu_before);
        let epoch = world.topologies().iter().map(|topology| topology.epoch().0).max().unwrap_or(0);
        let (phase, found) = (self.phase, world.recorder.state().history.findings.len());
        (self.progress)(&format!(
            "{now:.1?} simulated, {cpu:.1?} CPU, epoch {epoch}, {found} violations; {phase}: {state}"
        ));
    }
}
