//! Clients of a siblings Redis database. Even keys are hashes and odd keys sets, but every fourth key is a string. Strings and
//! every third key get TTLs.
//!
//! As in `workload.rs`, clients act on a common beat, and return to keys that may have been purged or moved meanwhile.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_node::store::replica::StoredKey;
use atoll_prng::Prng;
use atoll_protocol::ids::{DcIndex, KeyspaceId, Name};
use atoll_protocol::quorum::Level;
use atoll_protocol::types::Reply;
use parking_lot::Mutex;

use super::client::{SerialClient, number};
use super::redis::{Failed, command};
use crate::check::fields::{Disks, Effect, INVARIANT, Operation, Reach, judge};
use crate::run::epochs::RETRY_DELAY;
use crate::run::rest::{HEALING, await_equal_copies};
use crate::world::World;

/// The number of beats in a run. A beat is a time at which all clients send a request.
const BEATS: u32 = 40;

pub(in crate::run) struct Collections {
    keyspace: KeyspaceId,
    span: Duration,
    /// The datacenter of each node.
    dcs: Vec<DcIndex>,
    keys: usize,
    beats_per_key: usize,
    deletes_per_mille: u32,
    next_field: AtomicU64,
    histories: Mutex<BTreeMap<usize, Vec<Operation>>>,
}

pub(super) fn keyspace() -> Name {
    Name::new("available").expect("a legal name")
}

impl Collections {
    pub(super) fn new(world: &World, keyspace: KeyspaceId) -> Self {
        let mut prng = Prng::stream(world.plan().seed, "redis/workload");
        Self {
            keyspace,
            span: Duration::from_millis(world.plan().safety_ms),
            dcs: world.members().into_iter().map(|(_, dc)| dc).collect(),
            keys: 1 + prng.index(12),
            beats_per_key: 1 + prng.index(3),
            deletes_per_mille: if prng.per_mille(400) { 50 } else { 400 },
            next_field: AtomicU64::new(0),
            histories: Mutex::default(),
        }
    }

    /// Runs one client under faults.
    pub(super) async fn drive(&self, mut client: SerialClient) {
        let began = client.admin.env.mono();
        for beat in 0..BEATS {
            if !client.await_beat(began.after(self.span * beat / BEATS), self.span / BEATS).await {
                continue;
            }
            let (key, prng) =
                (beat as usize / self.beats_per_key % self.keys, &mut client.admin.prng);
            let local = self.dcs.get(client.node).filter(|_| prng.per_mille(700));
            let effect = self.draw(prng, key);
            self.run(&mut client, key, local.map_or(Reach::Quorum, |dc| Reach::Local(*dc)), effect)
                .await;
        }
    }

    /// Waits until the replicas of each key store the same record, or none, without a read.
    pub(super) fn check_convergence(&self, world: &mut World) {
        let replicas = world.plan().final_replicas();
        let end = world.exec.now().after(HEALING);
        for key in 0..self.keys {
            let stored = StoredKey::new(self.keyspace, key.to_string().as_bytes());
            match await_equal_copies(world, &stored, replicas, end) {
                Ok(Some(record)) if record.sibling_count() > 1 => {
                    world.recorder.reach("collection with siblings");
                }
                Ok(_) => {}
                Err(copies) => {
                    let detail = format!("Redis key {key}: {copies}");
                    return world.recorder.find("I3/P7 replicas heal without reads", detail);
                }
            }
        }
    }

    /// Reads every key at `ALL` until that succeeds.
    pub(super) async fn finish(&self, mut client: SerialClient) {
        for key in 0..self.keys {
            while !self.run(&mut client, key, Reach::All, Effect::Read).await {
                client.admin.env.sleep(RETRY_DELAY).await;
            }
        }
    }

    pub(super) fn judge(&self, world: &World) {
        let is_intact = world.recorder.state().history.forgettings.is_empty();
        let disks = if is_intact { Disks::Intact } else { Disks::MinorityForgot };
        for (key, history) in &*self.histories.lock() {
            if let Some(detail) = judge(history, disks) {
                world.recorder.find(INVARIANT, format!("key {key}: {detail}"));
            }
            let name = key.to_string();
            world.recorder.check_snapshots(&keyspace(), &name, |snapshot| {
                let texts = if self.is_string(*key) {
                    snapshot.value(&name).into_iter().collect::<Vec<_>>()
                } else {
                    snapshot.elements(&name)
                };
                snapshot.judge_fields(
                    texts.iter().map(|text| number(text).cast_unsigned()).collect(),
                    history,
                    disks,
                )
            });
            let was_written = history.iter().any(|operation| {
                matches!(operation.effect, Effect::Add(_)) && operation.found.is_some()
            });
            if was_written
                && world
                    .recorder
                    .any_holder(&StoredKey::new(self.keyspace, key.to_string().as_bytes()))
                    .is_none()
            {
                world.recorder.reach("collection purged");
            }
        }
    }

    fn is_string(&self, key: usize) -> bool {
        key % 4 == 3
    }

    fn draw(&self, prng: &mut Prng, key: usize) -> Effect {
        let histories = self.histories.lock();
        let seen = histories
            .get(&key)
            .and_then(|history| history.iter().rev().find_map(|operation| operation.found.clone()));
        match prng.below(10) {
            _ if prng.per_mille(self.deletes_per_mille) => Effect::Delete,
            0 => Effect::Read,
            1..=3 if self.is_string(key) => Effect::Renew,
            4 if self.is_string(key) => Effect::Expire(prng.between(1, 2_000)),
            _ if self.is_string(key) => {
                Effect::Set(self.next_field.fetch_add(1, Ordering::Relaxed))
            }
            6 if key % 3 == 2 => Effect::Renew,
            1 | 2 => prng
                .pick(&seen.unwrap_or_default().into_iter().collect::<Vec<_>>())
                .map_or(Effect::Read, |field| Effect::Remove(*field)),
            3 | 4 if key % 3 == 2 => Effect::Expire(prng.between(1, 2_000)),
            5 if key % 3 == 2 => Effect::Persist,
            _ => Effect::Add(self.next_field.fetch_add(1, Ordering::Relaxed)),
        }
    }

    /// Runs one operation, and returns whether it was added to the history.
    async fn run(
        &self,
        client: &mut SerialClient,
        key: usize,
        reach: Reach,
        effect: Effect,
    ) -> bool {
        let [list, add, remove] = if self.is_string(key) {
            ["get", "set", "del"]
        } else if key.is_multiple_of(2) {
            ["hkeys", "hset", "hdel"]
        } else {
            ["smembers", "sadd", "srem"]
        };
        let line = match effect {
            Effect::Read => format!("exists {key}"),
            Effect::Add(field) => format!("{add} {key} {field} {field}"),
            Effect::Remove(field) => format!("{remove} {key} {field}"),
            Effect::Delete => format!("del {key}"),
            Effect::Expire(millis) => format!("pexpire {key} {millis}"),
            Effect::Persist => format!("persist {key}"),
            // Set a TTL of ten years plus a unique offset, so that the new expiry time always differs from the current one.
            Effect::Renew => format!(
                "expire {key} {}",
                315_360_000 + 1_000 * self.next_field.fetch_add(1, Ordering::Relaxed)
            ),
            Effect::Set(value) => format!("{add} {key} {value}"),
        };
        let level = match reach {
            Reach::Local(_) => None,
            Reach::Quorum => Some(Level::Quorum),
            Reach::All => Some(Level::All),
        };
        let field = |reply: &Reply| {
            if let Reply::Bulk(text) = reply { number(text).cast_unsigned() } else { u64::MAX }
        };
        let (steps, begin) =
            ([command(&format!("{list} {key}")), command(&line)], client.exec.now().as_nanos());
        let found = match client.transact(keyspace(), &key.to_string(), level, steps).await {
            Ok([Reply::Array(fields) | Reply::Set(fields), Reply::Integer(_)]) => {
                Some(fields.iter().map(field).collect())
            }
            Ok([Reply::Null, Reply::Integer(_) | Reply::Status(_)]) => Some([].into()),
            Ok([value @ Reply::Bulk(_), Reply::Integer(_) | Reply::Status(_)]) => {
                Some([field(&value)].into())
            }
            Ok(other) => panic!("`{line}` is answered with {other:?}"),
            Err(Failed::NotApplied) => return false,
            Err(Failed::Unknown) => None,
        };
        let operation =
            Operation { begin, end: client.exec.now().as_nanos(), reach, effect, found };
        self.histories.lock().entry(key).or_default().push(operation);
        true
    }
}
