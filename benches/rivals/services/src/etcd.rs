//! A cluster of etcd: three processes on loopback, with the default settings of etcd, and its client.

use std::ffi::OsStr;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use rig::{Asked, Asker, Failure, Loop, group, key};
use rustix::process::Pid;
use tokio::process::Command;

use crate::compare::{Clients, Service};
use crate::rpc::{Connection, Standing};
use crate::server::{Servers, free_ports};
use crate::{Arguments, tuning};

const MEMBERS: usize = 3;

/// A running cluster.
pub(crate) struct EtcdCluster {
    pub(crate) servers: Servers,
    /// Where clients connect to each member.
    urls: Vec<String>,
    clients: Vec<Clients<EtcdAsker>>,
}

/// Asks etcd over one of the connections.
pub(crate) struct EtcdAsker {
    pub(crate) connection: Connection,
}

/// Connections of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(crate) ends: Ends,
    /// To each of them.
    pub(crate) connections: usize,
}

/// The nodes that clients are connected to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ends {
    Leader,
    All,
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ends = match self.ends {
            Ends::Leader => "leader",
            Ends::All => "each",
        };
        write!(f, "{ends} x {}", self.connections)
    }
}

impl EtcdCluster {
    /// Starts one, with its data in `dir`, which must not exist.
    pub(crate) async fn start(etcd: &OsStr, dir: &Path) -> Result<Self, Failure> {
        std::fs::create_dir(dir)?;
        let urls = free_ports::<{ 2 * MEMBERS }>()?.map(|port| format!("http://127.0.0.1:{port}"));
        let (peers, clients) = urls.split_at(MEMBERS);
        let named = peers.iter().enumerate();
        let all: Vec<_> = named.map(|(number, url)| format!("etcd-{number}={url}")).collect();
        let all = all.join(",");
        let mut servers = Servers::default();
        for (number, (peer, url)) in peers.iter().zip(clients).enumerate() {
            let name = format!("etcd-{number}");
            let mut command = Command::new(etcd);
            command
                .args(["--name", &name, "--initial-cluster", &all])
                .args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer])
                .args(["--listen-client-urls", url, "--advertise-client-urls", url])
                .arg("--data-dir")
                .arg(dir.join(&name));
            servers.spawn(&mut command, &dir.join(format!("{name}.log")))?;
        }
        let is_led = async || match standings(clients).await?.contains(&Standing::Alone) {
            true => Err("etcd finds no leader".into()),
            false => Ok(()),
        };
        servers.wait_for(is_led).await?;
        Ok(Self { servers, urls: clients.to_vec(), clients: Vec::new() })
    }

    /// So many askers, dealt to connections of this shape, which are opened for them.
    pub(crate) async fn deal(&self, shape: Shape, askers: u64) -> Result<Vec<EtcdAsker>, Failure> {
        let standings = standings(&self.urls).await?;
        let ends = self.urls.iter().zip(standings).filter(|(_, standing)| match shape.ends {
            Ends::Leader => *standing == Standing::Leader,
            Ends::All => true,
        });
        let urls: Vec<_> = ends.map(|(url, _)| url).collect();
        let mut connections = Vec::new();
        for _ in 0..shape.connections {
            for url in &urls {
                connections.push(Connection::open(url).await?);
            }
        }
        let dealt = (0..askers).zip(connections.iter().cycle());
        Ok(dealt.map(|(_, of)| EtcdAsker { connection: of.clone() }).collect())
    }
}

/// Of every member.
async fn standings(urls: &[String]) -> Result<Vec<Standing>, Failure> {
    let mut standings = Vec::new();
    for url in urls {
        standings.push(Connection::open(url).await?.standing().await?);
    }
    Ok(standings)
}

impl Service for EtcdCluster {
    const NAME: &str = "etcd";

    type Asker = EtcdAsker;

    fn pids(&self) -> Result<Vec<Pid>, Failure> {
        self.servers.pids()
    }

    async fn prepare(
        &mut self,
        lap: &Loop,
        arguments: &Arguments,
    ) -> Result<&mut [Clients<EtcdAsker>], Failure> {
        let shape = tuning::fastest(lap, self, Duration::from_secs(arguments.try_seconds)).await?;
        self.clients = vec![(shape.to_string(), self.deal(shape, lap.askers).await?)];
        Ok(&mut self.clients)
    }
}

impl Asker for EtcdAsker {
    async fn ask(&mut self, lap: &Loop, number: u64) -> Result<(), Failure> {
        let (first, end) = match lap.asked {
            Asked::Put | Asked::PutInGroup => {
                return self.connection.put(key(number), lap.value(number)).await;
            }
            Asked::Get => (key(number), String::new()),
            Asked::Scan => (group(number), group(number) + "~"),
        };
        lap.check_found(number, self.connection.range(first, end).await?)
    }
}
