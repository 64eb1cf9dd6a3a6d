//! Says who may use a keyspace, and implements `atoll keyspace default-access`.

use std::collections::BTreeMap;

use atoll_client::admin::KeyspaceReport;
use atoll_client::{Client, Name, Role};
use atoll_protocol::topology::DefaultAccess;
use atoll_protocol::wire::methods::{ClientPolicy, GetPolicy, SetDefaultAccess};
use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::json;

use crate::cli::common::ReachArgs;
use crate::cli::context::{connect, connect_as_admin_if_possible};
use crate::cli::exit::Error;
use crate::cli::output::{Console, ReportFormat, counted};

/// A list names up to this many clients of a keyspace.
const NAMES_MAX: usize = 3;

#[derive(Debug, Args)]
pub(super) struct DefaultAccessArgs {
    /// The new default; needs the profile's admin certificate [default: show it]
    #[arg(value_name = "open|closed", ignore_case = true)]
    access: Option<Mode>,
    #[command(flatten)]
    reach: ReachArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
enum Mode {
    Open,
    Closed,
}

/// Who may use a keyspace, as far as the caller can see.
#[derive(Default, Serialize)]
pub(super) struct Access<'a> {
    /// Missing if the client policy could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    access: Option<Mode>,
    /// The grants, for callers that administer the keyspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    clients: Option<BTreeMap<&'a Name, &'static str>>,
}

impl<'a> Access<'a> {
    /// A report hides the grants from ordinary clients, so only `policy` shows that a keyspace is open.
    pub(super) fn of(report: &'a KeyspaceReport, policy: Option<&ClientPolicy>) -> Self {
        let clients: Option<BTreeMap<&Name, &str>> = report
            .grants
            .as_ref()
            .map(|grants| grants.iter().map(|(client, right)| (client, right.as_str())).collect());
        let is_closed = clients.is_some()
            || policy.is_some_and(|policy| policy.closed.contains(&report.definition.id));
        Self {
            access: if is_closed { Some(Mode::Closed) } else { policy.map(|_| Mode::Open) },
            clients,
        }
    }

    /// A few words for a table.
    pub(super) fn summary(&self) -> String {
        match (self.access, &self.clients) {
            (None, _) => "unknown".to_owned(),
            (Some(Mode::Open), _) => "open to all clients".to_owned(),
            (Some(Mode::Closed), None) => "closed".to_owned(),
            (Some(Mode::Closed), Some(clients)) => match clients.len() {
                0 => "closed: admins only".to_owned(),
                1..=NAMES_MAX => format!(
                    "closed: {}",
                    clients.keys().map(|name| name.as_str()).collect::<Vec<_>>().join(", ")
                ),
                count => format!("closed: {}", counted(count, "client")),
            },
        }
    }
}

/// Tells the admin who has created a keyspace who may use it, and how to change that.
pub(in crate::cli) fn access_note(report: &KeyspaceReport) -> String {
    let name: &Name = &report.definition.name;
    let access = Access::of(report, Some(&ClientPolicy::default())).summary();
    let purpose = if report.grants.is_some() { "give a client access" } else { "restrict it" };
    format!("keyspace `{name}` is {access}. To {purpose}: atoll keyspace grant {name} CLIENT write")
}

/// The client policy, if the node reports it.
pub(super) async fn policy(client: &Client) -> Option<ClientPolicy> {
    client.call(&GetPolicy::default()).await.ok()
}

pub(super) async fn default_access(
    args: DefaultAccessArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let DefaultAccessArgs { access, reach } = args;
    let policy: ClientPolicy = match access {
        Some(Mode::Open) => set(DefaultAccess::Open, &reach, console).await?,
        Some(Mode::Closed) => set(DefaultAccess::Closed, &reach, console).await?,
        None => {
            let client: Client = connect_as_admin_if_possible(&reach.connect).await?;
            let policy = client.call(&GetPolicy::default()).await;
            client.close().await;
            policy.map_err(Error::read)?
        }
    };
    match reach.output.output {
        ReportFormat::Json => console.json(&json!({"default_access": policy.default_access})),
        ReportFormat::Table => {
            console.data(format!("new keyspaces are {}", policy.default_access.name()))
        }
    }
}

async fn set(
    access: DefaultAccess,
    reach: &ReachArgs,
    console: &mut Console,
) -> Result<ClientPolicy, Error> {
    let client: Client = connect(&reach.connect, Role::Admin).await?;
    let keyspaces = client.keyspaces().await.map_err(Error::read)?;
    let policy: ClientPolicy =
        client.call(&SetDefaultAccess::new(access)).await.map_err(Error::change)?;
    client.close().await;
    let open: Vec<&str> = keyspaces
        .iter()
        .filter(|keyspace| !policy.closed.contains(&keyspace.id))
        .map(|keyspace| keyspace.name.as_str())
        .collect();
    if access == DefaultAccess::Closed && !open.is_empty() {
        console.talk(format!(
            "still open to all clients: {}. Use `atoll keyspace grant` or `atoll keyspace close`",
            open.join(", ")
        ));
    }
    Ok(policy)
}
