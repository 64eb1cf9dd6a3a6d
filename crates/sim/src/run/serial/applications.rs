//! Applications: open-loop clients of plain, serial and Redis keys, through the SDK or through one healthy node like a gateway.
//! Each result is judged by `check::applications`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::codec;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::Operation;
use atoll_protocol::serial::{Action, Addition, Change, Outcome, Precondition};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Right;
use atoll_protocol::wire::{
    ClusterView, GetRequest, PutBody, PutRequest, QuorumKind, RedisRequest, Reply, Request,
    SerialRequest,
};
use bytes::Bytes;
use parking_lot::Mutex;

use super::client::{SerialClient, keyspace};
use super::redis::{DATABASE, Failed, command};
use crate::check::applications::{
    AVAILABLE, COUNTED_ONCE, LIVES, UNEXPIRED, changes_time, is_healthy, is_time_settled, may_fail,
};
use crate::clients::LOAD_KEYSPACE;
use crate::clients::sdk::Sdk;
use crate::exec::Exec;
use crate::plan::Fault;
use crate::record::Recorder;
use crate::world::World;

/// The TTL of long-lived values: longer than any run, and shorter than a clock step.
const TTL: Duration = Duration::from_secs(3_600);

/// The TTL of short-lived values: shorter than a clock correction, and longer than a freeze that no peer notices.
const SHORT_TTL: Duration = Duration::from_secs(4);

/// A missing value with `SHORT_TTL` is a violation only if it was read within this time.
const READ_BACK_MAX: Duration = Duration::from_millis(500);

/// The number of counters per application.
const COUNTERS: u64 = 8;

/// The longest pause between two requests of each application, in milliseconds. The slow ones have idle connections.
const PAUSES_MS: [u64; 6] = [100, 200, 500, 2_000, 3_000, 3_000];

struct Application {
    number: usize,
    sdk: Sdk,
    exec: Exec,
    recorder: Recorder,
    started: MonoTime,
    faults: Vec<Fault>,
    /// The keys that were written with [`TTL`].
    live: Mutex<Vec<(Name, Bytes)>>,
    /// For each counter: the increments that may have been applied.
    increments: Mutex<BTreeMap<String, i64>>,
}

/// Runs the applications for the length of the safety phase.
pub(super) fn start(world: &World, cluster: &ClusterView) {
    let started = world.exec.now();
    let end = started.after(Duration::from_millis(world.plan().safety_ms));
    for (number, pause_ms) in PAUSES_MS.into_iter().enumerate() {
        SerialClient::spawn(world, |client| {
            let members = world.members();
            let sdk = client.new_sdk(cluster.clone(), &members);
            let SerialClient { mut admin, recorder, exec, dc, .. } = client;
            let faults = world.plan().faults.clone();
            let this = Arc::new(Application {
                number,
                sdk,
                exec,
                recorder,
                started,
                faults,
                live: Mutex::default(),
                increments: Mutex::default(),
            });
            async move {
                while this.exec.now() < end {
                    let healthy = (0..).zip(&members).filter(|(node, (_, node_dc))| {
                        *node_dc == dc && is_healthy(&this.faults, *node, this.now())
                    });
                    let healthy: Vec<_> = healthy.map(|(_, (node, _))| *node).collect();
                    let gateway =
                        admin.prng.pick(&healthy).copied().filter(|_| admin.prng.per_mille(400));
                    admin.env.spawn(
                        "application",
                        Box::pin(this.clone().act(admin.env.random_u64(), gateway)),
                    );
                    admin.env.sleep(Duration::from_millis(admin.prng.between(1, pause_ms))).await;
                }
            }
        });
    }
}

impl Application {
    async fn act(self: Arc<Self>, random: u64, gateway: Option<NodeIndex>) {
        let pick = random >> 8;
        let key = Bytes::from(format!("app-{pick:x}"));
        let counter = format!("app-{}-{}", self.number, pick % COUNTERS);
        match random % 6 {
            0 => {
                if self.send(&put(key.clone(), TTL), "1".into(), gateway).await.is_ok() {
                    self.live.lock().push((plain_keyspace(), key));
                }
            }
            1 => {
                if self.send(&lock(key.clone()), "1".into(), gateway).await.is_ok() {
                    self.live.lock().push((keyspace(), key));
                }
            }
            2 => {
                let request =
                    serial(counter.clone().into(), Change::always(Action::Add(Addition::of(1))));
                self.increment(counter, &request, Bytes::new(), gateway).await;
            }
            3 => {
                let operations =
                    vec![Operation::Transaction(None, vec![command(&format!("incr {counter}"))])];
                let payload = codec::encode_payload(&operations).expect("it is short");
                let request = RedisRequest {
                    keyspace: keyspace(),
                    database: DATABASE,
                    key: counter.clone().into(),
                    right: Right::Write,
                    level: None,
                };
                self.increment(counter, &Request::Redis(request), payload, gateway).await;
            }
            4 if changes_time(&self.faults) => self.read_back(key, gateway).await,
            _ => self.check_live(pick, gateway).await,
        }
    }

    async fn increment(
        &self,
        counter: String,
        request: &Request,
        payload: Bytes,
        gateway: Option<NodeIndex>,
    ) {
        *self.increments.lock().entry(counter.clone()).or_default() += 1;
        let result = self.send(request, payload, gateway).await;
        let mut increments = self.increments.lock();
        let possible = increments.entry(counter).or_default();
        match result {
            Err(Failed::NotApplied) => *possible -= 1,
            Ok(Reply::Serial(reply)) if matches!(reply.outcome, Outcome::Sum(_, sum) if sum > *possible) =>
            {
                self.recorder
                    .find(COUNTED_ONCE, format!("{:?} after {possible} increments", reply.outcome));
            }
            _ => {}
        }
    }

    /// Writes a value with a short TTL, and reads it at once through the SDK.
    async fn read_back(&self, key: Bytes, gateway: Option<NodeIndex>) {
        let start = self.now();
        if self.send(&put(key.clone(), SHORT_TTL), "1".into(), gateway).await.is_err() {
            return;
        }
        let reply = self.send(&get(plain_keyspace(), key), Bytes::new(), None).await;
        let during = start..self.now();
        if during.end < start + READ_BACK_MAX
            && is_time_settled(&self.faults, &during)
            && matches!(reply, Ok(Reply::Get { cells, .. }) if cells.is_empty())
        {
            self.recorder.find(LIVES, format!("{during:?}, gateway {gateway:?}: it has expired"));
        }
    }

    /// Checks that a recently written value has not expired, by reading it or by trying to take its lock again.
    async fn check_live(&self, pick: u64, gateway: Option<NodeIndex>) {
        let age = usize::try_from(pick % 8).unwrap_or(0);
        let Some((name, key)) = self.live.lock().iter().rev().nth(age).cloned() else { return };
        let request = if name == keyspace() && pick & 8 == 0 { lock(key) } else { get(name, key) };
        let is_gone = match self.send(&request, Bytes::new(), gateway).await {
            Ok(Reply::Get { cells, .. }) => cells.is_empty(),
            Ok(Reply::Serial(reply)) => matches!(reply.outcome, Outcome::Applied(_)),
            _ => false,
        };
        if is_gone {
            self.recorder
                .find(UNEXPIRED, format!("at {:?}, {request:?} finds no value", self.now()));
        }
    }

    async fn send(
        &self,
        request: &Request,
        payload: Bytes,
        gateway: Option<NodeIndex>,
    ) -> Result<Reply, Failed> {
        let start = self.now();
        let failure = match self.sdk.run(request, payload, gateway).await {
            None => None,
            Some((Reply::Failed(failure), _)) => Some(failure),
            Some((reply, _)) => {
                self.recorder.reach("application request succeeded");
                return Ok(reply);
            }
        };
        let during = start..self.now();
        if !may_fail(&self.faults, &during) {
            self.recorder.find(
                AVAILABLE,
                format!("{during:?}, gateway {gateway:?}: {failure:?} for {request:?}"),
            );
        }
        Err(if failure.is_some_and(|failure| !failure.may_have_applied()) {
            Failed::NotApplied
        } else {
            Failed::Unknown
        })
    }

    fn now(&self) -> Duration {
        self.exec.now().since(self.started)
    }
}

fn plain_keyspace() -> Name {
    Name::new(LOAD_KEYSPACE).expect("a legal name")
}

fn put(key: Bytes, ttl: Duration) -> Request {
    Request::Put(PutRequest {
        keyspace: plain_keyspace(),
        key,
        level: Level::LocalQuorum,
        context: None,
        body: PutBody::Value,
        ttl: Some(ttl),
        quorum: QuorumKind::Strict,
        at_least: None,
    })
}

fn get(keyspace: Name, key: Bytes) -> Request {
    Request::Get(GetRequest { keyspace, key, level: Level::LocalQuorum, at_least: None })
}

fn lock(key: Bytes) -> Request {
    serial(key, Change { condition: Precondition::Absent, action: Action::Put(Some(TTL)) })
}

fn serial(key: Bytes, change: Change) -> Request {
    Request::Serial(SerialRequest {
        keyspace: keyspace(),
        key,
        level: Level::LocalQuorum,
        change,
        trace: None,
    })
}
