//! `atoll app list`: the client names that the cluster knows, with their certificates and folders.

use std::collections::BTreeMap;

use atoll_client::{Client, ProfileFile};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use serde::Serialize;

use super::credentials::AppFolder;
use crate::cli::cert::Issued;
use crate::cli::client::known;
use crate::cli::exit::Error;
use crate::cli::files;
use crate::cli::output::{Align, Columns, Console, NOTHING, ReportFormat, escape};

#[derive(Serialize)]
struct Row {
    name: Name,
    grants: BTreeMap<Name, &'static str>,
    passwords: usize,
    /// The valid ones that are on this machine.
    certificates: usize,
    folder: Option<String>,
}

pub(super) async fn list(
    client: &Client,
    operator: &ProfileFile,
    format: ReportFormat,
    now: WallTime,
    console: &mut Console,
) -> Result<(), Error> {
    let mut clients = known(client).await.map_err(Error::read)?;
    let folders = AppFolder::all(operator)?;
    let dirs: Vec<_> = folders.values().cloned().collect();
    let issued = Issued::find(files::parent(&operator.ca), &dirs, client, now, console).await?;
    for name in folders.keys().chain(issued.holders()) {
        clients.entry(name.clone()).or_default();
    }
    let rows = clients.into_iter().map(|(name, known)| Row {
        grants: known.grants,
        passwords: known.passwords,
        certificates: issued.holders().filter(|holder| **holder == name).count(),
        folder: folders.get(&name).map(|dir| dir.display().to_string()),
        name,
    });
    if format == ReportFormat::Json {
        return console.json(&rows.collect::<Vec<_>>());
    }
    let mut table = Columns::new(
        &["NAME", "PASSWORDS", "CERTIFICATES", "GRANTS", "FOLDER"]
            .map(|title| (title, Align::Left)),
    );
    for Row { name, grants, passwords, certificates, folder } in rows {
        let grants: Vec<String> =
            grants.iter().map(|(keyspace, right)| format!("{keyspace}={right}")).collect();
        table.row([
            name.to_string(),
            passwords.to_string(),
            certificates.to_string(),
            if grants.is_empty() { NOTHING.to_owned() } else { grants.join(",") },
            escape(folder.as_deref().unwrap_or(NOTHING)).to_string(),
        ]);
    }
    console.data(table.render(0))
}
