//! The figures of this node for Redis's `INFO` and memcached's `stats`.

use std::time::Duration;

use super::redis::RedisService;

/// Figures of one node, over all keyspaces.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeStatistics {
    /// The version of Atoll.
    pub version: String,
    /// The process ID.
    pub pid: u32,
    /// A random number that changes at every restart.
    pub boot: u64,
    /// The time since it started.
    pub uptime: Duration,
    /// User and system CPU time.
    pub cpu_time: Duration,
    /// Resident memory, if the system reports it.
    pub resident_bytes: Option<u64>,
    /// The bytes of memory that it may use, if the system reports them.
    pub memory_limit: Option<u64>,
    /// The size of its tables, value files and memtables.
    pub data_bytes: u64,
}

impl RedisService {
    /// The current figures. It reads a few kernel files, but not the disk.
    pub fn statistics(&self) -> NodeStatistics {
        let facts = &self.0.parts.facts;
        let memory = self.0.env.memory();
        let stored = self.0.replica.statistics();
        NodeStatistics {
            version: facts.version.clone(),
            pid: facts.pid,
            boot: facts.boot,
            uptime: self.0.env.mono().since(facts.started),
            cpu_time: self.0.env.processor_time(),
            resident_bytes: memory.resident,
            memory_limit: memory.limit,
            data_bytes: stored.table_bytes + stored.value_file_bytes + stored.memtable_bytes,
        }
    }
}
