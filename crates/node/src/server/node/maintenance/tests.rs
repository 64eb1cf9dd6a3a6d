//! The workers on a real engine in a temporary folder, on the machine's clock.

use atoll_protocol::time::MonoTime;
use atoll_storage::{Batch, Options, RealDisk, Statistics};
use tempfile::TempDir;

use super::*;
use crate::runtime::env::RealEnv;
use crate::store::replica::JoinRecords;

/// Guards against a hang; nothing is expected to take this long.
const PATIENCE: Duration = Duration::from_secs(60);

struct Bench {
    maintenance: Maintenance,
    tasks: Tasks,
    written: u64,
    _folder: TempDir,
}

impl Bench {
    fn new(bytes_per_second_max: u64) -> Self {
        let folder = TempDir::new().unwrap();
        let options = Options {
            memtable_bytes_max: 64 * 1_024,
            table_bytes: 64 * 1_024,
            ..Options::default()
        };
        let pacing = Pacing::new(&options, bytes_per_second_max);
        let disk = Arc::new(RealDisk::new(folder.path()));
        let engine = Arc::new(Engine::open(disk, options, Arc::new(JoinRecords)).unwrap());
        let env = RealEnv::create();
        let (tasks, writes) = (Tasks::new(env.clone()), Arc::default());
        let maintenance = Maintenance { env, engine, writes, pacing, pacer: Arc::default() };
        Self { maintenance, tasks, written: 0, _folder: folder }
    }

    fn start(&self) {
        let workers = Workers::new(self.maintenance.env.clone());
        self.maintenance.clone().start(&workers, &self.tasks, Durability::Fsync);
    }

    /// Writes a few keys over and over until `is_enough`.
    fn write_until(&mut self, is_enough: impl Fn(&Statistics) -> bool) {
        while !is_enough(&self.maintenance.engine.statistics()) {
            let mut batch = Batch::new();
            batch.put(&(self.written % 100).to_be_bytes(), &[7; 400]);
            self.written += 1;
            self.maintenance.engine.write(batch).unwrap();
        }
    }

    async fn wait_until(&self, is_enough: impl Fn(&Statistics) -> bool) {
        while !is_enough(&self.maintenance.engine.statistics()) {
            // bounded poll: the whole test has a deadline.
            self.maintenance.env.sleep(Duration::from_millis(5)).await;
        }
    }
}

async fn within_patience(test: impl Future<Output = ()>) {
    tokio::time::timeout(PATIENCE, test).await.expect("the test hangs");
}

#[tokio::test(flavor = "multi_thread")]
async fn sealed_memtables_are_flushed_and_tables_compacted() {
    within_patience(async {
        let mut bench = Bench::new(0);
        bench.start();
        for round in 1..=5 {
            let flushes = bench.maintenance.engine.statistics().flushes;
            bench.write_until(|now| now.memtables_sealed > 0 || now.flushes > flushes);
            bench.maintenance.writes.wake();
            bench.wait_until(|now| now.memtables_sealed == 0 && now.flushes >= round).await;
        }
        bench.wait_until(|now| now.compactions > 0 && now.tables_l0 < 4).await;
        bench.tasks.stop().await;
        bench.maintenance.engine.close().unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_that_compacts_slowly_flushes_all_the_same() {
    within_patience(async {
        // With this rate limit, the first compaction causes a pause of minutes.
        let mut bench = Bench::new(1);
        bench.start();
        while bench.maintenance.engine.statistics().compactions == 0 {
            bench.write_until(|now| now.memtables_sealed > 0);
            bench.maintenance.writes.wake();
            bench.wait_until(|now| now.memtables_sealed == 0).await;
        }
        let flushes = bench.maintenance.engine.statistics().flushes;
        bench.write_until(|now| now.memtables_sealed > 0 || now.flushes > flushes);
        bench.maintenance.writes.wake();
        bench.wait_until(|now| now.memtables_sealed == 0 && now.flushes > flushes).await;
        bench.tasks.stop().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn while_compaction_is_paused_one_worker_flushes() {
    within_patience(async {
        let mut bench = Bench::new(1);
        let shared = Mutex::new(Shared::default());
        let maintenance = bench.maintenance.clone();
        assert_eq!(maintenance.take_turn(&shared), Turn::Everything);
        shared.lock().held.paced_until = MonoTime::from_nanos(u64::MAX);
        assert!(matches!(maintenance.take_turn(&shared), Turn::Wait(_)), "nothing is sealed");
        bench.write_until(|now| now.memtables_sealed == 1);
        assert_eq!(maintenance.take_turn(&shared), Turn::Flush);
        assert_eq!(maintenance.take_turn(&shared), Turn::Wait(IDLE_PAUSE), "one is enough");
        shared.lock().is_flushing = false;
        assert_eq!(maintenance.take_turn(&shared), Turn::Flush);
        bench.write_until(|now| now.memtables_sealed == 2);
        assert_eq!(maintenance.take_turn(&shared), Turn::Everything, "debt comes first");
    })
    .await;
}

#[tokio::test]
async fn a_unit_is_charged_once_and_behind_the_one_before() {
    let bench = Bench::new(1_000_000);
    let shared = Mutex::new(Shared::default());
    let account = |bytes| {
        let before = bench.maintenance.env.mono();
        bench.maintenance.account(&shared, Duration::ZERO, (bytes, Debt::default()));
        let held = shared.lock().held.paced_until;
        (before, held)
    };
    let (before, first) = account(100_000_000);
    assert!(first >= before.after(Duration::from_secs(100)), "100 MB at 1 MB/s");
    let (_, same) = account(100_000_000);
    assert_eq!(same, first, "nothing was written since");
    let (_, second) = account(150_000_000);
    assert_eq!(second.since(first), Duration::from_secs(50));
    let (_, stale) = account(120_000_000);
    assert_eq!(stale, second, "another worker has read the counters later");
}

#[tokio::test]
async fn deleted_data_is_flushed_without_further_writes() {
    let bench = Bench::new(0);
    let engine = &bench.maintenance.engine;
    let mut batch = Batch::new();
    batch.put(b"key", &[7; 10_000]);
    engine.write(batch).unwrap();
    bench.maintenance.reclaim().await.unwrap();
    assert_eq!(engine.statistics().memtables_sealed, 0, "nothing was deleted");
    let mut batch = Batch::new();
    batch.delete(b"key");
    batch.note_deleted(Bytes::from_static(b"key"));
    engine.write(batch).unwrap();
    bench.maintenance.reclaim().await.unwrap();
    while engine.maintain(Budget::default()).unwrap() != Progress::Idle {}
    let after = engine.statistics();
    assert_eq!((after.memtable_bytes, after.table_bytes, after.value_file_bytes), (0, 0, 0));
}
