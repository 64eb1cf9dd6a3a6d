//! `atoll init`: writes a cluster directory (`layout.rs`), or adds nodes to one.
//!
//! Invariants, except with `--rebuild` (`rebuild.rs`)
//! - No key or configuration is overwritten, and input is validated before the first one is created.
//! - A node's folder is complete or absent, so an interrupted run can be repeated.
//! - Only the nodes of the first run bootstrap the cluster, all from the same topology. Later and returning ones join it.

mod adopt;
mod import;
mod next;
mod node;
mod options;
mod plan;
mod rebuild;
mod topology;

use std::fs::File;
use std::path::{Path, PathBuf};

use atoll_admin::plan::syntax::parse_address;
use atoll_client::{AdminFiles, ProfileFile};
use atoll_node::control::pki::issue::{self, Validity};
use atoll_node::runtime::env::Env;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::Topology;
use atoll_quic::Revoked;
use clap::{ArgAction, Args};
use serde::{Deserialize, Serialize};

use super::cert::warn_of_ed25519;
use super::exit::Error;
use super::files;
use super::flags::flag;
use super::layout::{self, CA, CERTS, PROFILE, RECORD};
use super::members::Members;
use super::output::Console;
use super::{revocations, source};
use node::NewNode;
use options::NodeOptions;
use plan::Plan;
use topology::{Source, TopologyArgs};

#[derive(Debug, Args)]
pub(super) struct InitArgs {
    #[command(flatten)]
    topology: TopologyArgs,
    /// Cluster directory; existing files are kept
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    #[command(flatten)]
    options: NodeOptions,
    /// Use the saved topology instead of asking the running cluster
    #[arg(long)]
    offline: bool,
    /// Prepare the directory of a lost cluster to start a new, empty one with the same CA and revocations. Its nodes are the last known members, unless you give --node or --topology
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Mode::Extend, Mode::Rebuild), conflicts_with_all = ["adopt", "seed"])]
    rebuild: Mode,
    /// Build the directory of a running cluster from what remains: copies of the nodes' /etc/atoll, a directory with ca.key, or a profile
    #[arg(long, value_name = "PATH", num_args = 1.., conflicts_with_all = ["topology", "node", "cluster", "partitions", "offline"])]
    adopt: Vec<PathBuf>,
    /// Address of a running node, with --adopt [default: those in the given files]
    #[arg(long, value_name = "HOST[:PORT]", value_parser = parse_address, conflicts_with_all = ["topology", "node"])]
    seed: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Extend,
    Rebuild,
}

/// `init.toml`: what the first run, or the last rebuild, was given.
#[derive(Serialize, Deserialize)]
struct Record {
    topology: String,
    /// Whether the cluster was already running, so that `topology` did not found it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    adopted: bool,
    options: NodeOptions,
}

impl Record {
    fn text(&self) -> String {
        let text = toml::to_string(self).expect("strings and numbers are valid TOML");
        format!("# The input of the first `atoll init`. Do not edit.\n{text}")
    }
}

/// `atoll init`.
pub(super) async fn init(args: &InitArgs, env: &Env, console: &mut Console) -> Result<(), Error> {
    let now: WallTime = env.wall();
    match args.rebuild {
        Mode::Rebuild => Box::pin(rebuild::rebuild(args, now, console)).await,
        Mode::Extend if args.adopt.is_empty() => Box::pin(extend(args, now, console)).await,
        Mode::Extend => Box::pin(adopt::adopt(args, now, console)).await,
    }
}

/// Writes the files that the directory lacks.
async fn extend(args: &InitArgs, now: WallTime, console: &mut Console) -> Result<(), Error> {
    let out: &Path = &args.out;
    let record: Option<Record> = read_record(out)?;
    let first: Option<Source> = record
        .as_ref()
        .map(|record| Source::parse(record.topology.clone(), &out.join(RECORD)))
        .transpose()?;
    let wanted: Source = args.topology.read(first.as_ref())?.closed_by_default()?;
    let first: &Source = first.as_ref().map_or_else(|| check_new_cluster(&wanted), Ok)?;
    check_same_cluster(out, &first.topology, &wanted.topology)?;
    let options: NodeOptions = node_options(args, record.as_ref(), console)?;
    let (is_running, cluster) = if args.offline || !out.join(PROFILE).exists() {
        (false, source::saved(out)?)
    } else {
        let current = source::current(out, console).await?;
        (current.client.is_some(), current.into_members().await)
    };
    let is_first_run = record.is_none();
    let record: Record = record.unwrap_or_else(|| Record {
        topology: first.text.clone(),
        adopted: false,
        options: options.clone(),
    });
    let plan: Plan = Plan::new(out, &record, &cluster, &wanted, &args.topology.node, console)?;
    let nodes: Vec<NewNode<'_>> = plan.nodes(out, &options)?;
    if !is_running && !plan.founds(&wanted) {
        suggest_rebuild(args, &cluster, &nodes, console)?;
    }
    if is_first_run || args.topology.node.is_empty() {
        for warning in wanted.topology.warnings() {
            console.talk(format!("warning: {warning}"));
        }
    }

    let ca_dir: PathBuf = out.join(CERTS);
    files::create_dir(&ca_dir)?;
    let _lock: File = files::lock(&ca_dir)?;
    if !cluster.nodes.is_empty() || ca_dir.join(CA).exists() {
        check_ca(&ca_dir, first.topology.cluster())?;
    }
    write_record(out, &record)?;
    revocations::save(&ca_dir, &Revoked::default())?;
    if !out.join(PROFILE).exists() {
        let name: &Name = first.topology.cluster();
        issue::issue_missing(&ca_dir, name, vec![admin()], (now, Validity::of_leaf(now)))?;
        let seeds = Members::planned(first.members.clone()).seeds();
        let profile: ProfileFile = operator_profile(name, cluster.merge_seeds(&seeds));
        files::write_if_missing(&out.join(PROFILE), profile.to_toml())?;
    }
    for node in &nodes {
        let name: &Name = &node.member.name;
        let returns = cluster.removed.contains(name);
        if returns {
            node::archive(out, &node.folder(out), console)?;
        }
        node.write(out, &options, now)?;
        if returns {
            source::edit(out, |saved| saved.removed.retain(|other| other != name))?;
            console.talk(format!("note: {name} was removed, and needs an empty data directory"));
        }
    }
    if !options.gateways.is_empty() {
        warn_of_ed25519(&ca_dir, console)?;
    }
    console.data(next::steps(out, &nodes, (!is_first_run).then_some(&cluster), &options))
}

fn node_options(
    args: &InitArgs,
    record: Option<&Record>,
    console: &mut Console,
) -> Result<NodeOptions, Error> {
    let options: NodeOptions = args.options.with_defaults(record.map(|record| &record.options))?;
    if record.is_some_and(|record| record.options != options) {
        console.talk(
            "warning: the changed options apply only to new nodes; edit atoll.toml of the others",
        );
    }
    Ok(options)
}

/// Suggests `--rebuild` when the cluster has not answered, because these folders can only join it. A repeated set-up command
/// that adds no node fails.
fn suggest_rebuild(
    args: &InitArgs,
    cluster: &Members,
    nodes: &[NewNode<'_>],
    console: &mut Console,
) -> Result<(), Error> {
    let problem = "the folders of these nodes cannot start a new cluster";
    let fix = "if the cluster is lost, repeat the command with --rebuild";
    let is_set_up = args.topology.cluster.is_some();
    let adds = nodes.iter().any(|node| !cluster.removed.contains(&node.member.name));
    let expects_answer = cluster.epoch.is_some() && !args.offline;
    if is_set_up && !adds && expects_answer {
        return Err(Error::usage(
            format!("the cluster does not answer, and {problem}"),
            format!("{fix}; if it is only unreachable, with --offline"),
        ));
    }
    if is_set_up || args.topology.topology.is_some() {
        console.talk(format!("note: {problem}; {fix}"));
    }
    Ok(())
}

fn write_record(out: &Path, record: &Record) -> Result<(), Error> {
    files::write_if_missing(&out.join(RECORD), record.text())
}

fn read_record(out: &Path) -> Result<Option<Record>, Error> {
    let path: PathBuf = out.join(RECORD);
    if path.exists() {
        return toml::from_str(&files::read(&path)?).map(Some).map_err(|error| {
            Error::usage(
                format!("{}: {error}", path.display()),
                "restore the file from your backup",
            )
        });
    }
    // Without the record, new nodes would bootstrap a second cluster beside the existing one.
    if out.join(PROFILE).exists() || !layout::node_dirs(out)?.is_empty() {
        return Err(Error::usage(
            format!("{} has a cluster's files, but no {RECORD} from `atoll init`", out.display()),
            "choose another --out for a new cluster; to manage this one, run `atoll init --out NEW --adopt` with its profile and node folders",
        ));
    }
    Ok(None)
}

fn check_same_cluster(out: &Path, first: &Topology, wanted: &Topology) -> Result<(), Error> {
    let problem = if first.cluster() != wanted.cluster() {
        format!(
            "{} belongs to cluster `{}`, not `{}`",
            out.display(),
            first.cluster(),
            wanted.cluster()
        )
    } else if first.partitions() != wanted.partitions() {
        format!("the number of partitions of the cluster in {} cannot be changed", out.display())
    } else if first.default_access() != wanted.default_access() {
        "after the first run, only `atoll keyspace default-access` changes default_access"
            .to_owned()
    } else {
        return Ok(());
    };
    Err(Error::usage(problem, "use the original value, or choose another --out for a new cluster"))
}

/// Refuses maximums that cannot be combined.
fn check_new_cluster(wanted: &Source) -> Result<&Source, Error> {
    let checked = wanted.topology.check_placement_size();
    checked.map(|()| wanted).map_err(|refusal| Error::usage(refusal.found, refusal.fix))
}

fn check_ca(ca_dir: &Path, cluster: &Name) -> Result<(), Error> {
    let owner: Name = issue::cluster_of(ca_dir)?;
    if owner == *cluster {
        return Ok(());
    }
    Err(Error::usage(
        format!("the CA in {} belongs to cluster `{owner}`", ca_dir.display()),
        "choose another --out",
    ))
}

fn admin() -> Role {
    Role::Admin { name: Name::new("admin").expect("a valid name") }
}

/// Keyspaces are closed, so data requests use the admin certificate too.
fn operator_profile(cluster: &Name, seeds: Vec<String>) -> ProfileFile {
    let file = |name: &str| Path::new(CERTS).join(name);
    ProfileFile {
        cluster: cluster.clone(),
        seeds,
        dc: None,
        ca: file(CA),
        certificate: file("admin.crt"),
        key: file("admin.key"),
        admin: Some(AdminFiles { certificate: file("admin.crt"), key: file("admin.key") }),
        level: None,
        deadline: None,
    }
}
