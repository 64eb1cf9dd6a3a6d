//! The current topology of a cluster directory: the running cluster's, or else the saved copy.
//!
//! [`current`] connects by itself, [`refresh`] uses the caller's client, and [`saved`] contacts nothing.
//!
//! Invariants
//! - The saved copy never goes back to an earlier epoch of the same cluster ID.
//! - A cluster with another ID replaces the saved copy only if the saved cluster no longer answers.
//! - The lock is that of the cluster directory, so callers may hold the lock of `certs`.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use atoll_client::{Client, Error as ClientError, ProfileFile, Role, find_profile};
use atoll_node::server::config::RawNode;
use atoll_protocol::topology::TopologyFile;
use atoll_quic::Revoked;
use serde::Deserialize;

use super::common::ConnectArgs;
use super::exit::{Error, message};
use super::files::{self, PUBLIC};
use super::layout::{self, CERTS, CONFIG, MEMBERS, PROFILE, TOPOLOGY};
use super::members::{Changed, Member, Members, topology_file};
use super::output::Console;
use super::revocations;

/// Ten intercontinental round trips. A longer deadline in the profile takes precedence.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A node refuses a new CA until it reloads its installed files, within 2 s. These retries wait twice as long.
const AUTH_RETRIES: usize = 8;
const RETRY_DELAY: Duration = Duration::from_millis(500);

pub(super) struct Current {
    pub(super) members: Members,
    /// The admin's connection, which the caller closes; `None` when working offline.
    pub(super) client: Option<Client>,
}

#[derive(Deserialize)]
struct NodeSection {
    node: RawNode,
}

/// Reads the topology files of node folders. Most are equal and list all nodes, so parsing each would take quadratic time.
#[derive(Default)]
pub(super) struct TopologyReader {
    text: String,
    members: Vec<Member>,
}

impl TopologyReader {
    /// The nodes in the file at `path`; none if it is unreadable or invalid.
    pub(super) fn members(&mut self, path: &Path) -> &[Member] {
        let text = atoll_quic::read_config_file(path).unwrap_or_default();
        if text != self.text {
            self.members =
                TopologyFile::read(&text).map(|file| Member::all(&file)).unwrap_or_default();
            self.text = text;
        }
        &self.members
    }
}

impl Current {
    /// Closes the connection.
    pub(super) async fn into_members(self) -> Members {
        if let Some(client) = self.client {
            client.close().await;
        }
        self.members
    }
}

/// Asks the cluster of the cluster directory `dir`, and updates the saved copy, the seeds and the revocations. If the
/// cluster cannot be reached, prints a notice and returns the saved copy.
pub(super) async fn current(dir: &Path, console: &mut Console) -> Result<Current, Error> {
    let saved = saved(dir)?;
    let ask = async {
        let profile = profile_for_all(dir, &saved)?;
        for _ in 0..AUTH_RETRIES {
            match reach(&profile, &saved).await {
                Err(Error::Client { error: ClientError::Auth { .. }, .. }) => {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                result => return result,
            }
        }
        reach(&profile, &saved).await
    };
    match Box::pin(ask).await {
        Ok((client, live)) => {
            let members = Box::pin(accept(dir, &client, saved, live, console)).await?;
            Ok(Current { members, client: Some(client) })
        }
        Err(error) => {
            console.talk(format!(
                "note: working offline with the topology saved in {}, which may be outdated: {}",
                dir.display(),
                cause(&error)
            ));
            Ok(Current { members: saved, client: None })
        }
    }
}

/// Like [`current`], for a command that is already connected.
pub(super) async fn refresh(
    dir: &Path,
    client: &Client,
    console: &mut Console,
) -> Result<Members, Error> {
    refresh_after(dir, client, Changed::default(), console).await
}

/// Refreshes the profile's cluster directory, if it has one. The topology has already changed, so a failure is only a warning.
pub(super) async fn follow_change(
    args: &ConnectArgs,
    client: &Client,
    changed: Changed<'_>,
    console: &mut Console,
) {
    let profile = find_profile(args.profile.as_deref()).and_then(|path| ProfileFile::load(&path));
    let dir = profile.ok().and_then(|file| layout::cluster_dir(files::parent(&file.ca)));
    let Some(dir) = dir else { return };
    let members = refresh_after(&dir, client, changed, console).await;
    if let Err(error) = members.and_then(|members| warn_of_missing_dcs(&dir, &members, console)) {
        console.talk(format!("warning: {} was not updated: {}", dir.display(), cause(&error)));
    }
}

/// Whether a node answers, even if it refuses the admin certificate. Saves nothing.
pub(super) async fn answers(dir: &Path, saved: &Members) -> Result<bool, Error> {
    let profile = ProfileFile { dc: None, ..profile_for_all(dir, saved)? };
    match Box::pin(connect(&profile)).await {
        Ok(client) => {
            client.close().await;
            Ok(true)
        }
        Err(Error::Client { error: ClientError::Auth { .. }, .. }) => Ok(true),
        Err(Error::Client { error: ClientError::Unreachable { .. }, .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Updates the seeds of the operator's profile and of the applications' profiles.
pub(super) fn update_profiles(
    dir: &Path,
    members: &Members,
    console: &mut Console,
) -> Result<(), Error> {
    update_profile(&dir.join(PROFILE), members, console)?;
    update_app_profiles(dir, members, console)
}

/// Updates the seeds of the applications' profiles. An invalid one causes only a warning.
pub(super) fn update_app_profiles(
    dir: &Path,
    members: &Members,
    console: &mut Console,
) -> Result<(), Error> {
    for path in layout::app_profiles(dir)? {
        if let Err(error) = update_profile(&path, members, console) {
            console.talk(format!("warning: {}", cause(&error)));
        }
    }
    Ok(())
}

/// Warns of each profile whose datacenter is gone. Its replacement is the operator's choice.
pub(super) fn warn_of_missing_dcs(
    dir: &Path,
    members: &Members,
    console: &mut Console,
) -> Result<(), Error> {
    for path in [dir.join(PROFILE)].into_iter().chain(layout::app_profiles(dir)?) {
        members.warn_of_missing_dc(&path, console);
    }
    Ok(())
}

/// Saves revocations in all folders. A failure is only a warning, so that it cannot keep a revocation from reaching the nodes.
pub(super) fn save_revoked(ca_dir: &Path, revoked: &Revoked, console: &mut Console) {
    if let Err(error) = revocations::save(ca_dir, revoked) {
        console.talk(format!(
            "warning: a folder lacks the revocations: {}; correct that, and repeat the command",
            cause(&error)
        ));
    }
}

/// The saved copy. Until the cluster has been reached, the nodes are those that have a folder.
pub(super) fn saved(dir: &Path) -> Result<Members, Error> {
    let path = dir.join(MEMBERS);
    if !path.exists() {
        return Ok(Members::planned(folder_members(dir)?));
    }
    toml::from_str(&files::read(&path)?).map_err(|error| {
        Error::usage(
            format!("{}: {error}", path.display()),
            "delete the file, and repeat the command while the cluster is running",
        )
    })
}

/// Changes the saved copy, and returns the result.
pub(super) fn edit(dir: &Path, change: impl FnOnce(&mut Members)) -> Result<Members, Error> {
    let _lock = files::lock(dir)?;
    let mut members = saved(dir)?;
    change(&mut members);
    let text = toml::to_string(&members).expect("strings and numbers are valid TOML");
    let text = format!("# The cluster's members when it was last reached. Do not edit.\n{text}");
    files::write(&dir.join(MEMBERS), text, PUBLIC)?;
    Ok(members)
}

/// The first line of an error's message.
pub(super) fn cause(error: &Error) -> String {
    message(error).trim_start_matches("error: ").lines().next().unwrap_or_default().to_owned()
}

fn node_section(folder: &Path) -> Option<RawNode> {
    Some(toml::from_str::<NodeSection>(&files::read(&folder.join(CONFIG)).ok()?).ok()?.node)
}

/// The nodes that the folders were written for, as far as their files are readable.
fn folder_members(dir: &Path) -> Result<Vec<Member>, Error> {
    let mut reader = TopologyReader::default();
    let members = layout::node_dirs(dir)?.into_iter().filter_map(|folder| {
        let node = node_section(&folder)?;
        let listed = reader.members(&folder.join(&node.topology));
        listed.iter().find(|member| member.name.as_str() == node.id).cloned()
    });
    Ok(members.collect())
}

fn update_profile(path: &Path, members: &Members, console: &mut Console) -> Result<(), Error> {
    if members.update_profile(path)? {
        console.talk(format!("updated the seeds in {}", path.display()));
    }
    Ok(())
}

/// The operator's profile, with every known node as a seed.
fn profile_for_all(dir: &Path, saved: &Members) -> Result<ProfileFile, Error> {
    let mut profile = ProfileFile::load(&dir.join(PROFILE))?;
    // A node with a folder may have joined since the copy was saved.
    let mut nodes = folder_members(dir)?;
    nodes.retain(|node| !saved.removed.contains(&node.name) && saved.get(&node.name).is_none());
    let all = saved.nodes.iter().chain(&nodes);
    let more: Vec<_> = all.filter_map(|node| saved.seed_for(node, &profile.seeds)).collect();
    profile.seeds.extend(more);
    Ok(profile)
}

async fn connect(profile: &ProfileFile) -> Result<Client, Error> {
    Client::from_profile(profile, Role::Admin)?
        .seeds(BTreeSet::from_iter(&profile.seeds))
        .connect_timeout(profile.deadline.unwrap_or_default().max(CONNECT_TIMEOUT))
        .connect()
        .await
        .map_err(Error::read)
}

async fn reach(profile: &ProfileFile, saved: &Members) -> Result<(Client, Members), Error> {
    let client = connect(profile).await?;
    let members = Members::fetch(&client, saved).await.map_err(Error::read)?;
    Ok((client, members))
}

async fn refresh_after(
    dir: &Path,
    client: &Client,
    changed: Changed<'_>,
    console: &mut Console,
) -> Result<Members, Error> {
    let saved = saved(dir)?;
    let live =
        Box::pin(Members::fetch_after(client, &saved, changed)).await.map_err(Error::read)?;
    Box::pin(accept(dir, client, saved, live, console)).await
}

/// Saves `live` and the cluster's revocations. A directory that cannot be written causes only a warning.
async fn accept(
    dir: &Path,
    client: &Client,
    saved: Members,
    live: Members,
    console: &mut Console,
) -> Result<Members, Error> {
    if saved.cluster_id.is_some() && saved.cluster_id != live.cluster_id {
        check_replaced(dir, &saved, &live).await?;
        console.talk(format!(
            "warning: the cluster's ID has changed; {} now describes the rebuilt cluster",
            dir.display()
        ));
    }
    match revocations::fetch(client).await {
        Ok(revoked) => save_revoked(&dir.join(CERTS), &revoked, console),
        Err(error) => {
            console.talk(format!("warning: the revocations were not saved: {}", cause(&error)));
        }
    }
    let advance = |saved: &mut Members| {
        let is_same = saved.cluster_id.is_some() && saved.cluster_id == live.cluster_id;
        if !is_same || saved.epoch < live.epoch {
            saved.clone_from(&live);
        }
    };
    let members = if saved == live { Ok(saved) } else { edit(dir, advance) };
    match members.and_then(|members| update_seeds(dir, &members, console).map(|()| members)) {
        Ok(members) => Ok(members),
        Err(error) => {
            console.talk(format!("warning: the topology was not saved: {}", cause(&error)));
            Ok(live)
        }
    }
}

/// Updates the profiles, and the topology files through which members with an empty disk join again.
fn update_seeds(dir: &Path, members: &Members, console: &mut Console) -> Result<(), Error> {
    update_profiles(dir, members, console)?;
    let is_member = |id: &str| members.nodes.iter().any(|node| node.name.as_str() == id);
    let is_gone = |node: &Member| members.former_addresses.contains(&node.address);
    let mut reader = TopologyReader::default();
    for folder in layout::node_dirs(dir)? {
        let path = folder.join(TOPOLOGY);
        if node_section(&folder).is_some_and(|node| node.join && is_member(&node.id))
            && reader.members(&path).iter().any(is_gone)
            && let Ok(base) = files::read(&path)?.parse()
        {
            files::write(&path, topology_file(base, &members.nodes), PUBLIC)?;
        }
    }
    Ok(())
}

/// Fails if the `saved` cluster still runs beside the `live` one.
async fn check_replaced(dir: &Path, saved: &Members, live: &Members) -> Result<(), Error> {
    let mut profile = ProfileFile::load(&dir.join(PROFILE))?;
    profile.seeds = saved.nodes.iter().map(|node| node.address.clone()).collect();
    profile.seeds.retain(|seed| live.nodes.iter().all(|node| node.address != *seed));
    let Ok((client, other)) = Box::pin(reach(&profile, saved)).await else { return Ok(()) };
    client.close().await;
    if other.cluster_id != saved.cluster_id {
        return Ok(());
    }
    Err(Error::usage(
        format!(
            "a second cluster named `{}` answers at {}",
            profile.cluster,
            live.seeds().join(", ")
        ),
        "stop its nodes; `atoll init --node` gives a removed node a joining configuration",
    ))
}
