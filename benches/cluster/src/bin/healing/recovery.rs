//! How long the jobs that restore redundancy take beside writers, and what they cost the writers.
//!
//! Each load gets a new cluster of three nodes, on which the jobs run one after the other. Before each job, the same load is measured
//! alone, as the baseline of its ratios.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use atoll_client::Client;
use clap::{Args, ValueEnum};
use rig::{DevCluster, Failure, Load, Report, fill, one_datacenter, pause};

use crate::healed::{until, waiting};

/// The node that loses its disk, misses writes, gets a damaged table and is replaced.
const VICTIM: &str = "eu-3";

/// Callers of the closed loop that saturates the cluster.
const WRITERS: usize = 512;

/// Puts in flight while the records are written.
const FILL_IN_FLIGHT: usize = 128;

/// The jobs, and the loads beside them.
#[derive(Clone, Debug, Args)]
pub(crate) struct Recovery {
    /// Records that are written first. The load overwrites a tenth of them
    #[arg(long, default_value_t = 100_000)]
    records: u64,
    /// The jobs to run [default: all]
    #[arg(long, value_delimiter = ',')]
    jobs: Vec<Job>,
    /// The loads: idle, third (of what 512 writers reach), saturation, or a number of puts per second
    #[arg(long, value_delimiter = ',', default_value = "idle,third,saturation", value_parser = Traffic::parse)]
    loads: Vec<Traffic>,
    /// Seconds for which a load is measured alone
    #[arg(long, default_value_t = 10)]
    rest: u64,
}

/// In the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Job {
    /// A node restarts with an empty disk
    Refill,
    /// A node returns after it missed a write of half as many new records
    Hints,
    /// A node restarts with wrong bytes in its largest table
    TableRepair,
    /// A fourth node joins
    Join,
    /// The replication factor rises from 3 to 4; needs the join
    FactorRaise,
    /// The fourth node leaves; needs the join
    Drain,
    /// A node is lost permanently, and a new one takes its place
    Replacement,
}

#[derive(Clone, Copy, Debug)]
enum Traffic {
    Idle,
    Third,
    Saturation,
    PerSecond(u64),
}

/// A filled cluster.
struct Run<'a> {
    options: &'a Recovery,
    cluster: &'a DevCluster,
    admin: Client,
    value_bytes: usize,
}

impl Traffic {
    fn parse(text: &str) -> Result<Self, String> {
        match text {
            "idle" => Ok(Self::Idle),
            "third" => Ok(Self::Third),
            "saturation" => Ok(Self::Saturation),
            rate => rate.parse().map(Self::PerSecond).map_err(|_| {
                "expected idle, third, saturation or a number of puts per second".to_owned()
            }),
        }
    }
}

impl Recovery {
    /// Runs the jobs beside each load, in clusters below `dir`.
    pub(crate) async fn run(
        &self,
        atoll: &Path,
        dir: &Path,
        value_bytes: usize,
    ) -> Result<(), Failure> {
        let has = |job| self.jobs.is_empty() || self.jobs.contains(&job);
        if (has(Job::FactorRaise) || has(Job::Drain)) && !has(Job::Join) {
            return Err("factor-raise and drain need the fourth node: add join to --jobs".into());
        }
        let jobs: Vec<Job> =
            Job::value_variants().iter().copied().filter(|job| has(*job)).collect();
        fs::create_dir(dir)?;
        let topology = dir.join("topology.toml");
        fs::write(&topology, one_datacenter(3))?;
        for (number, traffic) in self.loads.iter().enumerate() {
            let dir = dir.join(number.to_string());
            let mut cluster = DevCluster::start(atoll, &topology, &dir).await?;
            let admin = cluster.admin().await?;
            let run = Run { options: self, cluster: &cluster, admin, value_bytes };
            let outcome = run.jobs_beside(&jobs, *traffic).await;
            cluster.stop().await?;
            outcome?;
            fs::remove_dir_all(dir)?;
        }
        Ok(())
    }
}

impl Run<'_> {
    async fn jobs_beside(&self, jobs: &[Job], traffic: Traffic) -> Result<(), Failure> {
        self.fill(0..self.options.records).await?;
        let rest = Duration::from_secs(self.options.rest);
        // The nodes compact what they have just received.
        pause(rest).await;
        let load = self.load(traffic).await?;
        println!(
            "job            seconds    puts/s  rate ratio    p99 ms  p99 alone  p99 ratio  failed"
        );
        for &job in jobs {
            self.cluster.wait_until_up().await?;
            let alone = match &load {
                Some(load) => Some(load.run(rest).await?),
                None => None,
            };
            let damaged = self.prepare(job).await?;
            let timed = async {
                let start = Instant::now();
                self.perform(job, damaged.as_deref()).await?;
                Ok(start.elapsed())
            };
            match load.as_ref().zip(alone) {
                Some((load, alone)) => {
                    let (time, beside) = load.beside(timed).await?;
                    print_row(job, time, Some((&beside, &alone)));
                }
                None => print_row(job, timed.await?, None),
            }
            if job == Job::FactorRaise {
                self.cluster.command(&["keyspace", "alter", "default", "--rf", "eu=3"]).await?;
            }
        }
        Ok(())
    }

    async fn fill(&self, keys: std::ops::Range<u64>) -> Result<(), Failure> {
        let keyspace = self.cluster.client().await?.keyspace("default");
        fill(&keyspace, keys, self.value_bytes, FILL_IN_FLIGHT).await
    }

    /// Prints the heading of the load.
    async fn load(&self, traffic: Traffic) -> Result<Option<Load>, Failure> {
        let (keys, bytes) = (self.options.records.div_ceil(10), self.value_bytes);
        let puts = format!("--mix=put=100 --keys={keys} --value=json:{bytes} --dist=uniform");
        let puts = self.cluster.load().with(&puts);
        let closed = puts.with(&format!("--closed={WRITERS}"));
        let rate = match traffic {
            Traffic::Idle => {
                println!("\nidle");
                return Ok(None);
            }
            Traffic::Saturation => {
                println!("\n{WRITERS} writers");
                return Ok(Some(closed));
            }
            Traffic::Third => {
                (closed.run(Duration::from_secs(self.options.rest)).await?.rate / 3.0).ceil()
            }
            Traffic::PerSecond(rate) => rate as f64,
        };
        println!("\n{rate} puts per second");
        Ok(Some(puts.with(&format!("--rate={rate}"))))
    }

    /// Causes what `job` recovers from. Returns the file that it has damaged.
    async fn prepare(&self, job: Job) -> Result<Option<PathBuf>, Failure> {
        let data = self.cluster.folder(VICTIM).join("data");
        match job {
            Job::Refill => {
                self.cluster.control("kill", VICTIM).await?;
                fs::remove_dir_all(data)?;
            }
            Job::Hints => {
                self.cluster.control("stop", VICTIM).await?;
                self.fill(self.options.records..self.options.records * 3 / 2).await?;
            }
            Job::TableRepair => {
                self.cluster.control("stop", VICTIM).await?;
                return damage_largest_table(&data.join("storage")).map(Some);
            }
            Job::Join | Job::Replacement => {
                // The node is added while moves are paused, so that its start is not measured.
                self.topology(&["pause"]).await?;
                self.cluster.control("add", if job == Job::Join { "eu-4" } else { "eu-5" }).await?;
                if job == Job::Replacement {
                    // `atoll dev` has made the files of the new machine. The cluster forgets it before it gets data.
                    self.topology(&["remove", "eu-5"]).await?;
                    self.topology(&["resume"]).await?;
                    self.cluster.make_new("eu-5").await?;
                    self.cluster.control("kill", VICTIM).await?;
                    until(Instant::now(), || self.has_problem("node-down")).await?;
                }
            }
            Job::FactorRaise | Job::Drain => {}
        }
        Ok(None)
    }

    /// Starts `job`, and waits for its end.
    async fn perform(&self, job: Job, damaged: Option<&Path>) -> Result<(), Failure> {
        let since = Instant::now();
        let is_gone = async |code| Ok(!self.has_problem(code).await?);
        match job {
            Job::Refill => {
                self.cluster.control("start", VICTIM).await?;
                until(since, || self.has_problem("filling")).await?;
                until(since, || is_gone("filling")).await
            }
            Job::Hints => {
                self.cluster.control("start", VICTIM).await?;
                until(since, async || Ok(waiting(&self.admin).await? == 0)).await
            }
            Job::TableRepair => {
                self.cluster.control("start", VICTIM).await?;
                until(since, async || Ok(!damaged.is_some_and(Path::exists))).await?;
                until(since, || is_gone("files-damaged")).await
            }
            Job::Join => {
                self.topology(&["resume"]).await?;
                self.topology(&["show", "--wait"]).await
            }
            Job::FactorRaise => {
                let raise = ["keyspace", "alter", "default", "--rf", "eu=4"];
                self.cluster.command(&raise).await.map(drop)
            }
            Job::Drain => self.cluster.control("remove", "eu-4").await,
            Job::Replacement => {
                let nodes = self.cluster.nodes()?;
                let new = nodes.iter().find(|node| node.id == "eu-5").ok_or("there is no eu-5")?;
                let place = format!("{}/{}/{}", new.dc, new.rack, new.id);
                let replace = ["replace", VICTIM, &place, &new.address, "--lost"];
                tokio::try_join!(self.topology(&replace), self.cluster.control("start", "eu-5"))
                    .map(drop)
            }
        }
    }

    async fn has_problem(&self, code: &str) -> Result<bool, Failure> {
        let status = self.cluster.command(&["status"]).await?;
        let problems = status["problem_details"].as_array().ok_or("no list of problems")?;
        Ok(problems.iter().any(|problem| problem["code"] == code))
    }

    async fn topology(&self, words: &[&str]) -> Result<(), Failure> {
        self.cluster.command(&[&["topology"], words].concat()).await.map(drop)
    }
}

/// Overwrites a few bytes of a data block, and returns the path of the table.
fn damage_largest_table(storage: &Path) -> Result<PathBuf, Failure> {
    let mut tables = Vec::new();
    for entry in fs::read_dir(storage)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "sst") {
            tables.push((fs::metadata(&path)?.len(), path));
        }
    }
    let (bytes, path) = tables.into_iter().max().ok_or("there is no table: raise --records")?;
    File::options().write(true).open(&path)?.write_all_at(b"damaged", bytes / 3)?;
    Ok(path)
}

fn print_row(job: Job, time: Duration, writers: Option<(&Report, &Report)>) {
    let name = job.to_possible_value().expect("no job is hidden");
    print!("{:<14} {:>7.1}", name.get_name(), time.as_secs_f64());
    if let Some((beside, alone)) = writers {
        print!(
            " {:>9.0} {:>11.2} {:>9.1} {:>10.1} {:>10.2} {:>7}",
            beside.rate,
            beside.rate / alone.rate,
            beside.p99_micros / 1e3,
            alone.p99_micros / 1e3,
            beside.p99_micros / alone.p99_micros,
            beside.failed
        );
    }
    println!();
}
