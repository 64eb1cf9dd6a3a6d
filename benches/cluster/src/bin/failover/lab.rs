//! A cluster of three nodes, and the faults of one of them.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use clap::ValueEnum;
use rig::{DevCluster, Failure, one_datacenter};
use rustix::process::{Signal, kill_process};
use tempfile::TempDir;

/// The gateways under test are those of `eu-1`.
const VICTIM: &str = "eu-3";

/// The size of the disk that is filled.
const DISK_BYTES: u64 = 256 << 20;

/// Runs `atoll` with the shim, if one was built. A node that ends stays down.
const WRAPPER: &str = r#"#!/bin/sh
here=${0%/*}
[ ! -e "$here/shim.so" ] || export LD_PRELOAD="$here/shim.so" FAILOVER_CONTROL="$here/control" FAILOVER_VICTIM=nodes/@VICTIM@/
[ "$2" != --topology ] || set -- "$@" --no-restart
exec "$here/atoll" "$@"
"#;

/// A row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Fault {
    Killed,
    Stopped,
    Paused,
    Isolated,
    HungDisk,
    FullDisk,
    Clock,
}

impl Fault {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Killed => "killed",
            Self::Stopped => "stopped",
            Self::Paused => "paused",
            Self::Isolated => "isolated",
            Self::HungDisk => "hung disk",
            Self::FullDisk => "full disk",
            Self::Clock => "clock +2 h",
        }
    }

    /// Its code in `shim.c`.
    fn shim_code(self) -> Option<u8> {
        match self {
            Self::HungDisk => Some(b'd'),
            Self::Clock => Some(b'c'),
            _ => None,
        }
    }
}

/// A temporary directory with the shim or the disk that a fault needs.
pub(crate) struct Tools {
    fault: Fault,
    dir: TempDir,
}

impl Tools {
    /// Fails if this machine cannot inject `fault`.
    pub(crate) fn prepare(fault: Fault, dir: TempDir) -> Result<Self, Failure> {
        if fault.shim_code().is_some() {
            fs::write(dir.path().join("shim.c"), include_str!("shim.c"))?;
            fs::write(dir.path().join("control"), [0, 0])?;
            run(dir.path(), "cc -O2 -shared -fPIC -o shim.so shim.c -ldl")?;
        } else if fault == Fault::FullDisk {
            run(
                dir.path(),
                &format!("mkdir disk && mount -t tmpfs -o size={DISK_BYTES} failover disk"),
            )?;
        }
        Ok(Self { fault, dir })
    }
}

impl Drop for Tools {
    fn drop(&mut self) {
        if self.fault == Fault::FullDisk
            && let Err(error) = run(self.dir.path(), "umount --lazy disk")
        {
            eprintln!("warning: {error}");
        }
    }
}

pub(crate) struct Lab {
    pub(crate) cluster: DevCluster,
    tools: Tools,
}

impl Lab {
    pub(crate) async fn start(atoll: &Path, tools: Tools) -> Result<Self, Failure> {
        let dir = tools.dir.path();
        let wrapper = dir.join("wrapper");
        let topology = dir.join("topology.toml");
        symlink(atoll, dir.join("atoll"))?;
        symlink(atoll.with_file_name("loadgen"), dir.join("loadgen"))?;
        fs::write(&wrapper, WRAPPER.replace("@VICTIM@", VICTIM))?;
        fs::set_permissions(&wrapper, Permissions::from_mode(0o755))?;
        fs::write(&topology, one_datacenter(3))?;
        let cluster = DevCluster::start(&wrapper, &topology, &dir.join("cluster")).await?;
        if tools.fault == Fault::FullDisk {
            cluster.control("stop", VICTIM).await?;
            run(&cluster.folder(VICTIM), "mv data ../../../disk && ln -s ../../../disk/data")?;
            cluster.control("start", VICTIM).await?;
            cluster.wait_until_up().await?;
        }
        Ok(Self { cluster, tools })
    }

    pub(crate) async fn inject(&self) -> Result<(), Failure> {
        let dir = self.tools.dir.path();
        match self.tools.fault {
            Fault::Killed => self.signal(Signal::KILL),
            Fault::Stopped => self.signal(Signal::TERM),
            Fault::Paused => self.signal(Signal::STOP),
            Fault::Isolated => {
                let is_accepted = self.cluster.fault(&["partition", VICTIM]).await?;
                if is_accepted { Ok(()) } else { Err("a node did not accept the partition".into()) }
            }
            fault @ (Fault::HungDisk | Fault::Clock) => {
                let control = File::options().write(true).open(dir.join("control"))?;
                Ok(control.write_all_at(fault.shim_code().as_slice(), 0)?)
            }
            Fault::FullDisk => {
                let mut filler = File::create(dir.join("disk/filler"))?;
                let fill = move || io::copy(&mut io::repeat(0).take(DISK_BYTES), &mut filler);
                match tokio::task::spawn_blocking(fill).await? {
                    Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
                    other => Err(format!("the disk did not fill up: {other:?}").into()),
                }
            }
        }
    }

    /// Fails if the node never met its fault, in which case the row would prove nothing.
    pub(crate) async fn check_effect(&self) -> Result<(), Failure> {
        let Tools { fault, dir } = &self.tools;
        if let Some(code) = fault.shim_code()
            && fs::read(dir.path().join("control"))? != [code, code]
        {
            return Err("the shim had no effect; use a binary that links glibc dynamically".into());
        }
        if *fault == Fault::FullDisk
            && !self.cluster.command(&["status"]).await?.to_string().contains("disk-full")
        {
            return Err("the node has not run out of space; raise --rate or --seconds".into());
        }
        Ok(())
    }

    pub(crate) async fn stop(mut self) -> Result<(), Failure> {
        _ = self.signal(Signal::KILL);
        self.cluster.stop().await
    }

    fn signal(&self, signal: Signal) -> Result<(), Failure> {
        Ok(kill_process(self.cluster.pid(VICTIM)?, signal)?)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        // A paused or hung node would not end with its supervisor.
        _ = self.signal(Signal::KILL);
    }
}

fn run(dir: &Path, script: &str) -> Result<(), Failure> {
    let output = Command::new("sh").args(["-c", script]).current_dir(dir).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("`{script}` failed: {}", String::from_utf8_lossy(&output.stderr).trim()).into())
}
