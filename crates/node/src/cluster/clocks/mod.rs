//! Tracks the peers' clocks, and raises a health condition for each clock that differs from the majority.
//!
//! `comparison.rs` takes the readings, and publishes the time that follows from them.

mod comparison;

use std::time::Duration;

use atoll_protocol::clocks::{ClockAnchor, agree, agreed, base};
use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::units::format_span;
use parking_lot::{Mutex, MutexGuard};

use crate::runtime::env::Env;
use crate::telemetry::conditions::Conditions;

pub(crate) use comparison::ClockComparison;

/// The peers' wall clocks, as offsets (*bases*) from this process's monotonic clock.
#[derive(Debug)]
pub struct Clocks {
    anchor: Mutex<ClockAnchor>,
    /// The members that have answered since the start. Never locked while `anchor` is.
    names: Mutex<VecMap<NodeIndex, Name>>,
}

impl Default for Clocks {
    fn default() -> Self {
        Self::new(0)
    }
}

impl Clocks {
    /// Starts by trusting the local clock. `machine` is the offset of the machine's wall clock from the monotonic clock.
    pub(crate) fn new(machine: i64) -> Self {
        Self { anchor: Mutex::new(ClockAnchor::new(machine)), names: Mutex::default() }
    }

    fn anchor(&self) -> MutexGuard<'_, ClockAnchor> {
        self.anchor.lock()
    }

    /// Records the wall-clock time that a peer has just reported.
    pub fn note(&self, env: &Env, (node, name): (NodeIndex, &Name), wall: WallTime) {
        self.note_reply(env, node, name, wall, env.mono());
    }

    /// Records the time in the reply to a request that was sent at `asked`.
    fn note_reply(&self, env: &Env, node: NodeIndex, name: &Name, wall: WallTime, asked: MonoTime) {
        let mut anchor = self.anchor();
        let now = env.mono();
        anchor.on_reading(node, wall, asked, now);
        if anchor.has_news(now) {
            env.request_clock_check();
        }
        drop(anchor);
        self.names.lock().insert(node, name.clone());
    }

    /// Whether any member has answered since the start.
    fn has_heard_a_peer(&self) -> bool {
        !self.names.lock().is_empty()
    }

    /// How far this machine's clock is from that of most nodes, in seconds; negative if it is behind.
    #[expect(
        clippy::cast_precision_loss,
        reason = "a difference in microseconds is far below 2^53"
    )]
    pub fn difference(&self, env: &Env) -> Option<f64> {
        let own = base(env.machine_wall(), env.mono());
        let bases: Vec<i64> =
            self.anchor().precise_readings().map(|(_, base)| base).chain([own]).collect();
        agreed(&bases).map(|agreed| own.saturating_sub(agreed) as f64 / 1e6)
    }

    /// Forgets the clocks of nodes that have left the cluster.
    fn retain(&self, conditions: &Conditions, is_member: impl Fn(NodeIndex) -> bool) {
        for (node, name) in self.names.lock().extract_if(|node, _| !is_member(*node)) {
            self.anchor().forget(node);
            conditions.clear(ConditionKind::ClockWrong, name.as_str());
        }
    }

    /// Raises a health condition for each clock that differs from the majority, and clears it for the others.
    pub fn look(&self, env: &Env, conditions: &Conditions) {
        let others: VecMap<NodeIndex, i64> = self.anchor().precise_readings().collect();
        let names = self.names.lock().clone();
        let own = base(env.machine_wall(), env.mono());
        let mut bases: Vec<i64> = others.values().copied().collect();
        bases.push(own);
        let agreed = agreed(&bases);

        // Without a majority, as with two clocks, compare against the local clock.
        let right = agreed.unwrap_or(own);
        for (node, name) in &names {
            let Some(base) = others.get(node).filter(|base| !agree(**base, right)) else {
                conditions.clear(ConditionKind::ClockWrong, name.as_str());
                continue;
            };
            let other = if agreed.is_some() { "that of most nodes" } else { "this node's" };
            let detail = format!(
                "the clock of {name} is {} {other}; check its time synchronisation",
                distance(*base, right)
            );
            conditions.raise(ConditionKind::ClockWrong, name.as_str(), detail);
        }
        if agree(own, right) {
            conditions.clear(ConditionKind::ClockWrong, "");
        } else {
            let detail = format!(
                "this machine's clock is {} that of most nodes; the node goes by theirs. Check its time synchronisation",
                distance(own, right)
            );
            conditions.raise(ConditionKind::ClockWrong, "", detail);
        }
    }
}

/// Formats the offset of `clock` from `right` for a message.
fn distance(clock: i64, right: i64) -> String {
    let apart = Duration::from_secs(clock.abs_diff(right) / 1_000_000);
    let side = if clock > right { "ahead of" } else { "behind" };
    format!("{} {side}", format_span(apart))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::env::RealEnv;

    #[tokio::test]
    async fn one_wrong_clock_is_reported_by_all() {
        let days = Duration::from_secs(2 * 86_400);
        let name = |text| Name::new(text).unwrap();
        let env = RealEnv::create();
        let conditions = Conditions::new(env.clone());
        let details = |conditions: &Conditions| -> Vec<String> {
            conditions.list().into_iter().map(|one| one.detail).collect()
        };
        // The view of a node with a correct clock.
        let clocks = Clocks::default();
        clocks.note(&env, (NodeIndex(1), &name("eu-2")), env.machine_wall());
        clocks.note(&env, (NodeIndex(2), &name("eu-3")), env.machine_wall().after(days));
        clocks.look(&env, &conditions);
        let [told] = &details(&conditions)[..] else { panic!("{:?}", details(&conditions)) };
        assert!(told.starts_with("the clock of eu-3 is") && told.contains("ahead"), "{told}");
        clocks.note(&env, (NodeIndex(2), &name("eu-3")), env.machine_wall());
        clocks.look(&env, &conditions);
        assert!(details(&conditions).is_empty());

        // The view of the node with the wrong clock, which is two days behind.
        clocks.note(&env, (NodeIndex(1), &name("eu-2")), env.machine_wall().after(days));
        clocks.note(&env, (NodeIndex(2), &name("eu-3")), env.machine_wall().after(days));
        clocks.look(&env, &conditions);
        let [told] = &details(&conditions)[..] else { panic!("{:?}", details(&conditions)) };
        assert!(told.starts_with("this machine's clock is") && told.contains("behind"), "{told}");
    }
}
