//! Records what a consumer sees as gets, so that the checkers of gets and of serial keys judge it.

use atoll_protocol::feed::{FeedState, Mark};
use atoll_protocol::quorum::Level;
use atoll_protocol::record::TAG_BYTES;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::version::Context;

use super::consumer::Consumer;
use crate::check::fields::Reach;
use crate::check::snapshots::Snapshot;
use crate::history::{Key, KeyId, Op, OpKind, Outcome, ReadCell};
use crate::record::name_of;
use crate::run::serial::Serial;

impl Consumer {
    /// Records a key's state from the feed as a get that began at `sent`.
    pub(super) fn observe_state(&self, state: &FeedState, sent: MonoTime, now: WallTime) {
        self.recorder.reach(if state.values.is_empty() {
            "deletion in a feed"
        } else {
            "value in a feed"
        });
        if let Serial::Keys(workload, ..) = &self.serial {
            return workload.note_feed(self.number, &state.key, Some(state), sent..self.exec.now());
        }
        let get = {
            let keys = &self.recorder.state().history.keys;
            let found = keys
                .iter()
                .enumerate()
                .find(|(_, key)| key.keyspace == self.request.keyspace && key.key == state.key);
            found.map(|(id, key)| self.as_get(KeyId(id), key, Some(state), sent, now))
        };
        if let Some(get) = get {
            let op = self.recorder.invoke(get);
            self.recorder.state().history.items.insert(op);
        }
    }

    /// Records the consumer's copy at a mark (the end of a pass). It must be as fresh as gets that began with the pass.
    pub(super) fn observe_mark(&self, mark: &Mark, began: MonoTime) {
        self.recorder.reach("feed pass completed");
        if let Serial::Keys(workload, ..) = &self.serial {
            for key in workload.keys() {
                let state = self.copy.get(&key);
                // Skip values with a TTL: feeds do not report expiry, so they may already be gone.
                if state.is_none_or(|state| {
                    state.values.iter().all(|(cell, _)| cell.expires_at.is_none())
                }) {
                    workload.note_feed(self.number, &key, state, began..self.exec.now());
                }
            }
        } else if self
            .recorder
            .state()
            .history
            .keys
            .iter()
            .all(|key| key.keyspace != self.request.keyspace)
        {
            return self.note_snapshot(began);
        }
        let named = self.topology.dc_indices().filter(|dc| {
            self.topology.dc(*dc).is_some_and(|dc| mark.datacenters.contains(&dc.name))
        });
        let mut claims: Vec<_> = named.map(|dc| (Level::LocalQuorum, dc)).collect();
        claims.push((self.level, self.coordinator().1));
        claims.dedup();
        let history = &mut self.recorder.state().history;
        for (id, key) in
            history.keys.iter().enumerate().filter(|(_, key)| key.keyspace == self.request.keyspace)
        {
            let get =
                self.as_get(KeyId(id), key, self.copy.get(&key.key), began, WallTime::default());
            let copies = history.feed_copies.entry(KeyId(id)).or_default();
            copies.extend(claims.iter().map(|&(level, local)| Op { level, local, ..get.clone() }));
        }
    }

    /// Records the copy of a Redis database or of counters.
    fn note_snapshot(&self, began: MonoTime) {
        let newest = |state: &FeedState| Some((state.key.clone(), state.values.last()?.1.clone()));
        let snapshot = Snapshot {
            source: "a feed",
            during: began.as_nanos()..self.exec.now().as_nanos(),
            reach: if self.level == Level::Quorum {
                Reach::Quorum
            } else {
                Reach::Local(self.coordinator().1)
            },
            values: self.copy.values().filter_map(newest).collect(),
        };
        self.recorder.note_snapshot(&self.request.keyspace, snapshot);
    }

    fn as_get(
        &self,
        id: KeyId,
        key: &Key,
        state: Option<&FeedState>,
        start: MonoTime,
        now: WallTime,
    ) -> Op {
        let context = state.map_or_else(
            || Context::new(key.token),
            |state| Context::decode(&state.context, key.token).expect("a node encoded it"),
        );
        let live = state
            .iter()
            .flat_map(|state| &state.values)
            .filter(|(cell, _)| cell.expires_at.is_none_or(|at| at > now));
        let cells = live.map(|(cell, tagged)| ReadCell {
            dot: cell.dot,
            timestamp: cell.timestamp,
            value: tagged.get(TAG_BYTES..).and_then(name_of),
            expires_at: cell.expires_at,
        });
        let mut cells: Vec<ReadCell> = cells.collect();
        cells.sort_by_key(|cell| cell.dot);
        let (node, local) = self.coordinator();
        Op {
            client: self.number,
            node,
            local,
            key: id,
            kind: OpKind::Get,
            level: self.level,
            in_session: false,
            start,
            end: Some(self.exec.now()),
            outcome: Outcome::Got { context, cells, answered: 0, wall: (now, now) },
        }
    }
}
