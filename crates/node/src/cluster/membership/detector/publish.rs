//! Recomputes each peer's state from the pools and silence reports after a change, and publishes the result.

use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Pool, SuspicionState};
use foca::State;

use super::super::member::Member;
use super::super::suspicion::{Suspicion, Suspicions};
use super::super::swim::Swim;
use super::{Detector, Effect, Subject};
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

    /// Schedules [`Self::publish`]. That visits every node, so a large cluster batches the changes.
    pub(super) fn note_change(&mut self, now: MonoTime) {
        let earliest =
            self.published_at.after(self.thresholds.batching_pause(self.subjects.len() + 1));
        self.publish_at.get_or_insert(earliest.max(now));
    }

    /// If a publication is due, decides the deferred suspicions, recomputes all states, and emits an effect for each change.
    pub(super) fn publish(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        if self.publish_at.is_none_or(|due| now < due) {
            return;
        }
        self.try_held(now, effects);
        (self.publish_at, self.published_at) = (None, now);
        let mut next = Suspicions { silent: self.silence.silent(), ..Suspicions::default() };
        let mut healths = Vec::with_capacity(self.subjects.len());
        for (&node, subject) in &self.subjects {
            let (health, suspicion) = self.state_of(node, subject, now);
            healths.push(health);
            next.suspicions.extend(suspicion);
            if !self.absent_from(node).is_empty() {
                next.absent.push(node);
            }
        }
        for ((&node, subject), health) in self.subjects.iter_mut().zip(healths) {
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

    fn state_of(
        &self,
        node: NodeIndex,
        subject: &Subject,
        now: MonoTime,
    ) -> (PeerHealth, Option<Suspicion>) {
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
