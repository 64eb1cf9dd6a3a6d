//! Runs a workload and snapshots the disk before each mutating call.
//!
//! 1. [`Recorder`] stands between the engine and the disk. Before a call that changes anything it keeps a [`Point`].
//! 2. The runner tells it how far the workload has come, so that each point knows what was promised by then.
//! 3. Recording begins with the last step, or with the recovery that is to be crashed.
//!
//! Invariant: a point's progress counts a batch as acknowledged only after the engine returned.

use std::io;
use std::sync::Arc;

use atoll_prng::Prng;
use atoll_storage::{
    Budget, Disk, DiskFile, Engine, Error, Lock, LockError, OpenHow, Progress as Maintained,
    SyncError,
};
use parking_lot::Mutex;

use crate::disk::{SimDisk, Survival, Volume};

use super::workload::{Concat, Model, Step, Store, Workload, Wrap};

/// The number of maintenance units after which a workload is considered stuck.
const UNITS_MAX: usize = 64;

/// A workload's progress, in batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Promise {
    /// The number of batches whose write has begun. A crash image may contain at most these.
    pub(super) invoked: usize,
    /// The number of batches that must survive a process crash.
    pub(super) acknowledged: usize,
    /// The number of batches that must survive a power loss.
    pub(super) durable: usize,
}

/// A crash point: the state between two disk calls.
#[derive(Clone, Debug)]
pub(super) struct Point {
    pub(super) volume: Volume,
    pub(super) promise: Promise,
    /// A description with the number of preceding calls, and the next call.
    pub(super) words: String,
}

/// The result of running a workload: its model, and a disk snapshot for each possible crash point.
pub(super) struct Recording {
    pub(super) model: Model,
    pub(super) points: Vec<Point>,
    /// Value files that the store had before the last step or after it.
    pub(super) value_files: u64,
    /// The number of maintenance units that relocated values during the workload's last step.
    pub(super) relocations: u64,
}

/// Runs `workload` and returns the crash points of its last step.
pub(super) fn record(workload: &Workload, wrap: Wrap<'_>) -> Result<Recording, Error> {
    let (volume, model) = match workload.store {
        Store::Fresh => (Volume::default(), Model::new()),
        Store::Seeded => seeded(&workload.seeding())?,
    };
    let mut run = Run::begin(workload, volume, model, wrap);
    if workload.steps.is_empty() {
        run.recorder.begin();
    }
    run.open()?;
    let (mut value_files, mut relocations) = (0, 0);
    for (index, step) in workload.steps.iter().enumerate() {
        if index + 1 == workload.steps.len() {
            run.recorder.begin();
            (value_files, relocations) = run.values();
        }
        run.step(*step)?;
    }
    run.recorder.keep("the end");
    let after = run.values();
    Ok(Recording {
        points: run.recorder.take_points(),
        model: run.model,
        value_files: value_files.max(after.0),
        // If the last step reopened the engine, its counters were reset and it has relocated nothing.
        relocations: after.1.saturating_sub(relocations),
    })
}

/// Opens a store and returns the crash points of its recovery. `promise` applies unchanged until recovery ends.
pub(super) fn record_recovery(
    workload: &Workload,
    volume: &Volume,
    promise: Promise,
    wrap: Wrap<'_>,
) -> Result<Vec<Point>, Error> {
    let run = Run::begin(workload, volume.clone(), Model::new(), wrap);
    run.recorder.log.lock().promise = promise;
    run.recorder.begin();
    let engine = run.open_engine()?;
    run.recorder.keep("the end");
    drop(engine);
    Ok(run.recorder.take_points())
}

/// Opens a store, and returns the crash points of `job` with the recovery before it.
#[cfg(test)]
pub(super) fn record_job(
    workload: &Workload,
    volume: Volume,
    job: impl FnOnce(&Engine),
) -> Result<Vec<Point>, Error> {
    let run = Run::begin(workload, volume, Model::new(), &|disk| Arc::new(disk));
    run.recorder.begin();
    job(&run.open_engine()?);
    run.recorder.keep("the end");
    Ok(run.recorder.take_points())
}

/// The volume and model after running the seeding workload on a healthy disk, fully synced.
fn seeded(workload: &Workload) -> Result<(Volume, Model), Error> {
    let mut run = Run::begin(workload, Volume::default(), Model::new(), &|disk| Arc::new(disk));
    run.open()?;
    for step in &workload.steps {
        run.step(*step)?;
    }
    let volume = run.recorder.disk.volume();
    let unsynced = volume.unsynced();
    let durable = volume.image(&unsynced, &Survival::everything(unsynced.len()));
    Ok((durable, run.model.rebased()))
}

struct Run<'a> {
    workload: &'a Workload,
    recorder: Recorder,
    engine: Option<Engine>,
    model: Model,
}

impl<'a> Run<'a> {
    fn begin(workload: &'a Workload, volume: Volume, model: Model, wrap: Wrap<'_>) -> Self {
        let disk = SimDisk::holding(volume, Prng::stream(0, "a disk without chance"));
        let recorder = Recorder { under: wrap(disk.clone()), disk, log: Arc::default() };
        Self { workload, recorder, engine: None, model }
    }

    fn open(&mut self) -> Result<(), Error> {
        self.engine = Some(self.open_engine()?);
        let mut log = self.recorder.log.lock();
        log.promise.durable = log.promise.acknowledged;
        Ok(())
    }

    fn open_engine(&self) -> Result<Engine, Error> {
        let disk = Arc::new(self.recorder.clone());
        Engine::open(disk, self.workload.options(), Arc::new(Concat))
    }

    /// Returns the number of value files, and the number of relocations since the engine was opened.
    fn values(&self) -> (u64, u64) {
        let statistics = self.engine.as_ref().map(Engine::statistics);
        statistics.map_or((0, 0), |statistics| (statistics.value_files, statistics.relocations))
    }

    fn step(&mut self, step: Step) -> Result<(), Error> {
        let batch = self.model.write(step);
        let batches = self.model.batches();
        self.recorder.log.lock().promise.invoked = batches;
        let engine = self.engine.as_ref().ok_or(Error::Closed)?;
        match (step, batch) {
            (_, Some(batch)) => {
                engine.write(batch)?;
                let mut log = self.recorder.log.lock();
                log.promise.acknowledged = batches;
                if self.workload.acknowledges_durably() {
                    log.promise.durable = batches;
                }
            }
            (Step::Settle, _) => {
                let mut units = 0;
                while units < UNITS_MAX && engine.maintain(Budget { bytes: 1 })? != Maintained::Idle
                {
                    units += 1;
                }
                assert!(units < UNITS_MAX, "maintenance comes to an end");
            }
            (Step::Ingest, _) => {
                let mut ingest = engine.ingest();
                for (key, operand) in self.model.ingest() {
                    ingest.add(&key, &operand.into())?;
                }
                let (prepared, batches) = (engine.prepare_ingest(ingest)?, batches + 1);
                self.recorder.log.lock().promise.invoked = batches;
                assert!(engine.commit_ingest(prepared)?, "nothing overtakes it");
                self.recorder.log.lock().promise =
                    Promise { invoked: batches, acknowledged: batches, durable: batches };
            }
            (Step::Sync, _) => {
                engine.sync()?;
                self.recorder.log.lock().promise.durable = batches;
            }
            (Step::Reopen, _) => {
                engine.close()?;
                self.recorder.log.lock().promise.durable = batches;
                self.engine = None;
                self.open()?;
            }
            (Step::Restart, _) => {
                self.engine = None;
                self.open()?;
            }
            (Step::Maintain | Step::Put | Step::Merge | Step::Delete | Step::Pair, None) => {
                engine.maintain(Budget { bytes: 1 })?;
            }
        }
        Ok(())
    }
}

/// A disk wrapper that takes a snapshot before each mutating call.
#[derive(Clone)]
struct Recorder {
    disk: SimDisk,
    under: Arc<dyn Disk>,
    log: Arc<Mutex<Log>>,
}

#[derive(Default)]
struct Log {
    is_recording: bool,
    promise: Promise,
    points: Vec<Point>,
}

impl Recorder {
    fn begin(&self) {
        self.log.lock().is_recording = true;
    }

    fn take_points(&self) -> Vec<Point> {
        std::mem::take(&mut self.log.lock().points)
    }

    /// Records a crash point before `call`.
    fn keep(&self, call: &str) {
        let mut log = self.log.lock();
        if log.is_recording {
            let words = format!("after {} calls, before {call}", self.disk.calls());
            let promise = log.promise;
            log.points.push(Point { volume: self.disk.volume(), promise, words });
        }
    }

    fn before(&self, call: &str, path: &str) {
        if self.log.lock().is_recording {
            self.keep(&format!("{call} {path}"));
        }
    }
}

impl Disk for Recorder {
    fn open(&self, path: &str, how: OpenHow) -> io::Result<Box<dyn DiskFile>> {
        match how {
            OpenHow::Read => {}
            OpenHow::Create => self.before("create", path),
            OpenHow::Replace => self.before("replace", path),
        }
        let file = self.under.open(path, how)?;
        Ok(Box::new(RecordedFile { file, path: path.to_owned(), recorder: self.clone() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.before("rename to", to);
        self.under.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.before("remove", path);
        self.under.remove(path)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.under.list(dir)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.under.create_dir(path)
    }

    fn sync_dir(&self, dir: &str) -> Result<(), SyncError> {
        self.before("sync directory", dir);
        self.under.sync_dir(dir)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.under.free_bytes()
    }

    fn allocate(&self, path: &str, bytes: u64) -> io::Result<()> {
        self.under.allocate(path, bytes)
    }

    fn lock_exclusive(&self, path: &str) -> Result<Box<dyn Lock>, LockError> {
        self.before("lock", path);
        self.under.lock_exclusive(path)
    }
}

struct RecordedFile {
    file: Box<dyn DiskFile>,
    path: String,
    recorder: Recorder,
}

impl DiskFile for RecordedFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<usize> {
        self.recorder.before("write", &self.path);
        self.file.write_at(offset, bytes)
    }

    fn sync_data(&self) -> Result<(), SyncError> {
        self.recorder.before("sync", &self.path);
        self.file.sync_data()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.recorder.before("set length of", &self.path);
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}
