//! What applications need to reach a development cluster: its profile, its gateways and a password.
//!
//! The password is an ordinary one of the name `client`, so it has the grants of the profile's certificate. It is kept in the folder,
//! and replaced after a revocation or a reset.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_client::admin::{ListenerStatus, ListenersReport, Password, RejectionReason};
use atoll_client::{Client, Error, Role};
use atoll_protocol::ids::Name;
use atoll_protocol::shell::shell_word;
use atoll_protocol::types::Kind;
use atoll_protocol::wire::{
    MEMCACHED_LISTENER, MEMCACHED_TLS_LISTENER, REDIS_LISTENER, REDIS_TLS_LISTENER,
};

use super::gateways::ensure_database;
use super::layout::{CLIENT, Layout, write_atomically};
use super::prepare::remembered_topology;
use super::{DevError, access};

/// Nodes that have just connected need a moment to introduce themselves and open their gateways.
const ATTEMPTS: usize = 50;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The settings of applications.
#[derive(Debug)]
pub(crate) struct Environment {
    profile: PathBuf,
    /// The gateways of the running nodes of one datacenter; never empty.
    urls: Vec<String>,
    password: Password,
    /// The sockets of the node that has the first URL.
    listeners: Vec<ListenerStatus>,
    client: Client,
}

impl Environment {
    /// Asks the cluster that runs in `dir`, for the gateways of `dc`, or else of the first datacenter that runs, starting with the profile's.
    pub(crate) async fn of(dir: &Path, dc: Option<&Name>) -> Result<Self, DevError> {
        let layout = Layout::at(dir);
        let is_running =
            File::open(layout.lock()).is_ok_and(|lock| lock.try_lock_shared().is_err());
        let topology = remembered_topology(&layout)?.filter(|_| is_running);
        let topology = topology.ok_or_else(|| DevError::NotRunning { dir: dir.to_path_buf() })?;
        let home = dc
            .filter(|dc| topology.dc_by_name(dc).is_some())
            .or(topology.dcs().first().map(|dc| &dc.name));
        let client =
            access::connect(&access::profile(&layout, &topology, home), Role::Admin).await?;
        let password = ensure_password(&client, &layout).await?;
        let mut reports = gateways(&client).await?;
        let running = BTreeSet::from_iter(reports.iter().map(|report| report.dc.to_string()));
        if let Some(dc) = dc.filter(|dc| !running.contains(dc.as_str())) {
            let detail = format!(
                "no node runs in datacenter `{dc}`; use one of {}",
                running.into_iter().collect::<Vec<_>>().join(", ")
            );
            return Err(DevError::Control { dir: dir.to_path_buf(), detail });
        }
        let chosen = dc.or(reports.first().map(|report| &report.dc)).cloned();
        reports.retain(|report| Some(&report.dc) == chosen.as_ref());
        let urls: Vec<_> = reports.iter().filter_map(http_url).collect();
        let listeners = reports.into_iter().find_map(|report| report.told.ok()).unwrap_or_default();
        if urls.is_empty() {
            let detail = "no node has an HTTP gateway; restart `atoll dev`".to_owned();
            return Err(DevError::Control { dir: dir.to_path_buf(), detail });
        }
        Ok(Self { profile: layout.profile(), urls, password, listeners, client })
    }

    /// Lines for a POSIX shell.
    pub(crate) fn exports(&self) -> String {
        let variables = [
            ("ATOLL_PROFILE", &*self.profile.to_string_lossy()),
            ("ATOLL_HTTP", self.url()),
            ("ATOLL_HTTP_ALL", &self.urls.join(",")),
            ("ATOLL_PASSWORD", self.password.as_str()),
        ];
        variables.map(|(name, value)| export(name, value)).join("\n")
    }

    /// The same for Redis and memcached. The databases are created on first use, so a cluster that needs none has only its own keyspaces.
    pub(crate) async fn database_exports(&self) -> Result<String, Error> {
        let listener = |names: [&str; 2]| {
            self.listeners.iter().find(|listener| names.contains(&listener.name.as_str()))
        };
        let mut lines = Vec::new();
        if let Some(ListenerStatus { name: scheme, address }) =
            listener([REDIS_LISTENER, REDIS_TLS_LISTENER])
        {
            for (variable, kind) in
                [("ATOLL_REDIS", Kind::Serial), ("ATOLL_REDIS_AVAILABLE", Kind::Siblings)]
            {
                let number = ensure_database(&self.client, kind).await?;
                lines.push(export(
                    variable,
                    &format!("{scheme}://{CLIENT}:{}@{address}/{number}", self.password.as_str()),
                ));
            }
        }
        let memcached = listener([MEMCACHED_LISTENER, MEMCACHED_TLS_LISTENER]);
        lines.extend(memcached.map(|listener| {
            export("ATOLL_MEMCACHED", &format!("{}://{}", listener.name, listener.address))
        }));
        Ok(lines.join("\n"))
    }

    pub(crate) async fn close(&self) {
        self.client.clone().close().await;
    }

    /// Commands that write and read a key.
    pub(super) fn curl_examples(&self) -> [String; 2] {
        let (password, url) = (self.password.as_str(), self.url());
        let get = format!(
            "curl -H 'Authorization: Bearer {password}' {url}/v1/keyspaces/default/keys/hello"
        );
        [format!("{get} -X PUT -d world"), get]
    }

    fn url(&self) -> &str {
        self.urls.first().map_or("", String::as_str)
    }
}

async fn ensure_password(client: &Client, layout: &Layout) -> Result<Password, DevError> {
    let (path, name) = (layout.password(), Name::new(CLIENT).expect("a valid name"));
    // The supervisor and `atoll dev env` must not both create one.
    let lock =
        File::create(path.with_extension("lock")).and_then(|file| file.lock().map(|()| file));
    let _lock = lock.map_err(DevError::io("lock", &path))?;
    let existing = client.passwords().await?;
    let saved = fs::read_to_string(&path).ok().map(|text| Password::from(text.trim().to_owned()));
    if let Some(saved) =
        saved.filter(|saved| existing.iter().any(|password| password.id == saved.hash().id()))
    {
        return Ok(saved);
    }
    let password = Password::generate();
    write_atomically(&path, password.as_str().as_bytes())?;
    create_password(client, &name, &password).await?;
    Ok(password)
}

/// Registers a password, and waits for nodes that have just connected to announce their support.
pub(crate) async fn create_password(
    client: &Client,
    name: &Name,
    password: &Password,
) -> Result<(), Error> {
    let mut attempts = 1..ATTEMPTS;
    loop {
        match client.create_password(name.clone(), password).await {
            Err(Error::Rejected(rejection))
                if rejection.reason == RejectionReason::NeedsUpgrade
                    && attempts.next().is_some() =>
            {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            result => return result,
        }
    }
}

async fn gateways(client: &Client) -> Result<Vec<ListenersReport>, Error> {
    let mut attempts = 1..ATTEMPTS;
    loop {
        let mut reports = client.listeners().await?;
        reports.retain(|report| report.told.is_ok());
        reports.sort_by_key(|report| report.dc != *client.dc());
        if reports.iter().all(|report| http_url(report).is_some()) || attempts.next().is_none() {
            return Ok(reports);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

fn http_url(report: &ListenersReport) -> Option<String> {
    report.told.iter().flatten().find_map(ListenerStatus::http_url)
}

/// A shell command that sets an environment variable.
pub(crate) fn export(name: &str, value: &str) -> String {
    format!("export {name}={}", shell_word(value))
}
