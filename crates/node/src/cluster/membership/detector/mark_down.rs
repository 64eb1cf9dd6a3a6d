//! Marks a node down once there are enough observers: a suspect that has not refuted the suspicion, or a node that no peer hears.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Pool;
use foca::{State, Timer};

use super::super::member::Member;
use super::super::silence::observers_needed;
use super::super::swim::MemberState;
use super::{Detector, Effect};
use crate::cluster::net::HeardBy;
use crate::mutants::{Mutant, seeded_bug};

impl Detector {
    /// Marks down the suspects that enough observers report as silent, and drops refuted suspicions.
    pub(super) fn try_held(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        for ((pool, node), timer) in std::mem::take(&mut self.held) {
            if self.suspect(pool, &timer).is_none() {
                continue;
            }
            if self.may_mark_down(node) || seeded_bug(Mutant::OneObserverMarksDown) {
                self.with_pool(now, pool, effects, |swim, out| swim.fire(timer, out));
            } else {
                self.held.insert((pool, node), timer);
            }
        }
    }

    /// Marks down the nodes that no peer has heard for too long, without waiting for a probe. SWIM alone is too slow in a large
    /// pool: its random probes reach some nodes of a failed rack late, and its gossip misses some members.
    pub(super) fn mark_unheard_down(
        &mut self,
        now: MonoTime,
        pool: Pool,
        effects: &mut Vec<Effect>,
    ) {
        let Some(swim) = self.pools.get(&pool) else { return };
        let mut unheard = self.silence.silent();
        unheard.retain(|node| {
            self.silence.silent_for(*node) >= Some(swim.timing().unheard)
                && self.heard_by(*node) == Some(HeardBy::None)
                && self.may_mark_down(*node)
                && !seeded_bug(Mutant::UnheardNodeAwaitsProbe)
        });
        self.with_pool(now, pool, effects, |swim, out| {
            unheard.into_iter().for_each(|node| swim.mark_down(node, out));
        });
    }

    /// Whether `node` may be marked down: enough observers report it as silent, and not many peers still hear it. The second
    /// check is needed because, while a large cluster connects, two nodes can always be found that do not hear it yet.
    fn may_mark_down(&self, node: NodeIndex) -> bool {
        self.silence.observers(node).len() >= observers_needed(self.subjects.len() + 1)
            && self.heard_by(node) != Some(HeardBy::Many)
    }

    fn heard_by(&self, node: NodeIndex) -> Option<HeardBy> {
        Some(self.subjects.get(&node)?.heard_by)
    }

    /// The suspect that `timer` would mark down; `None` if it has refuted the suspicion.
    fn suspect(&self, pool: Pool, timer: &Timer<Member>) -> Option<MemberState> {
        let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = timer else { return None };
        let member_state = self.pools.get(&pool)?.member_state(member_id.node)?;
        let is_same = member_state.member == *member_id && member_state.incarnation == *incarnation;
        (is_same && member_state.state == State::Suspect).then_some(member_state)
    }
}
