//! `atoll init --adopt`: builds the cluster directory of a running cluster.
//!
//! 1. Copy the given files (`import.rs`), and ask the cluster for its topology and revocations.
//! 2. With the CA's key, issue an admin certificate and the missing node folders.
//! 3. Without it, start a CA rotation. The new CA issues the admin certificate, which works once the nodes trust that CA.
//!
//! Invariants
//! - The directory is complete or absent, and the cluster is not changed.
//! - No folder can found a cluster, except that of a sole node.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use atoll_client::{Client, CredentialPaths, Error as ClientError};
use atoll_node::control::pki::issue::{self, IssuedPaths, PemCertificate, Validity};
use atoll_node::server::config::{Config, ConfigFile};
use atoll_protocol::identity::Identity;
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::methods::GetPolicy;
use atoll_quic::Revoked;
use toml::{Table, Value};

use super::import::Remains;
use super::node::SHARED_HOSTS;
use super::options::{Gateway, NodeOptions};
use super::plan::Plan;
use super::topology::Source;
use super::{InitArgs, Record, admin, next, operator_profile, write_record};
use crate::cli::cert::start_rotation;
use crate::cli::exit::Error;
use crate::cli::files::{self, PUBLIC};
use crate::cli::install::with_join;
use crate::cli::layout::{CA, CA_KEY, CERTS, CONFIG, PROFILE};
use crate::cli::members::{Member, Members, topology_file};
use crate::cli::output::Console;
use crate::cli::{revocations, source};

const ROTATION_STEPS: &str = "
The CA's key was not found, so a CA rotation has been started. The profile works after the first of these steps:
  1. Install each node's folder with `atoll install`, and give certs/ca.crt to all applications.
  2. Run `atoll cert rotate-ca switch`, and install the folders again.
  3. Give each SDK application a new certificate: atoll app create NAME --sdk
  4. Run `atoll cert rotate-ca finish`, and install the folders again.";

pub(super) async fn adopt(
    args: &InitArgs,
    now: WallTime,
    console: &mut Console,
) -> Result<(), Error> {
    let out: &Path = &args.out;
    if out.is_file() || !files::entries(out)?.is_empty() {
        return Err(Error::usage(
            format!("{} is not empty", out.display()),
            "--adopt writes a new directory; choose another --out",
        ));
    }
    let remains = Remains::find(&args.adopt)?;
    let seeds = if args.seed.is_empty() { &remains.seeds } else { &args.seed };
    if seeds.is_empty() {
        return Err(Error::usage("the given files have no node's address", "add --seed HOST"));
    }
    files::create_dir(files::parent(out))?;
    let draft = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(files::parent(out))
        .map_err(files::failed("create", out))?;
    let (dir, certs) = (draft.path(), draft.path().join(CERTS));
    let copied = remains.copy_to(dir)?;
    let IssuedPaths { certificate, key } = match copied.first() {
        Some(ConfigFile { node, .. }) if remains.ca_dir.is_none() => {
            IssuedPaths { certificate: node.certificate.clone(), key: node.key.clone() }
        }
        _ => issue_admin(&certs, &certs, now)?,
    };
    let credentials = CredentialPaths { ca: certs.join(CA), certificate, key };
    let builder = Client::builder().seeds(BTreeSet::from_iter(seeds)).credentials(credentials);
    let client = Box::pin(builder.connect()).await.map_err(Error::read)?;
    let (members, text) = Box::pin(ask(&client)).await.map_err(Error::read)?;
    let revoked: Revoked = revocations::fetch(&client).await?;
    client.close().await;
    let topology = Source::parse(text, Path::new("of the running cluster"))?;
    for config in &copied {
        update_folder(&config.node, &certs, &topology, &members, console)?;
    }
    let found =
        copied.iter().find_map(|file| Some(options_of(file, members.get(&file.node.node)?)));
    let options = args.options.with_defaults(found.as_ref())?;
    let record = Record { topology: topology.text.clone(), adopted: true, options };
    complete(dir, &record, &topology, &members, now, console)?;
    revocations::save(&certs, &revoked)?;
    fs::rename(dir, out).map_err(files::failed("create", out))?;
    files::sync_parent(out)?;
    console.data(format!(
        "Created {} for the running cluster {}. Back up this directory and keep it private: it has the CA's key.\n{}",
        out.display(),
        topology.topology.cluster(),
        next::export_profile(out)
    ))?;
    if remains.ca_dir.is_none() { console.data(ROTATION_STEPS) } else { Ok(()) }
}

/// The members, and a topology file of those that are not autoscaled.
async fn ask(client: &Client) -> Result<(Members, String), ClientError> {
    let topology = client.topology().await?;
    let members = Members::fetch(client, &Members::default()).await?;
    let access = client.call(&GetPolicy::default()).await?.default_access;
    let settings = Table::from_iter([
        ("cluster".to_owned(), topology.cluster().as_str().into()),
        ("partitions".to_owned(), topology.partitions().count().into()),
        ("default_access".to_owned(), Value::try_from(access).expect("it is a string")),
    ]);
    let mut nodes = members.nodes.clone();
    nodes.retain(|node| !is_autoscaled(&topology, node));
    Ok((members, topology_file(settings, &nodes)))
}

fn is_autoscaled(topology: &Topology, node: &Member) -> bool {
    let index = topology.node_by_name(&node.name).map(|(index, _)| index);
    let scaling = topology.scaling().of(&node.dc);
    scaling.zip(index).is_some_and(|(dc, index)| dc.server_of(index).is_some())
}

/// Gives a copied folder the current topology and a joining configuration. Drops the copy of a node that is not a member.
fn update_folder(
    config: &Config,
    certs: &Path,
    topology: &Source,
    members: &Members,
    console: &mut Console,
) -> Result<(), Error> {
    let folder = files::parent(&config.topology);
    if members.get(&config.node).is_none() {
        console.talk(format!("skipped {}: it is not a member of the cluster", config.node));
        return fs::remove_dir_all(folder).map_err(files::failed("remove", folder));
    }
    let certificate = PemCertificate::read(&config.certificate)?;
    if !PemCertificate::read_all(&certs.join(CA))?.iter().any(|ca| certificate.is_signed_by(ca)) {
        return Err(Error::usage(
            format!("the cluster's CA did not issue the given certificate of node {}", config.node),
            "copy the files that the node uses now, or omit its folder",
        ));
    }
    if topology.members.len() > 1 {
        let path = folder.join(CONFIG);
        let shown = Path::new(config.node.as_str()).join(CONFIG);
        files::write(&path, with_join(&files::read(&path)?, &shown)?, PUBLIC)?;
    }
    files::write(&config.topology, &topology.text, PUBLIC)
}

/// The options that give new nodes the listeners of an existing one.
fn options_of(config: &ConfigFile, node: &Member) -> NodeOptions {
    let listeners = config.gateway.listeners().filter(|_| config.gateway.tls.is_some());
    let gateways: Vec<_> =
        listeners.map(|(protocol, at)| Gateway { protocol, port: at.port() }).collect();
    let tls = config.gateway.tls.as_ref().filter(|_| !gateways.is_empty());
    let certificate = tls.and_then(|tls| PemCertificate::read(&tls.certificate).ok());
    let mut gateway_hosts = certificate.map(|found| found.hosts()).unwrap_or_default();
    let own = [node.host(), node.local_host(), node.name.as_str()];
    gateway_hosts.retain(|host| own.iter().chain(&SHARED_HOSTS).all(|known| known != host));
    let admin = config.node.admin.filter(|address| address.ip().is_unspecified());
    NodeOptions { gateways, gateway_hosts, admin_port: admin.map(|address| address.port()) }
}

/// Writes the files that were not copied.
fn complete(
    dir: &Path,
    record: &Record,
    topology: &Source,
    members: &Members,
    now: WallTime,
    console: &mut Console,
) -> Result<(), Error> {
    write_record(dir, record)?;
    source::edit(dir, |saved| saved.clone_from(members))?;
    let profile = operator_profile(topology.topology.cluster(), members.seeds());
    files::write(&dir.join(PROFILE), profile.to_toml(), PUBLIC)?;
    let certs = dir.join(CERTS);
    let has_key = certs.join(CA_KEY).exists();
    let plan = Plan::new(dir, record, members, topology, &topology.members, console)?;
    for node in plan.nodes(dir, &record.options)? {
        let name = &node.member.name;
        if has_key {
            node.write(dir, &record.options, now)?;
            console.talk(format!("note: {name} has a new folder with default settings"));
        } else {
            console.talk(format!(
                "warning: {name} has no folder; unless it is lost, start again with a copy of its /etc/atoll"
            ));
        }
    }
    if !has_key {
        issue_admin(&start_rotation(&certs, now)?, &certs, now)?;
    }
    Ok(())
}

fn issue_admin(ca_dir: &Path, out: &Path, now: WallTime) -> Result<IssuedPaths, Error> {
    let identity = Identity { cluster: issue::cluster_of(ca_dir)?, role: admin() };
    Ok(issue::issue(ca_dir, out, &identity, Validity::of_leaf(now))?)
}
