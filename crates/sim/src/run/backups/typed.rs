//! Scans and backups of the serial keyspace, the Redis database and the counters, while their clients write (I73).
//!
//! Each scan and each restored backup is recorded as a snapshot, which that keyspace's workload judges.

use std::collections::BTreeMap;
use std::future::pending;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_backup::{CreateOptions, Manifest};
use atoll_protocol::ids::Name;
use atoll_protocol::quorum::Level;
use atoll_protocol::scan::{KeyFilter, Segment};
use atoll_protocol::wire::{Pace, Reply, Request, ScanRequest, TypedRead, Wanted};
use bytes::Bytes;

use super::Operator;
use crate::check::fields::Reach;
use crate::check::snapshots::Snapshot;
use crate::exec::Exec;
use crate::plan::DataFeatures;
use crate::run::admin::ATTEMPTS;
use crate::world::World;

/// The scans and backups that are attempted under faults.
const ROUNDS: u32 = 5;

/// The maximum number of items in a page, so that a scan takes several.
const PAGE_ITEMS_MAX: u32 = 3;

struct Reader {
    operator: Arc<Operator>,
    exec: Exec,
    keyspace: Name,
}

/// Starts an operator that reads `keyspace` during `span` and once after healing, if the plan has such readers.
pub(in crate::run) fn read_typed(
    world: &World,
    keyspace: Name,
    span: Duration,
) -> Option<Arc<Operator>> {
    let data = world.plan().workload.data;
    if !data.reads_all_keyspaces || data.scans + data.backups == 0 {
        return None;
    }
    let (operator, owner) = Operator::new(world)?;
    let reader = Reader { operator: operator.clone(), exec: world.exec.clone(), keyspace };
    let work = async move {
        reader.read(data, span).await;
        reader.operator.is_done.store(true, Ordering::Relaxed);
    };
    world.exec.spawn(owner, "backups", Box::pin(work));
    Some(operator)
}

impl Reader {
    async fn read(&self, data: DataFeatures, span: Duration) {
        let machine = &self.operator.machine;
        let mut backup = None;
        for _ in (0..ROUNDS).take_while(|_| machine.has_faults()) {
            machine.env.sleep(machine.env.jitter(span / (2 * ROUNDS))).await;
            if data.scans > 0 {
                self.note_scan().await;
            }
            if data.backups > 0 {
                backup = self.back_up().await.or(backup);
            }
        }
        while machine.has_faults() {
            self.operator.pause().await;
        }
        self.note_scan().await;
        if data.backups > 0 {
            self.note_restore(backup).await;
        }
    }

    async fn note_scan(&self) {
        let machine = &self.operator.machine;
        let (level, reach) = if machine.has_faults() && machine.below(3) > 0 {
            (Level::Quorum, Reach::Quorum)
        } else {
            (Level::All, Reach::All)
        };
        let begin = self.now();
        if let Some(values) = self.operator.scan(&self.keyspace, level).await {
            let snapshot = Snapshot { source: "a scan", during: begin..self.now(), reach, values };
            self.operator.recorder.note_snapshot(&self.keyspace, snapshot);
            self.operator.recorder.reach("typed keyspace scanned");
        }
    }

    async fn back_up(&self) -> Option<(Manifest, Range<u64>)> {
        let Operator { cluster, repository, .. } = &*self.operator;
        let options =
            CreateOptions { keyspaces: vec![self.keyspace.clone()], ..CreateOptions::default() };
        let begin = self.now();
        let manifest = self
            .operator
            .run(atoll_backup::create(cluster, repository, &options, Box::pin(pending())))
            .await?;
        Some((manifest, begin..self.now()))
    }

    /// Restores `backup`, or a new one if none succeeded under faults.
    async fn note_restore(&self, mut backup: Option<(Manifest, Range<u64>)>) {
        let (manifest, during) = loop {
            if let Some(backup) = backup {
                break backup;
            }
            self.operator.pause().await;
            backup = self.back_up().await;
        };
        let copy = Name::new(&format!("{}-copy", self.keyspace)).expect("it is a name");
        self.operator.restore_as(&manifest, &copy).await;
        let values = self.operator.scan_copy(&copy).await;
        let snapshot = Snapshot { source: "a backup", during, reach: Reach::Quorum, values };
        self.operator.recorder.note_snapshot(&self.keyspace, snapshot);
        self.operator.recorder.reach("typed keyspace restored");
    }

    fn now(&self) -> u64 {
        self.exec.now().as_nanos()
    }
}

impl Operator {
    pub(super) async fn scan_copy(&self, copy: &Name) -> BTreeMap<Bytes, Bytes> {
        loop {
            if let Some(values) = self.scan(copy, Level::Quorum).await {
                return values;
            }
        }
    }

    /// The newest value of each key; `None` if too many pages fail.
    async fn scan(&self, keyspace: &Name, level: Level) -> Option<BTreeMap<Bytes, Bytes>> {
        let (mut found, mut failures) = (BTreeMap::new(), 0);
        let mut request = ScanRequest {
            keyspace: keyspace.clone(),
            keys: KeyFilter::default(),
            segment: Segment::default(),
            pace: Pace::Prompt,
            level,
            cursor: None,
            items_max: PAGE_ITEMS_MAX,
            wanted: Wanted::Values,
        };
        while failures < ATTEMPTS {
            let page = Request::Typed(TypedRead::Scan(request.clone()));
            let Some((Reply::Page { items, cursor, .. }, mut values)) =
                self.machine.ask(&page, Bytes::new()).await
            else {
                failures += 1;
                self.pause().await;
                continue;
            };
            for item in items {
                found.extend(
                    item.cells
                        .iter()
                        .map(|cell| (item.key.clone(), values.split_to(cell.length as usize))),
                );
            }
            if cursor.is_none() {
                return Some(found);
            }
            request.cursor = cursor;
        }
        None
    }
}
