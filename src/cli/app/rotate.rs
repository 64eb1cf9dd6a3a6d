//! `atoll app rotate`: creates new credentials, and with `--finish` revokes the earlier ones.
//!
//! Invariant: credentials are revoked only if the folder has valid, newer ones of the same kind.

use atoll_client::admin::{Password, PasswordId};
use atoll_protocol::ids::Name;
use atoll_protocol::limits::PASSWORDS_PER_NAME;
use clap::Args;
use serde_json::json;

use super::application::{Application, Target};
use super::gateways::Gateways;
use crate::cli::client::known;
use crate::cli::exit::Error;
use crate::cli::output::{Console, ReportFormat};

#[derive(Debug, Args)]
pub(super) struct RotateArgs {
    /// Revoke the earlier credentials, once the application uses the new ones
    #[arg(long)]
    pub(super) finish: bool,
    #[command(flatten)]
    pub(super) target: Target,
}

pub(super) async fn start(app: &Application<'_>, console: &mut Console) -> Result<(), Error> {
    let name = app.name();
    let passwords = app.passwords().await?;
    let has_password = !passwords.is_empty() || app.folder.password().is_some();
    let certificate = app.folder.certificate();
    if !has_password && certificate.is_none() {
        return Err(no_credentials(app));
    }
    if passwords.len() >= PASSWORDS_PER_NAME {
        check_newest(app, &passwords)?;
        return Err(Error::usage(
            format!("the previous rotation of `{name}` is not finished"),
            format!("deploy its folder, and then run: {} --finish", app.rotate_command()),
        ));
    }
    let keyspace = keyspace(app).await?;
    let gateways = Gateways::fetch(app.client, console).await?;
    let _lock = app.folder.prepare()?;
    if let Some(old) = certificate {
        app.write_profile(console).await?;
        app.folder.replace_certificate(&old, app.now)?;
        console.talk(format!("issued a new certificate for `{name}`"));
    }
    let password = has_password.then(Password::generate);
    app.publish(&keyspace, gateways, password, console).await?;
    console.talk(format!(
        "The earlier credentials are not revoked yet. Deploy the new ones, and then run: {} --finish",
        app.rotate_command()
    ));
    Ok(())
}

pub(super) async fn finish(app: &Application<'_>, console: &mut Console) -> Result<(), Error> {
    let mut passwords = app.passwords().await?;
    let certificate = app.folder.certificate();
    if passwords.is_empty() && certificate.is_none() {
        return Err(no_credentials(app));
    }
    check_newest(app, &passwords)?;
    let issued = match certificate {
        Some(certificate) => Some(app.check_certificate(&certificate, console).await?),
        None => None,
    };
    passwords.pop();
    let passwords = app.revoke_passwords(&passwords, console).await?;
    let certificates = match issued {
        Some(issued) => issued.replaced().revoke(app.client, app.now, console).await?,
        None => Vec::new(),
    };
    match app.format() {
        ReportFormat::Json => console.json(
            &json!({"name": app.name(), "passwords": passwords, "certificates": certificates}),
        ),
        ReportFormat::Table => console.data(format!("finished the rotation of `{}`", app.name())),
    }
}

/// Fails if the folder lacks the last of `passwords`: then it is unknown which one the application uses.
fn check_newest(app: &Application<'_>, passwords: &[PasswordId]) -> Result<(), Error> {
    let saved = app.folder.password().map(|password| password.hash().id());
    let Some(newest) = passwords.last().filter(|newest| Some(**newest) != saved) else {
        return Ok(());
    };
    let name = app.name();
    Err(Error::usage(
        format!(
            "the newest password of `{name}`, {newest}, is not in {}",
            app.folder.dir().display()
        ),
        match passwords {
            [_] => format!("start a rotation first: {}", app.rotate_command()),
            _ => format!("revoke the one that is not in use: atoll password revoke {name} --id ID"),
        },
    ))
}

/// The saved keyspace. Without a folder, a granted one, preferably of the application's name.
async fn keyspace(app: &Application<'_>) -> Result<Name, Error> {
    if let Some(saved) = app.folder.saved("ATOLL_KEYSPACE").and_then(|name| Name::new(&name).ok()) {
        return Ok(saved);
    }
    let name = app.name();
    let row = known(app.client).await.map_err(Error::read)?.remove(name).unwrap_or_default();
    row.grants.into_keys().min_by_key(|keyspace| keyspace != name).ok_or_else(|| {
        Error::usage(
            format!("`{name}` has neither a folder nor a grant"),
            format!("rotate only its password: atoll password create {name}"),
        )
    })
}

fn no_credentials(app: &Application<'_>) -> Error {
    Error::usage(
        format!(
            "`{}` has no password, and no certificate in {}",
            app.name(),
            app.folder.dir().display()
        ),
        "check `atoll app list`, name its folder with --out, or run `atoll app create`",
    )
}
