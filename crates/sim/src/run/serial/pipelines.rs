//! Clients that send ordered pipelines to the real Redis gateway of a node, over a stream in memory. They end with its process.
//!
//! Each command increments a new key. Like go-redis, a client repeats a pipeline whose first reply is `TRYAGAIN`.

use std::sync::Arc;
use std::time::Duration;

use atoll_gateway_core::Frontend;
use atoll_gateway_core::connections::Connections;
use atoll_gateway_core::login::Caller;
use atoll_node::runtime::tasks::Tasks;
use atoll_node::server::config::{GatewayConfig, GatewayProtocol};
use atoll_node::server::node::GatewayHost;
use atoll_node::telemetry::protocols::Protocols;
use atoll_prng::Prng;
use atoll_protocol::topology::{self, KeyspaceSettings};
use atoll_protocol::wire::methods::AlterKeyspace;
use atoll_protocol::wire::{Call, ListenerStatus, Reply, Request};
use bytes::Bytes;
use futures_util::future::join;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, DuplexStream, duplex};

use super::client::{SerialClient, keyspace, number};
use super::consent::has_consented;
use super::redis::DATABASE;
use super::run_to_end;
use crate::plan::DataFeatures;
use crate::record::Recorder;
use crate::run::epochs::RETRY_DELAY;
use crate::world::World;

/// No reader finds a later increment of an ordered pipeline without an earlier one.
const ORDERED: &str = "I86/P3 a pipeline's writes become visible in order";
/// A refused command has no effect, none after a `TRYAGAIN` has run, and no key counts twice
/// although the client repeats as go-redis does.
const COUNTED_ONCE: &str = "I87/P11 a pipeline's replies are true, and it counts once";

/// The pipelines of each client.
const BEATS: u32 = 6;

/// The most commands of a pipeline. Between regions, three form a run.
const COMMANDS_MAX: usize = 5;

/// The time after a beat within which the observer reads: about that of a pipeline between regions.
const OBSERVED_WITHIN: Duration = Duration::from_millis(300);

/// All pipelines of a run.
#[derive(Default)]
pub(in crate::run) struct Pipelines(Mutex<Vec<Sent>>);

struct Sent {
    fates: Vec<Fate>,
    /// The commands from this index on are sent after the replies to the others, like a delayed TCP segment.
    late: usize,
    /// Whether a reader has found the last command before `late`, and afterwards not the first.
    was_seen_reversed: bool,
}

/// What a reply says about its command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Counted,
    Unknown,
    TryAgain,
    NotRun,
    /// An error that halts no pipeline.
    Invalid,
}

impl Pipelines {
    /// Orders the database's pipelines, and starts the clients for `span`.
    pub(super) fn start(world: &mut World, span: Duration) -> Arc<Self> {
        let DataFeatures { pipeline_clients, redis_clients, .. } = world.plan().workload.data;
        let all = Arc::new(Self::default());
        if pipeline_clients == 0 || redis_clients == 0 {
            return all;
        }
        run_to_end(world, "pipelines are not ordered", order_pipelines);
        let (mut hosts, mut prng) =
            (world.gateway_hosts(), Prng::stream(world.plan().seed, "pipelines"));
        let first = prng.index(hosts.len().max(1));
        hosts.rotate_left(first);
        for (owner, host) in hosts.into_iter().take(pipeline_clients as usize) {
            let (all, recorder) = (all.clone(), world.recorder.clone());
            let connection = async move {
                let (near, far) = duplex(64 << 10);
                join(serve(&host, far), all.drive(&host, near, span, &recorder)).await;
            };
            world.exec.spawn(owner, "pipelines", Box::pin(connection));
        }
        let observer = all.clone();
        SerialClient::spawn(world, |client| async move { observer.observe(client, span).await });
        all
    }

    /// Reads every key, and judges the replies.
    pub(super) fn check(self: &Arc<Self>, world: &mut World) {
        if self.0.lock().is_empty() || has_consented(world) {
            return;
        }
        let all = self.clone();
        run_to_end(world, "a key of a pipeline cannot be read", |mut client| async move {
            let lengths: Vec<_> = all.0.lock().iter().map(|sent| sent.fates.len()).collect();
            for (id, length) in lengths.into_iter().enumerate() {
                // A command with an unknown outcome may still take effect, so the later keys are read first.
                let mut counts = Vec::new();
                while counts.len() < length {
                    match count(&mut client, id, length - 1 - counts.len()).await {
                        Some(found) => counts.insert(0, found),
                        None => client.admin.env.sleep(RETRY_DELAY).await,
                    }
                }
                all.with(id, |sent| sent.judge(id, &counts, &client.recorder));
            }
        });
    }

    async fn drive(
        &self,
        host: &GatewayHost,
        stream: DuplexStream,
        span: Duration,
        recorder: &Recorder,
    ) {
        let (env, mut stream) = (host.env(), BufReader::new(stream));
        let (began, mut prng) = (env.mono(), Prng::stream(env.random_u64(), "pipelines"));
        for beat in 0..BEATS {
            env.sleep_until(began.after(span * beat / BEATS)).await;
            if !is_ordered(host) || env.mono() > began.after(span) {
                continue;
            }
            let length = 1 + prng.index(COMMANDS_MAX);
            let late = if prng.per_mille(300) { length.min(2) } else { length };
            let id = {
                let mut all = self.0.lock();
                all.push(Sent {
                    fates: vec![Fate::Unknown; length],
                    late,
                    was_seen_reversed: false,
                });
                all.len() - 1
            };
            for _ in 0..2 {
                self.with(id, |sent| sent.fates.fill(Fate::Unknown));
                let mut fates = Vec::new();
                for part in [0..late, late..length] {
                    let Some(more) = exchange(&mut stream, id, part).await else { return };
                    fates.extend(more);
                }
                fates.iter().for_each(|fate| recorder.reach(fate.situation()));
                judge_invitation(id, &fates, recorder);
                let is_repeated = fates.first() == Some(&Fate::TryAgain);
                self.with(id, |sent| sent.fates = fates);
                if !is_repeated {
                    break;
                }
            }
        }
    }

    /// Reads the latest pipeline backwards while it may be running.
    async fn observe(&self, mut client: SerialClient, span: Duration) {
        let (env, began) = (client.admin.env.clone(), client.admin.env.mono());
        for beat in 0..BEATS {
            env.sleep_until(began.after(span * beat / BEATS + env.jitter(OBSERVED_WITHIN))).await;
            let latest = self.0.lock().iter().map(|sent| sent.late).enumerate().next_back();
            if let Some((id, late @ 2..)) = latest
                && env.mono() < began.after(span)
                && count(&mut client, id, late - 1).await > Some(0)
                && count(&mut client, id, 0).await == Some(0)
            {
                self.with(id, |sent| sent.was_seen_reversed = true);
            }
        }
    }

    fn with(&self, id: usize, work: impl FnOnce(&mut Sent)) {
        work(self.0.lock().get_mut(id).expect("it was sent"));
    }
}

impl Sent {
    fn judge(&self, id: usize, counts: &[i64], recorder: &Recorder) {
        let detail =
            || format!("pipeline {id} was answered {:?}, and has counted {counts:?}", self.fates);
        let commands: Vec<_> = self.fates.iter().copied().zip(counts.iter().copied()).collect();
        let is_true = |(fate, count): &(Fate, i64)| match fate {
            Fate::Counted => *count == 1,
            Fate::Unknown => matches!(count, 0 | 1),
            Fate::TryAgain | Fate::NotRun | Fate::Invalid => *count == 0,
        };
        if !commands.iter().all(is_true) {
            recorder.find(COUNTED_ONCE, detail());
        }
        let has_gap = |part: &[(Fate, i64)]| {
            let valid = part.iter().filter(|(fate, _)| *fate != Fate::Invalid);
            valid.skip_while(|(_, count)| *count > 0).any(|(_, count)| *count > 0)
        };
        let (early, late) = commands.split_at(self.late);
        let is_reversed = self.was_seen_reversed && self.fates.first() != Some(&Fate::Invalid);
        if has_gap(early) || has_gap(late) || is_reversed {
            recorder.find(ORDERED, detail());
        }
    }
}

impl Fate {
    fn of(reply: &str) -> Self {
        match reply.split(' ').next() {
            _ if reply.starts_with(':') => Self::Counted,
            Some("-UNKNOWN") => Self::Unknown,
            Some("-TRYAGAIN") => Self::TryAgain,
            Some("-NOTRUN") => Self::NotRun,
            _ => Self::Invalid,
        }
    }

    fn situation(self) -> &'static str {
        match self {
            Self::Counted => "pipelined command counted",
            Self::Unknown => "pipelined command with an unknown outcome",
            Self::TryAgain | Self::NotRun | Self::Invalid => "pipelined command refused",
        }
    }
}

/// No command after a `TRYAGAIN` may have run.
fn judge_invitation(id: usize, fates: &[Fate], recorder: &Recorder) {
    let mut rest = fates.iter().skip_while(|fate| **fate != Fate::TryAgain);
    if rest.any(|fate| matches!(fate, Fate::Counted | Fate::Unknown)) {
        recorder.find(COUNTED_ONCE, format!("pipeline {id} was answered {fates:?}"));
    }
}

async fn order_pipelines(mut client: SerialClient) {
    let mut settings = KeyspaceSettings::default();
    settings.pipelines = Some(topology::Pipelines::Ordered);
    let request = Request::Call(Call::new(&AlterKeyspace::new(keyspace(), settings)));
    while !matches!(client.admin.ask(0, &request, Bytes::new()).await, Some((Reply::Call(_), _))) {
        client.admin.env.sleep(RETRY_DELAY).await;
    }
}

/// Whether the node has learned of the database and its mode.
fn is_ordered(host: &GatewayHost) -> bool {
    let (topology, _) = host.topology();
    let settings = topology
        .database(DATABASE)
        .and_then(|database| topology.extended_settings(database.keyspace));
    settings.is_some_and(|settings| settings.pipelines == Some(topology::Pipelines::Ordered))
}

async fn serve(host: &GatewayHost, mut stream: DuplexStream) {
    let (env, mut config) = (host.env(), GatewayConfig::default());
    config.redis_client = "pipelines".parse().ok();
    let listener = ListenerStatus { name: String::new(), address: String::new() };
    let meter = Protocols::default().register("redis", listener);
    let connections = Connections::new(env.clone(), meter.clone(), 1, config.idle_timeout);
    let tasks = Tasks::new(env.clone());
    let frontend = Frontend::new(GatewayProtocol::Redis, config.into(), host.clone(), meter, tasks);
    let caller = Caller::new(([127, 0, 0, 1], 0).into(), Vec::new());
    frontend.serve(&mut stream, caller, &Arc::new(connections.admit())).await;
}

/// Sends the commands of `part`, and reads their replies; `None` if the connection has closed.
async fn exchange(
    stream: &mut BufReader<DuplexStream>,
    id: usize,
    part: std::ops::Range<usize>,
) -> Option<Vec<Fate>> {
    let commands: Vec<_> = part.map(|index| format!("INCR {}\r\n", name(id, index))).collect();
    stream.write_all(commands.concat().as_bytes()).await.ok()?;
    let mut fates = Vec::new();
    for _ in commands {
        let mut reply = String::new();
        stream.read_line(&mut reply).await.ok().filter(|bytes| *bytes > 0)?;
        fates.push(Fate::of(&reply));
    }
    Some(fates)
}

async fn count(client: &mut SerialClient, id: usize, index: usize) -> Option<i64> {
    Some(client.read(&name(id, index), None).await?.map_or(0, |(_, text)| number(&text)))
}

fn name(id: usize, index: usize) -> String {
    format!("pipeline-{id}-{index}")
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::run::tests::{assert_clean, assert_reported, plan, started};

    fn judged(fates: [Fate; 2], counts: [i64; 2]) -> World {
        let world = started(&plan(1, 1));
        Sent { fates: fates.into(), late: 2, was_seen_reversed: false }.judge(
            0,
            &counts,
            &world.recorder,
        );
        judge_invitation(0, &fates, &world.recorder);
        world
    }

    #[test]
    fn a_write_that_overtakes_another_is_reported() {
        assert_clean(&judged([Fate::Unknown; 2], [1, 0]));
        let world = judged([Fate::Unknown; 2], [0, 1]);
        assert_reported("I86/P3 a pipeline's writes become visible in order", &world);
    }

    #[test]
    fn a_second_count_and_a_false_reply_are_reported() {
        for (fates, counts) in [
            ([Fate::Counted; 2], [2, 1]),
            ([Fate::Counted, Fate::NotRun], [1, 1]),
            ([Fate::TryAgain, Fate::Unknown], [0, 0]),
        ] {
            let world = judged(fates, counts);
            assert_reported("I87/P11 a pipeline's replies are true, and it counts once", &world);
        }
    }
}
