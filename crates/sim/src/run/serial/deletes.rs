//! I53: in a siblings Redis database, a native delete races with a change of expiry.
//!
//! Each key gets two native values, one after the other. Then one node changes its expiry, while another deletes it with the context
//! of the first or of the second put. Only the latter removes the key.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::types;
use atoll_protocol::wire::{PutBody, PutRequest, QuorumKind, Reply, Request};
use bytes::Bytes;
use futures_util::future::join;
use parking_lot::Mutex;

use super::client::SerialClient;
use super::redis::command;
use super::siblings::keyspace;
use crate::run::epochs::RETRY_DELAY;
use crate::run::visitor::PATIENCE;
use crate::world::World;

/// In a finalized cluster, a native delete beside a Redis `EXPIRE` leaves a value that its context
/// does not cover, and removes one that it covers.
const INVARIANT: &str = "I53/P1 a delete removes exactly what it saw";

/// The number of keys, each of which is used for one race.
const KEYS: u32 = 10;

/// A TTL of ten years, so that no value expires even on a node with a wrong clock.
const TTL_SECONDS: u32 = 315_360_000;

/// The keys whose final state is certain.
#[derive(Default)]
pub(in crate::run) struct Deletes(Mutex<Vec<(String, Expected)>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Present,
    Deleted,
}

impl Deletes {
    /// If the cluster is finalized, waits until all initial nodes know that, and starts the client.
    pub(super) fn start(world: &mut World) -> Arc<Self> {
        let deletes = Arc::new(Self::default());
        let founders = usize::from(world.plan().shape.nodes());
        let finalized = move |world: &World| {
            let topologies = world.topologies().into_iter().take(founders);
            topologies.filter(|topology| topology.cluster_version() >= ClusterVersion::V3).count()
        };
        let end = world.exec.now().after(PATIENCE);
        if finalized(world) > 0 && world.run_until(end, |world| finalized(world) == founders) {
            let span = Duration::from_millis(world.plan().safety_ms);
            SerialClient::spawn(world, |client| deletes.clone().drive(client, span));
        }
        deletes
    }

    /// Reads every key at `ALL`, and reports those in the wrong state.
    pub(super) async fn check(self: Arc<Self>, mut client: SerialClient) {
        let keys = self.0.lock().clone();
        for (key, expected) in keys {
            let found = loop {
                let steps = ["get", "exists"].map(|name| command(&format!("{name} {key}")));
                match client.transact(keyspace(), &key, Some(Level::All), steps).await {
                    Ok([types::Reply::Null, _]) => break Expected::Deleted,
                    Ok(_) => break Expected::Present,
                    Err(_) => client.admin.env.sleep(RETRY_DELAY).await,
                }
            };
            if found != expected {
                let detail = format!("key {key} is {found:?}, but should be {expected:?}");
                client.recorder.find(INVARIANT, detail);
            }
        }
    }

    async fn drive(self: Arc<Self>, mut client: SerialClient, span: Duration) {
        let began = client.admin.env.mono();
        for number in 0..KEYS {
            let key = format!("native-{number}");
            if client.await_beat(began.after(span * number / KEYS), span / KEYS).await
                && let Some(expected) = race(&mut client, &key).await
            {
                client.recorder.reach("delete beside a change of expiry");
                self.0.lock().push((key, expected));
            }
        }
    }
}

/// Races a delete with a change of expiry. `None` if a failed request leaves the key's state unknown.
async fn race(client: &mut SerialClient, key: &str) -> Option<Expected> {
    // Each client writes once, so that both are connected when the race begins.
    let mut other = client.sibling();
    let first = write(client, key, Some("old"), None).await?;
    let second = write(&mut other, key, Some("new"), Some(first.clone())).await?;
    let has_seen = client.admin.prng.per_mille(500);
    let steps =
        [command(&format!("exists {key}")), command(&format!("expire {key} {TTL_SECONDS}"))];
    let delete = write(client, key, None, Some(if has_seen { second } else { first }));
    let (deleted, _) = join(delete, other.transact(keyspace(), key, None, steps)).await;
    if has_seen { deleted.map(|_| Expected::Deleted) } else { Some(Expected::Present) }
}

/// A put at `QUORUM`, or a delete without a `value`. Returns the context of its acknowledgement.
async fn write(
    client: &mut SerialClient,
    key: &str,
    value: Option<&'static str>,
    context: Option<Bytes>,
) -> Option<Bytes> {
    let put = PutRequest {
        keyspace: keyspace(),
        key: key.to_owned().into(),
        level: Level::Quorum,
        context,
        body: value.map_or(PutBody::Tombstone, |_| PutBody::Value),
        ttl: None,
        quorum: QuorumKind::Strict,
        at_least: None,
    };
    match client.ask(&Request::Put(put), value.unwrap_or_default().into()).await? {
        (Reply::Put(acknowledged), _) => Some(acknowledged.context),
        _ => None,
    }
}
