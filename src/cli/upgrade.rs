//! `atoll upgrade status|finalize`: the cluster version, and the nodes that keep it from being raised.
//!
//! During an upgrade only some nodes know the new version, so both commands first search for one of them.

use std::collections::BTreeMap;

use atoll_admin::text::listed;
use atoll_client::{Client, Name, Role};
use atoll_protocol::topology::{ClusterVersion, DefaultAccess};
use atoll_protocol::wire::large::is_large;
use atoll_protocol::wire::methods::{
    Build, FinalizeUpgrade, GetBuild, GetPolicy, GetUpgrade, UpgradeStatus,
};
use atoll_protocol::wire::{NodeReport, NodeState};
use clap::{Args, Subcommand};
use futures_util::{StreamExt, stream};
use serde::Serialize;

use super::common::ReachArgs;
use super::confirm::confirmed;
use super::context::connect;
use super::exit::Error;
use super::members::Changed;
use super::output::{Align, Columns, Console, NOTHING, ReportFormat, counted};
use super::source;
use super::summary::{AllArg, group_by};

/// The nodes that are asked at once, so that a few unreachable ones do not delay the search.
const REQUESTS_IN_FLIGHT: usize = 8;

const CLOSED_NOTE: &str = "new keyspaces are closed, and existing ones keep their access. Give a client access with \
                           `atoll keyspace grant NAME CLIENT write`, or run `atoll keyspace default-access open`";

const OPEN_NOTE: &str =
    "new keyspaces are open to all clients; `atoll keyspace default-access closed` changes that";

#[derive(Debug, Args)]
pub(super) struct UpgradeArgs {
    #[command(subcommand)]
    command: UpgradeCommand,
}

#[derive(Debug, Subcommand)]
enum UpgradeCommand {
    /// Show the cluster version, the release of each node, and the next step
    Status {
        #[command(flatten)]
        all: AllArg,
        #[command(flatten)]
        reach: ReachArgs,
    },
    /// Enable the formats and features of the new release; no node can be rolled back afterwards
    ///
    /// Every member must be running the new release. Asks for the cluster name, and needs the profile's admin certificate. Unless
    /// the topology file has `default_access`, keyspaces that are created afterwards are closed to clients without a grant.
    Finalize {
        /// Give the cluster name to skip the confirmation prompt
        #[arg(long, value_name = "CLUSTER")]
        confirm: Option<Name>,
        #[command(flatten)]
        reach: ReachArgs,
    },
}

/// The answers of the nodes.
struct Survey {
    cluster: Name,
    members: Vec<NodeReport>,
    builds: BTreeMap<Name, Build>,
    /// A node with the newest release.
    newest: Name,
    /// Its answer.
    status: UpgradeStatus,
}

#[derive(Serialize)]
struct Report<'a> {
    cluster: &'a Name,
    cluster_id: Option<&'a str>,
    state: State,
    version: ClusterVersion,
    latest: ClusterVersion,
    blockers: Vec<&'a str>,
    /// Always null: only finalization prevents a rollback.
    rollback_blocker: (),
    nodes: Vec<Row<'a>>,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "kebab-case")]
enum State {
    Founding,
    Blocked,
    Ready,
    Finalized,
}

#[derive(Serialize)]
struct Row<'a> {
    node: &'a str,
    release: Option<&'a str>,
    commit: Option<&'a str>,
    supports: Option<ClusterVersion>,
}

pub(super) async fn upgrade(args: UpgradeArgs, console: &mut Console) -> Result<(), Error> {
    let (reach, role, all) = match &args.command {
        UpgradeCommand::Status { all, reach } => (reach, Role::Client, *all),
        UpgradeCommand::Finalize { reach, .. } => (reach, Role::Admin, AllArg::default()),
    };
    let format = reach.output.output;
    let client = connect(&reach.connect, role).await?;
    let survey = match args.command {
        UpgradeCommand::Status { .. } => Survey::fetch(&client).await.map_err(Error::read),
        UpgradeCommand::Finalize { confirm, reach } => {
            let survey = finalize(&client, confirm, console).await;
            if survey.is_ok() {
                // An earlier release may have changed the topology without updating the profiles.
                source::follow_change(&reach.connect, &client, Changed::default(), console).await;
            }
            survey
        }
    };
    client.close().await;
    match format {
        ReportFormat::Json => console.json(&survey?.report()),
        ReportFormat::Table => console.data(survey?.report().text(all)),
    }
}

async fn finalize(
    client: &Client,
    confirm: Option<Name>,
    console: &mut Console,
) -> Result<Survey, Error> {
    let mut survey = Survey::fetch(client).await.map_err(Error::read)?;
    let Survey { cluster, newest, status, .. } = &mut survey;
    // A wrong name is an error even if there is nothing to do: the profile is that of another cluster.
    if !status.is_finalized() || confirm.is_some() {
        let warning = format!("once cluster `{cluster}` is finalized, it cannot be rolled back");
        confirmed((cluster, confirm), &warning, console)?;
    }
    if status.is_finalized() {
        console.talk("the cluster is already finalized; nothing was changed");
    } else {
        *status =
            client.call_node(newest, &FinalizeUpgrade::default()).await.map_err(Error::change)?;
        // The upgrade is finalized even if this fails.
        if let Ok(policy) = client.call_node(newest, &GetPolicy::default()).await {
            console.talk(match policy.default_access {
                DefaultAccess::Closed => CLOSED_NOTE,
                _ => OPEN_NOTE,
            });
        }
    }
    Ok(survey)
}

impl Survey {
    async fn fetch(client: &Client) -> Result<Self, atoll_client::Error> {
        let cluster = client.cluster().await?.topology.cluster().clone();
        let members = client.status().await?;
        let (newest, status) = Self::find_newest(client, &members).await?;
        let replies = client.call_node(&newest, &GetBuild::default()).await.unwrap_or_default();
        let builds = replies.into_iter().filter_map(|reply| Some((reply.node, reply.result.ok()?)));
        Ok(Self { cluster, members, builds: builds.collect(), newest, status })
    }

    /// Asks the members until one is as new as this program. That includes those reported as down: the report may be from an old
    /// node that all others refuse.
    async fn find_newest(
        client: &Client,
        members: &[NodeReport],
    ) -> Result<(Name, UpgradeStatus), atoll_client::Error> {
        let mut members: Vec<_> = members.iter().collect();
        members.sort_by_key(|member| (release(member).is_none(), member.dc != *client.dc()));
        if is_large(members.len()) {
            // Nodes with the same build give the same answer.
            let builds = client.builds().await.unwrap_or_default();
            let mut asked = BTreeMap::<_, usize>::new();
            members.retain(|&member| {
                let commit = builds.get(&member.node).map(|build| &build.commit);
                let count = asked.entry((release(member), commit)).or_default();
                *count += 1;
                *count <= REQUESTS_IN_FLIGHT
            });
        }
        let calls = members.into_iter().map(|member| async move {
            (member.node.clone(), client.call_node(&member.node, &GetUpgrade::default()).await)
        });
        let mut answers = stream::iter(calls).buffer_unordered(REQUESTS_IN_FLIGHT);
        let (mut found, mut failure) = (Vec::new(), None);
        while let Some((node, answer)) = answers.next().await {
            match answer {
                Ok(status) if status.latest >= ClusterVersion::LATEST => return Ok((node, status)),
                Ok(status) => found.push((node, status)),
                Err(error) => failure = Some(error),
            }
        }
        let newest = found.into_iter().max_by_key(|(_, status)| status.latest);
        let unreachable = atoll_client::Error::Unreachable { hint: None, tried: Vec::new() };
        newest.ok_or(failure.unwrap_or(unreachable))
    }

    fn report(&self) -> Report<'_> {
        let status = &self.status;
        let blockers: Vec<_> = status.blockers().map(|member| member.node.as_str()).collect();
        let state = match (status.is_finalized(), status.is_founding, blockers.is_empty()) {
            (true, _, _) => State::Finalized,
            (false, true, _) => State::Founding,
            (false, false, true) => State::Ready,
            (false, false, false) => State::Blocked,
        };
        Report {
            cluster: &self.cluster,
            cluster_id: status.cluster_id.as_deref(),
            state,
            version: status.version,
            latest: status.latest,
            blockers,
            rollback_blocker: (),
            nodes: status
                .nodes
                .iter()
                .map(|member| self.row(&member.node, member.supports))
                .collect(),
        }
    }

    fn row<'a>(&'a self, node: &'a Name, supports: Option<ClusterVersion>) -> Row<'a> {
        let build = self.builds.get(node);
        let reported = || release(self.members.iter().find(|member| member.node == *node)?);
        Row {
            node: node.as_str(),
            release: build.map(|build| build.version.as_str()).or_else(reported),
            commit: build.and_then(|build| build.commit.as_deref()),
            supports,
        }
    }
}

impl Report<'_> {
    fn text(&self, all: AllArg) -> String {
        let Self { cluster, version, latest, .. } = self;
        let id = self.cluster_id.map(|id| format!(" (ID {id})")).unwrap_or_default();
        let mut table = Columns::new(
            &["NODE", "RELEASE", "COMMIT", "SUPPORTS"].map(|title| (title, Align::Left)),
        );
        let is_summary = all.summarizes(self.nodes.len());
        let groups: Vec<Vec<&Row<'_>>> = if is_summary {
            group_by(&self.nodes, |member| (member.supports, member.release, member.commit))
                .into_values()
                .collect()
        } else {
            self.nodes.iter().map(|row| vec![row]).collect()
        };
        for group in groups {
            let Some(Row { node, release, commit, supports }) = group.first() else { continue };
            table.row([
                if group.len() == 1 { (*node).to_owned() } else { counted(group.len(), "node") },
                release.unwrap_or(NOTHING).to_owned(),
                format!("{:.8}", commit.unwrap_or(NOTHING)),
                supports.map_or("not connected".to_owned(), |version| format!("version {version}")),
            ]);
        }
        let next = match self.state {
            State::Founding => {
                "the cluster is new, and finalizes itself once all voters run".to_owned()
            }
            State::Blocked => format!(
                "before finalizing version {latest}, upgrade, start or remove: {}",
                if is_summary { listed(&self.blockers) } else { self.blockers.join(", ") }
            ),
            State::Ready => format!(
                "all nodes support version {latest}; once you no longer need a rollback, run `atoll upgrade finalize`"
            ),
            State::Finalized => format!("finalized: releases without version {latest} are refused"),
        };
        format!(
            "cluster {cluster}{id}: version {version}\n\n{}\n\n{next}",
            table.render(0).trim_end()
        )
    }
}

/// The release of a member that is up.
fn release(member: &NodeReport) -> Option<&str> {
    match &member.state {
        NodeState::Up(status) => Some(&status.version),
        NodeState::Down { .. } => None,
    }
}
