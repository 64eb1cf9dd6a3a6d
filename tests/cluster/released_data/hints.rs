//! The delivery of stored hints.

use std::path::Path;
use std::sync::Arc;

use atoll_node::store::replica::JoinRecords;
use atoll_storage::{Batch, Engine, Options, RealDisk, ScanLimit};

use crate::harness::{Cluster, now};
use crate::hints::{all_delivered, hints, sum, waiting};

/// A key of the hint store begins with the target (2 bytes) and the kind of entry.
const HEAD_BYTES: usize = 3;
const TIME_BYTES: usize = 8;
/// The kind of entry with the time in its key, after the head. In the other kind, it begins the value.
const ORDER: u8 = 0;

/// Starts all nodes. The last one must receive `count` hints from the others.
pub(super) async fn start_and_deliver(cluster: &mut Cluster, count: u64) {
    let last = cluster.members.len() - 1;
    for holder in 0..last {
        renew(&cluster.path(&cluster.members[holder].id).join("hints"));
        cluster.restart(holder).await;
    }
    cluster.connected().await;
    let holders = hints(cluster).await;
    assert!(waiting(&holders, &cluster.members[last].id) >= count, "{holders:?}");
    cluster.restart_all().await;
    let nodes = all_delivered(cluster).await;
    assert!(sum(&nodes, "delivered") >= count, "{nodes:?}");
    assert_eq!(sum(&nodes, "expired"), 0, "{nodes:?}");
}

/// Sets the time of each hint in `store` to the present, because no configuration keeps a hint for more than 30 days.
fn renew(store: &Path) {
    let options = Options { reserve_bytes: 0, ..Options::default() };
    let engine =
        Engine::open(Arc::new(RealDisk::new(store)), options, Arc::new(JoinRecords)).unwrap();
    let all = ScanLimit { entries_max: 1_000, bytes_max: usize::MAX };
    let (time, mut batch) = (now().as_micros().to_be_bytes(), Batch::new());
    for (key, value) in engine.scan(&[]..&[0xff; HEAD_BYTES], all).unwrap().entries {
        let (head, rest) = key.split_at(HEAD_BYTES);
        if head.ends_with(&[ORDER]) {
            batch.delete(&key);
            batch.put(&[head, &time, &rest[TIME_BYTES..]].concat(), &value);
        } else {
            batch.put(&key, &[&time, &value[TIME_BYTES..]].concat());
        }
    }
    engine.write(batch).unwrap();
    engine.close().unwrap();
}
