//! `atoll demo --scale`: traffic grows tenfold and falls again, and servers come and go with it.
//!
//! Small machines are played by nodes that carry out [`REQUESTS_MAX`] requests a second, and hours by minutes: the rules of scaling run
//! [`HASTE`] times as fast. Everything else is real: nodes are processes, and take their share of the data over.
//!
//! 1. Requests come at a rate, whether earlier ones are answered or not. A line every two seconds shows rate, latency and servers.
//! 2. Once the traffic has fallen, the servers that came for it hand their data over and end.
//! 3. Everything that was ever acknowledged is read.
//!
//! Invariant: a request that fails after the client's own retries fails the demo.

use std::fs;
use std::path::Path;
use std::time::Duration;

use atoll_client::admin::{ScaleEdit, ScaleRules, Topology, TopologyEdit};
use atoll_client::{Client, Keyspace, Level};
use atoll_node::cluster::net::FaultPolicy;
use atoll_node::runtime::env::Env;
use atoll_node::server::node::Wan;
use atoll_protocol::ids::Name;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hdrhistogram::Histogram;

use super::cluster::{DemoCluster, options as tour_options};
use super::ledger::{Entry, Ledger, discrepancy};
use super::reporter::Reporter;
use super::{DemoError, latency};
use crate::dev::{DevCluster, DevOptions};

/// Three nodes in three racks.
const TOPOLOGY: &str = include_str!("../../topology/single-dc.toml");

/// Requests a second that one node carries out.
const REQUESTS_MAX: u32 = 200;

/// How many times as fast the rules run: two hours are a minute.
const HASTE: u32 = 120;

/// 99 of 100 requests are to take less: much, because all servers share one machine.
const OBJECTIVE: Duration = Duration::from_millis(50);

/// Servers in a rack at most: three times four are a third busy at the peak.
const PER_RACK_MAX: u16 = 4;

/// Requests a second while it is calm, and at the peak.
const RATES: (f64, f64) = (60.0, 600.0);

/// How long the traffic is calm at first, grows, stays, and falls.
const COURSE: [Duration; 4] = [
    Duration::from_secs(6),
    Duration::from_secs(40),
    Duration::from_secs(20),
    Duration::from_secs(10),
];

/// Longest wait for the last server to end after that.
const END_MAX: Duration = Duration::from_mins(4);

/// Between two looks at the clock.
const TICK: Duration = Duration::from_millis(20);

/// Between two lines.
const LINE_EVERY: Duration = Duration::from_secs(2);

/// One request of so many is a put.
const PUT_EVERY: u64 = 5;

/// Reads at the same time at the end.
const READERS: usize = 16;

/// The cluster of this demo, in `dir`.
///
/// # Errors
/// [`DemoError::Folder`].
pub(super) fn options(dir: &Path) -> Result<DevOptions, DemoError> {
    let topology = dir.join("three-nodes.toml");
    fs::write(&topology, TOPOLOGY).map_err(DemoError::Folder)?;
    Ok(DevOptions {
        topology: Some(topology),
        wan: Wan::Real,
        requests_max: Some(REQUESTS_MAX),
        faults: FaultPolicy::Refused,
        ..tour_options(&dir.join("cluster"))
    })
}

/// Lets traffic grow and fall.
pub(super) async fn swing(
    reporter: &mut Reporter<'_>,
    env: &Env,
    cluster: &DevCluster,
    ledger: &mut Ledger,
) -> Result<(), DemoError> {
    let site = DemoCluster::open(reporter, env, cluster).await?;
    let admin = cluster.administrator(site.home())?.connect().await;
    let admin = admin.map_err(|error| reporter.failure(error.to_string()))?;
    let rules = ScaleRules {
        objective: OBJECTIVE,
        per_rack_max: PER_RACK_MAX,
        haste: HASTE,
        ..ScaleRules::default()
    };
    let edit = TopologyEdit::Scale { dc: site.home().clone(), edit: ScaleEdit::Rules(rules) };
    let agreed = admin.change_topology(vec![edit]).await;
    let fewest =
        agreed.map_err(|error| reporter.failure(error.to_string()))?.node_indices().count();
    reporter.done(format!("{fewest} nodes; each carries out {REQUESTS_MAX} requests a second"))?;
    let (calm, peak) = RATES;
    reporter.begin(&format!(
        "Let traffic grow from {calm:.0} to {peak:.0} requests a second, and fall"
    ))?;
    reporter.say("time    requests                  p99  servers")?;
    let mut crowd = Crowd::new(site.keyspace(site.home()), site.home().clone());
    let most = crowd.come(reporter, env, (&admin, fewest)).await?;
    let Crowd { acked, answered, slow_seconds, seconds, .. } = crowd;
    reporter.done(format!(
        "{answered} of {answered} requests answered; {most} servers at most, {fewest} again. 99% took less than {OBJECTIVE:?} in {} \
         of {seconds} seconds",
        seconds - slow_seconds
    ))?;
    reporter.begin("Find every write")?;
    ledger.extend(acked);
    let read = site.traffic(site.home(), Level::Quorum, READERS).read(&ledger.entries()).await;
    read.map_err(|what| reporter.failure(what))?;
    let count = ledger.count();
    reporter.done(format!("{count} of {count} found"))?;
    admin.close().await;
    Ok(())
}

/// Requests a second after so long.
fn rate_after(elapsed: Duration) -> f64 {
    let (calm, peak) = RATES;
    let [before, growth, stay, fall] = COURSE.map(|span| span.as_secs_f64());
    let at = elapsed.as_secs_f64() - before;
    let part = match at {
        at if at < growth => (at / growth).max(0.0),
        at if at < growth + stay => 1.0,
        at => (1.0 - (at - growth - stay) / fall).max(0.0),
    };
    calm + (peak - calm) * part
}

/// Everybody who sends requests.
struct Crowd {
    keyspace: Keyspace,
    dc: Name,
    /// Writes that were acknowledged.
    acked: Vec<Entry>,
    sent: u64,
    answered: u64,
    /// What was answered since the last line.
    lately: Histogram<u64>,
    seconds: u64,
    /// Those in which more than one of a hundred was slower than the objective.
    slow_seconds: u64,
    second: Histogram<u64>,
}

/// A request that was answered: how long it took, and what it wrote.
type Answered = Result<(Duration, Option<Entry>), String>;

impl Crowd {
    fn new(keyspace: Keyspace, dc: Name) -> Self {
        let empty = || latency::empty().expect("these bounds make sense");
        Self {
            keyspace,
            dc,
            acked: Vec::new(),
            sent: 0,
            answered: 0,
            lately: empty(),
            seconds: 0,
            slow_seconds: 0,
            second: empty(),
        }
    }

    /// Sends requests until the traffic has fallen and there are as few servers as at first; how many there were at most.
    async fn come(
        &mut self,
        reporter: &mut Reporter<'_>,
        env: &Env,
        (admin, fewest): (&Client, usize),
    ) -> Result<usize, DemoError> {
        let began = env.mono();
        let over: Duration = COURSE.iter().sum();
        let (mut owed, mut looked) = (0.0, began);
        let (mut second, mut line, mut most) = (began, began, fewest);
        let (mut under_way, mut polls) = (FuturesUnordered::new(), FuturesUnordered::new());
        let mut tick = env.sleep(TICK);
        loop {
            // Requests continue during a poll of the topology. Otherwise they would follow it in one burst.
            let topology: Option<Result<Topology, atoll_client::Error>> = tokio::select! {
                biased;
                Some(topology) = polls.next(), if !polls.is_empty() => Some(topology),
                () = &mut tick => None,
                Some(answer) = under_way.next(), if !under_way.is_empty() => {
                    self.note(answer).map_err(|what| reporter.failure(what))?;
                    continue;
                }
            };
            tick = env.sleep(TICK);
            let (now, elapsed) = (env.mono(), env.mono().since(began));
            owed += rate_after(elapsed) * now.since(looked).as_secs_f64();
            looked = now;
            while owed >= 1.0 {
                owed -= 1.0;
                under_way.push(self.send(env));
            }
            if now.since(second) >= Duration::from_secs(1) {
                second = now;
                self.end_second();
            }
            if now.since(line) >= LINE_EVERY && polls.is_empty() {
                line = now;
                polls.push(admin.topology());
            }
            let Some(topology) = topology else { continue };
            let topology = topology.map_err(|error| reporter.failure(error.to_string()))?;
            let servers = topology.node_indices().count();
            most = most.max(servers);
            reporter.say(&self.line(elapsed, servers))?;
            if elapsed > over && servers <= fewest && self.has_ended(&topology) {
                break;
            }
            if elapsed > over + END_MAX {
                return Err(
                    reporter.failure(format!("there are {servers} servers after {END_MAX:?}"))
                );
            }
        }
        while let Some(answer) = under_way.next().await {
            self.note(answer).map_err(|what| reporter.failure(what))?;
        }
        Ok(most)
    }

    /// Whether no server is left that came by itself.
    fn has_ended(&self, topology: &Topology) -> bool {
        topology.scaling().of(&self.dc).is_none_or(|agreed| agreed.servers.is_empty())
    }

    /// The next request: a put of something new, or a get of what was written before.
    fn send(&mut self, env: &Env) -> impl Future<Output = Answered> + use<> {
        self.sent += 1;
        let (keyspace, env, number) = (self.keyspace.clone(), env.clone(), self.sent);
        let index = usize::try_from(number).unwrap_or(0) * 7_919 % self.acked.len().max(1);
        let known = self.acked.get(index).filter(|_| !number.is_multiple_of(PUT_EVERY)).cloned();
        async move {
            let began = env.mono();
            let failed = |what: &str, key: &str| format!("{what} {key}: ");
            let written = match known {
                Some(Entry { key, value }) => {
                    let found = keyspace.get(&key).level(Level::Quorum).await;
                    let found = found.map_err(|error| failed("get", &key) + &error.to_string())?;
                    if let Some(wrong) = discrepancy(&found, &value) {
                        return Err(failed("get", &key) + &wrong);
                    }
                    None
                }
                None => {
                    let (key, value) =
                        (format!("crowd/{number}"), Bytes::from(format!("request {number}")));
                    let put = keyspace.put(&key, value.clone()).level(Level::Quorum).await;
                    put.map_err(|error| failed("put", &key) + &error.to_string())?;
                    Some(Entry { key, value })
                }
            };
            Ok((env.mono().since(began), written))
        }
    }

    fn note(&mut self, answer: Answered) -> Result<(), String> {
        let (took, written) = answer?;
        self.lately.saturating_record(latency::micros(took));
        self.second.saturating_record(latency::micros(took));
        self.acked.extend(written);
        self.answered += 1;
        Ok(())
    }

    fn end_second(&mut self) {
        let p99 = latency::quantile(&self.second, 0.99);
        self.seconds += 1;
        self.slow_seconds += u64::from(p99 > OBJECTIVE);
        self.second.reset();
    }

    fn line(&mut self, elapsed: Duration, servers: usize) -> String {
        let rate = self.lately.len() / LINE_EVERY.as_secs();
        let p99 = latency::quantile(&self.lately, 0.99).as_millis();
        self.lately.reset();
        let bar = "▇".repeat(usize::try_from(rate / 40).unwrap_or(0));
        format!(
            "{:>3} s  {rate:>4}/s {bar:<15} {p99:>4} ms  {servers:>2} {}",
            elapsed.as_secs(),
            "●".repeat(servers)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_grows_tenfold_and_falls_again() {
        let rate = |second| rate_after(Duration::from_secs(second)).round();
        assert_eq!([0, 6, 26, 46, 60, 66].map(rate), [60.0, 60.0, 330.0, 600.0, 600.0, 600.0]);
        assert_eq!([71, 76, 300].map(rate), [330.0, 60.0, 60.0]);
    }
}
