//! The running cluster of a CA: its members, and the certificates that they have loaded.
//!
//! If the profile has no usable admin certificate, the CA signs a temporary one. If the CA's key is lost too, its successor does.

use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_client::{AdminFiles, Client, ProfileFile, Role};
use atoll_node::control::pki::issue::{self, IssuedPaths, Validity};
use atoll_protocol::identity::{self, Identity};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::NodeReply;
use atoll_protocol::wire::methods::{GetCertificates, NodeCertificates};
use atoll_quic::Credentials;
use tempfile::TempDir;

use super::inventory::{self, CaLocation, Entry};
use crate::cli::exit::Error;
use crate::cli::files;
use crate::cli::layout::{self, CA, CA_KEY, CERTS, PROFILE};
use crate::cli::members::Members;
use crate::cli::output::Console;
use crate::cli::source::{self, Current};

/// The lifetime of a temporary admin certificate, which allows for clock skew.
const TEMPORARY_LIFETIME: Duration = Duration::from_secs(60 * 60);

pub(super) struct Cluster {
    /// The cluster directory, if the CA is in one.
    dir: Option<PathBuf>,
    members: Members,
    client: Option<Client>,
    /// The directory of the temporary admin certificate.
    temporary: Option<TempDir>,
}

impl Cluster {
    /// The cluster as its directory last saw it.
    pub(super) fn offline(ca_dir: &Path) -> Result<Self, Error> {
        let dir = layout::cluster_dir(ca_dir);
        let members = dir.as_deref().map(source::saved).transpose()?.unwrap_or_default();
        Ok(Self { dir, members, client: None, temporary: None })
    }

    /// Connects to the cluster, or prints why the result is offline.
    pub(super) async fn reach(
        location: &CaLocation,
        ca_dir: &Path,
        now: WallTime,
        console: &mut Console,
    ) -> Result<Self, Error> {
        let mut cluster = Self::offline(ca_dir)?;
        let profile = match cluster.dir.as_ref().filter(|_| location.profile.is_none()) {
            None => location.profile(issue::cluster_of(ca_dir).ok().as_ref())?,
            Some(dir) => match ProfileFile::load(&dir.join(PROFILE)) {
                Ok(profile) if !has_admin(&profile, now) => Some(profile),
                _ => {
                    let Current { members, client } = source::current(dir, console).await?;
                    return Ok(Self { members, client, ..cluster });
                }
            },
        };
        let Some(profile) = profile else {
            console.talk("note: working offline: no profile of this cluster was found");
            return Ok(cluster);
        };
        match Box::pin(cluster.connect(profile, ca_dir, now)).await {
            Ok(client) => {
                cluster.members = members_of(ca_dir, &client, console).await?;
                cluster.client = Some(client);
            }
            Err(error) => console.talk(format!("note: working offline: {}", source::cause(&error))),
        }
        Ok(cluster)
    }

    pub(super) fn is_online(&self) -> bool {
        self.client.is_some()
    }

    pub(super) async fn close(self) {
        if let Some(client) = self.client {
            client.close().await;
        }
        drop(self.temporary);
    }

    /// What each member has loaded, or why that is unknown.
    pub(super) async fn certificates(&self) -> Result<Vec<NodeReply<NodeCertificates>>, String> {
        let client = self.client.as_ref().ok_or("the cluster cannot be reached")?;
        let replies = client.call(&GetCertificates::default()).await;
        replies.map_err(|error| source::cause(&Error::read(error)))
    }

    /// Whether `entry` is in the folder of a removed node.
    pub(super) fn is_obsolete(&self, entry: &Entry) -> bool {
        self.node_of(entry).is_some_and(|node| self.members.removed.contains(&node))
    }

    /// The current addresses of a node that its gateway certificate `entry` lacks.
    pub(super) fn missing_hosts(&self, entry: &Entry) -> Vec<String> {
        let member = self.node_of(entry).and_then(|node| self.members.get(&node));
        let Some(member) = member.filter(|_| entry.certificate.is_gateway()) else {
            return Vec::new();
        };
        let hosts = entry.certificate.hosts();
        let mut missing = vec![member.host(), member.local_host()];
        missing.dedup();
        missing.retain(|host| !super::covers(&hosts, host));
        missing.into_iter().filter_map(|host| super::parse_host(host).ok()).collect()
    }

    /// Warns of members without a certificate in `entries`, unless another CA is known to sign theirs.
    pub(super) async fn warn_of_omitted(
        &self,
        ca_dir: &Path,
        entries: &[Entry],
        console: &mut Console,
    ) {
        let has_file = |name: &Name| {
            let mut holders =
                entries.iter().flat_map(|entry| &entry.certificate.summary().identity);
            holders.any(
                |holder| matches!(&holder.role, identity::Role::Node { node, .. } if node == name),
            )
        };
        let mut omitted: Vec<&Name> = self.members.nodes.iter().map(|node| &node.name).collect();
        omitted.retain(|name| !has_file(name));
        if omitted.is_empty() {
            return;
        }
        let ours = inventory::authorities(ca_dir).unwrap_or_default();
        for reply in self.certificates().await.unwrap_or_default() {
            if let Some(issuer) = reply.result.ok().and_then(|loaded| loaded.issuer)
                && ours.iter().all(|(_, ca)| ca.summary().subject != issuer)
            {
                omitted.retain(|name| **name != reply.node);
            }
        }
        for name in omitted {
            console.talk(format!(
                "warning: node {name} is not renewed, because its certificate is not here; run `atoll cert renew FILE` on a copy of it"
            ));
        }
    }

    /// Gives the profiles in the application folders the saved seeds. Reaching the cluster has already done so.
    pub(super) fn update_app_profiles(&self, console: &mut Console) -> Result<(), Error> {
        match self.dir.as_ref().filter(|_| self.members.epoch.is_some() && !self.is_online()) {
            Some(dir) => source::update_app_profiles(dir, &self.members, console),
            None => Ok(()),
        }
    }

    async fn connect(
        &mut self,
        mut profile: ProfileFile,
        ca_dir: &Path,
        now: WallTime,
    ) -> Result<Client, Error> {
        // Only the nodes of this CA may answer, whichever roots the profile trusts.
        profile.ca = ca_dir.join(CA);
        profile.seeds = self.members.merge_seeds(&profile.seeds);
        if !has_admin(&profile, now) {
            let signer = [ca_dir.to_path_buf(), inventory::new_ca_dir(ca_dir)]
                .into_iter()
                .find(|dir| dir.join(CA_KEY).exists())
                .ok_or_else(|| {
                    Error::usage(
                        "there is no admin certificate and no ca.key",
                        "restore one of them",
                    )
                })?;
            let dir = TempDir::new().map_err(Error::io("create a temporary directory"))?;
            let name = Name::new("atoll-cert").expect("a valid name");
            let admin =
                Identity { cluster: profile.cluster.clone(), role: identity::Role::Admin { name } };
            let validity =
                Validity { not_after: now.after(TEMPORARY_LIFETIME), ..Validity::of_leaf(now) };
            let IssuedPaths { certificate, key } =
                issue::issue(&signer, dir.path(), &admin, validity)?;
            profile.admin = Some(AdminFiles { certificate, key });
            self.temporary = Some(dir);
        }
        Client::from_profile(&profile, Role::Admin)?.connect().await.map_err(Error::read)
    }

    /// The node whose folder contains `entry`.
    fn node_of(&self, entry: &Entry) -> Option<Name> {
        let certs = files::parent(&entry.path).canonicalize().ok()?;
        let name = Name::new(certs.parent()?.file_name()?.to_str()?).ok()?;
        let expected = self.dir.as_ref()?.join(name.as_str()).join(CERTS);
        (expected.canonicalize().ok()? == certs).then_some(name)
    }
}

/// The current members. They are saved if `ca_dir` is in a cluster directory.
pub(in crate::cli) async fn members_of(
    ca_dir: &Path,
    client: &Client,
    console: &mut Console,
) -> Result<Members, Error> {
    match layout::cluster_dir(ca_dir) {
        Some(dir) => source::refresh(&dir, client, console).await,
        None => Box::pin(Members::fetch(client, &Members::default())).await.map_err(Error::read),
    }
}

fn has_admin(profile: &ProfileFile, now: WallTime) -> bool {
    let paths = profile.credentials(Role::Admin).ok();
    let admin = paths.and_then(|paths| Credentials::load(&paths, now).ok());
    admin.is_some_and(|admin| !admin.is_revoked_by(admin.revoked()))
}
