//! A light load on an `atoll dev` cluster, so that the console has something to show.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use atoll_admin::text::millis;
use atoll_client::{Client, Name, ProfileFile, Role};
use atoll_gateway::console::{Call, Route, RouteError};
use atoll_node::server::node::GatewayHost;
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::time::MonoTime;
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use crate::route::{Reply, get, post, with};

/// A load that was forgotten ends after ten minutes.
const SECONDS_MAX: u64 = 600;

/// Time between two sets in the whole cluster. Each is a read and a write, which makes 100 requests per second.
const PERIOD: Duration = Duration::from_millis(20);

/// Keys of each datacenter. Separate keys cause no conflicts while a link is cut.
const KEYS: u32 = 100;
const VALUE: &str = "written by the console's load; expires by itself";
const TTL: Duration = Duration::from_secs(600);

const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

struct Load {
    host: GatewayHost,
    profile: PathBuf,
    /// When the current run ends. Any change stops that run, so there is at most one.
    end: watch::Sender<MonoTime>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RunLoad {
    /// 0 stops the load.
    #[schemars(range(max = SECONDS_MAX))]
    seconds: u64,
}

#[derive(Serialize, JsonSchema)]
struct LoadStatus {
    /// 0 if no load is running.
    seconds_left: u64,
}

pub(super) fn routes(host: &GatewayHost, profile: &Path) -> Vec<Route> {
    let load = &Arc::new(Load {
        host: host.clone(),
        profile: profile.to_owned(),
        end: watch::Sender::default(),
    });
    vec![
        get("/v1/dev/load", "dev_load", "Show how long the load still runs", with(load, show))
            .for_admins(),
        post("/v1/dev/load", "dev_load_run", "Start or stop a light load", with(load, start))
            .with_body::<RunLoad>(),
    ]
}

async fn show(load: Arc<Load>, _: Call) -> Reply<LoadStatus> {
    let now = load.host.env().mono();
    let left = now.max(*load.end.borrow()).since(now);
    Ok(LoadStatus { seconds_left: millis(left).div_ceil(1_000) })
}

async fn start(load: Arc<Load>, call: Call) -> Reply<LoadStatus> {
    let RunLoad { seconds } = call.body()?;
    if seconds > SECONDS_MAX {
        return Err(RouteError::Invalid(format!("`seconds` must be 0 to {SECONDS_MAX}")));
    }
    let end = load.host.env().mono().after(Duration::from_secs(seconds));
    load.end.send_replace(end);
    load.host.env().spawn("console-load", Box::pin(load.clone().run(end)));
    show(load, call).await
}

impl Load {
    async fn run(self: Arc<Self>, end: MonoTime) {
        let ((topology, _), mut current) = (self.host.topology(), self.end.subscribe());
        let period = PERIOD * u32::try_from(topology.dcs().len()).unwrap_or(1);
        let writers = join_all(topology.dcs().iter().map(|dc| self.write_from(&dc.name, period)));
        tokio::select! {
            _ = current.wait_for(|current| *current != end) => {}
            _ = self.host.env().until(end, writers) => {}
        }
    }

    async fn connect(&self, dc: &Name) -> Option<Client> {
        let profile = ProfileFile::load(&self.profile).ok()?;
        Client::from_profile(&profile, Role::Admin).ok()?.dc(dc.to_string()).connect().await.ok()
    }

    /// Writes one key at a time as a client in `dc`.
    async fn write_from(&self, dc: &Name, period: Duration) {
        let client = loop {
            if let Some(client) = self.connect(dc).await {
                break client;
            }
            tokio::time::sleep(RECONNECT_PAUSE).await;
        };
        let (keyspace, mut ticks) =
            (client.keyspace(DEFAULT_KEYSPACE_NAME), tokio::time::interval(period));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        for key in (0..KEYS).cycle() {
            ticks.tick().await;
            // Failures are expected during faults, and show in the nodes' error rates.
            let _ = keyspace.set(format!("console-load/{dc}/{key}"), VALUE).ttl(TTL).await;
        }
    }
}
