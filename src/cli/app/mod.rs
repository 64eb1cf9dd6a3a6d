//! `atoll app create|list|rotate|remove`.
//!
//! An application is a client name; the cluster stores nothing else about it.
//!
//! Invariant: every command can be repeated after a failure.

mod application;
mod create;
mod credentials;
mod gateways;
mod list;
mod remove;
mod rotate;

use std::collections::BTreeMap;

use atoll_client::{Client, ProfileFile, Role, find_profile};
use atoll_protocol::time::WallTime;
use clap::{Args, Subcommand};

use super::common::ReachArgs;
use super::context::connect;
use super::exit::Error;
use super::output::Console;
use application::Application;
use create::CreateArgs;
use remove::RemoveArgs;
use rotate::RotateArgs;

/// Environment variables by name.
type Variables = BTreeMap<&'static str, String>;

#[derive(Debug, Args)]
pub(super) struct AppArgs {
    #[command(subcommand)]
    command: AppCommand,
}

#[derive(Debug, Subcommand)]
enum AppCommand {
    /// Give an application a keyspace, a grant, a password or profile, and its URLs
    ///
    /// Prints the settings as shell variables, and saves them as `env` in the application's folder. Repeating the command keeps the
    /// credentials in that folder. Needs the profile's admin certificate.
    Create(CreateArgs),
    /// List applications with their grants, credentials and folders
    List(ReachArgs),
    /// Replace an application's password or certificate without downtime
    ///
    /// Saves new credentials in the application's folder, and prints the settings. The earlier credentials stay valid until you
    /// repeat the command with --finish.
    Rotate(RotateArgs),
    /// Revoke an application's passwords, certificates and grants, and delete its folder; its data is kept
    Remove(RemoveArgs),
}

/// `atoll app …`.
pub(super) async fn app(args: AppArgs, now: WallTime, console: &mut Console) -> Result<(), Error> {
    let reach = match &args.command {
        AppCommand::List(reach) => reach,
        AppCommand::Create(CreateArgs { target, .. })
        | AppCommand::Rotate(RotateArgs { target, .. })
        | AppCommand::Remove(RemoveArgs { target, .. }) => &target.reach,
    };
    let operator = ProfileFile::load(&find_profile(reach.connect.profile.as_deref())?)?;
    let client = connect(&reach.connect, Role::Admin).await?;
    let result = Box::pin(run(&args.command, &client, &operator, now, console)).await;
    client.close().await;
    result
}

async fn run(
    command: &AppCommand,
    client: &Client,
    operator: &ProfileFile,
    now: WallTime,
    console: &mut Console,
) -> Result<(), Error> {
    let open = |target| Application::new(client, operator, target, now);
    match command {
        AppCommand::Create(args) => {
            Box::pin(create::create(&open(&args.target)?, args, console)).await
        }
        AppCommand::List(reach) => {
            list::list(client, operator, reach.output.output, now, console).await
        }
        AppCommand::Rotate(args) if args.finish => {
            rotate::finish(&open(&args.target)?, console).await
        }
        AppCommand::Rotate(args) => rotate::start(&open(&args.target)?, console).await,
        AppCommand::Remove(args) => remove::remove(&open(&args.target)?, args, console).await,
    }
}
