//! I76: a recovery keeps every write that was acknowledged at `QUORUM`, or reports that it may not have.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{Conflict, DEFAULT_KEYSPACE_NAME};
use atoll_protocol::quorum::Level;
use atoll_protocol::token::Grouping;
use atoll_protocol::wire::{Reply, Request};
use bytes::Bytes;

use crate::run::drills::steps::{FOUNDER, command, name, require};
use crate::run::epochs::RETRY_DELAY;
use crate::run::manual::LOSS_REPORTED;
use crate::run::recovery::{Operator, perform};
use crate::run::serial::definition;
use crate::run::status::{Probe, write};
use crate::world::World;

/// After overlapping failures, every put and delete at `QUORUM` holds, unless a command or the
/// status has warned.
const WHOLE: &str = "I76/P1 a recovery loses nothing, or reports the loss";

const SERIAL: &str = "serial";
const KEYSPACES: [&str; 2] = [DEFAULT_KEYSPACE_NAME, SERIAL];

/// The new keys of each keyspace in one batch. Their values fill more than a memtable.
const BATCH_KEYS: usize = 4;
const VALUE: &[u8] = &[b'v'; 400];

/// The deadline of a write. It is short, because many are sent while there is no quorum.
const WRITE_DEADLINE: Duration = Duration::from_millis(500);

/// The keys whose last write was acknowledged.
#[derive(Default)]
pub(super) struct Ledger {
    /// The context of each value; `None` for a deleted key.
    keys: BTreeMap<(Name, Bytes), Option<Bytes>>,
    batches: usize,
}

impl Ledger {
    pub(super) fn create(world: &mut World) -> Option<Self> {
        let serial = definition(name(SERIAL), Conflict::Lww);
        command(world, FOUNDER, Request::CreateSerialKeyspace(serial, Grouping::WholeKey))?;
        Some(Self::default())
    }

    /// Tries to delete an older key of each keyspace, and to add a batch of new ones.
    pub(super) fn write(mut self, world: &mut World) -> Option<Self> {
        perform(world, async move |mut operator| {
            operator.admin.budget = WRITE_DEADLINE;
            for keyspace in KEYSPACES.map(name) {
                let older = (keyspace.clone(), format!("0-{}", self.batches).into());
                if let Some(context @ Some(_)) = self.keys.remove(&older) {
                    self.send(&mut operator, older, context).await;
                }
                for number in 0..BATCH_KEYS {
                    let key = format!("{}-{number}", self.batches).into();
                    self.send(&mut operator, (keyspace.clone(), key), None).await;
                }
                assert!(self.keys.keys().any(|key| key.0 == keyspace), "{keyspace} has keys");
            }
            self.batches += 1;
            self
        })
    }

    /// A get of every key, and a put in each keyspace.
    pub(super) fn probes(&self) -> Vec<Probe> {
        let mut probes = Vec::new();
        for keyspace in KEYSPACES.map(name) {
            let keys = self.keys.keys().filter(|key| key.0 == keyspace);
            probes.extend(keys.map(|(_, key)| Probe::Get(keyspace.clone(), key.clone())));
            probes.push(Probe::Put(keyspace));
        }
        probes
    }

    /// Reads every key at `ALL`.
    pub(super) fn check(&self, world: &mut World) -> Option<()> {
        let keys = self.keys.clone();
        let wrong = perform(world, async move |mut operator| {
            let mut wrong = Vec::new();
            for ((keyspace, key), context) in keys {
                let probe = Probe::Get(keyspace, key);
                let expected = if context.is_some() { VALUE } else { &[] };
                let found = read(&mut operator, &probe).await;
                wrong.extend(
                    (found != expected).then(|| format!("{probe:?}: {} bytes", found.len())),
                );
            }
            wrong
        })?;
        if wrong.is_empty() {
            return Some(());
        }
        world.recorder.reach("acknowledged write lost");
        require(world, WHOLE, &wrong.join(", "), |world| {
            world.recorder.state().situations.contains_key(LOSS_REPORTED)
        })
    }

    async fn send(&mut self, operator: &mut Operator, key: (Name, Bytes), deleted: Option<Bytes>) {
        let is_put = deleted.is_none();
        let value = Bytes::from_static(if is_put { VALUE } else { &[] });
        let request = write(key.0.clone(), key.1.clone(), Level::Quorum, deleted);
        let seat = operator.seat();
        if let Some((Reply::Put(reply), _)) = operator.admin.ask(seat, &request, value).await {
            self.keys.insert(key, is_put.then_some(reply.context));
        }
    }
}

async fn read(operator: &mut Operator, probe: &Probe) -> Bytes {
    loop {
        let request = probe.request(Level::All, &operator.admin.env);
        match operator.ask(&request).await {
            Some((Reply::Get { .. }, values)) => return values,
            answer => operator.note(format!("{probe:?} at ALL, answered with {answer:?}")),
        }
        operator.admin.env.sleep(RETRY_DELAY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::tests::{assert_reported, plan, started};

    #[test]
    fn a_missing_key_needs_a_reported_loss() {
        let mut world = started(&plan(1, 1));
        let key = (name(DEFAULT_KEYSPACE_NAME), Bytes::from_static(b"missing"));
        let ledger = Ledger { keys: [(key, Some(Bytes::new()))].into(), batches: 1 };
        assert_eq!(ledger.check(&mut world), None);
        assert_reported("I76/P1 a recovery loses nothing, or reports the loss", &world);
        world.recorder.reach(LOSS_REPORTED);
        assert_eq!(ledger.check(&mut world), Some(()));
    }
}
