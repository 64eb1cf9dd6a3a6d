//! A client that fills and empties a keyspace with a quota (I63).
//!
//! 1. Under faults, it overwrites and deletes twice as many keys as the quota has room for. The quota must refuse no delete, and
//!    no put before it can have been reached. A refused put must never be read.
//! 2. After healing, the quota must stop a flood, and deleting must reopen the keyspace.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::quorum::Level;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{
    Call, ErrorCode, GetRequest, PutBody, PutRequest, QuorumKind, Reply, Request,
};
use bytes::Bytes;
use parking_lot::Mutex;

use super::recovery::{Operator, await_version, wait_for};
use super::visitor::PATIENCE;
use crate::world::World;

/// A flood stops within two seconds of its quota, also across a restart, a move and a lost node;
/// other keyspaces and deletes pass; deleting reopens it.
pub(super) const BOUNDED: &str = "I63 a quota stops growth and nothing else";

/// The size of each value, large enough that metadata and tombstones add little.
const VALUE_BYTES: usize = 2_000;

const WRITE_PAUSE: Duration = Duration::from_millis(150);
const DELETES_PER_MILLE: u32 = 300;

/// The time in which all nodes must know a keyspace's size: the documented 2 s, round trips, and 12 s for a node that hangs.
const REACTION: Duration = Duration::from_secs(16);

/// The writes to the keyspace so far.
#[derive(Default)]
pub(super) struct Tenant {
    keys: u64,
    puts: Mutex<Puts>,
}

#[derive(Default)]
struct Puts {
    sent: u64,
    refused: BTreeSet<Bytes>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Accepted,
    Full,
}

impl Tenant {
    /// Creates the keyspace, if the plan has one.
    pub(super) fn create(world: &mut World) -> Option<Arc<Self>> {
        let values = Some(u64::from(world.plan().workload.data.quota_values))
            .filter(|values| *values > 0)?;
        await_version(world, ClusterVersion::V4);
        let mut create = CreateKeyspace::new(keyspace());
        create.conflict = Conflict::Siblings;
        create.settings.quota_bytes = Some(values * VALUE_BYTES as u64);
        let request = Request::Call(Call::new(&create));
        let doing = Operator::start(world, 1, async move |mut operator| {
            operator.create_keyspace(&request).await
        });
        wait_for(world, &doing).then(|| Arc::new(Self { keys: 2 * values, ..Self::default() }))
    }

    /// Writes for `span`.
    pub(super) fn start(self: Arc<Self>, world: &World, span: Duration) {
        Operator::start(world, world.members().len(), async move |mut client| {
            let end = client.admin.env.mono().after(span);
            while client.admin.env.mono() < end {
                let prng = &mut client.admin.prng;
                let body = if prng.per_mille(DELETES_PER_MILLE) {
                    PutBody::Tombstone
                } else {
                    PutBody::Value
                };
                let key = prng.below(self.keys);
                self.replace(&mut client, key, body).await;
            }
        });
    }

    /// Fills the keyspace of the healed cluster, and empties it.
    pub(super) fn check(self: Arc<Self>, world: &mut World) {
        let doing = Operator::start(world, 1, async move |mut client| {
            for (body, expected, otherwise) in [
                (PutBody::Value, Outcome::Full, "twice the quota is accepted"),
                (PutBody::Tombstone, Outcome::Accepted, "deleting does not reopen the keyspace"),
            ] {
                for key in 0..self.keys {
                    while self.replace(&mut client, key, body).await.is_none() {}
                }
                if !self.await_outcome(&mut client, expected).await {
                    return client.recorder.find(BOUNDED, otherwise.to_owned());
                }
            }
        });
        if !world.run_until(world.exec.now().after(2 * PATIENCE), |_| doing.lock().is_none()) {
            world.recorder.find(BOUNDED, "writes fail for another reason".to_owned());
        }
    }

    async fn await_outcome(&self, client: &mut Operator, expected: Outcome) -> bool {
        let end = client.admin.env.mono().after(REACTION);
        for key in (0..self.keys).cycle() {
            let is_late = client.admin.env.mono() > end;
            match self.replace(client, key, PutBody::Value).await {
                Some(outcome) if outcome == expected => return true,
                Some(_) if is_late => break,
                _ => {}
            }
        }
        false
    }

    /// Reads a key and replaces its values. `None` if that fails for another reason than the quota.
    async fn replace(&self, client: &mut Operator, key: u64, body: PutBody) -> Option<Outcome> {
        client.admin.env.sleep(WRITE_PAUSE).await;
        let (key, level) = (Bytes::from(key.to_string()), Level::Quorum);
        let (node, get) = (
            client.seat(),
            GetRequest { keyspace: keyspace(), key: key.clone(), level, at_least: None },
        );
        let (Reply::Get { context, .. }, values) =
            client.admin.ask(node, &Request::Get(get), Bytes::new()).await?
        else {
            return None;
        };
        if values.chunks(VALUE_BYTES).any(|value| self.puts.lock().refused.contains(value)) {
            client.recorder.find(BOUNDED, format!("{key:?} has a value that was refused"));
        }
        let value = if body == PutBody::Value { self.next_value() } else { Bytes::new() };
        let (context, quorum) = (Some(context), QuorumKind::Strict);
        let put = PutRequest {
            keyspace: keyspace(),
            key,
            level,
            context,
            body,
            ttl: None,
            quorum,
            at_least: None,
        };
        match client.admin.ask(node, &Request::Put(put), value.clone()).await?.0 {
            Reply::Put(_) => Some(Outcome::Accepted),
            Reply::Failed(failure) if failure.code() == Some(ErrorCode::QuotaExceeded) => {
                let mut puts = self.puts.lock();
                // Metadata adds less than a fifth to the values.
                if value.is_empty() || puts.sent * 5 < self.keys * 2 {
                    client
                        .recorder
                        .find(BOUNDED, format!("{body:?} after {} puts: {failure}", puts.sent));
                }
                puts.refused.insert(value);
                client.recorder.reach("put refused by a quota");
                Some(Outcome::Full)
            }
            _ => None,
        }
    }

    fn next_value(&self) -> Bytes {
        let mut puts = self.puts.lock();
        puts.sent += 1;
        format!("{:VALUE_BYTES$}", puts.sent).into()
    }
}

fn keyspace() -> Name {
    Name::new("limited").expect("it is a name")
}
