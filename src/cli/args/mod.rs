//! The command line: every command.
//!
//! A command's own arguments stand in its own file. Texts become values here and nowhere later: levels, names, spans and
//! flags are typed when parsing is done, and a wrong one ends the process with exit code 2 before anything else happens.
//!
//! Invariants
//! - No argument is a secret: keys are named by path.

use clap::{ColorChoice, Parser, Subcommand};

use super::{
    cert, config, data, demo, dev, explain, fault, hints, keyspace, load, manual, node, password,
    repair, ring, scale, sim, status, storage, tombstones, topology,
};

/// Exit codes, for the end of the help.
const AFTER_HELP: &str = "Exit codes: 0 done, 1 internal, 2 usage, 3 not found, 4 unavailable, 5 deadline (of a write: \
    outcome unknown), 6 conflict (siblings where one value was asked), 7 certificates or TLS, 8 degraded or damaged.";

/// Atoll: a geo-replicated key-value store.
#[derive(Debug, Parser)]
#[command(name = "atoll", version, color = ColorChoice::Never, max_term_width = 110, after_help = AFTER_HELP)]
pub(super) struct Cli {
    #[command(subcommand)]
    pub(super) command: Command,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Write a value over what is there
    #[command(disable_help_flag = true)]
    Set(data::SetArgs),
    /// Read a value, or all siblings
    Get(data::GetArgs),
    /// Delete what a read sees, or what a context covers
    #[command(visible_aliases = ["del", "rm"])]
    Delete(data::DeleteArgs),
    /// Write a value beside what is there, or over what a context covers
    #[command(disable_help_flag = true)]
    Put(data::PutArgs),
    /// Have a key live longer
    Touch(data::TouchArgs),
    /// Find keys: a group, a range, a prefix, or all of a keyspace
    Scan(data::ScanArgs),
    /// Write keys and values as rows that `atoll load` reads back, siblings and expiry included
    Export(data::ExportArgs),
    /// Load rows from a file or a pipe: CSV, TSV, JSON, or an export of another store
    Load(load::LoadArgs),
    /// Show every node of the cluster
    Status(status::StatusArgs),
    /// Show which partitions each node owns, or where one key lives
    Ring(ring::RingArgs),
    /// Show and change which nodes the cluster has
    Topology(topology::TopologyArgs),
    /// Show and change how datacenters get more and fewer servers with their traffic
    Scale(scale::ScaleArgs),
    /// Show the versions of one key at every replica
    Explain(explain::ExplainArgs),
    /// Create, show, change and drop keyspaces, and say who may use them
    Keyspace(keyspace::KeyspaceArgs),
    /// Create, list and revoke passwords for the HTTP API
    Password(password::PasswordArgs),
    /// Show, deliver and drop hints: writes that a node missed while it was away. They are delivered automatically
    Hints(hints::HintsArgs),
    /// Show, start and pause anti-entropy: the comparison of replicas. It runs automatically
    Repair(repair::RepairArgs),
    /// Show which deletions and expired values wait to be purged, and for which node
    Tombstones(tombstones::TombstonesArgs),
    /// Run one node
    Node(node::NodeArgs),
    /// Check a node's configuration
    Config(config::ConfigArgs),
    /// Check and show a store on disk, without a node
    Storage(storage::StorageArgs),
    /// Make and show certificates
    Cert(cert::CertArgs),
    /// See what Atoll does, in two minutes: three datacenters, an ocean, a disaster
    Demo(demo::DemoArgs),
    /// Run a whole cluster on this machine, or steer the one that runs
    Dev(dev::DevArgs),
    /// Simulate how a cluster would scale with its traffic, without starting one
    Sim(sim::SimArgs),
    /// Break and heal the links of a cluster that allows it
    Fault(fault::FaultArgs),
    /// Print completions for bash, zsh, fish and other shells
    Completions(manual::CompletionsArgs),
    /// Print the man page of atoll, or of a command
    Man(manual::ManArgs),
}

#[cfg(test)]
mod tests;
