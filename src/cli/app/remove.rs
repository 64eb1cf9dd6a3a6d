//! `atoll app remove`: revokes an application's credentials and grants. Its data is kept.
//!
//! Invariant: the folder is deleted last, so a repeated command still finds its certificate.

use atoll_client::admin::KeyspaceEdit;
use atoll_protocol::ids::Name;
use atoll_protocol::wire::methods::SetRateLimit;
use clap::Args;
use serde_json::json;

use super::application::{Application, Target};
use crate::cli::client::known;
use crate::cli::confirm::confirmed;
use crate::cli::exit::Error;
use crate::cli::output::{Console, ReportFormat};

#[derive(Debug, Args)]
pub(super) struct RemoveArgs {
    /// Repeat the application name to skip the confirmation prompt
    #[arg(long, value_name = "NAME")]
    confirm: Option<Name>,
    #[command(flatten)]
    pub(super) target: Target,
}

pub(super) async fn remove(
    app: &Application<'_>,
    args: &RemoveArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let (client, name) = (app.client, app.name());
    if app.folder.is_operator() {
        return Err(Error::usage(
            format!("your own profile uses the certificate of `{name}`"),
            "use a profile with another client certificate",
        ));
    }
    let row = known(client).await.map_err(Error::read)?.remove(name);
    let issued = app.certificates(console).await?;
    if row.is_none() && issued.holders().next().is_none() && !app.folder.exists() {
        return Err(Error::usage(
            format!("there is no application `{name}`"),
            "`atoll app list` shows the names",
        ));
    }
    let warning = format!("this permanently revokes all credentials of application `{name}`");
    confirmed((name, args.confirm.clone()), &warning, console)?;
    let row = row.unwrap_or_default();
    let passwords = app.revoke_passwords(&app.passwords().await?, console).await?;
    for keyspace in row.grants.keys() {
        app.edit_keyspace(keyspace, KeyspaceEdit::Revoke(name.clone())).await?;
        console.talk(format!("revoked the grant on keyspace `{keyspace}`; its data is kept"));
    }
    let certificates = issued.revoke(client, app.now, console).await?;
    if row.rate_limit.is_some() {
        client.call(&SetRateLimit::new(name.clone(), None)).await.map_err(Error::change)?;
    }
    for report in client.keyspace_reports().await.map_err(Error::read)? {
        if report.dropped_until.is_some() && report.grants.is_some_and(|all| all.contains_key(name))
        {
            console.talk(format!(
                "warning: the dropped keyspace `{}` keeps its grant; repeat this command if you restore or recreate it",
                report.definition.name
            ));
        }
    }
    if app.folder.exists() {
        app.folder.delete(console)?;
    } else {
        console.talk(format!(
            "warning: {} does not exist; if `{name}` has a certificate elsewhere, revoke it with `atoll cert revoke`",
            app.folder.dir().display()
        ));
    }
    match app.format() {
        ReportFormat::Json => console.json(
            &json!({"name": name, "grants": row.grants, "passwords": passwords, "certificates": certificates}),
        ),
        ReportFormat::Table => console.data(format!("removed application `{name}`")),
    }
}
