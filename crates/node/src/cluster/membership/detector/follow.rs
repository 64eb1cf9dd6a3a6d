//! Adds and removes members as the topology changes. Probes, suspicions and generations of the others continue.

use std::collections::BTreeSet;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wire::Pool;

use super::super::member::Member;
use super::super::swim::Swim;
use super::{Detector, OwnPlace, Subject, Timeout};
use crate::cluster::net::{HeardBy, PeerHealth};

impl Detector {
    /// Adds and removes members, so that the detector monitors exactly the nodes in `place`.
    pub(in crate::cluster::membership) fn follow(
        &mut self,
        place: &OwnPlace,
        (now, wall): (MonoTime, WallTime),
        mut random: impl FnMut() -> u64,
    ) {
        let all = BTreeSet::from_iter(place.dcs.keys().copied());
        let mut near = all.clone();
        near.retain(|node| place.dcs.get(node) == place.dcs.get(&self.own));
        self.follow_subjects(&all, &near, now);
        let (has_lan, has_wan) = (near.len() > 1, near.len() < all.len());
        for (pool, exists, nodes) in [(Pool::Lan, has_lan, near), (Pool::Wan, has_wan, all)] {
            if exists {
                let own = Member::starting(self.own, wall);
                self.pools.entry(pool).or_insert_with(|| Swim::new(pool, own, random()));
                // Changing the members sends no packets, so the effects can be discarded.
                self.with_pool(now, pool, &mut Vec::new(), |swim, out| swim.set_nodes(nodes, out));
            } else if self.pools.remove(&pool).is_some() {
                self.timers
                    .retain(|_, timeout| !matches!(timeout, Timeout::Swim(of, _) if *of == pool));
            }
        }
        self.note_change(now);
    }

    fn follow_subjects(
        &mut self,
        all: &BTreeSet<NodeIndex>,
        near: &BTreeSet<NodeIndex>,
        now: MonoTime,
    ) {
        for (node, _) in self.subjects.extract_if(|node, _| !all.contains(node)) {
            self.silence.forget(node);
        }
        for node in all.iter().filter(|node| **node != self.own) {
            self.subjects.entry(*node).or_insert(Subject {
                judge: if near.contains(node) { Pool::Lan } else { Pool::Wan },
                added: now,
                greeted: None,
                marked_down: MonoTime::ZERO,
                heard_by: HeardBy::Few,
                health: PeerHealth::Up,
            });
        }
    }
}
