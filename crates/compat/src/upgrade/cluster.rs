//! A cluster on loopback whose nodes each run the old or the new build. The old build creates its certificates.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;

use atoll_launcher::{Process, Start, free_address, until};

use crate::Result;
use crate::programs::Programs;

/// The nodes in the topology file. One more can join.
pub(super) const FOUNDERS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Build {
    Old,
    New,
}

/// The files and addresses, which the workloads share.
pub(super) struct Cluster {
    pub(super) home: PathBuf,
    old: Programs,
    new: Programs,
    /// The UDP port of an address serves QUIC, and its TCP port serves Redis.
    addresses: [SocketAddr; FOUNDERS + 1],
}

/// The running nodes. Dropping it kills them.
#[derive(Default)]
pub(super) struct Nodes(BTreeMap<usize, Process>);

impl Cluster {
    pub(super) async fn create(home: PathBuf, old: Programs, new: Programs) -> Result<Self> {
        let addresses = std::array::from_fn(|_| free_address());
        let cluster = Self { home, old, new, addresses };
        let mut topology = "cluster = 'upgrade'\npartitions = 16\n[[dc]]\nname = 'eu'\n".to_owned();
        for (node, address) in cluster.addresses.iter().enumerate() {
            let identity = format!("id = 'n{node}'\ndc = 'eu'\nrack = 'r{node}'");
            let join = node >= FOUNDERS;
            if !join {
                topology += &format!("[[node]]\n{identity}\naddress = '{address}'\n");
            }
            let config = format!(
                "[node]\n{identity}\ndata_dir = 'n{node}'\ntopology = 'topology.toml'\njoin = {join}\n\
                 [listen]\nquic = '{address}'\n\
                 [tls]\nca = 'certs/ca.crt'\ncertificate = 'certs/n{node}.crt'\nkey = 'certs/n{node}.key'\n\
                 [gateway]\nredis = '{address}'\nredis_client = 'client'\n"
            );
            fs::write(cluster.home.join(format!("n{node}.toml")), config)?;
        }
        fs::write(cluster.home.join("topology.toml"), topology)?;
        let seeds: Vec<_> = (0..FOUNDERS).map(|node| cluster.address(node)).collect();
        let profile = format!(
            "cluster = 'upgrade'\nseeds = {seeds:?}\ndeadline = '10s'\nca = '../certs/ca.crt'\n\
             certificate = '../certs/client.crt'\nkey = '../certs/client.key'\n\
             admin_certificate = '../certs/admin.crt'\nadmin_key = '../certs/admin.key'\n"
        );
        fs::create_dir(cluster.home.join(".atoll"))?;
        fs::write(cluster.home.join(".atoll/client.toml"), profile)?;
        cluster.atoll(Build::Old, "cert all --topology topology.toml").await?;
        let joiner = format!("cert node n{FOUNDERS} --dc eu --rack r{FOUNDERS}");
        cluster.atoll(Build::Old, &joiner).await?;
        Ok(cluster)
    }

    pub(super) fn address(&self, node: usize) -> String {
        self.addresses.get(node).expect("the node exists").to_string()
    }

    pub(super) fn programs(&self, build: Build) -> &Programs {
        match build {
            Build::Old => &self.old,
            Build::New => &self.new,
        }
    }

    /// Runs a command that must succeed, and returns its stdout.
    pub(super) async fn atoll(&self, build: Build, arguments: &str) -> Result<String> {
        self.programs(build).stdout(&self.home, &format!("atoll {arguments}")).await
    }

    /// Waits until the command lines of both builds find no problem.
    pub(super) async fn healthy(&self) {
        for build in [Build::Old, Build::New] {
            until("the cluster is healthy", async || {
                self.atoll(build, "status --check").await.map_err(|error| error.to_string())
            })
            .await;
        }
    }
}

impl Nodes {
    /// Starts `node` with `build`.
    pub(super) async fn start(
        &mut self,
        cluster: &Cluster,
        node: usize,
        build: Build,
    ) -> Result<()> {
        let line = format!("atoll node --watch-stdin --config n{node}.toml");
        let mut command = cluster.programs(build).command(&cluster.home, &line);
        let log = cluster.home.join(format!("n{node}.log"));
        let sign = if node < FOUNDERS || log.exists() { " serving" } else { "waiting to join" };
        let mut process = Process::spawn(command.stdin(Stdio::piped()), &log)?;
        if let Start::Ended { status, output } = process.started(sign).await {
            return Err(format!("n{node} ({build:?}) ended with {status}:\n{output}").into());
        }
        self.0.insert(node, process);
        Ok(())
    }

    /// Kills `node` with SIGKILL.
    pub(super) fn kill(&mut self, node: usize) -> Result<()> {
        let mut process = self.0.remove(&node).ok_or("the node is not running")?;
        process.kill();
        if process.output().contains("panicked") {
            return Err(format!("n{node} has panicked:\n{}", process.output()).into());
        }
        Ok(())
    }

    /// Shuts `node` down, if it is running.
    pub(super) async fn stop(&mut self, node: usize) -> Result<()> {
        let Some(mut process) = self.0.remove(&node) else { return Ok(()) };
        let status = process.terminate().await;
        if !status.success() || process.output().contains("panicked") {
            return Err(format!("n{node} ended with {status}:\n{}", process.output()).into());
        }
        Ok(())
    }
}
