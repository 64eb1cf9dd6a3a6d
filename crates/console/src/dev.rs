//! Routes that break and grow an `atoll dev` cluster. Each runs `atoll dev` or `atoll fault` in a child process.
//!
//! Invariant: only valid names and numbers become arguments, and a name cannot start with a dash.

use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;

use atoll_client::Name;
use atoll_gateway::console::{Call, Route, RouteError};
use atoll_node::server::node::GatewayHost;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use crate::route::{Reply, check_confirmation, get, name, post, with};

/// With longer delays, a link is as good as cut.
const DELAY_MS_MAX: u32 = 2_000;

/// The lowest rate that nodes emulate.
const KBIT_PER_SECOND_MIN: u32 = 100;

/// The exit code of a command that was refused.
const USAGE_ERROR: i32 = 2;

/// The `atoll dev` cluster that a node belongs to.
pub struct DevCluster {
    /// Its directory.
    pub dir: PathBuf,
    /// Its client profile.
    pub profile: PathBuf,
    /// The environment variable that enables logging. Child processes run without it, so that stderr has only their error.
    pub log_variable: &'static str,
}

/// The result of a development action.
#[derive(Serialize, JsonSchema)]
struct Done {
    message: String,
}

/// The emulated conditions on the links of one node.
#[derive(Serialize, Deserialize, JsonSchema)]
struct NodeFaults {
    node: String,
    /// One line for each peer, such as `→ us-1: delay 50ms, rate 5 Mbit/s`. Empty if the node does not answer.
    links: Vec<String>,
}

struct Dev {
    host: GatewayHost,
    cluster: DevCluster,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct KillNodes {
    /// A node or datacenter.
    target: String,
    /// Repeats `target`.
    confirm: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct StartNodes {
    /// A node or datacenter.
    target: String,
}

/// Each side is a node or datacenter. `other` defaults to all other nodes.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CutLink {
    one: String,
    other: Option<String>,
}

/// Each side is a node or datacenter. `other` defaults to all other nodes.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DelayLink {
    one: String,
    other: Option<String>,
    /// Added in each direction.
    #[schemars(range(min = 1, max = DELAY_MS_MAX))]
    delay_ms: u32,
}

/// Each side is a node or datacenter. `other` defaults to all other nodes.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct LimitLink {
    one: String,
    other: Option<String>,
    /// What each node can send to the other side.
    #[schemars(range(min = KBIT_PER_SECOND_MIN))]
    kbit_per_second: u32,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AddNode {
    /// Default: the next name in the smallest datacenter.
    node: Option<String>,
}

pub(super) fn routes(host: &GatewayHost, cluster: DevCluster) -> Vec<Route> {
    let dev = &Arc::new(Dev { host: host.clone(), cluster });
    vec![
        post("/v1/dev/kill", "dev_kill", "Kill a node or datacenter", with(dev, kill))
            .with_body::<KillNodes>(),
        post("/v1/dev/start", "dev_start", "Start a node or datacenter", with(dev, start))
            .with_body::<StartNodes>(),
        post("/v1/dev/cut", "dev_cut", "Cut a link", with(dev, cut)).with_body::<CutLink>(),
        post("/v1/dev/delay", "dev_delay", "Delay a link", with(dev, delay))
            .with_body::<DelayLink>(),
        post("/v1/dev/rate", "dev_rate", "Limit the rate of a link", with(dev, rate))
            .with_body::<LimitLink>(),
        get("/v1/dev/faults", "dev_faults", "List cuts, delays and rate limits", with(dev, faults))
            .for_admins(),
        post("/v1/dev/heal", "dev_heal", "Clear all cuts, delays and rate limits", with(dev, heal)),
        post("/v1/dev/add", "dev_add", "Add a node", with(dev, add)).with_body::<AddNode>(),
    ]
}

async fn kill(dev: Arc<Dev>, call: Call) -> Reply<Done> {
    let KillNodes { target, confirm } = call.body()?;
    let object = dev.target(&target)?;
    check_confirmation(&confirm, &object)?;
    let (topology, own) = dev.host.topology();
    if object == *call.client.dc() || topology.node(own).is_some_and(|node| node.name == object) {
        return Err(RouteError::Invalid(format!(
            "{target} serves this console; open one elsewhere with `atoll console --node NODE`, or run `atoll dev kill {target}`"
        )));
    }
    dev.steer("kill", Some(&target)).await?;
    done(&format!("Killed {target}."))
}

async fn start(dev: Arc<Dev>, call: Call) -> Reply<Done> {
    let StartNodes { target } = call.body()?;
    dev.target(&target)?;
    dev.steer("start", Some(&target)).await?;
    done(&format!("Started {target}."))
}

async fn add(dev: Arc<Dev>, call: Call) -> Reply<Done> {
    let AddNode { node } = call.body()?;
    dev.steer("add", node.as_deref()).await?;
    done(&format!("Added {}. Data is moving to it.", node.as_deref().unwrap_or("a node")))
}

async fn cut(dev: Arc<Dev>, call: Call) -> Reply<Done> {
    let CutLink { one, other } = call.body()?;
    dev.fault(&["partition"], &[Some(&one), other.as_deref()]).await?;
    done(&format!("Cut {one} off from {}.", other.as_deref().unwrap_or("all other nodes")))
}

async fn delay(dev: Arc<Dev>, call: Call) -> Reply<Done> {
    let DelayLink { one, other, delay_ms } = call.body()?;
    if !(1..=DELAY_MS_MAX).contains(&delay_ms) {
        return Err(RouteError::Invalid(format!("`delay_ms` must be 1 to {DELAY_MS_MAX}")));
    }
    dev.fault(&["delay", &format!("{delay_ms}ms")], &[Some(&one), other.as_deref()]).await?;
    let other = other.as_deref().unwrap_or("all other nodes");
    done(&format!("Added {delay_ms} ms each way between {one} and {other}."))
}

async fn rate(dev: Arc<Dev>, call: Call) -> Reply<Done> {
    let LimitLink { one, other, kbit_per_second } = call.body()?;
    if kbit_per_second < KBIT_PER_SECOND_MIN {
        return Err(RouteError::Invalid(format!(
            "`kbit_per_second` must be at least {KBIT_PER_SECOND_MIN}"
        )));
    }
    dev.fault(&["rate", &format!("{kbit_per_second}kbit/s")], &[Some(&one), other.as_deref()])
        .await?;
    let other = other.as_deref().unwrap_or("all other nodes");
    done(&format!("Limited each node to {kbit_per_second} kbit/s between {one} and {other}."))
}

async fn faults(dev: Arc<Dev>, _: Call) -> Reply<Vec<NodeFaults>> {
    let printed = dev.fault(&["show", "-o", "json", "--deadline", "10s"], &[]).await?;
    serde_json::from_slice(&printed).map_err(cannot_run)
}

async fn heal(dev: Arc<Dev>, _: Call) -> Reply<Done> {
    dev.fault(&["heal"], &[]).await?;
    done("Cleared all cuts, delays and rate limits.")
}

fn done(message: &str) -> Reply<Done> {
    Ok(Done { message: message.to_owned() })
}

impl Dev {
    fn target(&self, text: &str) -> Result<Name, RouteError> {
        let target = name(text)?;
        let (topology, _) = self.host.topology();
        if topology.node_by_name(&target).is_none() && topology.dc_by_name(&target).is_none() {
            return Err(RouteError::Invalid(format!(
                "`{target}` is neither a node nor a datacenter; `atoll status` lists them"
            )));
        }
        Ok(target)
    }

    fn command(&self, words: &[&str], names: &[Option<&str>]) -> Result<Command, RouteError> {
        let mut command = Command::new(std::env::current_exe().map_err(cannot_run)?);
        command.args(words).env_remove(self.cluster.log_variable).stdin(Stdio::null());
        for text in names.iter().flatten() {
            command.arg(name(text)?.as_str());
        }
        Ok(command)
    }

    async fn steer(&self, verb: &str, target: Option<&str>) -> Result<(), RouteError> {
        run(self.command(&["dev", verb], &[target])?.arg("--dir").arg(&self.cluster.dir))
            .await
            .map(drop)
    }

    async fn fault(&self, words: &[&str], sides: &[Option<&str>]) -> Result<Vec<u8>, RouteError> {
        run(self
            .command(&[&["fault"], words].concat(), sides)?
            .arg("--profile")
            .arg(&self.cluster.profile))
        .await
    }
}

/// Returns what `command` has printed.
async fn run(command: &mut Command) -> Result<Vec<u8>, RouteError> {
    let output = command.output().await.map_err(cannot_run)?;
    let detail = String::from_utf8_lossy(&output.stderr).trim_end().to_owned();
    match output.status.code() {
        Some(0) => Ok(output.stdout),
        Some(USAGE_ERROR) => Err(RouteError::Invalid(detail)),
        _ => Err(RouteError::Incomplete(detail)),
    }
}

fn cannot_run(error: impl std::fmt::Display) -> RouteError {
    RouteError::Invalid(format!(
        "cannot run the atoll program: {error}; restart `atoll dev` if it was replaced"
    ))
}
