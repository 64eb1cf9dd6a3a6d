//! The application whose data is backed up: it writes at `QUORUM`, and records the history of each value.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::quorum::Level;
use atoll_protocol::wire::{GetRequest, PutBody, PutRequest, QuorumKind, Reply, Request};
use bytes::Bytes;
use parking_lot::Mutex;

use super::machine::Machine;
use crate::check::backups::{Life, Values};

/// The number of keys.
const KEYS: u64 = 8;

/// A TTL that is longer than any clock jump.
pub(super) const LONG_TTL: Duration = Duration::from_hours(24 * 365 * 50);

pub(super) struct Writer {
    pub(super) machine: Arc<Machine>,
    pub(super) keyspace: Name,
    /// The history of each written value, by key and value.
    pub(super) written: Mutex<BTreeMap<Bytes, BTreeMap<Bytes, Life>>>,
}

impl Writer {
    /// Attempts one write to some key.
    pub(super) async fn step(&self) -> Option<()> {
        let key = Bytes::from(format!("key-{}", self.machine.below(KEYS)));
        match self.machine.below(6) {
            0 => self.write(key, PutBody::Value, None).await,
            1 => self.replace(key, PutBody::Tombstone).await,
            2 => {
                self.replace(key, PutBody::ValueUntil(self.machine.env.wall().after(LONG_TTL)))
                    .await
            }
            _ => self.replace(key, PutBody::Value).await,
        }
    }

    pub(super) async fn replace(&self, key: Bytes, body: PutBody) -> Option<()> {
        let seen = self.read(&self.keyspace, &key).await?;
        self.write(key, body, Some(seen)).await
    }

    /// The context and the values of a key.
    pub(super) async fn read(&self, keyspace: &Name, key: &Bytes) -> Option<(Bytes, Values)> {
        let get = GetRequest {
            keyspace: keyspace.clone(),
            key: key.clone(),
            level: Level::Quorum,
            at_least: None,
        };
        let (Reply::Get { context, cells, .. }, mut payload) =
            self.machine.ask(&Request::Get(get), Bytes::new()).await?
        else {
            return None;
        };
        Some((
            context,
            cells
                .iter()
                .map(|cell| (payload.split_to(cell.length as usize), cell.expires_at))
                .collect(),
        ))
    }

    async fn write(&self, key: Bytes, body: PutBody, seen: Option<(Bytes, Values)>) -> Option<()> {
        let (sent, (context, seen)) = (self.machine.env.wall(), seen.unzip());
        let (seen, mut value) = (seen.unwrap_or_default(), Bytes::new());
        if body != PutBody::Tombstone {
            value = format!("{:016x}", self.machine.env.random_u64()).into();
            let expires_at = if let PutBody::ValueUntil(at) = body { Some(at) } else { None };
            self.written
                .lock()
                .entry(key.clone())
                .or_default()
                .insert(value.clone(), Life { expires_at, sent, ..Life::default() });
        }
        self.note(&key, seen.keys(), |life| _ = life.replacement_sent.get_or_insert(sent));
        let put = PutRequest {
            keyspace: self.keyspace.clone(),
            key: key.clone(),
            level: Level::Quorum,
            context,
            body,
            ttl: None,
            quorum: QuorumKind::Strict,
            at_least: None,
        };
        let (Reply::Put(_), _) = self.machine.ask(&Request::Put(put), value.clone()).await? else {
            return None;
        };
        let now = self.machine.env.wall();
        self.note(&key, seen.keys(), |life| _ = life.replaced.get_or_insert(now));
        self.note(&key, [&value], |life| life.acked = Some(now));
        Some(())
    }

    fn note<'a>(
        &self,
        key: &Bytes,
        values: impl IntoIterator<Item = &'a Bytes>,
        change: impl Fn(&mut Life),
    ) {
        let mut written = self.written.lock();
        for value in values {
            written.get_mut(key).and_then(|lives| lives.get_mut(value)).map(&change);
        }
    }
}
