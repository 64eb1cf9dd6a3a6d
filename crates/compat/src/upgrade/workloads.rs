//! The workloads that run throughout the upgrade. To add one, add its row and its keyspace.

use super::cluster::Build::{self, New, Old};
use super::history::Model::{self, Counter, Members, Register};
use Client::{Cli, Redis};

/// Commands of the old build that prepare the cluster.
pub(super) const SETUP: &[&str] = &[
    "keyspace create serial --conflict serial",
    "keyspace create grouped --group-by / --residency eu",
    "redis create 0 redis",
    "redis create 1 available --available",
    "redis create 2 types --available --data-types",
    "keyspace alter types --quota 1GiB",
];

pub(super) const WORKLOADS: &[Workload] = &[
    row(Cli(Old), Members, "set old/{n} v{n}", "export old/"),
    row(Cli(New), Members, "set new/{n} v{n}", "export new/"),
    row(Cli(Old), Members, "set once/{n} v{n} -k serial --if-absent", "export once/ -k serial"),
    row(Cli(Old), Counter, "add old 1 -k serial", "get old -k serial -o raw"),
    row(Cli(New), Register, "set new {n} -k serial", "get new -k serial -o raw"),
    row(Redis(0), Counter, "INCR counter", "GET counter"),
    row(Redis(0), Register, "SET string {n}", "GET string"),
    row(Redis(0), Members, "HSET hash {n} v{n}", "HVALS hash"),
    row(Redis(0), Members, "RPUSH list v{n}", "LRANGE list 0 -1"),
    row(Redis(0), Members, "ZADD sorted {n} v{n}", "ZRANGE sorted 0 -1"),
    row(Redis(1), Members, "HSET fields {n} v{n}", "HVALS fields"),
    row(Redis(1), Members, "SADD set v{n}", "SMEMBERS set"),
    // A change of expiry is stored in the newest common format.
    row(Redis(1), Members, "SADD renewed v{n}; EXPIRE renewed 86400", "SMEMBERS renewed"),
    row(Redis(1), Register, "SET expiring {n}; EXPIRE expiring 86400", "GET expiring"),
    row(Cli(Old), Counter, "add old 1 -k types --once new", "get old -k types -o raw"),
    row(Redis(2), Counter, "HINCRBY sums field 1", "HGET sums field"),
    // Both builds must read each other's cancelled additions.
    row(
        Redis(2),
        Counter,
        "HINCRBY churn kept 1; HINCRBY churn {n} 1; HDEL churn {n}",
        "HGET churn kept",
    ),
    row(Redis(2), Members, "ZADD scores {n} v{n}", "ZRANGE scores 0 -1"),
    // Both builds must read each other's renewals.
    row(Cli(Old), Counter, "add sliding 1 -k types --renew-ttl 1d", "get sliding -k types -o raw"),
    row(Cli(Old), Members, "set old/{n} v{n} -k grouped", "scan old/ -k grouped --reverse"),
    // `transactions.rs` writes these files.
    row(Cli(Old), Counter, "batch to-old.jsonl --atomic -k serial", "get to-old -k serial -o raw"),
    row(Cli(New), Counter, "batch to-new.jsonl --atomic -k serial", "get to-new -k serial -o raw"),
];

#[derive(Clone, Copy, Debug)]
pub(super) enum Client {
    /// The command line of a build, and thus its SDK.
    Cli(Build),
    /// A Redis database, through each founding node in turn.
    Redis(u16),
}

#[derive(Debug)]
pub(super) struct Workload {
    pub(super) client: Client,
    pub(super) model: Model,
    /// One write; `{n}` is its number.
    pub(super) write: &'static str,
    /// Reads the result of all writes.
    pub(super) read: &'static str,
}

const fn row(client: Client, model: Model, write: &'static str, read: &'static str) -> Workload {
    Workload { client, model, write, read }
}
