//! `atoll cert …`: the subcommands, and those that issue certificates.
//!
//! The work is done by [`atoll_node::control::pki::issue`]; here are its defaults: a CA lives for ten years in `certs/`, a leaf for one year
//! beside it. Private keys are written with mode 0600. Only `renew` and `rotate-ca` replace files.

mod cluster;
mod gateway;
mod inventory;
mod issued;
mod list;
mod predecessors;
mod readiness;
mod renew;
mod revoke;
mod rotate;

use std::path::PathBuf;

use atoll_client::ProfileFile;
use atoll_node::control::pki::issue::{
    self, CA_DAYS, CertificateSummary, IssuedPaths, LEAF_DAYS, Present, Validity,
};
use atoll_node::runtime::env::Env;
use atoll_node::server::node::load_topology;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::Name;
use atoll_protocol::topology::Node;
use clap::{Args, Subcommand};

use super::common::ReportArg;
use super::exit::Error;
use super::layout::CERTS;
use super::output::{Console, NOTHING, ReportFormat, escape};
use inventory::CaLocation;

pub(super) use cluster::members_of;
pub(super) use gateway::{covers, parse_host, warn_of_ed25519};
pub(super) use inventory::{REPLACED, ROTATION};
pub(super) use issued::Issued;
pub(super) use renew::{add_missing_hosts, archive, replace_files};
pub(super) use rotate::start_rotation;

/// Make and show certificates
#[derive(Debug, Args)]
pub(super) struct CertArgs {
    #[command(subcommand)]
    command: CertCommand,
}

/// What to do with certificates.
#[derive(Debug, Subcommand)]
enum CertCommand {
    /// List the certificates of the CA, nodes, gateways and clients, by expiry date
    List(list::ListArgs),
    /// Replace certificates and their keys in place, for the cluster's current nodes and addresses; also works offline
    Renew(renew::RenewArgs),
    /// Create all missing certificates of a cluster: CA, nodes, a client and an admin
    All(AllArgs),
    /// Create the CA of a new cluster
    Ca(CaArgs),
    /// Issue a certificate for one node
    Node(NodeArgs),
    /// Issue a certificate for an application
    Client(HolderArgs),
    /// Issue a certificate for an operator
    Admin(HolderArgs),
    /// Issue a server certificate for the HTTP, Redis and memcached gateways
    Gateway(GatewayArgs),
    /// Create a separate ECDSA CA for gateway certificates, for a cluster whose CA uses Ed25519
    GatewayCa(CaLocation),
    /// Replace the cluster's CA in three steps, without downtime; each step first checks the nodes
    RotateCa(rotate::RotateArgs),
    /// Show the details of a certificate
    Show(ShowArgs),
    /// Revoke certificates on all nodes; also applies to open connections
    Revoke(revoke::RevokeArgs),
    /// List revoked certificates
    Revoked(revoke::RevokedArgs),
}

/// Make every certificate that a cluster lacks
#[derive(Debug, Args)]
struct AllArgs {
    /// Topology file; each node in it gets a certificate
    #[arg(long, value_name = "FILE")]
    topology: PathBuf,
    /// Output directory; existing files are kept
    #[arg(long, value_name = "DIR", default_value = CERTS)]
    dir: PathBuf,
    /// Name of the client
    #[arg(long, value_name = "NAME", default_value = "client")]
    client: Name,
    /// Name of the admin
    #[arg(long, value_name = "NAME", default_value = "admin")]
    admin: Name,
    /// Validity period of the certificates; a new CA is valid for ten years
    #[arg(long, value_name = "DAYS", default_value_t = LEAF_DAYS, value_parser = clap::value_parser!(u32).range(1..))]
    days: u32,
}

/// Create the CA of a new cluster
#[derive(Debug, Args)]
struct CaArgs {
    /// Name of the cluster
    #[arg(long, value_name = "NAME")]
    cluster: Name,
    /// Output directory for ca.crt and ca.key
    #[arg(long, value_name = "DIR", default_value = CERTS)]
    dir: PathBuf,
    /// Validity period
    #[arg(long, value_name = "DAYS", default_value_t = CA_DAYS, value_parser = clap::value_parser!(u32).range(1..))]
    days: u32,
}

/// What every leaf has.
#[derive(Debug, Args)]
struct LeafArgs {
    /// Cluster name; must match the CA [default: from the profile, or the CA]
    #[arg(long, value_name = "NAME")]
    cluster: Option<Name>,
    #[command(flatten)]
    ca: CaLocation,
    /// Output directory for NAME.crt and NAME.key [default: the CA's directory]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Validity period
    #[arg(long, value_name = "DAYS", default_value_t = LEAF_DAYS, value_parser = clap::value_parser!(u32).range(1..))]
    days: u32,
}

/// Issue a certificate for one node
#[derive(Debug, Args)]
struct NodeArgs {
    /// The node's name, as in the topology
    node: Name,
    /// Datacenter of the node
    #[arg(long, value_name = "DC")]
    dc: Name,
    /// Rack of the node
    #[arg(long, value_name = "RACK")]
    rack: Name,
    #[command(flatten)]
    leaf: LeafArgs,
}

/// Issue a certificate for an application or an operator
#[derive(Debug, Args)]
struct HolderArgs {
    /// Name of the certificate holder, shown in logs
    name: Name,
    #[command(flatten)]
    leaf: LeafArgs,
}

/// Issue a server certificate for the gateways
#[derive(Debug, Args)]
struct GatewayArgs {
    /// DNS names and IP addresses that clients use in their URLs
    #[arg(required = true, value_name = "HOST", value_parser = parse_host)]
    hosts: Vec<String>,
    /// Name of the certificate and key files
    #[arg(long, value_name = "NAME", default_value = "gateway")]
    name: Name,
    #[command(flatten)]
    leaf: LeafArgs,
}

/// [`LeafArgs`] with its defaults filled in.
struct Leaf {
    cluster: Name,
    ca_dir: PathBuf,
    out: PathBuf,
    validity: Validity,
}

/// Show what a certificate says
#[derive(Debug, Args)]
struct ShowArgs {
    /// Certificate file (PEM)
    file: PathBuf,
    #[command(flatten)]
    output: ReportArg,
}

/// `atoll cert …`.
pub(super) async fn cert(args: CertArgs, env: &Env, console: &mut Console) -> Result<(), Error> {
    let issued = match args.command {
        CertCommand::All(args) => return all(args, env, console),
        CertCommand::Ca(CaArgs { cluster, dir, days }) => {
            issue::create_ca(&dir, &cluster, Validity::days(env.wall(), days))?
        }
        CertCommand::Node(NodeArgs { node, dc, rack, leaf }) => {
            issue(leaf, Role::Node { dc, rack, node }, env)?
        }
        CertCommand::Client(HolderArgs { name, leaf }) => issue(leaf, Role::Client { name }, env)?,
        CertCommand::Admin(HolderArgs { name, leaf }) => issue(leaf, Role::Admin { name }, env)?,
        CertCommand::Gateway(GatewayArgs { hosts, name, leaf }) => {
            let Leaf { cluster, ca_dir, out, validity } = resolve(leaf, env)?;
            let issued =
                issue::issue_for_gateway(&ca_dir, &out, &cluster, &name, &hosts, validity)?;
            gateway::warn_of_rejection(&ca_dir, validity, console)?;
            issued
        }
        CertCommand::GatewayCa(ca) => {
            let issued = issue::create_gateway_ca(&ca.find()?, Validity::of_ca(env.wall()))?;
            console.talk("Add gateway-ca.crt to the trusted CAs of all gateway clients, then run `atoll cert renew` for the gateway certificates.");
            issued
        }
        CertCommand::List(args) => return list::list(&args, env.wall(), console),
        CertCommand::Renew(args) => {
            return Box::pin(renew::renew(&args, env.wall(), console)).await;
        }
        CertCommand::RotateCa(args) => {
            return Box::pin(rotate::rotate(&args, env.wall(), console)).await;
        }
        CertCommand::Revoke(args) => return revoke::revoke(args, env, console).await,
        CertCommand::Revoked(args) => return revoke::revoked(args, console).await,
        CertCommand::Show(ShowArgs { file, output }) => {
            let summary = issue::show(&file)?;
            return match output.output {
                ReportFormat::Json => console.json(&summary),
                ReportFormat::Table => print(&summary, console),
            };
        }
    };
    print_paths(&issued, console)
}

/// Files that were made go to stdout, those that were there to stderr.
fn all(args: AllArgs, env: &Env, console: &mut Console) -> Result<(), Error> {
    let AllArgs { topology, dir, client, admin, days } = args;
    let topology = load_topology(&topology)?;
    let node = |node: &Node| {
        let dc = topology.dc(node.dc)?.name.clone();
        Some(Role::Node { dc, rack: node.rack.clone(), node: node.name.clone() })
    };
    let mut roles: Vec<Role> = topology.nodes().iter().filter_map(node).collect();
    roles.extend([Role::Client { name: client }, Role::Admin { name: admin }]);
    let now = env.wall();
    let times = (now, Validity::days(now, days));
    for present in issue::issue_missing(&dir, topology.cluster(), roles, times)? {
        match present {
            Present::Made(paths) => print_paths(&paths, console)?,
            Present::Kept(paths, not_after) => {
                let (file, until) = (paths.certificate.display(), issue::rfc3339(not_after));
                console.talk(format!("{file} is there, and valid until {until}"));
            }
        }
    }
    Ok(())
}

fn print_paths(issued: &IssuedPaths, console: &mut Console) -> Result<(), Error> {
    console.data(issued.certificate.display().to_string())?;
    console.data(issued.key.display().to_string())
}

fn issue(leaf: LeafArgs, role: Role, env: &Env) -> Result<IssuedPaths, Error> {
    let Leaf { cluster, ca_dir, out, validity } = resolve(leaf, env)?;
    Ok(issue::issue(&ca_dir, &out, &Identity { cluster, role }, validity)?)
}

fn resolve(leaf: LeafArgs, env: &Env) -> Result<Leaf, Error> {
    let LeafArgs { cluster, ca, out, days } = leaf;
    let profile: Option<ProfileFile> = ca.profile(cluster.as_ref())?;
    let ca_dir: PathBuf = ca.directory(profile.as_ref());
    let cluster: Name = match cluster.or(profile.map(|profile| profile.cluster)) {
        Some(cluster) => cluster,
        None => issue::cluster_of(&ca_dir)?,
    };
    let out = out.unwrap_or_else(|| ca_dir.clone());
    Ok(Leaf { cluster, ca_dir, out, validity: Validity::days(env.wall(), days) })
}

fn print(summary: &CertificateSummary, console: &mut Console) -> Result<(), Error> {
    let identity = summary.identity.as_ref().map(ToString::to_string);
    let rows = [
        ("kind", summary.kind.to_string()),
        ("identity", identity.unwrap_or_else(|| NOTHING.to_owned())),
        ("subject", summary.subject.clone()),
        ("issuer", summary.issuer.clone()),
        ("not before", summary.not_before_text()),
        ("not after", summary.not_after_text()),
        ("revoked", summary.revoked.map_or_else(|| NOTHING.to_owned(), issue::rfc3339)),
        ("serial", summary.serial.clone()),
        ("fingerprint", summary.fingerprint.clone()),
    ];
    for (name, value) in rows {
        console.data(format!("{name:11} {}", escape(&value)))?;
    }
    Ok(())
}
