//! The command line: every command.
//!
//! A command's own arguments stand in its own file. Texts become values here and nowhere later: levels, names, spans and
//! flags are typed when parsing is done, and a wrong one ends the process with exit code 2 before anything else happens.
//!
//! Invariants
//! - No argument is a secret: keys are named by path.

mod groups;

use std::ffi::OsString;

use clap::{ColorChoice, CommandFactory, Parser, Subcommand};

use super::{
    app, audit, backup, cert, client, config, console, data, demo, dev, explain, fault, hints,
    index, init, install, keyspace, load, manual, node, password, redis, repair, ring, scale, sim,
    status, storage, tombstones, top, topology, upgrade,
};

/// Help wraps at this column, also in wider terminals.
const HELP_WIDTH_MAX: usize = 110;

/// Exit codes, for the end of the help.
const AFTER_HELP: &str = "Exit codes: 0 success, 1 internal error, 2 usage error, 3 not found, 4 unavailable, \
    5 deadline exceeded (outcome of a write unknown), 6 conflict (siblings where one value was expected), \
    7 certificate or TLS error, 8 degraded or damaged, 9 condition failed, 10 feed cursor expired.";

/// Atoll: a geo-replicated key-value store.
#[derive(Debug, Parser)]
#[command(name = "atoll", version = env!("ATOLL_BUILD_VERSION"))]
#[command(color = ColorChoice::Never, max_term_width = HELP_WIDTH_MAX, after_help = AFTER_HELP)]
pub(super) struct Cli {
    #[command(subcommand)]
    pub(super) command: Command,
}

impl Cli {
    /// Parses a command line. The grouped help is built only if parsing ends with help or an error.
    pub(super) fn from_arguments(arguments: &[OsString]) -> Result<Self, clap::Error> {
        Self::try_parse_from(arguments).map_err(|error| {
            groups::grouped(Self::command()).try_get_matches_from(arguments).err().unwrap_or(error)
        })
    }
}

/// What to do.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Write a value, replacing the current one
    #[command(disable_help_flag = true)]
    Set(data::SetArgs),
    /// Read a key's value, or all its siblings
    Get(data::GetArgs),
    /// Delete a key: the versions that a read returns, or those that a context covers
    #[command(visible_aliases = ["del", "rm"])]
    Delete(data::DeleteArgs),
    /// Write a value as a sibling, or replace the versions that a context covers
    #[command(disable_help_flag = true)]
    Put(data::PutArgs),
    /// Extend a key's TTL
    Touch(data::TouchArgs),
    /// Add to a counter in a merged or serial keyspace, and print the sum
    Add(data::AddArgs),
    /// Change a map, set or sorted set in a merged or serial keyspace
    ///
    /// The options can be repeated, and apply atomically: removals first, additions last. Prints the sum of each --add on its own line.
    Edit(data::EditArgs),
    /// Change fields of a JSON value atomically, and print the new value
    ///
    /// An object is a JSON Merge Patch (RFC 7396), such as `{"status": "paid", "coupon": null}`. An array is a JSON Patch (RFC 6902), with the
    /// additional operation `increment`: `[{"op": "increment", "path": "/stock", "value": -2, "min": 0}]`. A serial keyspace accepts both, and a
    /// siblings keyspace only objects. Exits with 9 if a `test` or a bound fails.
    Patch(data::PatchArgs),
    /// Run operations on several keys, from a file or a pipe
    ///
    /// Each line is an operation of an HTTP batch, such as `{"op": "add", "key": "visits", "by": 2}`: get, set, delete, touch, add, edit, patch or check.
    /// Nothing runs if a line is malformed or a key is repeated. Only with --atomic is the batch a transaction. Prints one JSON result per operation, in input
    /// order, with its `line`. Exits with 5 if the outcome of any write is unknown, and otherwise with the code of the first failure.
    /// Reading a missing key or siblings is not a failure. The first Ctrl-C lets the batch finish.
    Batch(data::BatchArgs),
    /// Run a command under a lock with a fencing number, in a serial keyspace
    Lease(super::lease::LeaseArgs),
    /// Scan a key group, a range, a prefix or a whole keyspace
    Scan(data::ScanArgs),
    /// Find JSON values by their fields, with a secondary index
    ///
    /// Give --eq for each leading field. --gt, --gte, --lt, --lte and --prefix apply to the next field. Values are plain text, without JSON
    /// quotes, and bytes are in base64. A key whose fields are being written can appear twice, or not at all.
    Query(data::QueryArgs),
    /// Print the keys with a prefix, or one key, as they change
    Watch(data::WatchArgs),
    /// Follow the changes of a keyspace, with a cursor for resuming
    ///
    /// Prints the current state of each changed key. Intermediate writes may be skipped, states may repeat, and expiry is not
    /// reported. Exits with 10 if the cursor has expired, and with 2 if it is damaged or belongs to another feed.
    Changes(data::ChangesArgs),
    /// Export keys and values for `atoll load`, including siblings and expiry times
    Export(data::ExportArgs),
    /// Load rows from a file or a pipe: CSV, TSV, JSON, or an export of another store
    Load(load::LoadArgs),
    /// Create, verify, prune and restore backups in a folder or in S3
    Backup(backup::BackupArgs),
    /// Show the status of every node
    Status(status::StatusArgs),
    /// Open the web console with a login link that works once; needs the profile's admin certificate
    Console(console::ConsoleArgs),
    /// Show partition ownership, or the replicas of one key
    Ring(ring::RingArgs),
    /// Show and change the cluster topology
    Topology(topology::TopologyArgs),
    /// Show the progress of an upgrade, or finalize it
    Upgrade(upgrade::UpgradeArgs),
    /// Show and configure autoscaling of datacenters
    Scale(scale::ScaleArgs),
    /// Show the versions of one key at every replica
    Explain(explain::ExplainArgs),
    /// Create, show, alter and drop keyspaces, and manage access to them
    Keyspace(keyspace::KeyspaceArgs),
    /// Create, list and drop secondary indexes of JSON values
    Index(index::IndexArgs),
    /// Create, list and revoke passwords for HTTP, Redis and memcached clients
    Password(password::PasswordArgs),
    /// List clients with their access, and limit their request rates
    Client(client::ClientArgs),
    /// Show the audit log of all nodes; needs the profile's admin certificate
    Audit(audit::AuditArgs),
    /// Show the busiest clients, keyspaces and keys; needs the profile's admin certificate
    Top(top::TopArgs),
    /// Create, list and import databases for Redis and memcached clients
    Redis(redis::RedisArgs),
    /// List, replay and drop hints (writes that a node missed while unreachable). Hints are replayed automatically
    Hints(hints::HintsArgs),
    /// Show, start and pause anti-entropy repair, which compares replicas. It runs automatically
    Repair(repair::RepairArgs),
    /// Show tombstones and expired values that are not yet purged, and which node they are waiting for
    Tombstones(tombstones::TombstonesArgs),
    /// Create a cluster's certificates, node configurations and operator profile
    ///
    /// Writes one folder per node, and prints the commands that start the cluster. Run it again to add nodes, with --rebuild to
    /// replace a lost cluster, or with --adopt to recover the directory of a running cluster.
    Init(init::InitArgs),
    /// Install a node's folder from `atoll init` for the package's systemd service
    ///
    /// Run it as root on the node's machine, and again to install renewed certificates. It does not start or restart the node.
    Install(install::InstallArgs),
    /// Create, list and remove applications, and rotate their credentials
    App(app::AppArgs),
    /// Run one node
    Node(node::NodeArgs),
    /// Generate, validate and print a node's configuration
    Config(config::ConfigArgs),
    /// Verify and inspect storage files offline
    Storage(storage::StorageArgs),
    /// Issue, list, renew and revoke certificates
    Cert(cert::CertArgs),
    /// Run a two-minute demo: three datacenters, WAN latency and an outage
    Demo(demo::DemoArgs),
    /// Run a local development cluster, or control the running one
    Dev(dev::DevArgs),
    /// Simulate autoscaling without starting a cluster
    Sim(sim::SimArgs),
    /// Inject and clear network faults in a cluster that allows fault injection
    Fault(fault::FaultArgs),
    /// Print completions for bash, zsh, fish and other shells
    Completions(manual::CompletionsArgs),
    /// Print the man page of atoll, or of a command
    Man(manual::ManArgs),
}

#[cfg(test)]
mod tests;
