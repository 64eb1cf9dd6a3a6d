//! Injects every kind of failure into each file operation, and checks that the error agrees with the reopened file.

#![expect(clippy::cast_possible_truncation, reason = "the files of these tests are small")]

use std::io;
use std::ops::Bound;
use std::sync::Arc;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::keyspace::{Keyspace, KeyspaceMap};
use atoll_protocol::topology::{Addresses, TopologyFile};
use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};
use rustix::io::Errno;

use super::super::{Meta, MetaError};

/// An upper bound on the number of file operations in one metadata update.
pub(crate) const CALLS_MAX: usize = 200;

/// A file in memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct File(Arc<Mutex<State>>);

#[derive(Clone, Debug, Default)]
struct State {
    /// The contents visible to the process.
    cached: Vec<u8>,
    /// The contents that survive a power loss.
    synced: Vec<u8>,
    failing: Option<Failing>,
    /// Every write fails, as on a full disk. The file can still be extended and synced.
    refuses_writes: bool,
}

/// Which call fails, and how.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Failing {
    /// The number of calls that succeed before the failing one.
    pub(crate) after: usize,
    pub(crate) errno: Errno,
    pub(crate) how: PartialEffect,
}

/// How much of a failing write or sync still takes effect.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum PartialEffect {
    Nothing,
    Half,
    All,
    /// The call has no effect, and all later calls fail too.
    Lasting,
}

impl File {
    fn holding(bytes: &[u8]) -> Self {
        let state = State { cached: bytes.to_vec(), synced: bytes.to_vec(), ..State::default() };
        Self(Arc::new(Mutex::new(state)))
    }

    pub(crate) fn open(&self) -> Result<Meta, MetaError> {
        let file = self.clone();
        Meta::open_on(move || Ok(file.clone()))
    }

    /// Sets or clears the injected failure. Returns whether the previous one was reached.
    pub(crate) fn fail(&self, failing: Option<Failing>) -> bool {
        let before = std::mem::replace(&mut self.0.lock().failing, failing);
        before.is_none_or(|failing| failing.after == 0)
    }

    /// The keyspaces that survive a power loss.
    pub(crate) fn after_power_loss(&self) -> KeyspaceMap {
        reopened(&self.0.lock().synced)
    }

    /// Runs `act` on as much of `length` as the injected failure allows.
    fn call(&self, length: usize, act: impl FnOnce(&mut State, usize)) -> io::Result<()> {
        let mut state = self.0.lock();
        let Some(failing) = state.failing else {
            act(&mut state, length);
            return Ok(());
        };
        if failing.after > 0 {
            state.failing = Some(Failing { after: failing.after - 1, ..failing });
            act(&mut state, length);
            return Ok(());
        }
        let done = match failing.how {
            PartialEffect::Nothing | PartialEffect::Lasting => 0,
            PartialEffect::Half => length / 2,
            PartialEffect::All => length,
        };
        if failing.how != PartialEffect::Lasting {
            state.failing = None;
        }
        act(&mut state, done);
        Err(failing.errno.into())
    }
}

impl StorageBackend for File {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.lock().cached.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let (state, offset) = (self.0.lock(), offset as usize);
        let bytes = state.cached.get(offset..offset + out.len());
        out.copy_from_slice(bytes.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.call(1, |state, done| {
            if done > 0 {
                state.cached.resize(len as usize, 0);
            }
        })?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.call(1, |state, done| {
            if done > 0 {
                state.synced = state.cached.clone();
            }
        })?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if self.0.lock().refuses_writes {
            return Err(io::Error::from(Errno::DQUOT).into());
        }
        let offset = offset as usize;
        Ok(self.call(data.len(), |state, done| {
            state.cached[offset..offset + done].copy_from_slice(&data[..done]);
        })?)
    }

    fn try_lock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<bool, BackendError> {
        Ok(true)
    }

    fn unlock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }
}

fn keyspaces() -> (KeyspaceMap, KeyspaceMap) {
    let file =
        TopologyFile::parse(include_str!("../../../../../../topology/three-dcs.toml")).unwrap();
    let topology = file.check(Addresses::Optional).unwrap();
    let before = KeyspaceMap::new(&topology);
    let mut after = before.clone();
    // Add enough keyspaces for the update to span several database pages.
    for id in 2..200 {
        let name = format!("carts-{id}").parse().unwrap();
        let keyspace = Keyspace { id: KeyspaceId(id), name, ..Keyspace::default_for(&topology) };
        after.insert_new(keyspace).unwrap();
    }
    (before, after)
}

/// The keyspaces recovered from `bytes` after a crash of the process or machine.
fn reopened(bytes: &[u8]) -> KeyspaceMap {
    File::holding(bytes).open().unwrap().keyspaces().unwrap().unwrap()
}

/// Updates the keyspaces while one file operation fails. Returns false if the update ended before reaching that operation.
fn change_with(base: &[u8], failing: Failing, maps: &(KeyspaceMap, KeyspaceMap)) -> bool {
    let (before, after) = maps;
    let file = File::holding(base);
    let meta = file.open().unwrap();
    file.fail(Some(failing));
    let result = meta.store_keyspaces(after);
    let has_failed = file.fail(None);
    let (cached, synced) = {
        let state = file.0.lock();
        (state.cached.clone(), state.synced.clone())
    };
    let found = [reopened(&cached), reopened(&synced)];
    match &result {
        Ok(()) => assert!(found.iter().all(|found| found == after), "{failing:?}"),
        Err(error) if error.may_have_applied() => {
            assert!(found.iter().all(|found| found == before || found == after), "{failing:?}");
        }
        Err(error) => {
            assert!(
                found.iter().all(|found| found == before),
                "{failing:?}: {error}, and it is there"
            );
        }
    }
    if let Err(error) = result {
        assert!(error.is_full(), "{failing:?}: {error}");
        let known = meta.keyspaces().unwrap().unwrap();
        assert!(known == *before || known == *after && error.may_have_applied(), "{failing:?}");
        // The state just read is durable, and updates work again.
        assert_eq!(file.after_power_loss(), known, "{failing:?}");
        meta.store_keyspaces(after).unwrap();
        assert_eq!(file.after_power_loss(), *after);
    }
    has_failed
}

#[test]
#[ignore = "slow"]
fn what_a_failed_change_says_is_what_a_reopened_file_holds() {
    let maps = keyspaces();
    let file = File::default();
    file.open().unwrap().store_keyspaces(&maps.0).unwrap();
    let base = file.0.lock().synced.clone();
    for errno in [Errno::NOSPC, Errno::DQUOT] {
        for how in [
            PartialEffect::Nothing,
            PartialEffect::Half,
            PartialEffect::All,
            PartialEffect::Lasting,
        ] {
            let failing = |after| Failing { after, errno, how };
            let calls =
                (0..CALLS_MAX).take_while(|&after| change_with(&base, failing(after), &maps));
            let calls = calls.count();
            assert!((4..CALLS_MAX).contains(&calls), "{calls} calls");
        }
    }
}

/// redb also syncs when it grows the file during a commit. That sync must not make a failed update count as possibly applied.
#[test]
fn a_change_that_only_grew_the_file_is_not_in_doubt() {
    let file = File::default();
    let mut grown = 0;
    for step in 0..60 {
        let fact = "x".repeat(step * 700);
        file.open().unwrap().store_revoked(&fact).unwrap();
        let copy = File::holding(&file.0.lock().synced);
        let meta = copy.open().unwrap();
        let length = copy.len().unwrap();
        copy.0.lock().refuses_writes = true;
        let error = meta.store_revoked(&format!("{fact}y")).unwrap_err();
        assert!(error.is_full() && !error.may_have_applied(), "step {step}: {error}");
        grown += usize::from(copy.len().unwrap() > length);
    }
    assert!(grown > 0);
}

#[test]
fn what_passes_and_what_does_not() {
    let of = |errno: Errno| MetaError::Database(redb::Error::Io(errno.into()));
    for errno in [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE] {
        assert!(of(errno).is_full(), "{errno}");
    }
    assert!(!of(Errno::IO).is_full() && !of(Errno::ROFS).is_full());
    let in_doubt = MetaError::InDoubt(redb::Error::Io(Errno::NOSPC.into()));
    assert!(in_doubt.is_full() && in_doubt.may_have_applied());
    assert!(!in_doubt.not_applied().may_have_applied());
}

#[test]
fn an_io_error_stops_the_node_and_a_full_disk_does_not() {
    for (errno, expected) in [(Errno::IO, 1), (Errno::NOSPC, 0)] {
        let file = File::default();
        let (meta, stops) = (file.open().unwrap(), Arc::new(Mutex::new(0)));
        let counted = stops.clone();
        meta.on_failure(move |_| *counted.lock() += 1);
        file.fail(Some(Failing { after: 0, errno, how: PartialEffect::Nothing }));
        assert!(meta.store_revoked("any fact").is_err());
        assert_eq!(*stops.lock(), expected, "{errno}");
    }
}
