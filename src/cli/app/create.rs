//! `atoll app create`: gives an application its keyspace, grant, credentials and URLs.
//!
//! Invariant: each step keeps what exists.

use atoll_client::admin::{CreateKeyspace, KeyspaceEdit, KeyspaceReport, Password, Right};
use atoll_protocol::ids::Name;
use atoll_protocol::types::Kind;
use clap::{ArgAction, Args, ValueEnum};

use super::application::{Application, Target};
use super::gateways::Gateways;
use crate::cli::exit::Error;
use crate::cli::flags::flag;
use crate::cli::keyspace::kind;
use crate::cli::keyspace::residency::{self, ResidencyArg};
use crate::cli::output::Console;
use crate::cli::redis;
use crate::databases;

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Keyspace to grant access to; it is created if it does not exist [default: the application's name]
    #[arg(short, long, value_name = "NAME")]
    keyspace: Option<Name>,
    /// Kind of a new keyspace, as in `atoll keyspace create` [default: siblings, or serial with --redis]
    #[arg(long, value_name = kind::NAMES, value_parser = kind::parse)]
    kind: Option<Kind>,
    #[command(flatten)]
    rule: ResidencyArg,
    /// Permission on the keyspace [default: write, or unchanged]
    #[arg(long, value_name = "PERMISSION", ignore_case = true)]
    access: Option<Access>,
    /// Make the keyspace a database for Redis and memcached clients, with the lowest free number
    #[arg(long)]
    redis: bool,
    /// Issue a certificate and a profile for the SDKs instead of a password; the default if the cluster has no gateway
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Login::Password, Login::Certificate), conflicts_with = "redis")]
    sdk: Login,
    #[command(flatten)]
    pub(super) target: Target,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Access {
    Read,
    Write,
    Administer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Login {
    Password,
    Certificate,
}

pub(super) async fn create(
    app: &Application<'_>,
    args: &CreateArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let client = app.client;
    let keyspace: &Name = args.keyspace.as_ref().unwrap_or(app.name());
    let existing: Option<KeyspaceReport> =
        databases::find(client, keyspace).await.map_err(Error::read)?;
    check_keyspace(args, keyspace, existing.as_ref())?;
    if let (Some(wanted), Some(found)) = (args.kind, &existing) {
        let settings = client.keyspace_settings().await.map_err(Error::read)?;
        kind::check(keyspace, kind::of(&found.definition, &settings), wanted)?;
    }
    if existing.is_some() {
        args.rule.check_existing(client, keyspace).await?;
    }
    let gateways: Gateways = Gateways::fetch(client, console).await?;
    if args.redis && !gateways.serve_databases() {
        return Err(Error::usage(
            "no running node has a Redis or memcached gateway",
            "set gateway.redis in the nodes' configuration, or omit --redis",
        ));
    }
    let _lock = app.folder.prepare()?;
    let login: Login = if gateways.is_empty() { Login::Certificate } else { args.sdk };
    if login == Login::Certificate {
        if let Some(certificate) = app.folder.certificate() {
            app.check_certificate(&certificate, console).await?;
        } else {
            app.folder.issue_certificate(app.now)?;
        }
    }
    if app.folder.certificate().is_some() {
        app.write_profile(console).await?;
    }

    let databases = client.databases().await.map_err(Error::read)?;
    if args.redis && databases.iter().all(|report| report.keyspace.name != *keyspace) {
        let kind: Kind = args.kind.unwrap_or(Kind::Serial);
        redis::create_default(client, &databases, keyspace, kind, &args.rule, console).await?;
    } else if existing.is_none() {
        let kind: Kind = args.kind.unwrap_or(Kind::Siblings);
        let mut params = databases::with_kind(CreateKeyspace::new(keyspace.clone()), kind);
        params.settings.residency.clone_from(&args.rule.residency);
        client.create_keyspace(params).await.map_err(Error::change)?;
        console.talk(format!("created keyspace `{keyspace}`"));
    }
    if existing.is_none() {
        residency::announce(client, keyspace, console).await;
    }
    grant(app, args, keyspace, existing.as_ref(), console).await?;
    let password = choose_password(app, login, console).await?;
    app.publish(keyspace, gateways, password, console).await
}

/// The saved password if it is valid. Otherwise a new one, unless `atoll password` has already replaced it.
async fn choose_password(
    app: &Application<'_>,
    login: Login,
    console: &mut Console,
) -> Result<Option<Password>, Error> {
    let known = app.passwords().await?;
    let saved = app.folder.password().filter(|saved| known.contains(&saved.hash().id()));
    if saved.is_some() || login == Login::Certificate {
        return Ok(saved);
    }
    if let Some(id) = known.last() {
        let (name, rotate) = (app.name(), app.rotate_command());
        if !app.folder.exports().is_empty() {
            console.talk(format!(
                "warning: the settings omit the password, because `{name}` now has password {id}, which is not in its folder; keep using it, or replace it: {rotate}"
            ));
            return Ok(None);
        }
        console.talk(format!(
            "warning: `{name}` already has password {id}; once it is no longer in use, revoke it: {rotate} --finish"
        ));
    }
    Ok(Some(Password::generate()))
}

fn check_keyspace(
    args: &CreateArgs,
    keyspace: &Name,
    existing: Option<&KeyspaceReport>,
) -> Result<(), Error> {
    match existing {
        Some(report) if report.grants.is_none() => Err(Error::usage(
            format!(
                "keyspace `{keyspace}` is open to all clients, and a first grant would lock out the others"
            ),
            format!(
                "grant access to its current clients first: atoll keyspace grant {keyspace} CLIENT write"
            ),
        )),
        None if args.access == Some(Access::Read) => Err(Error::usage(
            format!("there is no keyspace `{keyspace}` to read"),
            "pass --keyspace with a name from `atoll keyspace list`",
        )),
        _ => Ok(()),
    }
}

async fn grant(
    app: &Application<'_>,
    args: &CreateArgs,
    keyspace: &Name,
    existing: Option<&KeyspaceReport>,
    console: &mut Console,
) -> Result<(), Error> {
    let current: Option<Right> =
        existing.and_then(|report| report.grants.as_ref()?.get(app.name()).copied());
    let right: Right = match args.access {
        None => current.unwrap_or(Right::Write),
        Some(Access::Read) => Right::Read,
        Some(Access::Write) => Right::Write,
        Some(Access::Administer) => Right::Administer,
    };
    if current != Some(right) {
        app.edit_keyspace(keyspace, KeyspaceEdit::Grant(app.name().clone(), right)).await?;
        console.talk(format!("granted `{}` access to keyspace `{keyspace}`", app.name()));
    }
    Ok(())
}
