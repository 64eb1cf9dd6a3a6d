//! What applications need to reach a development cluster: its profile, its HTTP gateways and a password.
//!
//! The password is an ordinary one of the name `client`, so it has the grants of the profile's certificate. It is kept in the folder,
//! and replaced after a revocation or a reset.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_client::admin::{ListenersReport, Password, RejectionReason};
use atoll_client::{Client, Error, Role};
use atoll_protocol::ids::Name;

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
    /// The gateways of the running nodes, starting in the profile's datacenter; never empty.
    urls: Vec<String>,
    password: Password,
}

impl Environment {
    /// Asks the cluster that runs in `dir`.
    pub(crate) async fn of(dir: &Path) -> Result<Self, DevError> {
        let layout = Layout::at(dir);
        let is_running =
            File::open(layout.lock()).is_ok_and(|lock| lock.try_lock_shared().is_err());
        let topology = remembered_topology(&layout)?.filter(|_| is_running);
        let topology = topology.ok_or_else(|| DevError::NotRunning { dir: dir.to_path_buf() })?;
        let home = topology.dcs().first().map(|dc| &dc.name);
        let client =
            access::connect(&access::profile(&layout, &topology, home), Role::Admin).await?;
        let password = ensure_password(&client, &layout).await?;
        let urls = gateways(&client).await?;
        client.close().await;
        if urls.is_empty() {
            let detail = "no node has an HTTP gateway; restart `atoll dev`".to_owned();
            return Err(DevError::Control { dir: dir.to_path_buf(), detail });
        }
        Ok(Self { profile: layout.profile(), urls, password })
    }

    /// Lines for a POSIX shell.
    pub(crate) fn exports(&self) -> String {
        let variables = [
            ("ATOLL_PROFILE", &*self.profile.to_string_lossy()),
            ("ATOLL_HTTP", self.url()),
            ("ATOLL_HTTP_ALL", &self.urls.join(",")),
            ("ATOLL_PASSWORD", self.password.as_str()),
        ];
        variables.map(|(name, value)| format!("export {name}={}", quoted(value))).join("\n")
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
    if let Some(saved) = saved.filter(|saved| existing.iter().any(|of| of.id == saved.hash().id()))
    {
        return Ok(saved);
    }
    let password = Password::generate();
    write_atomically(&path, password.as_str().as_bytes())?;
    let mut attempts = 1..ATTEMPTS;
    loop {
        match client.create_password(name.clone(), &password).await {
            Err(Error::Rejected(rejection))
                if rejection.reason == RejectionReason::NeedsUpgrade
                    && attempts.next().is_some() =>
            {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            result => return Ok(result.map(|()| password)?),
        }
    }
}

async fn gateways(client: &Client) -> Result<Vec<String>, Error> {
    let url = |report: &ListenersReport| report.told.iter().flatten().find_map(|of| of.http_url());
    let mut attempts = 1..ATTEMPTS;
    loop {
        let mut reports = client.listeners().await?;
        reports.retain(|report| report.told.is_ok());
        reports.sort_by_key(|report| report.dc != *client.dc());
        let urls: Vec<String> = reports.iter().filter_map(url).collect();
        if urls.len() == reports.len() || attempts.next().is_none() {
            return Ok(urls);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

fn quoted(text: &str) -> String {
    match text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-./:,".contains(&byte)) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_shell_reads_back_what_was_quoted() {
        for text in ["http://127.0.0.1:1", "/a b/it's $HOME `x`\n"] {
            let script = format!("printf %s {}", super::quoted(text));
            let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(output.stdout, text.as_bytes());
        }
    }
}
