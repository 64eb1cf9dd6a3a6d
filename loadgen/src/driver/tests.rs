//! Scripted servers for the real drivers. They hold no data, and control the clock of a test.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use atoll_client::Client;
use atoll_client::connection::{Connection, Frame, Identity, SendError};
use atoll_protocol::codec::encode_payload;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::{DEFAULT_KEYSPACE_ID, DirectoryId};
use atoll_protocol::index::Query;
use atoll_protocol::keyspace::KeyspaceMap;
use atoll_protocol::serial::{Outcome, Version};
use atoll_protocol::topology::{Addresses, TopologyFile};
use atoll_protocol::transaction::{Results, RunTransaction, TransactionReply};
use atoll_protocol::version::Context;
use atoll_protocol::wire::{
    self, Acknowledged, ClusterView, Envelope, Invalid, Method, Reply, Request, SerialReply,
};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, mpsc};

use super::Driver;
use super::native::Native;
use crate::plan::Plan;
use crate::workload::mix::{Mix, Op};

const TOPOLOGY: &str = r#"
cluster = "reef"
partitions = 16
dc = [{ name = "eu" }]
node = [{ id = "eu-1", dc = "eu", rack = "a", address = "127.0.0.1:1" }]
"#;

/// Times in nanoseconds.
#[derive(Debug, Default)]
pub(crate) struct Script {
    pub(crate) now: AtomicU64,
    /// The server answers no request before this time.
    pub(crate) stalled_until: AtomicU64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Server {
    Native,
    Redis,
    Http,
}

#[derive(Debug)]
struct Node {
    identity: Identity,
    script: &'static Script,
    sender: mpsc::Sender<Frame>,
    requests: Mutex<mpsc::Receiver<Frame>>,
}

impl Script {
    fn stall(&self) {
        self.now.fetch_max(self.stalled_until.load(Ordering::SeqCst), Ordering::SeqCst);
    }
}

impl Server {
    /// Starts the server on the current runtime, and connects a driver.
    pub(crate) async fn connect(self, plan: &Plan, script: &'static Script) -> Arc<dyn Driver> {
        let mut plan = plan.clone();
        // The scripted keyspace takes every operation, whatever its kind.
        plan.workload.mix = Mix::only(Op::Get);
        if self == Self::Native {
            let [cluster, dc, rack, node] =
                ["reef", "eu", "a", "eu-1"].map(|name| name.parse().unwrap());
            let identity = Identity { cluster, role: Role::Node { dc, rack, node } };
            let (sender, requests) = mpsc::channel(1_000);
            let node = Node { identity, script, sender, requests: Mutex::new(requests) };
            let client =
                Client::builder().deadline(plan.target.deadline()).connect_over(node).await;
            return Arc::new(Native::new(client.unwrap(), &plan).await.unwrap());
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("{self:?}://{}", listener.local_addr().unwrap());
        plan.target.endpoints = vec![url.try_into().unwrap()];
        Handle::current().spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).unwrap();
                match self {
                    Self::Redis => Handle::current().spawn(serve_redis(stream, script)),
                    _ => Handle::current().spawn(serve_http(stream, script)),
                };
            }
        });
        // Fewer connections than stalled requests, so that some wait for one.
        super::connect(&plan, 0, 8).await.unwrap()
    }
}

impl Connection for Node {
    fn node(&self) -> &Identity {
        &self.identity
    }

    fn send(&self, frame: Frame) -> Result<(), SendError> {
        self.sender.try_send(frame).unwrap();
        Ok(())
    }

    async fn receive(&self, frames: &mut Vec<Frame>, _: usize) -> Result<(), String> {
        let frame = self.requests.lock().await.recv().await.ok_or("closed")?;
        self.script.stall();
        let context = Context::new(0).encode();
        let acknowledged =
            Acknowledged { context: context.clone(), siblings: 1, acked: 1, held: 0 };
        let mut payload = Bytes::new();
        let topology =
            || TopologyFile::parse(TOPOLOGY).unwrap().check(Addresses::Optional).unwrap();
        let reply = match wire::from_frame(&frame).unwrap() {
            Request::Cluster => {
                let topology = topology();
                let (keyspaces, answered_by) =
                    (KeyspaceMap::new(&topology), self.identity.role.name().clone());
                Reply::Cluster(ClusterView { topology, keyspaces, answered_by })
            }
            Request::Features => {
                payload = wire::ClusterClaim::new(&topology(), DirectoryId(1), |_| true)
                    .encode()
                    .unwrap();
                Reply::Features(wire::Features::OWN)
            }
            Request::Get(_) => Reply::Get { context, cells: Vec::new(), answered: 1 },
            Request::Put(_) => Reply::Put(acknowledged),
            Request::Scan(_) => Reply::Page { items: Vec::new(), cursor: None, examined: 0 },
            Request::Call(call) if call.method == Query::NAME => {
                Reply::Page { items: Vec::new(), cursor: None, examined: 0 }
            }
            Request::Serial(request) if request.change.action.is_patch() => {
                Reply::Serial(SerialReply { outcome: Outcome::Applied(Version(1)), acknowledged })
            }
            Request::Serial(_) => {
                Reply::Serial(SerialReply { outcome: Outcome::Sum(Version(1), 1), acknowledged })
            }
            Request::Call(call) if call.method == RunTransaction::NAME => {
                let sums = vec![Outcome::Sum(Version(1), 1); 2];
                payload = encode_payload(&Results::Committed(sums)).unwrap();
                Reply::Call(wire::to_json(&TransactionReply::new(DEFAULT_KEYSPACE_ID)))
            }
            _ => Reply::Failed(Invalid::Message { detail: "unknown variant".to_owned() }.into()),
        };
        let envelope =
            Envelope { request: frame.request, epoch: atoll_protocol::ids::Epoch(1), budget: None };
        frames.push(wire::to_frame(&reply, payload, envelope).unwrap());
        Ok(())
    }

    fn is_closed(&self) -> bool {
        false
    }

    fn close(&self) {}
}

async fn serve_redis(stream: TcpStream, script: &Script) -> Option<()> {
    async fn length(stream: &mut BufReader<TcpStream>) -> Option<usize> {
        let mut line = String::new();
        stream.read_line(&mut line).await.ok()?;
        line.get(1..)?.trim().parse().ok()
    }
    let (mut stream, mut is_transfer) = (BufReader::new(stream), false);
    loop {
        let mut words = Vec::new();
        for _ in 0..length(&mut stream).await? {
            let mut word = vec![0; length(&mut stream).await? + 2];
            stream.read_exact(&mut word).await.ok()?;
            words.push(word);
        }
        script.stall();
        is_transfer |= words[0].trim_ascii() == b"DECR";
        let reply = match words[0].trim_ascii() {
            b"GET" => "$-1\r\n".to_owned(),
            b"MGET" => format!("*{}\r\n{}", words.len() - 1, "$-1\r\n".repeat(words.len() - 1)),
            b"DEL" | b"INCR" => ":1\r\n".to_owned(),
            b"EXEC" if std::mem::take(&mut is_transfer) => "*2\r\n:-1\r\n:1\r\n".to_owned(),
            b"EXEC" => "*1\r\n+OK\r\n".to_owned(),
            _ => "+OK\r\n".to_owned(),
        };
        stream.write_all(reply.as_bytes()).await.ok()?;
    }
}

async fn serve_http(stream: TcpStream, script: &'static Script) -> Option<()> {
    let answer = move |request: hyper::Request<Incoming>| async move {
        let (head, body) = request.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        script.stall();
        let document = match head.uri.path().rsplit('/').next() {
            Some("default") => json!({ "conflict": "siblings" }),
            Some("batch") => {
                json!({ "results": serde_json::from_slice::<serde_json::Value>(&body).unwrap()["operations"] })
            }
            _ => json!({ "items": [] }),
        };
        let response = hyper::Response::builder().header("atoll-context", "A");
        Ok::<_, Infallible>(response.body(Full::<Bytes>::from(document.to_string())).unwrap())
    };
    let service = hyper::service::service_fn(answer);
    hyper::server::conn::http1::Builder::new()
        .serve_connection(TokioIo::new(stream), service)
        .await
        .ok()
}

#[test]
fn a_redis_target_has_the_levels_of_its_database() {
    use atoll_client::Level::{LocalOne, LocalQuorum, Quorum};
    let info = "atoll_db0:kind=serial,read_level=QUORUM\r\natoll_db1:kind=available,read_level=LOCAL_ONE,pipelines=ordered\r\n";
    let found =
        [(info, 0), (info, 1), ("", 1)].map(|(info, number)| super::redis::levels_of(info, number));
    assert_eq!(found, [(Quorum, Quorum), (LocalOne, LocalQuorum), (Quorum, Quorum)]);
}
