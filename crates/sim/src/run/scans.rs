//! A full scan right after all nodes reconnect, while replicas still differ.
//!
//! Pages are small and go to different nodes, which tests that a cursor is valid on any node.

use std::collections::BTreeSet;
use std::sync::Arc;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::record::Record;
use atoll_protocol::time::WallTime;
use bytes::Bytes;
use parking_lot::Mutex;

use super::phases::LWW;
use super::visitor::{PATIENCE, READ_DEADLINE, new_client};
use crate::check::promise;
use crate::history::KeyId;
use crate::world::World;

/// Keys of one keyspace.
type Keys = BTreeSet<Bytes>;

/// A scan at `ALL` returns the union of the owners' keys (I21), without duplicates or extra keys (I22).
pub(super) fn check_scans(world: &mut World, keys: &[KeyId]) {
    for name in [DEFAULT_KEYSPACE_NAME, LWW] {
        let (lasting, any) = held(world, keys, name);
        if any.is_empty() {
            continue;
        }
        let Some(found) = scan(world, name) else {
            let detail = format!("a scan of `{name}` at ALL did not end");
            return world.recorder.find("I13 liveness", detail);
        };
        // Skip an unknown keyspace, because its definition may have been lost with wiped disks.
        let Some(found) = found else { continue };
        // Read the stored keys again, because deletes that were in flight may have arrived during the scan.
        let (still_lasting, any_later) = held(world, keys, name);
        let each: Keys = found.iter().cloned().collect();
        if let Some(missing) = lasting.intersection(&still_lasting).find(|key| !each.contains(*key))
        {
            let detail = format!("`{name}` has {missing:?}, and a scan at ALL does not find it");
            world.recorder.find(promise::UNLISTED, detail);
        }
        let is_unknown = |key: &&Bytes| !any.contains(*key) && !any_later.contains(*key);
        if let Some(unknown) = each.iter().find(is_unknown) {
            let detail = format!("a scan finds {unknown:?} in `{name}`, which has no value");
            world.recorder.find(promise::ITEM, detail);
        }
        if each.len() < found.len() {
            let detail = format!(
                "a scan of `{name}` has {} keys, of which {} differ",
                found.len(),
                each.len()
            );
            world.recorder.find(promise::ITEM, detail);
        }
        world.recorder.reach("keyspace scanned");
    }
}

/// Returns the keys with a non-expiring value in the owners' merged record, and the keys with any value on any owner.
fn held(world: &World, keys: &[KeyId], keyspace: &str) -> (Keys, Keys) {
    let (mut lasting, mut any) = (Keys::new(), Keys::new());
    for &id in keys {
        let key = world.recorder.state().history.keys.get(id.0).cloned();
        let Some(key) = key.filter(|key| key.keyspace.as_str() == keyspace) else { continue };
        let (mut joined, mut is_readable) = (Record::empty(key.conflict), true);
        for (node, _) in key.all_owners() {
            let record = match world.recorder.read(node, id) {
                Some(Ok(record)) => record.unwrap_or_else(|| Record::empty(key.conflict)),
                Some(Err(_)) | None => {
                    is_readable = false;
                    continue;
                }
            };
            // Evaluate the record at time zero, so that expired values count too.
            if !record.distinct_values(WallTime::default()).is_empty() {
                any.insert(key.key.clone());
            }
            // Merge only the current owners' records: a former owner may still have values that were since deleted and purged.
            if key.owners.iter().any(|(owner, _)| *owner == node) {
                joined.join(&record);
            }
        }
        let values = joined.distinct_values(WallTime::default());
        if is_readable && values.iter().any(|(_, cell)| cell.expires_at.is_none()) {
            lasting.insert(key.key);
        }
    }
    (lasting, any)
}

/// The keys that a scan has found; `None` if the keyspace is not known.
type Scanned = Option<Vec<Bytes>>;

/// Scans a keyspace; `None` if time runs out.
fn scan(world: &mut World, keyspace: &str) -> Option<Scanned> {
    let (mut client, owner) = new_client(world, READ_DEADLINE)?;
    let keyspace = Name::new(keyspace).ok()?;
    let found: Arc<Mutex<Option<Scanned>>> = Arc::default();
    let result_slot = found.clone();
    let work = async move { *result_slot.lock() = Some(client.scan(&keyspace).await) };
    world.exec.spawn(owner, "scanner", Box::pin(work));
    // Allow extra time: each partition may need its own page, and each page request may first go to nodes that have left.
    let end = world.exec.now().after(4 * PATIENCE);
    let done = found.clone();
    world.run_until(end, move |_| done.lock().is_some());
    found.lock().take()
}
