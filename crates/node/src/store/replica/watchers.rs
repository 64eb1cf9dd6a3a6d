//! Wakes the change feeds that wait for a write.
//!
//! Watchers are indexed by keyspace and prefix, so a write costs one lookup per distinct prefix length in its keyspace.
//!
//! Invariant: a write is reported after it can be read. A watcher registers before it looks for changes, and so misses none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::time::Duration;

use atoll_protocol::feed::peer::Selection;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::keys::StoredKey;

/// The maximum number of change feeds that wait for a write on one node. With its task, each takes a few KiB.
const WATCHERS_MAX: usize = 20_000;

/// How much earlier than requested a long poll may time out, so that it can end together with other polls.
const TIMEOUT_SLACK: Duration = Duration::from_secs(1);

/// The shortest wait for which a long poll may end early, together with others. Shorter polls keep their exact timeouts.
const SHARED_WAIT_MIN: Duration = Duration::from_secs(10);

/// The maximum number of polls that time out together. Answering this many delays other requests by a few milliseconds.
const POLLS_PER_TIMEOUT: usize = 32;

#[derive(Default)]
pub(super) struct Watchers {
    /// Whether there may be any watchers. While it is false, writers do not lock `table`.
    is_watched: AtomicBool,
    table: Mutex<Table>,
    /// The timeouts that more polls can share, with their number of polls.
    timeouts: Mutex<BTreeMap<MonoTime, usize>>,
}

#[derive(Default)]
struct Table {
    /// Each watcher's key selection and wake-up channel. Dropping the sender wakes the watcher.
    by_id: BTreeMap<u64, (Selection, oneshot::Sender<()>)>,
    /// The IDs of the watchers, indexed by keyspace and prefix length, and then by the prefix that they watch.
    by_prefix: BTreeMap<(KeyspaceId, usize), BTreeMap<Bytes, BTreeSet<u64>>>,
}

/// A registration, which ends when it is dropped.
pub(super) struct Watcher<'a> {
    watchers: &'a Watchers,
    id: u64,
    pub(super) woken: oneshot::Receiver<()>,
}

impl Watchers {
    /// Registers the watcher `id`, and wakes the one that it `replaces`. `None` if there are too many.
    pub(super) fn register(
        &self,
        id: u64,
        replaces: u64,
        selection: Selection,
    ) -> Option<Watcher<'_>> {
        let mut table = self.table.lock();
        table.remove(replaces);
        if table.by_id.len() >= WATCHERS_MAX || table.by_id.contains_key(&id) {
            return None;
        }
        let prefix = selection.keys.prefix.clone();
        let prefixes = table.by_prefix.entry((selection.keyspace, prefix.len())).or_default();
        prefixes.entry(prefix).or_default().insert(id);
        let (wake, woken) = oneshot::channel();
        table.by_id.insert(id, (selection, wake));
        self.is_watched.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        Some(Watcher { watchers: self, id, woken })
    }

    /// Wakes the watcher `id`.
    pub(super) fn end(&self, id: u64) {
        self.table.lock().remove(id);
    }

    /// Returns the timeout of a long poll that starts at `now` and may last for `wait`. It prefers a slightly earlier timeout of
    /// other polls, because polls that end together share packets and task wake-ups.
    pub(super) fn timeout(&self, now: MonoTime, wait: Duration) -> MonoTime {
        let latest = now.after(wait);
        if wait < SHARED_WAIT_MIN {
            return latest;
        }
        let mut timeouts = self.timeouts.lock();
        while let Some(past) = timeouts.first_entry().filter(|first| *first.key() < now) {
            past.remove();
        }
        let earliest = now.after(wait.saturating_sub(TIMEOUT_SLACK));
        let timeout = timeouts.range(earliest..=latest).next().map_or(latest, |(at, _)| *at);
        let polls = timeouts.remove(&timeout).unwrap_or(0) + 1;
        if polls < POLLS_PER_TIMEOUT {
            timeouts.insert(timeout, polls);
        }
        timeout
    }

    /// Wakes all watchers, after a write of unknown keys.
    pub(super) fn wake_all(&self) {
        *self.table.lock() = Table::default();
    }

    /// Wakes the watchers of the `written` keys.
    pub(super) fn wake<'a>(&self, written: impl Iterator<Item = &'a StoredKey>) {
        fence(Ordering::SeqCst);
        if !self.is_watched.load(Ordering::Relaxed) {
            return;
        }
        let mut table = self.table.lock();
        if table.by_id.is_empty() {
            return self.is_watched.store(false, Ordering::Relaxed);
        }
        for key in written {
            for id in table.matching(key.as_bytes()) {
                table.remove(id);
            }
        }
    }
}

impl Table {
    fn matching(&self, stored: &[u8]) -> Vec<u64> {
        let Some((keyspace, key)) = StoredKey::keyspace_in(stored).zip(StoredKey::key_in(stored))
        else {
            return Vec::new();
        };
        let takes = |id: &u64| {
            self.by_id.get(id).is_some_and(|(Selection { range, keys, .. }, _)| {
                range.start <= stored && range.end > stored && keys.takes(key)
            })
        };
        let lengths = self.by_prefix.range((keyspace, 0)..=(keyspace, key.len()));
        let ids = lengths.filter_map(|((_, length), prefixes)| prefixes.get(key.get(..*length)?));
        ids.flatten().copied().filter(takes).collect()
    }

    fn remove(&mut self, id: u64) {
        let Some((Selection { keyspace, keys, .. }, _)) = self.by_id.remove(&id) else { return };
        let length = (keyspace, keys.prefix.len());
        let Some(prefixes) = self.by_prefix.get_mut(&length) else { return };
        if prefixes.get_mut(&keys.prefix).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
            prefixes.remove(&keys.prefix);
        }
        if prefixes.is_empty() {
            self.by_prefix.remove(&length);
        }
    }
}

impl Drop for Watcher<'_> {
    fn drop(&mut self) {
        self.watchers.end(self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_polls_share_timeouts_in_bounded_groups_and_never_end_late() {
        let watchers = Watchers::default();
        let timeout_ms = |now_ms: u64, wait_ms: u64| {
            let now = MonoTime::from_nanos(now_ms * 1_000_000);
            watchers.timeout(now, Duration::from_millis(wait_ms)).as_nanos() / 1_000_000
        };
        assert!((0..32).all(|now_ms| timeout_ms(now_ms, 30_000) == 30_000));
        assert_eq!(timeout_ms(40, 30_000), 30_040, "the first group is full");
        assert_eq!(timeout_ms(50, 20_000), 20_050);
        assert_eq!(timeout_ms(1_040, 30_000), 30_040);
        assert_eq!(timeout_ms(1_041, 30_000), 31_041, "at most a second early");
        assert_eq!(timeout_ms(29_000, 1_500), 30_500, "a short poll is exact");
        assert_eq!(timeout_ms(60_000, 30_000), 90_000);
        assert_eq!(watchers.timeouts.lock().len(), 1);
    }
}
