//! `atoll dev`: a cluster on this machine, and steering the one that runs.
//!
//! The work is done by [`crate::dev`]. Its folder is `.atoll` here, where every other command looks for a profile. The
//! nodes of a local cluster always accept `atoll fault`: that is what it is for.

use std::io;
use std::path::{Path, PathBuf};

use atoll_admin::operator;
use atoll_client::admin::{Change, Topology};
use atoll_client::{Client, Role};
use atoll_node::cluster::net::FaultPolicy;
use atoll_node::server::node::Wan;
use atoll_protocol::ids::Name;
use clap::{ArgAction, Args, Subcommand};

use super::common::ConnectArgs;
use super::context;
use super::exit::Error;
use super::flags::flag;
use super::meter::Meter;
use super::output::{Console, ReportFormat};
use crate::dev::{
    self, DevError, DevOptions, Layout, Restart, Verb, print_states, reset, run, steer, stop_all,
};

/// Where the cluster lives unless the command line says otherwise; `find_profile` looks there.
const DIRECTORY: &str = ".atoll";

/// Run a whole cluster on this machine, or steer the one that runs
#[derive(Debug, Args)]
pub(super) struct DevArgs {
    #[command(subcommand)]
    command: Option<DevCommand>,
    /// Topology file [default: the one in --dir, or three datacenters of three nodes]
    #[arg(long, value_name = "FILE")]
    topology: Option<PathBuf>,
    /// Directory for the cluster's certificates, data and logs
    #[arg(long, value_name = "DIR", default_value = DIRECTORY, global = true)]
    dir: PathBuf,
    /// Emulate the round-trip times between the topology's datacenters
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Wan::Real, Wan::Emulated))]
    wan: Wan,
    /// Do not restart nodes that crash
    #[arg(long = "no-restart", action = ArgAction::SetTrue, value_parser = flag(Restart::AfterPause, Restart::Never))]
    restart: Restart,
    /// Limit the requests per second of each node, to emulate a small machine
    #[arg(long, value_name = "PER_SECOND", value_parser = clap::value_parser!(u32).range(1..))]
    requests_max: Option<u32>,
}

/// What to do to nodes of the cluster that runs.
#[derive(Debug, Subcommand)]
enum DevCommand {
    /// Print the profile, the password and the URLs for HTTP, Redis and memcached as shell exports: eval "$(atoll dev env)"
    Env {
        /// Print the URLs of this datacenter
        #[arg(long, value_name = "NAME")]
        dc: Option<Name>,
    },
    /// Kill nodes with SIGKILL and keep them down
    Kill(TargetArgs),
    /// Stop the whole cluster, like Ctrl-C, or stop nodes gracefully and keep them down
    Stop(StopArgs),
    /// Start stopped or killed nodes
    Start(TargetArgs),
    /// Add a node to the running cluster and rebalance data onto it
    Add(AddArgs),
    /// Drain a node, stop it and remove it from the cluster
    Remove(NodeArgs),
    /// Delete all data of a stopped cluster, keeping its topology and certificates
    Reset,
    /// Start and stop servers according to the JSON on stdin; used as `scale.command`
    #[command(hide = true)]
    Provide,
}

/// Which nodes, if not all.
#[derive(Debug, Args)]
struct StopArgs {
    /// A node, or a datacenter for all its nodes [default: the whole cluster]
    #[arg(value_name = "NODE|DC")]
    target: Option<String>,
}

/// The node that joins.
#[derive(Debug, Args)]
struct AddArgs {
    /// Node name; a datacenter name as its prefix selects that datacenter [default: the next name in the smallest datacenter]
    node: Option<Name>,
}

/// The node that leaves.
#[derive(Debug, Args)]
struct NodeArgs {
    /// Node name
    node: Name,
}

/// Which nodes.
#[derive(Debug, Args)]
struct TargetArgs {
    /// A node, or a datacenter for all its nodes
    #[arg(value_name = "NODE|DC")]
    target: String,
}

/// `atoll dev …`.
pub(super) async fn dev(args: DevArgs, console: &mut Console) -> Result<(), Error> {
    let DevArgs { command, topology, dir, wan, restart, requests_max } = args;
    let faults = FaultPolicy::Allowed;
    let options = DevOptions { topology, dir, wan, restart, faults, requests_max };
    let Some(command) = command else {
        let (out, _) = console.writers();
        return run(&options, out).await.map_err(Error::Dev);
    };
    let is_plain = options.topology.is_none() && wan == Wan::Real && restart == Restart::AfterPause;
    if !is_plain || requests_max.is_some() {
        let what =
            "--topology, --wan, --no-restart and --requests-max belong to the start of a cluster";
        return Err(Error::usage(what, "leave them out: this steers the one that runs"));
    }
    let (verb, target) = match command {
        DevCommand::Add(AddArgs { node }) => return add(&options.dir, node, console).await,
        DevCommand::Remove(NodeArgs { node }) => return remove(&options.dir, node, console).await,
        DevCommand::Env { dc } => return Box::pin(env(&options.dir, dc, console)).await,
        DevCommand::Provide => return provide(&options.dir, console).await,
        DevCommand::Stop(StopArgs { target: None }) => {
            stop_all(&options.dir).await.map_err(Error::Dev)?;
            return console.data("stopped; the data stays");
        }
        DevCommand::Reset => {
            let nodes = reset(&options.dir).map_err(Error::Dev)?;
            return console.data(format!("removed the data of {nodes} node(s)"));
        }
        DevCommand::Stop(StopArgs { target: Some(target) }) => (Verb::Stop, target),
        DevCommand::Kill(TargetArgs { target }) => (Verb::Kill, target),
        DevCommand::Start(TargetArgs { target }) => (Verb::Start, target),
    };
    let states = steer(&options.dir, verb, &target).await.map_err(Error::Dev)?;
    let (out, _) = console.writers();
    print_states(&states, out).map_err(Error::Output)
}

/// Prints the variables for applications. Those for HTTP work even while no database can be created.
async fn env(dir: &Path, dc: Option<Name>, console: &mut Console) -> Result<(), Error> {
    let environment = Box::pin(dev::Environment::of(dir, dc.as_ref())).await.map_err(Error::Dev)?;
    let databases = environment.database_exports().await;
    environment.close().await;
    console.data(environment.exports())?;
    match databases {
Ok(exports) => console.data(exports)?,
Err(error) => console.talk(format!("warning: no Redis or memcached URLs, because their databases cannot be created: {error}")),
}
    Ok(())
}

/// Adds a node to the cluster in `dir`.
async fn add(dir: &Path, node: Option<Name>, console: &mut Console) -> Result<(), Error> {
    let client = connect(dir).await?;
    let before = client.topology().await.map_err(Error::read)?;
    let node = dev::add_to(dir, node.as_ref(), &before).await.map_err(Error::Dev)?;
    let (name, place) =
        (node.name.clone(), format!("{}/{}/{} at {}", node.dc, node.rack, node.name, node.address));
    let topology = match client.change(Change::Edits(vec![node.addition()])).await {
        Ok((_, topology)) => topology,
        Err(error) => {
            if error.may_have_applied() {
                console.talk(format!(
                    "{name} runs and waits to be added; to try again: atoll dev add {name}"
                ));
            } else if before.node_by_name(&name).is_none() {
                steer(dir, Verb::Stop, name.as_str()).await.map_err(Error::Dev)?;
                dev::forget(dir, &name).map_err(Error::Dev)?;
            }
            return Err(Error::change(error));
        }
    };
    client.close().await;
    console.data(format!(
        "added {place}; {} partitions are moving: atoll topology show",
        topology.moves().len()
    ))
}

/// Removes a node from the cluster in `dir`, with its data, which others have by then.
async fn remove(dir: &Path, node: Name, console: &mut Console) -> Result<(), Error> {
    let client = connect(dir).await?;
    let mut meter = Meter::new(console, ReportFormat::Table);
    let is_known = |topology: Topology| topology.node_by_name(&node).is_some();
    // One that the cluster has not added, or has removed, is only in the folder.
    if client.topology().await.map(is_known).map_err(Error::read)?
        || !Layout::at(dir).node(&node).exists()
    {
        operator::complete(&client, &operator::removal_of(&node), &mut |news| meter.tell(news))
            .await?;
    }
    drop(meter);
    client.close().await;
    steer(dir, Verb::Stop, node.as_str()).await.map_err(Error::Dev)?;
    dev::forget(dir, &node).map_err(Error::Dev)?;
    console.data(format!("removed {node}"))
}

/// Reads orders from stdin, carries them out, and writes what there is.
async fn provide(dir: &Path, console: &mut Console) -> Result<(), Error> {
    let orders = io::read_to_string(io::stdin()).map_err(Error::io("read stdin"))?;
    let orders = serde_json::from_str(&orders).map_err(|error| {
        Error::usage(
            format!("stdin has no orders: {error}"),
            "docs/reference/autoscaling.md says what they are",
        )
    })?;
    console.json(&dev::provide(dir, &orders).await.map_err(Error::Dev)?)
}

/// Connects as an administrator of the cluster in `dir`.
async fn connect(dir: &Path) -> Result<Client, Error> {
    let profile = Layout::at(dir).profile();
    if !profile.exists() {
        return Err(Error::Dev(DevError::NotRunning { dir: dir.to_path_buf() }));
    }
    let arguments = ConnectArgs { profile: Some(profile), dc: None, deadline: None };
    context::connect(&arguments, Role::Admin).await
}
