//! Compactions that are shared between threads.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use atoll_storage::{
    Budget, Disk, DiskFile, Engine, Lock, LockError, OpenHow, Options, Progress, SyncError, Work,
};

use crate::harness::{Concat, Content, content, put, settle, tiny};
use crate::mem_disk::MemDisk;

/// Blocks the next thread that creates a table, until the gate is opened.
#[derive(Default)]
struct Gate {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Open,
    /// The next thread will be blocked.
    Armed,
    /// A thread is blocked.
    Holding,
}

impl Gate {
    fn set(&self, state: State) {
        *self.state.lock().unwrap() = state;
        self.changed.notify_all();
    }

    fn wait_for(&self, wanted: State) {
        let state = self.state.lock().unwrap();
        drop(self.changed.wait_while(state, |state| *state != wanted).unwrap());
    }

    fn pass(&self) {
        let mut state = self.state.lock().unwrap();
        if *state == State::Armed {
            *state = State::Holding;
            self.changed.notify_all();
            drop(self.changed.wait_while(state, |state| *state == State::Holding).unwrap());
        }
    }
}

#[derive(Clone, Default)]
struct GateDisk {
    inner: MemDisk,
    gate: Arc<Gate>,
}

impl Disk for GateDisk {
    fn open(&self, path: &str, how: OpenHow) -> io::Result<Box<dyn DiskFile>> {
        if how == OpenHow::Create && path.ends_with(".sst") {
            self.gate.pass();
        }
        self.inner.open(path, how)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.inner.remove(path)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.inner.create_dir(path)
    }

    fn sync_dir(&self, dir: &str) -> Result<(), SyncError> {
        self.inner.sync_dir(dir)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.inner.free_bytes()
    }

    fn allocate(&self, path: &str, bytes: u64) -> io::Result<()> {
        self.inner.allocate(path, bytes)
    }

    fn lock_exclusive(&self, path: &str) -> Result<Box<dyn Lock>, LockError> {
        self.inner.lock_exclusive(path)
    }
}

fn options() -> Options {
    Options { tables_l0_trigger: 2, tables_l0_max: 100, level_bytes_base: 1 << 20, ..tiny() }
}

/// Keys differ in their first byte, like hashed keys, so that a compaction can be split between them.
fn key(index: usize) -> String {
    let first = char::from(b'a' + u8::try_from(index % 23).unwrap());
    format!("{first}{index:05}")
}

fn write_round(engine: &Engine, round: usize) {
    for index in 0..600 {
        put(engine, &key(index), &format!("value{round}")).unwrap();
    }
}

/// Flushes all sealed memtables, so that only compaction remains.
fn flush_all(engine: &Engine) {
    while engine.statistics().memtables_sealed > 0 {
        engine.maintain(Budget { bytes: 1 }).unwrap();
    }
}

#[test]
fn who_finds_a_compaction_running_takes_a_piece_of_the_next() {
    let disk = GateDisk::default();
    let engine = Engine::open(Arc::new(disk.clone()), options(), Arc::new(Concat)).unwrap();
    write_round(&engine, 0);
    settle(&engine);
    assert!(engine.statistics().tables > 3, "level 1 can be cut");
    write_round(&engine, 1);
    flush_all(&engine);
    let budget = Budget { bytes: 1 };
    std::thread::scope(|scope| {
        disk.gate.set(State::Armed);
        let owner = scope.spawn(|| engine.maintain(budget).unwrap());
        disk.gate.wait_for(State::Holding);
        assert_eq!(engine.maintain(budget).unwrap(), Progress::Idle, "there is one piece");
        disk.gate.set(State::Open);
        assert!(matches!(owner.join().unwrap(), Progress::Worked { did: Work::Compaction, .. }));

        disk.gate.set(State::Armed);
        let owner = scope.spawn(|| engine.maintain(budget).unwrap());
        disk.gate.wait_for(State::Holding);
        let helped = engine.maintain(budget).unwrap();
        assert!(matches!(helped, Progress::Worked { did: Work::Compaction, .. }));
        assert_eq!(engine.statistics().subcompactions, 1);
        disk.gate.set(State::Open);
        assert!(matches!(owner.join().unwrap(), Progress::Worked { did: Work::Compaction, .. }));
    });
    settle(&engine);
    let all = content(&engine.snapshot(), 100);
    assert_eq!(all.len(), 600);
    assert!(all.values().all(|value| value == "value1"), "the newest everywhere");
}

#[test]
#[ignore = "slow"]
fn writers_and_maintainers_together_lose_nothing() {
    let engine = Engine::open(Arc::new(MemDisk::default()), options(), Arc::new(Concat)).unwrap();
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    engine.maintain(Budget { bytes: 2_000 }).unwrap();
                    std::thread::yield_now();
                }
            });
        }
        (0..8).for_each(|round| write_round(&engine, round));
        stop.store(true, Ordering::Relaxed);
    });
    settle(&engine);
    let all = content(&engine.snapshot(), 100);
    assert_eq!(all.len(), 600);
    assert!(all.values().all(|value| value == "value7"), "the newest everywhere");
}

fn long_value(index: usize, round: usize) -> String {
    format!("{index:050}{round:050}")
}

/// Writes enough long values that their relocation can be split into about ten pieces.
fn write_long_values(engine: &Engine, round: usize) {
    (0..200).for_each(|index| put(engine, &key(index), &long_value(index, round)).unwrap());
}

fn assert_long_values(engine: &Engine, round: usize) {
    let expected: Content = (0..200).map(|index| (key(index), long_value(index, round))).collect();
    assert_eq!(content(&engine.snapshot(), 100), expected);
}

#[test]
fn helpers_sort_values_while_the_owner_is_blocked() {
    let disk = GateDisk::default();
    let engine = Engine::open(Arc::new(disk.clone()), options(), Arc::new(Concat)).unwrap();
    write_long_values(&engine, 0);
    assert!(!engine.help(), "no unit is running");
    // The maintenance thread wakes its helpers before it runs its own piece, so arming the gate on the first wake-up blocks it in
    // the first job that is split. That job is a relocation, because merges into an empty level are not split.
    let (woken, first_wake) = std::sync::mpsc::channel();
    let (gate, once) = (Arc::clone(&disk.gate), std::sync::Once::new());
    let ended = woken.clone();
    engine.set_helpers(3, move || {
        once.call_once(|| {
            gate.set(State::Armed);
            woken.send(true).unwrap();
        });
    });
    std::thread::scope(|scope| {
        scope.spawn(|| {
            settle(&engine);
            ended.send(false).unwrap();
        });
        assert!(first_wake.recv().unwrap(), "no unit was divided");
        disk.gate.wait_for(State::Holding);
        let helpers = [(); 4].map(|()| scope.spawn(|| engine.help()));
        let helped = helpers.map(|helper| helper.join().is_ok_and(|has_helped| has_helped));
        disk.gate.set(State::Open);
        assert_eq!(helped.iter().filter(|has_helped| **has_helped).count(), 3);
    });
    assert!(engine.value_sizes().saved_bytes() > 0);
    assert_long_values(&engine, 0);
}

#[test]
fn a_store_opens_with_any_number_of_helpers() {
    let disk = MemDisk::default();
    for (round, helpers) in [30, 0, 2].into_iter().enumerate() {
        let engine = Engine::open(Arc::new(disk.clone()), options(), Arc::new(Concat)).unwrap();
        engine.set_helpers(helpers, || {});
        if round > 0 {
            assert_long_values(&engine, round - 1);
        }
        write_long_values(&engine, round);
        settle(&engine);
        assert_long_values(&engine, round);
    }
}
