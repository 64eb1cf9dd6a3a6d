//! One `atoll dev` and its nodes.

use std::fs;
use std::path::PathBuf;
use std::process::ExitStatus;

use atoll_client::{Client, ProfileFile, Role};
use atoll_launcher as launcher;
use atolldb::dev::RosterEntry;
use rustix::process::Signal;
use tempfile::TempDir;

use super::cluster::{connect, connected};
use super::folder::DEADLINE;
use super::{Cli, Seats, is_running, name};

/// A running `atoll dev` in a folder of its own.
#[derive(Debug)]
pub(crate) struct DevCluster {
    cluster: launcher::DevCluster,
    root: TempDir,
    _seats: Seats,
}

impl DevCluster {
    /// Starts a cluster of `topology` and waits until it says that it is ready.
    pub(crate) async fn start(seats: Seats, topology: &str, arguments: &[&str]) -> Self {
        let root = TempDir::new().unwrap();
        let (file, dir) = (root.path().join("three.toml"), root.path().join("dev"));
        fs::write(&file, topology).unwrap();
        let atoll = env!("CARGO_BIN_EXE_atoll").as_ref();
        let cluster = launcher::DevCluster::start(atoll, &file, &dir, arguments).await.unwrap();
        let cluster = Self { cluster, root, _seats: seats };
        cluster.write_profile();
        cluster
    }

    /// The profile of `atoll dev`, with more patience.
    fn write_profile(&self) {
        let mut profile = ProfileFile::load(&self.dir().join("client.toml")).unwrap();
        profile.deadline = Some(DEADLINE);
        fs::write(self.profile_path(), profile.to_toml()).unwrap();
    }

    pub(crate) fn profile_path(&self) -> PathBuf {
        self.root.path().join("client.toml")
    }

    fn profile(&self) -> ProfileFile {
        ProfileFile::load(&self.profile_path()).unwrap()
    }

    /// The folder that `atoll dev` works in.
    pub(crate) fn dir(&self) -> PathBuf {
        self.cluster.dir().to_owned()
    }

    /// What it printed.
    pub(crate) fn output(&self) -> String {
        self.cluster.output()
    }

    /// `nodes.json`.
    pub(crate) fn roster(&self) -> Vec<RosterEntry> {
        serde_json::from_slice(&fs::read(self.dir().join("nodes.json")).unwrap()).unwrap()
    }

    /// The process of a node, if it has one.
    pub(crate) fn pid(&self, id: &str) -> Option<u32> {
        self.roster().iter().find(|entry| entry.id == id).unwrap().pid
    }

    /// The binary, beside the folder and with its profile.
    pub(crate) fn cli(&self) -> Cli {
        Cli::new(self.root.path()).with_profile(self.profile_path())
    }

    /// An SDK client that is local in `dc`.
    pub(crate) async fn client(&self, dc: &str) -> Client {
        let mut profile = self.profile();
        profile.dc = Some(name(dc));
        connect(&profile, Role::Client).await
    }

    /// Waits until every node says that it is connected to all others.
    pub(crate) async fn connected(&self) {
        let roster = self.roster();
        let ids: Vec<&str> = roster.iter().map(|entry| entry.id.as_str()).collect();
        connected(&self.profile(), &ids).await;
    }

    /// Sends SIGINT, as Ctrl-C does, and waits for its end.
    pub(crate) async fn interrupt(&mut self) -> ExitStatus {
        self.cluster.process().signal(Signal::INT);
        self.cluster.process().ended().await.0
    }

    /// Stops it cleanly; no node may be left.
    pub(crate) async fn stop(mut self) {
        self.stop_all().await;
    }

    /// Stops it cleanly and starts it again in its folder.
    pub(crate) async fn start_again(mut self) -> Self {
        self.stop_all().await;
        self.cluster.restart(&[]).await.expect("its ports are still free");
        self
    }

    /// Waits until it has stopped, does something, and starts it again in its folder.
    pub(crate) async fn start_after(mut self, meanwhile: impl AsyncFnOnce()) -> Self {
        let status = self.cluster.process().ended().await.0;
        assert!(status.success(), "{status}: {}", self.output());
        meanwhile().await;
        self.cluster.restart(&[]).await.expect("its ports are still free");
        self
    }

    /// Kills the supervisor alone, with SIGKILL.
    pub(crate) fn kill_supervisor(mut self) -> TempDir {
        self.cluster.process().kill();
        std::mem::replace(&mut self.root, TempDir::new().unwrap())
    }

    async fn stop_all(&mut self) {
        let pids: Vec<u32> = self.roster().iter().filter_map(|entry| entry.pid).collect();
        let status = self.interrupt().await;
        assert!(status.success(), "{status}: {}", self.output());
        let left: Vec<u32> = pids.into_iter().filter(|pid| is_running(*pid)).collect();
        assert!(left.is_empty(), "processes {left:?} are left");
    }
}
