//! Checks the behaviour that applications see while one node is unhealthy.
//!
//! I39: a request may fail only if it is in flight when a fault begins, or starts within [`DETECTION`] after that. A clean stop,
//! a wrong clock and the end of a fault excuse nothing.

use std::ops::Range;
use std::time::Duration;

use crate::plan::{Fault, FaultKind};

/// An application's request fails only if it overlaps the first 2 s of a sudden fault. A hot
/// counter in three datacenters has no failure, and returns to its local proposer when one
/// datacenter is left.
pub(crate) const AVAILABLE: &str = "I39 one sick node fails no request";
/// Values and locks with a TTL of an hour are still there.
pub(crate) const UNEXPIRED: &str = "I40 one wrong clock expires nothing early";
/// A value with a TTL of 4 s can be read back: from 1 s after a clock step, 6 s after a freeze, and
/// immediately after a suspension.
pub(crate) const LIVES: &str = "I51 a new value lives for its TTL";
/// No addition of an application to a serial counter counts twice, although the SDK fails over.
pub(crate) const COUNTED_ONCE: &str = "I25 a change takes effect at most once";

/// The documented time until requests are routed around an unhealthy node.
const DETECTION: Duration = Duration::from_secs(2);

/// The documented time until all nodes adopt the new time after a majority of the clocks has stepped.
const CATCH_UP: Duration = Duration::from_secs(1);

/// How long before (`start`) and after (`end`) its fault a node counts as unhealthy. The margin allows for a restart, an idle
/// timeout and a reconnection.
const MARGIN: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(6);

/// Whether a request is allowed to fail. `during` is the time in which it ran, measured from the start of the safety phase.
pub(crate) fn may_fail(faults: &[Fault], during: &Range<Duration>) -> bool {
    faults.iter().any(|fault| {
        let at = Duration::from_millis(fault.at_ms);
        let is_sudden = !matches!(
            fault.kind,
            FaultKind::Stop { .. }
                | FaultKind::ClockJump { .. }
                | FaultKind::Degrade { loss_per_mille: 0, .. }
        );
        is_sudden && at <= during.end && during.start <= at + DETECTION
    })
}

/// Whether some node has to catch up with the cluster's time: a machine is suspended, or several clocks step.
pub(crate) fn changes_time(faults: &[Fault]) -> bool {
    let mut first = None;
    faults.iter().any(|fault| match fault.kind {
        FaultKind::Suspend { .. } => true,
        FaultKind::ClockJump { node, .. } => *first.get_or_insert(node) != node,
        _ => false,
    })
}

/// Whether all nodes must agree on the time `during` this part of the safety phase (I51). They may disagree only shortly after a
/// clock jump, and during or shortly after a suspension that freezes a node's clocks.
pub(crate) fn is_time_settled(faults: &[Fault], during: &Range<Duration>) -> bool {
    faults.iter().all(|fault| {
        let at = Duration::from_millis(fault.at_ms);
        let lasting = match fault.kind {
            FaultKind::ClockJump { .. } => CATCH_UP,
            FaultKind::Suspend { frozen: true, .. } => {
                Duration::from_millis(fault.for_ms) + MARGIN.end
            }
            _ => return true,
        };
        during.end < at || at + lasting < during.start
    })
}

/// Whether a load balancer would send a client to `node` at `now`. A node with a wrong clock or a full disk still gets clients.
pub(crate) fn is_healthy(faults: &[Fault], node: u16, now: Duration) -> bool {
    !faults.iter().any(|fault| {
        let is_struck = match &fault.kind {
            FaultKind::ClockJump { .. }
            | FaultKind::DiskFull { .. }
            | FaultKind::Degrade { .. } => false,
            FaultKind::Cut { from, .. } => *from == [node],
            kind => kind.nodes() == [node],
        };
        let at = Duration::from_millis(fault.at_ms);
        is_struck
            && at <= now + MARGIN.start
            && now <= at + Duration::from_millis(fault.for_ms) + MARGIN.end
    })
}
