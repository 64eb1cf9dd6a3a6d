//! A cluster of Atoll in one datacenter, with a sync for each put.

use std::path::{Path, PathBuf};

use rig::{Asked, AtollAsker, DevCluster, Failure, Loop, NODE_MEMORY, Wan, one_datacenter};
use rustix::process::Pid;

use crate::Arguments;
use crate::compare::{Clients, Service};

/// Atoll, and what asks it.
pub(crate) struct Atoll {
    pub(crate) cluster: DevCluster,
    dir: PathBuf,
    clients: [Clients<AtollAsker>; 1],
}

impl Atoll {
    /// Starts so many `nodes` of a binary, in a folder called `name`.
    pub(crate) async fn start(
        arguments: &Arguments,
        (binary, name): (&Path, &str),
        nodes: usize,
    ) -> Result<Self, Failure> {
        let (topology, dir) = (arguments.dir.join("topology.toml"), arguments.dir.join(name));
        std::fs::write(&topology, one_datacenter(nodes))?;
        let cluster = DevCluster::start(binary, (&topology, Wan::None), &dir).await?;
        cluster.configure("storage", NODE_MEMORY).await?;
        let mut clients = Vec::new();
        for _ in 0..arguments.clients {
            clients.push(cluster.client().await?);
        }
        let askers = AtollAsker::deal(&clients, arguments.under_way);
        Ok(Self { cluster, dir, clients: [(name.to_owned(), askers)] })
    }

    /// Ends it, and removes its folder.
    pub(crate) async fn stop(mut self) -> Result<(), Failure> {
        self.cluster.stop().await?;
        Ok(std::fs::remove_dir_all(&self.dir)?)
    }
}

impl Service for Atoll {
    const NAME: &str = "Atoll";

    type Asker = AtollAsker;

    fn pids(&self) -> Result<Vec<Pid>, Failure> {
        self.cluster.seats()?.iter().map(|seat| self.cluster.pid(&seat.id)).collect()
    }

    async fn prepare(
        &mut self,
        lap: &Loop,
        _: &Arguments,
    ) -> Result<&mut [Clients<AtollAsker>], Failure> {
        if lap.asked == Asked::Scan {
            AtollAsker::prepare_scans(&self.cluster.admin().await?).await?;
        }
        lap.fill(&mut self.clients[0].1).await?;
        Ok(&mut self.clients)
    }
}
