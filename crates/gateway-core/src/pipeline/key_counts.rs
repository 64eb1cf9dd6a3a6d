//! The number of keys in a database, for statistics that are polled every second.
//!
//! Keys are spread evenly over the token range, and a scan runs in token order. So the start of a scan is a random sample,
//! and its cursor tells what share of the database it covers. The cost does not grow with the database.
//!
//! Invariant: only one nearby replica of each key is asked, so that statistics work while other regions are unreachable.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_node::request::service::{OpenDatabase, RedisService};
use atoll_node::runtime::env::Env;
use atoll_protocol::identity::Identity;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::{Operation, ScanOptions, Step};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Right;
use atoll_protocol::types::Reply;
use atoll_protocol::wire::RedisRequest;
use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;

/// Scan cursors divide the token range into this many equal parts.
const CURSORS: u128 = 1 << 53;

/// Keys after which the scan stops. The standard error is then 1/√1000, about 3%.
const KEY_SAMPLES: usize = 1_000;

/// The time after which it stops with fewer: a quarter of [`KeyCount::TIMEOUT`].
const SCAN_TIME: Duration = Duration::from_millis(250);

/// Keys whose TTL is read.
const TTL_SAMPLES: usize = 32;

/// A count is reused for this multiple of the time that it took, so sampling runs at most 5% of the time.
const REUSE_FACTOR: u32 = 20;

/// How long a stale count is kept. Its keyspace may have been dropped.
const AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub(crate) struct KeyCount {
    pub(crate) keys: u64,
    /// Whether `keys` is extrapolated from a part of the database.
    pub(crate) is_estimate: bool,
    /// The keys with a TTL. This and their average TTL come from [`TTL_SAMPLES`] keys.
    pub(crate) expiring: u64,
    pub(crate) average_ttl_millis: u64,
}

/// The latest count of each keyspace.
#[derive(Default)]
pub(super) struct KeyCounts(Mutex<BTreeMap<KeyspaceId, Cached>>);

struct Cached {
    /// `None` if the sample failed.
    count: Option<KeyCount>,
    fresh_until: MonoTime,
}

impl KeyCount {
    /// How long statistics wait for counts. Some clients send `INFO` on every new connection.
    pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);
}

impl KeyCounts {
    /// A recent count; `None` if the replicas do not answer by `deadline`.
    pub(super) async fn get(
        &self,
        env: &Env,
        service: &RedisService,
        client: &Identity,
        open: &OpenDatabase,
        deadline: MonoTime,
    ) -> Option<KeyCount> {
        let began = env.mono();
        match self.0.lock().get_mut(&open.keyspace.id) {
            Some(cached) if began < cached.fresh_until || began >= deadline => return cached.count,
            // Other callers use the old count meanwhile.
            Some(cached) => cached.fresh_until = deadline,
            None if began >= deadline => return None,
            None => {}
        }
        let count = Box::pin(sample(env, service, client, open.clone(), deadline)).await;
        let now = env.mono();
        let fresh_until = now.after(now.since(began).min(KeyCount::TIMEOUT) * REUSE_FACTOR);
        let mut counts = self.0.lock();
        counts.retain(|_, cached| now < cached.fresh_until.after(AGE_MAX));
        counts.insert(open.keyspace.id, Cached { count, fresh_until });
        count
    }
}

async fn sample(
    env: &Env,
    service: &RedisService,
    client: &Identity,
    mut open: OpenDatabase,
    deadline: MonoTime,
) -> Option<KeyCount> {
    open.database.modes.read_level = Some(Level::LocalOne);
    let stop_at = env.mono().after(SCAN_TIME);
    let mut page =
        service.scan(client, &open, &ScanOptions::default(), Right::Read, deadline).await.ok()?;
    while page.cursor != 0 && page.keys.len() < KEY_SAMPLES && env.mono() < stop_at {
        let options = ScanOptions { cursor: page.cursor, ..ScanOptions::default() };
        let Ok(next) = service.scan(client, &open, &options, Right::Read, deadline).await else {
            break;
        };
        page.keys.extend(next.keys);
        page.cursor = next.cursor;
    }
    let covered = if page.cursor == 0 { CURSORS } else { page.cursor.into() };
    let keys = u64::try_from(page.keys.len() as u128 * CURSORS / covered).ok()?;
    let reads = page
        .keys
        .into_iter()
        .take(TTL_SAMPLES)
        .map(|key| ttl_millis(service, client, &open, key, deadline));
    let sampled: Vec<_> = join_all(reads).await.into_iter().flatten().collect();
    let ttls: Vec<_> = sampled.iter().filter_map(|ttl| u64::try_from(*ttl).ok()).collect();
    Some(KeyCount {
        keys,
        is_estimate: page.cursor != 0,
        expiring: keys.saturating_mul(ttls.len() as u64) / sampled.len().max(1) as u64,
        average_ttl_millis: ttls.iter().map(|ttl| ttl / ttls.len() as u64).sum(),
    })
}

/// The reply of `PTTL`.
async fn ttl_millis(
    service: &RedisService,
    client: &Identity,
    open: &OpenDatabase,
    key: Bytes,
    deadline: MonoTime,
) -> Option<i64> {
    let operation = Operation::Single(Step::Command(vec!["pttl".into(), key.clone()]));
    let request = RedisRequest {
        keyspace: open.keyspace.name.clone(),
        database: open.database.number,
        key,
        right: Right::Read,
        level: Some(Level::One),
    };
    match service.execute(client, None, request, vec![operation], deadline).await.ok()?.pop()? {
        Reply::Integer(ttl) => Some(ttl),
        _ => None,
    }
}
