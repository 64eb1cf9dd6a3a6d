//! One application in the cluster and in its folder: the steps that the subcommands share.

use std::path::PathBuf;

use atoll_client::admin::{Change, KeyspaceEdit, Password, PasswordEdit, PasswordId};
use atoll_client::{Client, ProfileFile};
use atoll_node::control::pki::issue::PemCertificate;
use atoll_protocol::ids::Name;
use atoll_protocol::shell::shell_word;
use atoll_protocol::time::WallTime;
use clap::Args;

use super::credentials::AppFolder;
use super::gateways::{FIRST_URLS, Gateways};
use crate::cli::cert::{Issued, members_of};
use crate::cli::common::ReachArgs;
use crate::cli::exit::Error;
use crate::cli::output::{Console, ReportFormat};
use crate::dev::{create_password, export};

#[derive(Debug, Args)]
pub(super) struct Target {
    /// Client name of the application
    name: Name,
    /// The application's folder [default: apps/NAME in the cluster directory, or in the current one]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    #[command(flatten)]
    pub(super) reach: ReachArgs,
}

pub(super) struct Application<'a> {
    pub(super) client: &'a Client,
    pub(super) folder: AppFolder,
    pub(super) now: WallTime,
    target: &'a Target,
}

impl<'a> Application<'a> {
    pub(super) fn new(
        client: &'a Client,
        operator: &ProfileFile,
        target: &'a Target,
        now: WallTime,
    ) -> Result<Self, Error> {
        let folder = AppFolder::locate(&target.name, target.out.as_deref(), operator)?;
        Ok(Self { client, folder, now, target })
    }

    pub(super) fn name(&self) -> &Name {
        &self.target.name
    }

    pub(super) fn format(&self) -> ReportFormat {
        self.target.reach.output.output
    }

    pub(super) fn rotate_command(&self) -> String {
        let out = self.target.out.as_ref().map(|dir| format!(" --out {}", shell_word(dir)));
        format!("atoll app rotate {}{}", self.name(), out.unwrap_or_default())
    }

    /// Its passwords in the cluster, the oldest first.
    pub(super) async fn passwords(&self) -> Result<Vec<PasswordId>, Error> {
        let all = self.client.passwords().await.map_err(Error::read)?;
        Ok(all.iter().filter(|known| known.name == *self.name()).map(|known| known.id).collect())
    }

    /// Revokes passwords, and returns their IDs as text.
    pub(super) async fn revoke_passwords(
        &self,
        ids: &[PasswordId],
        console: &mut Console,
    ) -> Result<Vec<String>, Error> {
        for id in ids {
            let edit = PasswordEdit::Revoke { name: self.name().clone(), id: Some(*id) };
            self.client.change(Change::Password(edit)).await.map_err(Error::change)?;
            console.talk(format!("revoked password {id} of `{}`", self.name()));
        }
        Ok(ids.iter().map(ToString::to_string).collect())
    }

    /// Its current and earlier certificates that the cluster accepts.
    pub(super) async fn certificates(&self, console: &mut Console) -> Result<Issued, Error> {
        let folders = [self.folder.dir().to_path_buf()];
        let all =
            Issued::find(self.folder.ca_dir(), &folders, self.client, self.now, console).await?;
        Ok(all.held_by(self.name()))
    }

    /// Like [`Self::certificates`], but fails unless `current` is valid.
    pub(super) async fn check_certificate(
        &self,
        current: &PemCertificate,
        console: &mut Console,
    ) -> Result<Issued, Error> {
        let issued = self.certificates(console).await?;
        if issued.is_valid(current) {
            return Ok(issued);
        }
        Err(Error::usage(
            format!(
                "the certificate of `{}` is expired or revoked, or its CA was replaced",
                self.name()
            ),
            format!("replace it: {}", self.rotate_command()),
        ))
    }

    pub(super) async fn edit_keyspace(
        &self,
        keyspace: &Name,
        edit: KeyspaceEdit,
    ) -> Result<(), Error> {
        let change =
            Change::Keyspace { keyspace: keyspace.clone(), edits: vec![edit], factors: Vec::new() };
        Box::pin(self.client.change(change)).await.map(drop).map_err(Error::change)
    }

    /// Writes its profile, or updates the existing one.
    pub(super) async fn write_profile(&self, console: &mut Console) -> Result<(), Error> {
        let members = members_of(self.folder.ca_dir(), self.client, console).await?;
        self.folder.write_profile(&members, self.target.reach.connect.dc.as_ref(), console)
    }

    /// Saves and prints its settings. Creates `password` in the cluster, unless it is the saved one.
    pub(super) async fn publish(
        &self,
        keyspace: &Name,
        mut gateways: Gateways,
        password: Option<Password>,
        console: &mut Console,
    ) -> Result<(), Error> {
        let Self { client, folder, target, .. } = self;
        let mut variables = folder.variables();
        variables.insert("ATOLL_KEYSPACE", keyspace.to_string());
        let saved_url = FIRST_URLS.iter().find_map(|name| folder.saved(name));
        if password.is_some() || !self.passwords().await?.is_empty() {
            if let Some(url) = saved_url.filter(|_| target.reach.connect.dc.is_none()) {
                gateways.prefer_datacenter_of(&url);
            }
            Box::pin(gateways.check_certificates(client, console)).await;
            let databases = client.databases().await.map_err(Error::read)?;
            let report = databases.iter().find(|report| report.keyspace.name == *keyspace);
            let number = report.map(|report| report.database.number);
            variables.extend(gateways.variables(self.name(), password.as_ref(), number));
        }
        let exports: String =
            variables.iter().map(|(name, value)| export(name, value) + "\n").collect();
        let (previous, saved) = (folder.exports(), folder.password().map(|saved| saved.hash()));
        // Saved first, so that a password is not lost if its creation has an unknown outcome.
        let path = folder.save(&exports)?;
        if let Some(password) = password.filter(|password| Some(password.hash()) != saved) {
            if let Err(error) = Box::pin(create_password(client, self.name(), &password)).await {
                if !error.may_have_applied() {
                    folder.save(&previous)?;
                }
                return Err(Error::change(error));
            }
            console.talk(format!("created password {} of `{}`", password.hash().id(), self.name()));
        }
        console.talk(format!("saved these settings in {}", path.display()));
        match self.format() {
            ReportFormat::Json => console.json(&variables),
            ReportFormat::Table => console.bytes(exports.as_bytes()),
        }
    }
}
