//! `atoll install`: copies a node's folder to where the package's service reads it.
//!
//! Invariants
//! - The folder is validated, and all files are staged, before the first one is replaced.
//! - The configuration is written last, because its existence lets systemd start the node.
//! - Neither a CA's key nor another node's files are installed.
//! - After a joining folder is installed, the node cannot found a cluster, even if it keeps its configuration.
//! - A kept configuration loses `join = true` only for a rebuild, on an empty data directory (`rebuilt.rs`).
//! - Only the first installation of a rebuilt folder deletes the node's record of its cluster.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use atoll_node::control::pki::issue::PemCertificate;
use atoll_node::runtime::env::Env;
use atoll_node::server::config::{Config, ConfigFile};
use clap::Args;
use serde::Deserialize;
use toml::{Spanned, Value};

use super::cluster_record::ClusterRecord;
use super::config::validate;
use super::exit::Error;
use super::files::{self, Draft, PRIVATE, PUBLIC};
use super::layout::{CA_KEY, CERTS, CONFIG};
use super::output::Console;
use super::rebuilt;

/// The `StateDirectory` of the systemd unit.
const DATA_DIR: &str = "/var/lib/atoll";

/// The mode of a secret that root owns and the service's group reads.
const GROUP_READABLE: u32 = 0o640;

#[derive(Debug, Args)]
pub(super) struct InstallArgs {
    /// The node's folder from `atoll init`
    folder: PathBuf,
    /// Also replace an installed atoll.toml that differs; the node then needs a restart
    #[arg(long)]
    replace_config: bool,
    /// Destination; the files get the owner and group of its certs directory
    #[arg(long, value_name = "DIR", default_value = "/etc/atoll")]
    config_dir: PathBuf,
    /// Data directory of a new installation [default: an absolute data_dir of the folder, or /var/lib/atoll]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Locates settings, so that they can be replaced without losing comments.
#[derive(Deserialize)]
struct Located {
    node: LocatedNode,
}

#[derive(Deserialize)]
struct LocatedNode {
    data_dir: Spanned<PathBuf>,
    topology: Spanned<PathBuf>,
    join: Option<Spanned<bool>>,
}

/// `atoll install`.
pub(super) fn install(args: &InstallArgs, env: &Env, console: &mut Console) -> Result<(), Error> {
    let source: PathBuf = args.folder.join(CONFIG);
    if !source.exists() {
        return Err(Error::usage(
            format!("{} does not exist", source.display()),
            "name the folder of one node, as `atoll init` wrote it",
        ));
    }
    let config: ConfigFile = validate(&source, env, console)?;
    let certs: PathBuf = args.config_dir.join(CERTS);
    let owner: Metadata = fs::metadata(&certs).map_err(|error| {
        Error::usage(
            format!("cannot use {}: {error}", certs.display()),
            "install the atoll package first, or create that directory for the service's user",
        )
    })?;
    if ![0, owner.uid()].contains(&rustix::process::geteuid().as_raw()) {
        return Err(Error::usage(
            format!("{} belongs to another user", certs.display()),
            "run the command as root",
        ));
    }
    let target: PathBuf = args.config_dir.join(CONFIG);
    let installed: Option<Config> =
        target.exists().then(|| Config::load(&target)).transpose().map_err(Error::Config)?;
    if let Some(installed) = &installed {
        check_same_node(installed, &config.node, &target)?;
    }
    let text: String = relocate(args, &config.node, installed.as_ref(), console)?;
    let mut drafts: Vec<Draft> = stage(args, &config, &owner)?;
    let current: Option<String> = installed.is_some().then(|| files::read(&target)).transpose()?;
    let marker = rebuilt::new_marker(&args.folder, &config.node.certificate, &args.config_dir);
    let joining = installed.as_ref().filter(|node| node.join && marker.is_some());
    let next = match (&current, joining) {
        (Some(kept), _) if !args.replace_config && config.node.join => with_join(kept, &target)?,
        (Some(kept), Some(node)) if !args.replace_config => for_rebuild(kept, node, console)?,
        (Some(kept), _) if !args.replace_config => kept.clone(),
        _ => text.clone(),
    };
    if current.as_ref() != Some(&next) {
        drafts.push(Draft::owned(&target, next.as_bytes(), PUBLIC, Some(&owner))?);
    }
    let record = ClusterRecord::of(&args.config_dir, &config.node.node);
    if let Some(marker) = marker {
        record.remove()?;
        let path = args.config_dir.join(rebuilt::MARKER);
        drafts.push(Draft::owned(&path, marker.as_bytes(), PUBLIC, Some(&owner))?);
    }
    let is_new_founder = installed.is_none() && !config.node.join;
    if let Some(warning) = record.leftover_warning().filter(|_| is_new_founder) {
        console.talk(warning);
    }
    let compared = current.as_deref().filter(|_| args.replace_config).unwrap_or(&next);
    let differs = compared != text;
    drafts.into_iter().try_for_each(Draft::commit)?;
    check_installed(&target, &config.node, console)?;
    let advice = match installed {
        None => "Start it with: systemctl start atoll",
        Some(_) if !differs => "A running node reloads its certificates within seconds.",
        Some(_) if args.replace_config => "Apply the configuration with: systemctl restart atoll",
        Some(_) => "The installed atoll.toml differs and was kept; --replace-config replaces it.",
    };
    console.data(format!(
        "Installed node {} in {}. {advice}",
        config.node.node,
        args.config_dir.display()
    ))
}

/// Reports files that the configuration at `target` needs but lacks, and warns if it does not use the certificate of `source`.
fn check_installed(target: &Path, source: &Config, console: &mut Console) -> Result<(), Error> {
    let used = Config::load(target).map_err(Error::Config)?.certificate;
    if fs::read(&used).ok() != fs::read(&source.certificate).ok() {
        console.talk(format!("warning: the node uses {}, which was not replaced", used.display()));
    }
    Ok(())
}

/// The `kept` configuration of a joining node, which a rebuild has made a founder.
fn for_rebuild(kept: &str, installed: &Config, console: &mut Console) -> Result<String, Error> {
    let is_empty =
        files::entries(&installed.data_dir)?.iter().all(|entry| entry.ends_with("lost+found"));
    if is_empty {
        console.talk("note: the folder is from `atoll init --rebuild`, so node.join is now false");
        return Ok(without_join(kept.to_owned()));
    }
    console.talk(format!(
        "warning: the folder is from `atoll init --rebuild`, but {} is not empty, so node.join stays true; to found the new cluster, \
         stop the node, empty that directory and set node.join to false",
        installed.data_dir.display()
    ));
    Ok(kept.to_owned())
}

/// The configuration `text` of the file `path`, with `join = true`.
pub(super) fn with_join(text: &str, path: &Path) -> Result<String, Error> {
    let edit = || {
        let LocatedNode { topology, join, .. } = toml::from_str::<Located>(text).ok()?.node;
        let mut text = text.to_owned();
        if let Some(join) = join {
            text.replace_range(join.span(), "true");
        } else {
            let rest = text.get(topology.span().end..)?;
            let line_end = topology.span().end + rest.find(['\r', '\n']).unwrap_or(rest.len());
            text.insert_str(line_end, "\njoin = true");
        }
        toml::from_str::<Located>(&text).ok()?.node.join.map(|_| text)
    };
    edit().ok_or_else(|| {
        Error::usage(
            format!("cannot set node.join in {}", path.display()),
            "set it to true by hand, and repeat the command",
        )
    })
}

/// The configuration `text`, with `join = false` if it has that setting.
pub(super) fn without_join(mut text: String) -> String {
    if let Some(join) = toml::from_str::<Located>(&text).ok().and_then(|file| file.node.join) {
        text.replace_range(join.span(), "false");
    }
    text
}

/// Whether a file of a node's folder may be readable by everyone.
pub(super) fn is_public(path: &Path, text: &str) -> bool {
    path.extension().is_some_and(|found| ["crt", "crl", "toml"].iter().any(|known| found == *known))
        && !text.contains("PRIVATE KEY")
}

fn check_same_node(installed: &Config, new: &Config, target: &Path) -> Result<(), Error> {
    if installed.node != new.node {
        return Err(Error::usage(
            format!("this machine is node {}, but the folder is for {}", installed.node, new.node),
            format!(
                "to reuse the machine, stop the node, remove {} and empty {}",
                target.display(),
                installed.data_dir.display()
            ),
        ));
    }
    // Missing or damaged files can be repaired by installing again.
    let Ok(current) = PemCertificate::read(&installed.certificate) else { return Ok(()) };
    let Ok(old_roots) = PemCertificate::read_all(&installed.ca) else { return Ok(()) };
    let new_roots: Vec<PemCertificate> = PemCertificate::read_all(&new.ca)?;
    let is_trusted_by_one_side = |leaf: &PemCertificate| {
        old_roots.iter().any(|ca| leaf.is_signed_by(ca))
            != new_roots.iter().any(|ca| leaf.is_signed_by(ca))
    };
    if is_trusted_by_one_side(&current)
        || is_trusted_by_one_side(&PemCertificate::read(&new.certificate)?)
    {
        return Err(Error::usage(
            "the folder and the installed node do not trust each other's CA: it is from another `atoll init`, or a step of a CA rotation was not installed",
            format!(
                "nodes that still have the old files would lose contact with this one; to install it anyway, remove {}",
                installed.ca.display()
            ),
        ));
    }
    Ok(())
}

/// The folder's configuration with the service's data directory.
fn relocate(
    args: &InstallArgs,
    config: &Config,
    installed: Option<&Config>,
    console: &mut Console,
) -> Result<String, Error> {
    let mut text = files::read(&args.folder.join(CONFIG))?;
    let written: Spanned<PathBuf> = toml::from_str::<Located>(&text)
        .map_err(|error| Error::usage(error.to_string(), "correct the folder's atoll.toml"))?
        .node
        .data_dir;
    let wanted: Option<&Path> = args
        .data_dir
        .as_deref()
        .or(Some(written.get_ref().as_path()).filter(|path| path.is_absolute()));
    let chosen: &Path =
        installed.map(|node| node.data_dir.as_path()).or(wanted).unwrap_or(Path::new(DATA_DIR));
    let data_dir: PathBuf =
        std::path::absolute(chosen).map_err(files::failed("resolve", chosen))?;
    if wanted.is_some_and(|wanted| wanted != chosen) {
        console.talk(format!(
            "warning: the installed node keeps its data directory {}",
            data_dir.display()
        ));
    }
    if installed.is_none() {
        if data_dir.canonicalize().ok() != config.data_dir.canonicalize().ok()
            && !files::entries(&config.data_dir)?.is_empty()
        {
            return Err(Error::usage(
                format!("the node already has data in {}", config.data_dir.display()),
                format!(
                    "stop it, move the data to {}, and make the service's user its owner",
                    data_dir.display()
                ),
            ));
        }
        if !data_dir.starts_with(DATA_DIR) {
            console.talk(format!(
                "note: the service's user must own {0}, and its unit needs ReadWritePaths={0}",
                data_dir.display()
            ));
        }
    }
    text.replace_range(written.span(), &Value::from(&*data_dir.to_string_lossy()).to_string());
    Ok(text)
}

/// Stages the topology, the `certs` directory, and other keys and certificates that the configuration names.
fn stage(args: &InstallArgs, config: &ConfigFile, owner: &Metadata) -> Result<Vec<Draft>, Error> {
    let Config { topology, ca, certificate, key, .. } = &config.node;
    let mut sources: Vec<PathBuf> = files::entries(&args.folder.join(CERTS))?;
    sources.extend([topology, ca, certificate, key].map(PathBuf::clone));
    sources.extend(
        config.gateway.tls.iter().flat_map(|tls| [tls.certificate.clone(), tls.key.clone()]),
    );
    sources.sort();
    sources.dedup();
    let mut drafts: Vec<Draft> = Vec::new();
    for source in sources.iter().filter(|source| source.is_file()) {
        let Ok(relative) = source.strip_prefix(&args.folder) else { continue };
        if relative.starts_with("..") {
            return Err(Error::usage(
                format!("{} is outside the folder", source.display()),
                "move it into the folder, or use an absolute path in atoll.toml",
            ));
        }
        if source.ends_with(CA_KEY) || source.ends_with("gateway-ca.key") {
            return Err(Error::usage(
                format!("{} is a CA's key, which must not be on a node", source.display()),
                "move it to the operator's machine",
            ));
        }
        let text = files::read(source)?;
        let mode = match owner.uid() {
            _ if is_public(source, &text) => PUBLIC,
            0 => GROUP_READABLE,
            _ => PRIVATE,
        };
        drafts.push(Draft::owned(
            &args.config_dir.join(relative),
            text.as_bytes(),
            mode,
            Some(owner),
        )?);
    }
    Ok(drafts)
}
