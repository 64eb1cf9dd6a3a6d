//! How the rates of one node grow with its cores, on a machine that has few.
//!
//! Each thread for requests gets a cgroup that lets it run for a twentieth of the time: a slow core. The node is measured with 1
//! to 16 such threads. Threads that sync, flush and compact are not limited, unless a limited one starts them.

use std::fs::DirEntry;
use std::path::{Path, PathBuf};
use std::process::Command;

use atoll_launcher::Process;
use rig::{CpuTime, DevCluster, Failure, median};
use rustix::process::Pid;

use crate::arguments::{NODE, RunArguments};

const NAME: &str = "cores";

/// The CPU controller of cgroups version 1, in which each thread can have a group of its own.
const CONTROLLER: &str = "/sys/fs/cgroup/cpu";

/// Microseconds that a thread may run in each period: the kernel's minimum.
const QUOTA_MICROS: u32 = 1_000;

/// So that 16 threads take 0.8 cores, and leave the rest of two to the clients.
const PERIOD_MICROS: u32 = 20_000;

/// Processes of `loadgen`, each with one connection to the node.
const CLIENTS: usize = 32;

/// Requests in flight for each thread: what it serves in about three periods.
const IN_FLIGHT_PER_THREAD: usize = 256;

const KEYS: u64 = 10_000;

/// The node with some threads, each in its cgroup.
struct SlowNode {
    process: Process,
    pid: Pid,
    groups: Vec<Group>,
}

/// A cgroup; removed when it is dropped.
struct Group(PathBuf);

pub(crate) async fn measure(arguments: &RunArguments) -> Result<(), Failure> {
    if let Err(error) = Group::create(0) {
        println!("cores: skipped, it needs root and cgroups version 1 at {CONTROLLER}: {error}");
        return Ok(());
    }
    arguments.on_one_node(NAME, compare).await
}

async fn compare(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    println!("cores: one node, {CLIENTS} clients, level ONE; medians");
    println!("threads  request   rate/s  to one thread  node CPU us  errors");
    let load = arguments.overwriting_load(cluster, KEYS).await?;
    cluster.control("stop", NODE).await?;
    let mut firsts = [None; 2];
    for threads in [1, 2, 4, 8, 16] {
        let mut node = SlowNode::start(arguments, threads)?;
        cluster.wait_until_up().await?;
        let in_flight = IN_FLIGHT_PER_THREAD * threads;
        let load = load.with(&format!("--processes {CLIENTS} --closed {in_flight}"));
        node.limit(threads)?;
        for (operation, first) in ["get", "put"].into_iter().zip(&mut firsts) {
            let load = load.with(&format!("--mix {operation}=1"));
            let (mut rounds, mut errors) = (Vec::new(), 0);
            for _ in 0..arguments.rounds {
                let running = load.start(arguments.duration()).await?;
                let before = CpuTime::of(&[node.pid])?;
                let report = running.finish().await?;
                let spent = CpuTime::of(&[node.pid])?.micros_since(&before);
                rounds.push((report.rate, report.per_request(spent)));
                errors += report.failed;
            }
            let rate = median(rounds.iter().map(|round| round.0));
            let micros = median(rounds.iter().map(|round| round.1));
            let growth = rate / *first.get_or_insert(rate);
            println!(
                "{threads:>7}  {operation:<7} {rate:>8.0} {growth:>14.1} {micros:>12.1} {errors:>7}"
            );
        }
        node.process.terminate().await;
    }
    Ok(())
}

impl SlowNode {
    fn start(arguments: &RunArguments, threads: usize) -> Result<Self, Failure> {
        let folder = arguments.node_folder(NAME);
        let mut command = Command::new(&arguments.atoll);
        command.args(["node", "--workers", &threads.to_string(), "--config"]);
        command.arg(folder.join("atoll.toml"));
        let process = Process::spawn(&mut command, &folder.join("slow.log"))?;
        let pid = Pid::from_raw(process.pid().try_into()?).ok_or("the node has no process id")?;
        Ok(Self { process, pid, groups: Vec::new() })
    }

    /// Moves its threads for requests into cgroups. Threads that may block have the same name, and are started later.
    fn limit(&mut self, threads: usize) -> Result<(), Failure> {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", self.pid.as_raw_nonzero()))?;
        let is_of_runtime = |task: &DirEntry| {
            std::fs::read(task.path().join("comm")).is_ok_and(|name| name.starts_with(b"tokio"))
        };
        // The kernel lists them in the order of their creation.
        for (number, task) in tasks.flatten().filter(is_of_runtime).take(threads).enumerate() {
            let group = Group::create(number)?;
            std::fs::write(group.0.join("tasks"), task.file_name().as_encoded_bytes())?;
            self.groups.push(group);
        }
        if self.groups.len() < threads {
            return Err("the threads of the node were not found".into());
        }
        Ok(())
    }
}

impl Group {
    fn create(number: usize) -> std::io::Result<Self> {
        let path = Path::new(CONTROLLER).join(format!("atoll-{}-{number}", std::process::id()));
        std::fs::create_dir(&path)?;
        let group = Self(path);
        std::fs::write(group.0.join("cpu.cfs_period_us"), PERIOD_MICROS.to_string())?;
        std::fs::write(group.0.join("cpu.cfs_quota_us"), QUOTA_MICROS.to_string())?;
        Ok(group)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // A group with a thread cannot be removed, and after an error the node may still run.
        let threads = std::fs::read_to_string(self.0.join("tasks")).unwrap_or_default();
        for thread in threads.lines() {
            _ = std::fs::write(Path::new(CONTROLLER).join("tasks"), thread);
        }
        _ = std::fs::remove_dir(&self.0);
    }
}
