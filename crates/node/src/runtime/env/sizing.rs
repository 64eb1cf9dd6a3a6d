//! [`Sizing`]: how many queues, locks and threads a node has (decision 0089).
//!
//! All counts follow the number of request threads, which by default is the number of cores minus one. Those that take much memory
//! are also bounded by the memory limit.
//!
//! Invariant: no stored format, message or result depends on them.

/// The number of stripes that any memory limit allows, and the minimum number of shards.
const BASE_COUNT: usize = 16;

/// Above `BASE_COUNT` stripes, a node gets at most one stripe per this many bytes of its memory limit. A stripe's full queue of
/// 10 KiB records and one batch take a tenth of that.
const MEMORY_PER_STRIPE: u64 = 256 << 20;

/// A node gets at most one additional compaction worker per this many bytes of its memory limit. The worker's buffers take up to
/// an eighth of that, in the largest passes over cold data.
const MEMORY_PER_HELPER: u64 = 512 << 20;

/// Compaction may use half of the cores, because sorting and compressing a value costs about as much as writing it.
const CORES_PER_COMPACTOR: usize = 2;

/// Compression for one datacenter may use a quarter of the cores. It runs on the request threads.
const CORES_PER_WAN_COMPRESSOR: usize = 4;

/// The minimum number of low-priority threads. Some background jobs take seconds, and must not block the others on a small
/// machine.
const BACKGROUND_THREADS_MIN: usize = 8;

/// The number of request threads per UDP socket. Each socket has one receiving task, and receiving is a tenth of the work for
/// small packets.
const THREADS_PER_SOCKET: usize = 4;

/// The number of request threads per task that handles a peer's frames. With two peers, handling the frames of each takes a sixth
/// of the node's CPU time.
const THREADS_PER_READER: usize = 4;

/// The number of request threads that share one copy of a histogram's counters. Recording is so brief that a few can share one.
const THREADS_PER_HISTOGRAM_STRIPE: usize = 4;

/// The fewest copies of a histogram's counters. At 256 bytes each, they take 1 KiB.
const HISTOGRAM_STRIPES_MIN: usize = 4;

/// A node's thread count and memory limit, from which the numbers of its queues, locks and workers are derived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizing {
    threads: usize,
    memory_limit: Option<u64>,
}

impl Sizing {
    /// The workers that start flushes and compactions. The engine runs one of each at a time.
    pub(crate) const COMPACTORS: usize = 2;

    /// The sizing for this many request `threads`, in a process that may use `memory_limit` bytes.
    pub(crate) fn new(threads: usize, memory_limit: Option<u64>) -> Self {
        Self { threads: threads.max(1), memory_limit }
    }

    /// The number of write queues. There are no more than threads, because extra ones only shrink the batches (decision 0032).
    pub(crate) fn stripes(self) -> usize {
        self.threads.min(self.fitting(MEMORY_PER_STRIPE).max(BASE_COUNT))
    }

    /// The number of locks for the cache, and for state that every request changes. It is a power of two.
    pub(crate) fn shards(self) -> usize {
        self.stripes().max(BASE_COUNT).next_power_of_two()
    }

    /// The number of additional compaction workers, which run pieces of the current compaction.
    pub(crate) fn compaction_helpers(self) -> usize {
        let wanted = (self.cores() / CORES_PER_COMPACTOR).saturating_sub(Self::COMPACTORS);
        wanted.min(self.fitting(MEMORY_PER_HELPER))
    }

    /// The maximum number of low-priority threads. Compaction helpers never take the threads that other jobs need.
    pub(crate) fn background_threads(self) -> usize {
        self.stripes().max(BACKGROUND_THREADS_MIN + self.compaction_helpers())
    }

    /// The number of bundles for one datacenter that are compressed at the same time.
    pub(crate) fn wan_compressors(self) -> usize {
        (self.cores() / CORES_PER_WAN_COMPRESSOR).clamp(1, self.stripes())
    }

    /// The number of UDP sockets, where several can share a port.
    pub(crate) fn sockets(self) -> usize {
        self.threads.div_ceil(THREADS_PER_SOCKET)
    }

    /// The number of tasks that handle the frames of one peer.
    pub(crate) fn peer_readers(self) -> usize {
        self.threads.div_ceil(THREADS_PER_READER)
    }

    /// The number of copies of a histogram's counters. It is a power of two.
    pub(crate) fn histogram_stripes(self) -> usize {
        (self.threads / THREADS_PER_HISTOGRAM_STRIPE).max(HISTOGRAM_STRIPES_MIN).next_power_of_two()
    }

    fn cores(self) -> usize {
        self.threads + 1
    }

    /// How many times `bytes` fit in the memory limit.
    fn fitting(self, bytes: u64) -> usize {
        self.memory_limit
            .and_then(|limit| usize::try_from(limit / bytes).ok())
            .unwrap_or(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::Sizing;

    /// Returns the numbers of stripes, shards, compaction helpers, background threads and WAN compressors for a machine of this
    /// size.
    fn counts(cores: usize, memory_mib: u64) -> [usize; 5] {
        let of = Sizing::new(cores - 1, Some(memory_mib << 20));
        [
            of.stripes(),
            of.shards(),
            of.compaction_helpers(),
            of.background_threads(),
            of.wan_compressors(),
        ]
    }

    #[test]
    fn counts_follow_the_cores() {
        assert_eq!(counts(1, 65_536), [1, 16, 0, 8, 1]);
        assert_eq!(counts(2, 65_536), [1, 16, 0, 8, 1]);
        assert_eq!(counts(5, 65_536), [4, 16, 0, 8, 1]);
        assert_eq!(counts(16, 65_536), [15, 16, 6, 15, 4]);
        assert_eq!(counts(64, 65_536), [63, 64, 30, 63, 16]);
        assert_eq!(counts(192, 65_536), [191, 256, 94, 191, 48]);
    }

    #[test]
    fn a_memory_limit_bounds_them() {
        assert_eq!(counts(64, 256), [16, 16, 0, 16, 16]);
        assert_eq!(counts(64, 8_192), [32, 32, 16, 32, 16]);
    }
}
