//! Exit codes, JSON members, routes and metric labels, observed by running `tests/compat/probes.txt` against `atoll dev`.
//!
//! Some members appear only after a background task has run. So a baseline has only the facts that several runs agree on, and the
//! check repeats a probe that is marked as repeatable until its released facts hold.

mod shape;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use atoll_launcher::{DevCluster, PATIENCE, Process};
use serde_json::Value;
use tokio::time::Instant;

use crate::listing::{Facts, Listing};
use crate::programs::{Output, Programs};
use crate::{Result, clients};

const SCRIPT: &str = "tests/compat/probes.txt";
const TOPOLOGY: &str = "tests/compat/topology.toml";
const TRAFFIC: &str = "tests/compat/traffic.csv";

/// The runs that a baseline is made from.
const RECORDINGS: usize = 3;

const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Decides whether the facts of a probe satisfy the baselines.
type IsCompatible<'a> = &'a dyn Fn(&str, &Facts) -> bool;

/// One line of the script: `[? ]REQUEST[ ~ TEXT][ > NAME POINTER]`.
struct Probe<'a> {
    request: &'a str,
    is_repeatable: bool,
    /// Text that the output must contain.
    awaited: &'a str,
    /// A variable to set, and the JSON pointer of its value.
    capture: Option<(&'a str, &'a str)>,
}

struct Session<'a> {
    programs: &'a Programs,
    home: &'a Path,
    gateway: String,
    token: String,
    variables: BTreeMap<String, String>,
    /// How long to wait for released facts. It is zero after the first break, since the check has failed by then.
    patience: Duration,
}

/// Makes a baseline.
pub(crate) async fn record(programs: &Programs) -> Result<Listing> {
    let mut listing = list(programs, &|_, _| true).await?;
    for _ in 1..RECORDINGS {
        listing.intersect(&list(programs, &|_, _| true).await?);
    }
    for volatile in fs::read_to_string(SCRIPT)?.lines().filter_map(|line| line.strip_prefix("! ")) {
        listing.omit(volatile);
    }
    Ok(listing)
}

/// Runs the script on a new cluster.
pub(crate) async fn list(programs: &Programs, is_compatible: IsCompatible<'_>) -> Result<Listing> {
    let home = tempfile::tempdir()?;
    let directory = home.path().join(".atoll");
    let atoll = programs.path("atoll");
    let mut cluster = DevCluster::start(&atoll, Path::new(TOPOLOGY), &directory, &[]).await?;
    let profile = directory.join("client.toml");
    fs::write(&profile, format!("deadline = '20s'\n{}", fs::read_to_string(&profile)?))?;
    fs::copy(TRAFFIC, home.path().join("traffic.csv"))?;
    let listing = run_script(programs, home.path(), is_compatible).await;
    cluster.process().terminate().await;
    listing
}

async fn run_script(
    programs: &Programs,
    home: &Path,
    is_compatible: IsCompatible<'_>,
) -> Result<Listing> {
    let mut session = Session::log_in(programs, home).await?;
    let mut listing = Listing::default();
    let mut section = "";
    let mut background = Vec::new();
    let script = fs::read_to_string(SCRIPT)?;
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with(['#', '!'])) {
        if line.starts_with('[') {
            section = line;
            // Dropping a process kills it.
            background.clear();
            continue;
        }
        if let Some(command) = line.strip_prefix("& ") {
            let log = home.join("background.log");
            background.push(Process::spawn(&mut programs.command(home, command), &log)?);
            continue;
        }
        let probe = Probe::parse(line);
        let subject = format!("{section} {}", probe.request);
        if listing.facts(&subject).is_some() {
            return Err(format!("{SCRIPT} has `{subject}` twice; start a new section").into());
        }
        let facts = session.run(&probe, |facts| is_compatible(&subject, facts)).await;
        listing.add(&subject, facts.map_err(|error| format!("{subject}: {error}"))?);
    }
    Ok(listing)
}

impl<'a> Probe<'a> {
    fn parse(line: &'a str) -> Self {
        let (line, capture) = line.split_once(" > ").unwrap_or((line, ""));
        let (line, awaited) = line.split_once(" ~ ").unwrap_or((line, ""));
        Self {
            request: line.trim_start_matches("? "),
            is_repeatable: line.starts_with("? "),
            awaited,
            capture: capture.split_once(' '),
        }
    }
}

impl<'a> Session<'a> {
    /// Opens an admin session on the gateway of the first node.
    async fn log_in(programs: &'a Programs, home: &'a Path) -> Result<Self> {
        let link = programs.stdout(home, "atoll console --print-url --node eu-1").await?;
        let gateway = link.split('/').nth(2).ok_or("the console link has no host")?.to_owned();
        let (_, login) = link.trim().split_once("login=").ok_or("the console link has no token")?;
        let reply = clients::http(&gateway, login, "POST /v1/console/session").await?;
        let token = member(&reply, "/token")?;
        Ok(Self { programs, home, gateway, token, variables: BTreeMap::new(), patience: PATIENCE })
    }

    async fn run(
        &mut self,
        probe: &Probe<'_>,
        is_compatible: impl Fn(&Facts) -> bool,
    ) -> Result<Facts> {
        let started = Instant::now();
        loop {
            let output = self.send(probe.request).await?;
            let facts = shape::facts(&output);
            let is_ready =
                [&output.body, &output.stderr].iter().any(|text| text.contains(probe.awaited));
            let is_compatible = is_compatible(&facts);
            let patience = if is_ready { self.patience } else { PATIENCE };
            if !(is_ready && is_compatible) && probe.is_repeatable && started.elapsed() < patience {
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            if !is_ready {
                return Err(format!("`{}` is missing in {output:?}", probe.awaited).into());
            }
            if !is_compatible {
                eprintln!("`{}` returned: {:.300}{}", probe.request, output.body, output.stderr);
                self.patience = Duration::ZERO;
            }
            if let Some((name, pointer)) = probe.capture {
                self.variables.insert(format!("${name}"), member(&output, pointer)?);
            }
            return Ok(facts);
        }
    }

    async fn send(&self, request: &str) -> Result<Output> {
        let mut request = request.to_owned();
        for (name, value) in &self.variables {
            request = request.replace(name, value);
        }
        if let Some((address, line)) =
            request.strip_prefix('@').and_then(|rest| rest.split_once(' '))
        {
            clients::http(address, "", line).await
        } else if request.starts_with(char::is_uppercase) {
            clients::http(&self.gateway, &self.token, &request).await
        } else {
            self.programs.run(self.home, &request).await
        }
    }
}

fn member(output: &Output, pointer: &str) -> Result<String> {
    let json: Value = serde_json::from_str(&output.body).unwrap_or_default();
    let value = json.pointer(pointer).ok_or_else(|| format!("no {pointer} in {output:?}"))?;
    Ok(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}
