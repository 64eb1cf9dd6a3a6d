//! Marks a suspect down once there are enough observers, unless it refutes the suspicion first.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Pool;
use foca::{State, Timer};

use super::super::member::Member;
use super::super::silence::observers_needed;
use super::super::swim::MemberState;
use super::{Detector, Effect};
use crate::mutants::{Mutant, seeded_bug};

impl Detector {
    /// Marks down the suspects that enough observers report as silent, and drops refuted suspicions.
    pub(super) fn try_held(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        for ((pool, node), timer) in std::mem::take(&mut self.held) {
            if self.suspect(pool, &timer).is_none() {
                continue;
            }
            let observers = self.silence.observers(node).len();
            let is_enough = observers >= observers_needed(self.others().count() + 1);
            if is_enough || seeded_bug(Mutant::OneObserverMarksDown) {
                self.with_pool(now, pool, effects, |swim, out| swim.fire(timer, out));
            } else {
                self.held.insert((pool, node), timer);
            }
        }
    }

    /// Notifies every suspect directly. Gossip stops after a few packets, and the node that raised the suspicion may have died.
    /// Replies to probes do not clear a suspicion, so it could otherwise last forever.
    pub(super) fn notify_suspects(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        for pool in [Pool::Lan, Pool::Wan] {
            for node in self.others() {
                let member_state = self.pools.get(&pool).and_then(|swim| swim.member_state(node));
                if let Some(suspect) =
                    member_state.filter(|member_state| member_state.state == State::Suspect)
                {
                    self.with_pool(now, pool, effects, |swim, out| {
                        swim.notify_suspect(suspect, out)
                    });
                }
            }
        }
    }

    /// The suspect that `timer` would mark down; `None` if it has refuted the suspicion.
    fn suspect(&self, pool: Pool, timer: &Timer<Member>) -> Option<MemberState> {
        let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = timer else { return None };
        let member_state = self.pools.get(&pool)?.member_state(member_id.node)?;
        let is_same = member_state.member == *member_id && member_state.incarnation == *incarnation;
        (is_same && member_state.state == State::Suspect).then_some(member_state)
    }
}
