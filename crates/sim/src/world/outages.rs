//! Records outages of nodes and links for the availability checker.
//!
//! Planned faults are recorded when they start. Their effects, such as a node being down or refilling, are sampled.

use std::ops::Range;
use std::time::Duration;

use atoll_protocol::directory::ServingState;

use super::World;
use super::member::{Member, Stop};
use super::verdicts::LOOK;
use crate::history::{Affected, Outage};
use crate::plan::{Fault, FaultKind};

/// How long frames may still wait in the queue of a link whose bandwidth was limited.
const BACKLOG: Duration = Duration::from_secs(30);

/// How late a sample may be taken and still continue the outage of the previous one.
const SAMPLE_DELAY_MAX: Duration = Duration::from_millis(10);

impl World {
    /// Records the node or link outages caused by a fault that begins now.
    pub(super) fn note_fault(&self, Fault { kind, for_ms, .. }: &Fault) {
        let index = |node: &u16| self.nodes.get(usize::from(*node)).map(|member| member.own.0);
        let (affected, afterwards): (Vec<Affected>, Duration) = match kind {
            FaultKind::Cut { from, to } | FaultKind::Degrade { from, to, .. } => {
                let links = from.iter().flat_map(|a| {
                    to.iter().filter_map(move |b| Some(Affected::Link(index(a)?, index(b)?)))
                });
                let late = match kind {
                    FaultKind::Degrade { bytes_per_second: 1.., .. } => BACKLOG,
                    FaultKind::Degrade { jitter_ms, .. } => Duration::from_millis(*jitter_ms),
                    _ => Duration::ZERO,
                };
                (links.collect(), late)
            }
            FaultKind::DiskStall { node, stall_ms } => (
                index(node).map(Affected::Node).into_iter().collect(),
                Duration::from_millis(*stall_ms),
            ),
            FaultKind::Kill { .. }
            | FaultKind::KillAtDiskCall { .. }
            | FaultKind::ClockJump { .. }
            | FaultKind::Churn { .. } => return,
            _ => (
                kind.nodes().iter().filter_map(index).map(Affected::Node).collect(),
                Duration::ZERO,
            ),
        };
        self.note_fragile_links(kind, &affected);
        affected.into_iter().for_each(|affected| {
            self.note_outage(affected, Duration::from_millis(*for_ms) + afterwards)
        });
    }

    /// Records an outage for each node that is not serving now. It is assumed to last for `next`, the time until the next sample.
    pub(super) fn sample_outages(&self, next: Duration) {
        let is_serving = |member: &Member| {
            let serves = member.life.as_ref().is_some_and(|(_, node)| {
                node.replica().standing() == ServingState::Serving
                    && !node.replica().is_refusing()
                    && !node.is_removed()
                    && !node.is_clock_disputed()
            });
            serves && member.stop == Stop::No && !member.is_damaged() && member.damaged_files == 0
        };
        for member in self.nodes.iter().filter(|member| !is_serving(member)) {
            let is_dead = !member.is_up() && member.stop != Stop::UnderWay;
            self.note_outage(
                if is_dead { Affected::Dead(member.own.0) } else { Affected::Node(member.own.0) },
                next,
            );
        }
    }

    /// Records an outage for a node that distrusts its clock after a step, because that state may end before the next sample.
    pub(super) fn note_clock_doubt(&self, node: u16) {
        if let Some(member) = self.nodes.get(usize::from(node))
            && member.life.as_ref().is_some_and(|(_, node)| node.is_clock_disputed())
        {
            self.note_outage(Affected::Node(member.own.0), LOOK);
        }
    }

    /// Records that all nodes are overloaded during this part of the safety phase, which begins now.
    pub(crate) fn note_overload(&self, ms: &Range<u64>) {
        let [from, to] =
            [ms.start, ms.end].map(|ms| self.exec.now().after(Duration::from_millis(ms)));
        let outages =
            self.nodes.iter().map(|member| Outage { of: Affected::Node(member.own.0), from, to });
        self.recorder.state().history.outages.extend(outages);
    }

    /// Records an outage that starts now, or extends an ongoing outage.
    pub(super) fn note_outage(&self, of: Affected, lasting: Duration) {
        let (from, outages) = (self.exec.now(), &mut self.recorder.state().history.outages);
        let to = from.after(lasting);
        match outages
            .iter_mut()
            .rev()
            .find(|outage| outage.of == of && outage.from <= from)
            .filter(|outage| outage.to.after(SAMPLE_DELAY_MAX) >= from)
        {
            Some(outage) => outage.to = outage.to.max(to),
            None => outages.push(Outage { of, from, to }),
        }
    }
}
