//! `atoll init --rebuild`: prepares the directory of a lost cluster to found a new one with the same CA.
//!
//! 1. Validate the topology, the folders and the certificates, and check that no node answers.
//! 2. Give every folder all revocations, and every profile the new seeds.
//! 3. Move the folders of former members aside, and make all members founders of one topology.
//! 4. Record that topology, so that later runs add nodes to it.
//!
//! Invariants
//! - Nothing is lost: folders are moved, and a replaced configuration, topology or record stays as `NAME.old.N`.
//! - Each step is atomic and skips what is done, so an interrupted run can be repeated.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use atoll_client::{ProfileFile, Role};
use atoll_node::control::pki::issue::{self, PemCertificate};
use atoll_node::server::config::{Config, ConfigFile};
use atoll_protocol::shell::shell_word;
use atoll_protocol::time::WallTime;
use atoll_quic::{Credentials, REVOKED_FILE, Revoked};

use super::node::{NewNode, archive};
use super::options::{NodeOptions, NodePorts, Ports};
use super::topology::Source;
use super::{InitArgs, Record, check_ca, check_new_cluster, next, node_options, read_record};
use crate::cli::cert::add_missing_hosts;
use crate::cli::cluster_record::ClusterRecord;
use crate::cli::exit::Error;
use crate::cli::files::{self, PRIVATE, PUBLIC};
use crate::cli::install::without_join;
use crate::cli::layout::{self, CA_KEY, CERTS, CONFIG, MEMBERS, PROFILE, RECORD, TOPOLOGY};
use crate::cli::members::{Member, Members};
use crate::cli::output::Console;
use crate::cli::source::{self, TopologyReader};
use crate::cli::{rebuilt, revocations};

struct Founder<'a> {
    node: NewNode<'a>,
    /// The configuration of its folder; `None` if it needs a new folder.
    kept: Option<ConfigFile>,
}

pub(super) async fn rebuild(
    args: &InitArgs,
    now: WallTime,
    console: &mut Console,
) -> Result<(), Error> {
    let (out, ca_dir): (&Path, PathBuf) = (&args.out, args.out.join(CERTS));
    let record = read_record(out)?.ok_or_else(|| {
        Error::usage(
            format!("{} is not a cluster directory: it has no {RECORD}", out.display()),
            "unpack its archive, and name it with --out; without one, omit --rebuild to create a cluster with a new CA",
        )
    })?;
    let first = Source::parse(record.topology.clone(), &out.join(RECORD))?;
    check_ca(&ca_dir, first.topology.cluster())?;
    let _lock = files::lock(&ca_dir)?;
    let saved = source::saved(out).map_err(|error| {
        Error::usage(
            source::cause(&error),
            "restore the file, or move it away and name the nodes with --node",
        )
    })?;
    let wanted = args.topology.read_for_rebuild(&first, &saved)?;
    check_ca(&ca_dir, check_new_cluster(&wanted)?.topology.cluster())?;
    let options = node_options(args, Some(&record), console)?;
    let founders = founders(out, &wanted, &saved, &options)?;
    let revoked = check_certificates(out, &founders, now)?;
    if !args.offline && source::answers(out, &saved).await? {
        return Err(Error::usage(
            format!("a node of cluster `{}` still answers", first.topology.cluster()),
            "--rebuild prepares a new, empty cluster; if this one cannot be recovered, stop all its nodes first",
        ));
    }
    warn(args, &wanted, &saved, console);

    let members = saved.rebuilt(wanted.members.clone());
    revocations::save(&ca_dir, &revoked)?;
    source::update_profiles(out, &members, console)?;
    set_others_aside(out, &wanted, &members, console)?;
    let mut reader = TopologyReader::default();
    for Founder { node, kept } in &founders {
        if let Some(config) = kept {
            make_founding(out, node, &config.node, &members, &mut reader, console)?;
        } else {
            archive(out, &node.folder(out), console)?;
            node.write(out, &options, now)?;
            let name = &node.member.name;
            console.talk(format!("note: {name} has a new folder with default settings"));
        }
        let folder = node.folder(out);
        ClusterRecord::of(&folder, &node.member.name).remove()?;
        let certificate = Config::load(&folder.join(CONFIG)).map_err(Error::Config)?.certificate;
        // The saved members are unchanged only if this run repeats a finished one.
        if members != saved || rebuilt::marker_of(&folder, &certificate).is_none() {
            rebuilt::mark(&folder, &certificate, now)?;
        }
    }
    let record = Record { topology: wanted.text.clone(), adopted: false, options };
    replace(&out.join(RECORD), &record.text())?;
    if members != saved {
        keep_copy(&out.join(MEMBERS))?;
        source::edit(out, |saved| saved.clone_from(&members))?;
    }
    add_missing_hosts(&ca_dir, now, console)?;
    source::warn_of_missing_dcs(out, &members, console)?;
    let nodes: Vec<_> = founders.into_iter().map(|founder| founder.node).collect();
    console.data(next::rebuild_steps(out, &nodes))
}

/// A node keeps its folder, unless it was removed or its certificate names another datacenter or rack.
fn founders<'a>(
    out: &Path,
    wanted: &'a Source,
    saved: &Members,
    options: &NodeOptions,
) -> Result<Vec<Founder<'a>>, Error> {
    let (mut founders, mut ports) = (Vec::new(), Ports::default());
    for member in &wanted.members {
        let node = NewNode { member, source: wanted, joins: false, ports: NodePorts::default() };
        let path = node.folder(out).join(CONFIG);
        let found = path.exists().then(|| ConfigFile::load(&path)).transpose();
        let kept = found.map_err(Error::Config)?.filter(|ConfigFile { node: old, .. }| {
            (&old.dc, &old.rack) == (&member.dc, &member.rack) && !saved.removed.contains(&old.node)
        });
        node.check_folder(out)?;
        if let Some(config) = &kept {
            if config.node.topology.parent() != path.parent() {
                return Err(Error::usage(
                    format!("{} names a topology file in another directory", path.display()),
                    format!("set node.topology to \"{TOPOLOGY}\", and repeat the command"),
                ));
            }
            ports.reserve(member.local_host(), config);
        }
        founders.push(Founder { node, kept });
    }
    let key = out.join(CERTS).join(CA_KEY);
    for Founder { node, .. } in founders.iter_mut().filter(|founder| founder.kept.is_none()) {
        if !key.exists() {
            return Err(Error::usage(
                format!(
                    "{} needs a certificate, but {} is missing",
                    node.member.name,
                    key.display()
                ),
                "restore the key, or replace the CA with `atoll cert rotate-ca --force`",
            ));
        }
        node.ports = ports.assign(node.member.local_host(), options)?;
    }
    Ok(founders)
}

/// Checks that the new cluster will accept its nodes and the admin. Returns the revocations of the CA and all node folders.
fn check_certificates(
    out: &Path,
    founders: &[Founder<'_>],
    now: WallTime,
) -> Result<Revoked, Error> {
    let ca_dir = out.join(CERTS);
    let mut revoked = issue::read_revoked(&ca_dir)?;
    for folder in layout::node_dirs(out)? {
        revoked = revocations::join(&revoked, &revocations::read_copy(&folder.join(CERTS))?)?;
    }
    let admin = ProfileFile::load(&out.join(PROFILE))?.credentials(Role::Admin)?;
    let mut paths = vec![&admin.certificate];
    for config in founders.iter().flat_map(|founder| &founder.kept) {
        paths.push(&config.node.certificate);
        paths.extend(config.gateway.tls.iter().map(|tls| &tls.certificate));
    }
    let mut invalid = Vec::new();
    for path in paths {
        let certificate = PemCertificate::read(path)?;
        if certificate.summary().not_after < now || revoked.since(certificate.der()).is_some() {
            invalid.push(shell_word(path));
        }
    }
    if !invalid.is_empty() {
        let (dir, list) = (shell_word(&ca_dir), invalid.join(" "));
        return Err(Error::usage(
            "the new cluster needs certificates that are expired or revoked",
            format!("replace them first: atoll cert renew --offline --ca-dir {dir} {list}"),
        ));
    }
    let credentials = Credentials::load(&admin, now).map_err(|error| {
        Error::usage(error.to_string(), "correct the admin's files, and repeat the command")
    })?;
    credentials.with_revoked(&revoked).map_err(|error| {
        Error::usage(
            format!("a node's folder has an invalid {REVOKED_FILE}: {error}"),
            "find it with `atoll config check`, and move it away",
        )
    })?;
    Ok(revoked)
}

fn warn(args: &InitArgs, wanted: &Source, saved: &Members, console: &mut Console) {
    for warning in wanted.topology.warnings() {
        console.talk(format!("warning: {warning}"));
    }
    if saved.epoch.is_none() && args.topology.node.is_empty() && args.topology.topology.is_none() {
        console.talk("note: no members were saved, so every node with a folder is one; to leave some out, name the others with --node");
    }
    for Member { name, .. } in &wanted.members {
        if saved.get(name).is_some_and(|old| old.capacity == 0) {
            console.talk(format!("note: {name} had weight 0, but will store data until you run `atoll topology drain {name}`"));
        }
    }
}

/// Archives the folders of nodes that are not `members`. A node that was waiting to be added can join the new cluster instead.
fn set_others_aside(
    out: &Path,
    wanted: &Source,
    members: &Members,
    console: &mut Console,
) -> Result<(), Error> {
    let mut reader = TopologyReader::default();
    for folder in layout::node_dirs(out)? {
        if members.nodes.iter().any(|node| folder.ends_with(node.name.as_str())) {
            continue;
        }
        let path = folder.join(TOPOLOGY);
        let config = Config::load(&folder.join(CONFIG)).ok();
        if let Some(Config { node: name, join: true, .. }) = &config
            && !members.removed.contains(name)
            && let Some(own) = reader.members(&path).iter().find(|node| node.name == *name)
            && let Ok(joining) =
                wanted.with_nodes(&[members.nodes.clone(), vec![own.clone()]].concat())
        {
            replace(&path, &joining.text)?;
            console.talk(format!(
                "note: {name} was not a known member; it can join with `atoll topology add`"
            ));
        } else {
            archive(out, &folder, console)?;
        }
    }
    Ok(())
}

/// Gives an existing folder the new topology. Its other settings are kept, except listeners for a former address.
fn make_founding(
    out: &Path,
    node: &NewNode<'_>,
    config: &Config,
    members: &Members,
    reader: &mut TopologyReader,
    console: &mut Console,
) -> Result<(), Error> {
    let path = node.folder(out).join(CONFIG);
    let mut text = without_join(files::read(&path)?);
    let earlier = reader.members(&config.topology).iter().filter(|old| old.name == config.node);
    let mut former = earlier.flat_map(Member::addresses).chain(&members.former_addresses);
    let fits = |address: &String| serves(config.listen, address);
    // A listener that fits no address at all was set for a NAT.
    if !node.member.addresses().any(fits) && former.any(fits) {
        let mut listen = node.listen();
        if !config.listen.ip().is_unspecified()
            && let Ok(ip) = node.member.local_host().parse::<IpAddr>()
        {
            listen.set_ip(ip);
        }
        text = move_listeners(text, config.listen, listen);
        console.talk(format!("note: {} now listens on {listen}", config.node));
    }
    // The topology file has the former address, so it changes last.
    replace(&path, &text)?;
    replace(&config.topology, &node.source.text)
}

/// Whether a socket at `listen` can receive what is sent to `address`.
fn serves(listen: SocketAddr, address: &str) -> bool {
    let has_host = match address.parse::<SocketAddr>() {
        Ok(to) if listen.ip().is_unspecified() => listen.is_ipv6() || to.is_ipv4(),
        Ok(to) => listen.ip() == to.ip(),
        Err(_) => {
            listen.ip().is_unspecified()
                || listen.ip().is_loopback() == address.starts_with("localhost:")
        }
    };
    has_host && address.ends_with(&format!(":{}", listen.port()))
}

/// Replaces the QUIC address in a configuration. Other listeners on its IP address follow it, and keep their ports.
fn move_listeners(mut text: String, old: SocketAddr, new: SocketAddr) -> String {
    let host = |at: SocketAddr| at.to_string().trim_end_matches(char::is_numeric).to_owned();
    for quote in ['"', '\''] {
        text = text
            .replace(&format!("{quote}{old}{quote}"), &format!("{quote}{new}{quote}"))
            .replace(&format!("{quote}{}", host(old)), &format!("{quote}{}", host(new)));
    }
    text
}

/// Writes a file if it differs, and keeps its earlier content.
fn replace(path: &Path, text: &str) -> Result<(), Error> {
    if files::read(path).is_ok_and(|old| old == text) {
        return Ok(());
    }
    keep_copy(path)?;
    files::write(path, text, PUBLIC)
}

/// Copies an existing file to `NAME.old.N`, unless there is such a copy.
fn keep_copy(path: &Path) -> Result<(), Error> {
    if !path.exists() {
        return Ok(());
    }
    let content = std::fs::read(path).map_err(files::failed("read", path))?;
    let name = path.file_name().unwrap_or_default().display();
    let copy = (1..u64::MAX)
        .map(|number| path.with_file_name(format!("{name}.old.{number}")))
        .find(|copy| !copy.exists() || std::fs::read(copy).is_ok_and(|old| old == content))
        .expect("some number is unused");
    files::write(&copy, content, PRIVATE)
}
