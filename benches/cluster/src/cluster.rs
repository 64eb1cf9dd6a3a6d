//! The cluster under test: `atoll dev` in a folder of its own.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use atoll_client::{Client, ProfileFile, Role};
use rustix::process::Pid;
use serde_json::Value;
use tokio::process::Command;

use crate::{Failure, Load, pause};

/// Longest wait for the nodes to start.
const START_MAX: Duration = Duration::from_secs(60);

/// The default `[storage]` sizes of a node. `atoll dev` sets smaller ones, because its nodes share a machine.
pub const NODE_MEMORY: &str = "memtable_bytes_max = 33554432\ncache_bytes = 268435456";

/// A running `atoll dev`; dropping it kills it, and with it all nodes.
pub struct DevCluster {
    atoll: PathBuf,
    cluster: atoll_launcher::DevCluster,
}

/// A node and where it belongs.
#[derive(Clone, Debug)]
pub struct Node {
    /// Its name.
    pub id: String,
    /// Its datacenter.
    pub dc: String,
    /// Its rack.
    pub rack: String,
    /// Where it listens.
    pub address: String,
}

impl DevCluster {
    /// Starts a cluster in `dir`, which must not exist. Its log is `DIR.log`.
    pub async fn start(atoll: &Path, topology: &Path, dir: &Path) -> Result<Self, Failure> {
        let cluster = atoll_launcher::DevCluster::start(atoll, topology, dir, &[]).await?;
        let cluster = Self { atoll: atoll.to_owned(), cluster };
        cluster.wait_until_up().await?;
        Ok(cluster)
    }

    /// Runs `atoll WORDS` against this cluster, and returns the JSON that it prints.
    pub async fn command(&self, words: &[&str]) -> Result<Value, Failure> {
        let mut command = Command::new(&self.atoll);
        command.args(words).args(["-o", "json", "--profile"]).arg(self.profile());
        Ok(serde_json::from_slice(&output_of(command).await?)?)
    }

    /// The value of a variable that `atoll dev env` exports.
    pub async fn variable(&self, name: &str) -> Result<String, Failure> {
        let mut command = Command::new(&self.atoll);
        command.args(["dev", "env", "--dir"]).arg(self.cluster.dir());
        let exports = String::from_utf8(output_of(command).await?)?;
        let value = exports.lines().find_map(|line| line.strip_prefix(&format!("export {name}=")));
        Ok(value
            .ok_or_else(|| format!("`atoll dev env` has no {name}"))?
            .trim_matches('\'')
            .to_owned())
    }

    /// A load on this cluster, from the `loadgen` in the same directory as `atoll`.
    pub fn load(&self) -> Load {
        Load::new(self.atoll.with_file_name("loadgen"), self.profile())
    }

    fn profile(&self) -> PathBuf {
        self.cluster.dir().join("client.toml")
    }

    /// A client of the profile's datacenter.
    pub async fn client(&self) -> Result<Client, Failure> {
        let profile = ProfileFile::load(&self.profile())?;
        Ok(Client::from_profile(&profile, Role::Client)?.connect().await?)
    }

    /// A client of `dc`.
    pub async fn client_in(&self, dc: &str) -> Result<Client, Failure> {
        let profile = ProfileFile::load(&self.profile())?;
        Ok(Client::from_profile(&profile, Role::Client)?.dc(dc).connect().await?)
    }

    /// A client with the admin certificate.
    pub async fn admin(&self) -> Result<Client, Failure> {
        let profile = ProfileFile::load(&self.profile())?;
        Ok(Client::from_profile(&profile, Role::Admin)?.connect().await?)
    }

    /// Restarts every node with these settings in `[section]`.
    pub async fn configure(&self, section: &str, settings: &str) -> Result<(), Failure> {
        let nodes = self.nodes()?;
        for Node { id, .. } in &nodes {
            self.control("stop", id).await?;
            self.edit_config(id, section, settings)?;
        }
        for Node { id, .. } in &nodes {
            self.control("start", id).await?;
        }
        self.wait_until_up().await
    }

    /// Stops `node` and empties its data directory. Its next start waits until it is added to the cluster.
    pub async fn make_new(&self, node: &str) -> Result<(), Failure> {
        self.control("stop", node).await?;
        std::fs::remove_dir_all(self.folder(node).join("data"))?;
        self.edit_config(node, "node", "join = true")
    }

    /// Gives `node` these settings in `[section]`, from its next start on.
    pub fn edit_config(&self, node: &str, section: &str, settings: &str) -> Result<(), Failure> {
        let (header, path) = (format!("[{section}]\n"), self.folder(node).join("atoll.toml"));
        let mut config = std::fs::read_to_string(&path)?;
        if !config.contains(&header) {
            config = format!("{config}\n{header}");
        }
        Ok(std::fs::write(&path, with_settings(&config, &header, settings))?)
    }

    /// The directory with the configuration and data of `node`.
    pub fn folder(&self, node: &str) -> PathBuf {
        self.cluster.dir().join("nodes").join(node)
    }

    /// Waits until all nodes serve.
    pub async fn wait_until_up(&self) -> Result<(), Failure> {
        let since = Instant::now();
        while let Err(error) = self.command(&["status", "--check"]).await {
            if since.elapsed() > START_MAX {
                return Err(format!("the cluster does not start: {error}").into());
            }
            pause(Duration::from_millis(300)).await;
        }
        Ok(())
    }

    /// `atoll dev kill|stop|start|add|remove NODES`.
    pub async fn control(&self, verb: &str, nodes: &str) -> Result<(), Failure> {
        let mut command = Command::new(&self.atoll);
        command.args(["dev", verb, nodes, "--dir"]).arg(self.cluster.dir());
        output_of(command).await.map(drop)
    }

    /// `atoll fault WORDS`; returns whether every node accepted it.
    pub async fn fault(&self, words: &[&str]) -> Result<bool, Failure> {
        let reports = self.command(&[&["fault"], words].concat()).await?;
        let reports = reports.as_array().ok_or("no list of reports")?;
        Ok(reports.iter().all(|report| report["skipped"].is_null()))
    }

    /// Its nodes, in the order of the topology.
    pub fn nodes(&self) -> Result<Vec<Node>, Failure> {
        let text = |node: &Value, member| node[member].as_str().unwrap_or_default().to_owned();
        let describe = |node: &Value| Node {
            id: text(node, "id"),
            dc: text(node, "dc"),
            rack: text(node, "rack"),
            address: text(node, "address"),
        };
        Ok(self.roster()?.iter().map(describe).collect())
    }

    /// The process of `node`.
    pub fn pid(&self, node: &str) -> Result<Pid, Failure> {
        let roster = self.roster()?;
        let entry = roster.iter().find(|entry| entry["id"] == node);
        let pid = entry.and_then(|entry| entry["pid"].as_i64()).ok_or("the node does not run")?;
        Ok(Pid::from_raw(i32::try_from(pid)?).ok_or("no such process")?)
    }

    fn roster(&self) -> Result<Vec<Value>, Failure> {
        let roster = std::fs::read_to_string(self.cluster.dir().join("nodes.json"))?;
        Ok(serde_json::from_str(&roster)?)
    }

    /// Stops the cluster. Afterwards no node writes to its folder.
    pub async fn stop(&mut self) -> Result<(), Failure> {
        self.cluster.process().terminate().await;
        Ok(())
    }
}

/// What `command` prints; its message if it fails.
async fn output_of(mut command: Command) -> Result<Vec<u8>, Failure> {
    let output = command.output().await?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(String::from_utf8_lossy(&output.stderr).into_owned().into())
}

/// The topology of one datacenter in which each of `count` nodes has every key.
pub fn one_datacenter(count: usize) -> String {
    let node =
        |number| format!("[[node]]\nid = \"eu-{number}\"\ndc = \"eu\"\nrack = \"{number}\"\n");
    let nodes: String = (1..=count).map(node).collect();
    format!(
        "cluster = \"bench\"\npartitions = 256\n[[dc]]\nname = \"eu\"\nreplication_factor = {count}\n{nodes}"
    )
}

/// `config` with `settings` under `header`, in place of those with the same names.
fn with_settings(config: &str, header: &str, settings: &str) -> String {
    let name = |line: &str| line.split_once('=').map(|(name, _)| name.trim().to_owned());
    let given: Vec<_> = settings.lines().filter_map(name).collect();
    let (mut edited, mut is_within) = (String::new(), false);
    for line in config.lines() {
        if line.starts_with('[') {
            is_within = line == header.trim_end();
        }
        if !is_within || name(line).is_none_or(|name| !given.contains(&name)) {
            edited.push_str(line);
            edited.push('\n');
        }
        if line == header.trim_end() {
            edited.push_str(settings);
            edited.push('\n');
        }
    }
    edited
}
