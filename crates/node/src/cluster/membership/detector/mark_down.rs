//! Marks suspects down: with enough observers at once, without them later, and not at all if the suspect contradicts.

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Pool;
use foca::{State, Timer};

use super::super::member::Member;
use super::super::silence::observers_needed;
use super::super::swim::MemberState;
use super::{Detector, Effect};
use crate::mutants::{Mutant, seeded_bug};

impl Detector {
    /// Marks those suspects down that enough observers do not hear, and forgets those that have contradicted.
    pub(super) fn try_held(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        for ((pool, node), timer) in std::mem::take(&mut self.held) {
            if self.suspect(pool, &timer).is_none() {
                continue;
            }
            let observers = self.silence.observers(node).len();
            let is_enough = observers >= observers_needed(self.others().count() + 1);
            if is_enough || seeded_bug(Mutant::OneObserverMarksDown) {
                self.within(now, pool, effects, |swim, out| swim.fire(timer, out));
            } else {
                self.held.insert((pool, node), timer);
            }
        }
    }

    /// Tells every suspect that it is one. Gossip ends after a few packets, and the node that began a suspicion may have died
    /// since: no other node would ever end it, as answers to probes do not.
    pub(super) fn notify_suspects(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        for pool in [Pool::Lan, Pool::Wan] {
            for node in self.others() {
                let member_state = self.pools.get(&pool).and_then(|swim| swim.member_state(node));
                if let Some(suspect) =
                    member_state.filter(|member_state| member_state.state == State::Suspect)
                {
                    self.within(now, pool, effects, |swim, out| swim.notify_suspect(suspect, out));
                }
            }
        }
    }

    /// The suspect that a timer would mark down, unless it has contradicted.
    fn suspect(&self, pool: Pool, timer: &Timer<Member>) -> Option<MemberState> {
        let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = timer else { return None };
        let member_state = self.pools.get(&pool)?.member_state(member_id.node)?;
        let is_same = member_state.member == *member_id && member_state.incarnation == *incarnation;
        (is_same && member_state.state == State::Suspect).then_some(member_state)
    }
}
