//! Faults that strike while partitions have old and new owners, a period too short for the plan's faults to hit by chance.
//!
//! Whenever partitions become joint, one of the plan's faults is injected again. The same happens during the first bulk
//! transfers.

use std::time::Duration;

use atoll_protocol::ids::Epoch;

use super::{Command, World};
use crate::plan::FaultKind;

/// The interval between checks for partitions that have entered the joint phase of a move. It equals the minimum time that a
/// partition stays joint before its old owners are told to stop serving it under the old topology.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl World {
    /// Schedules the next check.
    pub(super) fn watch_moves(&self) {
        self.later(CHECK_INTERVAL, Command::CheckMoves);
    }

    /// Repeats one of the plan's faults if a move has entered its joint phase, or enough bulk transfers were sent, since the last
    /// check.
    pub(super) fn strike_moves(&mut self) {
        self.watch_moves();
        let topologies = self.topologies();
        let newest = topologies.iter().max_by_key(|topology| topology.epoch());
        let transfers =
            self.recorder.state().situations.get("bulk transfer sent").copied().unwrap_or(0);
        if transfers >= self.strike_at_transfers
            && newest.is_some_and(|topology| topology.moves().len() > 0)
        {
            self.strike_at_transfers = transfers * 8;
            self.strike(transfers, "fault during a bulk transfer");
        }
        let joint =
            newest.and_then(|topology| topology.moves().filter_map(|(_, of)| of.joint()).max());
        let Some(Epoch(since)) = joint.filter(|since| *since > self.struck) else { return };
        self.struck = Epoch(since);
        self.strike(since, "fault while owners change");
    }

    fn strike(&mut self, salt: u64, situation: &str) {
        let faults = self.plan.faults.iter().enumerate();
        let fitting = faults.filter(|(_, fault)| may_strike(&fault.kind)).map(|(number, _)| number);
        let fitting: Vec<usize> = fitting.collect();
        let chance = usize::try_from(self.plan.seed.wrapping_add(salt)).unwrap_or(0);
        if let Some(&number) = chance.checked_rem(fitting.len()).and_then(|at| fitting.get(at)) {
            self.recorder.reach(situation);
            self.begin(number);
        }
    }
}

/// Whether a fault may be repeated, which requires that it loses no data.
fn may_strike(kind: &FaultKind) -> bool {
    matches!(
        kind,
        FaultKind::Kill { .. }
            | FaultKind::Pause { .. }
            | FaultKind::Slow { .. }
            | FaultKind::Cut { .. }
            | FaultKind::Degrade { .. }
            | FaultKind::DiskStall { .. }
            | FaultKind::DiskHang { .. }
    )
}
