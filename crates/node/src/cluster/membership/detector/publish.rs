//! Recomputes each peer's state from the pools and silence reports after every event, and publishes changes.

use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Pool, SuspicionState};
use foca::State;

use super::super::member::Member;
use super::super::suspicion::{Suspicion, Suspicions};
use super::super::swim::Swim;
use super::{Detector, Effect};
use crate::cluster::net::PeerHealth;
use crate::mutants::{Mutant, seeded_bug};

impl Detector {
    /// The pools that `node` belongs to, but in which it is down or has never been seen.
    pub(super) fn absent_from(&self, node: NodeIndex) -> Vec<Pool> {
        let is_absent = |swim: &Swim| {
            let member_state = swim.member_state(node);
            swim.has(node)
                && member_state.is_none_or(|member_state| {
                    member_state.state == State::Down || member_state.member == Member::unmet(node)
                })
        };
        self.pools.iter().filter(|(_, swim)| is_absent(swim)).map(|(pool, _)| *pool).collect()
    }

    /// Recomputes the suspicions, and emits an effect for each change.
    pub(super) fn publish(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        let mut next = Suspicions { silent: self.silence.silent(), ..Suspicions::default() };
        for node in self.others() {
            let (health, suspicion) = self.state_of(node, now);
            next.suspicions.extend(suspicion);
            if !self.absent_from(node).is_empty() {
                next.absent.push(node);
            }
            let subject = &mut self.subjects[node];
            if subject.health != health {
                subject.health = health;
                effects.push(Effect::SetHealth { node, health });
            }
        }
        if next != *self.published {
            self.published = Arc::new(next);
            effects.push(Effect::Publish(Arc::clone(&self.published)));
        }
    }

    fn state_of(&self, node: NodeIndex, now: MonoTime) -> (PeerHealth, Option<Suspicion>) {
        let subject = &self.subjects[node];
        let pool = self.pools.get(&subject.judge);
        let member_state = pool.and_then(|pool| pool.member_state(node)).map(|known| known.state);
        let is_overruled = subject.greeted.is_some_and(|greeted| greeted >= subject.marked_down)
            && !seeded_bug(Mutant::DownStays);
        let observers = self.silence.observers(node);
        let health = match member_state {
            Some(State::Down) if !is_overruled => PeerHealth::Down,
            Some(State::Suspect) => PeerHealth::Suspect,
            Some(State::Alive | State::Down) | None => PeerHealth::Up,
        };
        let state = match health {
            PeerHealth::Down => SuspicionState::Convicted,
            PeerHealth::Suspect => SuspicionState::Suspect,
            PeerHealth::Up if !observers.is_empty() => SuspicionState::Suspect,
            PeerHealth::Up => return (health, None),
        };
        let before = self.published.of(node).filter(|before| before.state == state);
        let since = before.map_or(now, |before| before.since);
        (health, Some(Suspicion { node, state, since, observers }))
    }
}
