//! The budget and the result of a maintenance call.

/// The work limit of one [`Engine::maintain`](super::Engine::maintain) call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// Bytes of keys and values that a compaction takes from its inputs before it stops at the next key.
    pub bytes: u64,
}

impl Default for Budget {
    /// The default is 32 MiB. Compacting that takes about 0.3 s at 100 MB/s, so a pending flush does not wait long.
    fn default() -> Budget {
        Budget { bytes: 32 * 1_024 * 1_024 }
    }
}

/// The result of one [`Engine::maintain`](super::Engine::maintain) call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// No work is due, or other threads are handling it. Wait for more writes.
    Idle,
    /// One unit of work was completed.
    Worked {
        /// The kind of work done.
        did: Work,
        /// Whether to call again at once.
        pending: Pending,
    },
}

/// A kind of background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// A memtable became a table.
    Flush,
    /// Tables were merged downwards.
    Compaction,
    /// Values were copied out of files that are unsorted or mostly garbage, or such a copy was prepared.
    Relocation,
    /// A table was read into the cache.
    Warming,
}

/// Whether more background work is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pending {
    /// No work is due until more is written.
    Nothing,
    /// More work is due now.
    More,
}
