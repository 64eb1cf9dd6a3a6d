//! `atoll client list|limit`: the grants, passwords and rate limits of each client name.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use atoll_client::{Client, Name, Role};
use atoll_protocol::units::is_word;
use atoll_protocol::wire::methods::{GetPolicy, SetRateLimit};
use clap::{Args, Subcommand};
use serde::Serialize;

use super::common::ReachArgs;
use super::context::connect;
use super::exit::Error;
use super::output::{Align, Columns, Console, NOTHING, ReportFormat};

#[derive(Debug, Args)]
pub(super) struct ClientArgs {
    #[command(subcommand)]
    command: ClientCommand,
}

#[derive(Debug, Subcommand)]
enum ClientCommand {
    /// List the clients that have a grant, a password or a rate limit
    List(ReachArgs),
    /// Limit a client's request rate at each node; further requests get a retryable error
    Limit {
        /// Client name, as in its certificate or password
        name: Name,
        /// Requests per second at each node, or `unlimited`
        #[arg(value_parser = parse_limit)]
        rate: Limit,
        #[command(flatten)]
        reach: ReachArgs,
    },
}

#[derive(Clone, Copy, Debug)]
struct Limit(Option<NonZeroU32>);

#[derive(Default, Serialize)]
pub(super) struct Row {
    name: String,
    pub(super) grants: BTreeMap<Name, &'static str>,
    pub(super) passwords: usize,
    pub(super) rate_limit: Option<NonZeroU32>,
}

pub(super) async fn client(args: ClientArgs, console: &mut Console) -> Result<(), Error> {
    let (ClientCommand::List(reach) | ClientCommand::Limit { reach, .. }) = &args.command;
    let format: ReportFormat = reach.output.output;
    let client: Client = connect(&reach.connect, Role::Admin).await?;
    let result: Result<(), Error> = match args.command {
        ClientCommand::List(_) => list(&client, format, console).await,
        ClientCommand::Limit { name, rate, .. } => {
            limit(&client, name, rate, format, console).await
        }
    };
    client.close().await;
    result
}

/// A warning if `name` may be mistyped. The cluster does not know which certificates exist, so it is not an error.
pub(super) async fn unknown_name_warning(client: &Client, name: &Name) -> Option<String> {
    // Only admins may list passwords, and a denied attempt would be audited.
    let is_admin = client.call(&GetPolicy::default()).await.ok()?.is_complete;
    (is_admin && !known(client).await.ok()?.contains_key(name)).then(|| {
        format!("note: client `{name}` has no password and no earlier grant. Unless it uses a certificate, check the name or run `atoll password create {name}`")
    })
}

async fn limit(
    client: &Client,
    name: Name,
    Limit(rate): Limit,
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    let warning: Option<String> = unknown_name_warning(client, &name).await;
    client.call(&SetRateLimit::new(name.clone(), rate)).await.map_err(Error::change)?;
    warning.iter().for_each(|warning| console.talk(warning));
    match (format, rate) {
        (ReportFormat::Json, _) => {
            console.json(&serde_json::json!({"name": name, "rate_limit": rate}))
        }
        (ReportFormat::Table, Some(rate)) => {
            console.data(format!("client `{name}` is limited to {rate}/s at each node"))
        }
        (ReportFormat::Table, None) => console.data(format!("client `{name}` has no rate limit")),
    }
}

async fn list(client: &Client, format: ReportFormat, console: &mut Console) -> Result<(), Error> {
    let known: BTreeMap<Name, Row> = known(client).await.map_err(Error::read)?;
    let rows: Vec<Row> =
        known.into_iter().map(|(name, row)| Row { name: name.into(), ..row }).collect();
    if format == ReportFormat::Json {
        return console.json(&rows);
    }
    let mut table = Columns::new(
        &["CLIENT", "PASSWORDS", "LIMIT/NODE", "GRANTS"].map(|title| (title, Align::Left)),
    );
    for Row { name, grants, passwords, rate_limit } in rows {
        let grants: Vec<String> =
            grants.iter().map(|(keyspace, right)| format!("{keyspace}={right}")).collect();
        table.row([
            name,
            passwords.to_string(),
            rate_limit.map_or(NOTHING.to_owned(), |limit| format!("{limit}/s")),
            if grants.is_empty() { NOTHING.to_owned() } else { grants.join(",") },
        ]);
    }
    console.data(table.render(0))
}

pub(super) async fn known(client: &Client) -> Result<BTreeMap<Name, Row>, atoll_client::Error> {
    let mut rows: BTreeMap<Name, Row> = BTreeMap::new();
    for report in
        client.keyspace_reports().await?.into_iter().filter(|report| report.dropped_until.is_none())
    {
        for (name, right) in report.grants.into_iter().flatten() {
            rows.entry(name)
                .or_default()
                .grants
                .insert(report.definition.name.clone(), right.as_str());
        }
    }
    for password in client.passwords().await? {
        rows.entry(password.name).or_default().passwords += 1;
    }
    for (name, limit) in client.call(&GetPolicy::default()).await?.rate_limits {
        rows.entry(name).or_default().rate_limit = Some(limit);
    }
    Ok(rows)
}

fn parse_limit(text: &str) -> Result<Limit, &'static str> {
    if is_word(text, "unlimited") || is_word(text, "none") {
        return Ok(Limit(None));
    }
    let rate = text.strip_suffix("/s").unwrap_or(text).parse().map(Some).map(Limit);
    rate.map_err(|_| "write a number of requests per second from 1, or `unlimited`")
}
