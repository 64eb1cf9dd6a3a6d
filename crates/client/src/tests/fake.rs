//! A cluster of fake nodes: real connections and certificates in front of one shared map of real records.
//!
//! Each get and put takes the next act of the script; without one it is served from the map.

use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{DirectoryId, Epoch, Incarnation, Name};
use atoll_protocol::keyspace::{Conflict, Keyspace, KeyspaceMap};
use atoll_protocol::record::{Cell, CellBody, Record, ValueType};
use atoll_protocol::redis::Operation;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::Token;
use atoll_protocol::topology::{Addresses, ClusterId, DcEntry, NodeEntry, Topology, TopologyFile};
use atoll_protocol::types::{Edited, KeyEdit, encode_replies};
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{
    self, Acknowledged, CellMeta, ClusterClaim, ClusterView, Envelope, Failure, Features,
    GetRequest, Invalid, Method, PutBody, PutRequest, Reply, Request, Revocations, TypedRead,
};
use atoll_quic::{CloseCode, Connection, Credentials, Endpoint, EndpointConfig};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::pki::Authority;
use super::{is_get, is_put};
use crate::runtime;
use crate::{Client, ClientBuilder, TraceContext};

/// What a node does with the next get or put.
#[derive(Clone, Debug)]
pub(super) enum Act {
    /// Serve it.
    Serve,
    /// Serve it after another client has written this value blindly.
    Overtake(Bytes),
    /// Answer that it failed.
    Fail(Failure),
    /// Answer with this code, and a text that no release uses.
    FailWithCode(wire::ErrorCode),
    /// Close the connection without an answer.
    Break,
    /// Never answer.
    Silence,
    /// Serve it when the test calls [`FakeCluster::release`].
    Hold,
}

/// A node of the fake cluster, as a test writes it.
#[derive(Clone, Copy, Debug)]
pub(super) struct FakeNode {
    pub(super) dc: &'static str,
    pub(super) name: &'static str,
    /// Whether it can be dialled.
    pub(super) is_up: bool,
}

pub(super) struct FakeCluster {
    pub(super) authority: Authority,
    pub(super) shared: Arc<Shared>,
    /// Keeps the sockets open.
    pub(super) endpoints: BTreeMap<&'static str, Endpoint>,
}

pub(super) struct Shared {
    pub(super) topology: Mutex<Topology>,
    pub(super) keyspaces: Mutex<KeyspaceMap>,
    /// Acts of the next gets and puts.
    pub(super) script: Mutex<VecDeque<Act>>,
    /// What follows the script.
    pub(super) otherwise: Mutex<Act>,
    /// A node that answers no request of any kind, but keeps its connections open.
    pub(super) silent: Mutex<Option<Name>>,
    /// The nodes whose claim is not that of cluster 1; `None` for the first release, which refuses the question.
    claims: Mutex<BTreeMap<Name, Option<ClusterClaim>>>,
    /// The trace context of every get and put.
    pub(super) traces: Mutex<Vec<Option<TraceContext>>>,
    connections: Mutex<Vec<(Name, Arc<Connection>)>>,
    /// Every request with the node that got it.
    pub(super) log: watch::Sender<Vec<(Name, Request)>>,
    /// Connections that have ended.
    pub(super) ended: watch::Sender<usize>,
    /// Every edit that has arrived, whatever its answer.
    pub(super) edits: Mutex<Vec<KeyEdit>>,
    held: Mutex<Vec<(Arc<Connection>, Frame)>>,
    records: Mutex<BTreeMap<Bytes, Record>>,
}

pub(super) const CLUSTER: &str = "reef";

pub(super) const fn up(dc: &'static str, name: &'static str) -> FakeNode {
    FakeNode { dc, name, is_up: true }
}

pub(super) const fn down(dc: &'static str, name: &'static str) -> FakeNode {
    FakeNode { dc, name, is_up: false }
}

/// An address that fails at once: the resolver refuses a label of 64 letters without asking a server.
pub(super) fn nowhere(port: usize) -> String {
    format!("{}:{port}", "x".repeat(64))
}

/// The claim of a founder at `epoch`. Its cluster has got `id` in that epoch, or has none if it is 0.
pub(super) fn claim(id: u64, epoch: u64) -> ClusterClaim {
    // These bytes encode a claim in which everything is zero or absent.
    let mut claim = ClusterClaim::decode(&[0; 27], Features::OWN).unwrap();
    claim.ancestry.epoch = Epoch(epoch);
    claim.ancestry.id = ClusterId::new(id).map(|id| (id, Epoch(epoch)));
    (claim.directory, claim.founders) = (Some(DirectoryId(7)), vec![DirectoryId(7)]);
    claim
}

impl FakeCluster {
    /// Three nodes of one datacenter that replicate everything.
    pub(super) fn three() -> Self {
        Self::new(&[up("eu", "n1"), up("eu", "n2"), up("eu", "n3")], 3)
    }

    pub(super) fn new(nodes: &[FakeNode], replication_factor: i64) -> Self {
        let authority = Authority::new();
        let mut endpoints = BTreeMap::new();
        let mut file = TopologyFile { cluster: CLUSTER.to_owned(), ..TopologyFile::default() };
        for FakeNode { dc, name, is_up } in nodes {
            let mut address = nowhere(7_000 + file.node.len());
            if *is_up {
                let uri = format!("atoll://{CLUSTER}/node/{dc}/rack/{name}");
                let credentials = Credentials::load(&authority.issue(&uri), runtime::wall());
                let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
                let config =
                    EndpointConfig::node(any_port, credentials.unwrap(), runtime::spawner());
                let endpoint = Endpoint::bind(config).unwrap();
                address = endpoint.local_addr().unwrap().to_string();
                endpoints.insert(*name, endpoint);
            }
            if file.dc.iter().all(|known| known.name != *dc) {
                let name = (*dc).to_owned();
                file.dc.push(DcEntry { name, replication_factor: Some(replication_factor) });
            }
            file.node.push(NodeEntry {
                id: (*name).to_owned(),
                dc: (*dc).to_owned(),
                rack: "rack".to_owned(),
                address: Some(address),
                local_address: None,
                capacity: None,
            });
        }
        let topology = file.check(Addresses::Required).unwrap();
        let shared = Arc::new(Shared::new(topology));
        for (name, endpoint) in &endpoints {
            let name = Name::new(name).unwrap();
            runtime::spawn(accept(endpoint.clone(), name, Arc::clone(&shared)));
        }
        Self { authority, shared, endpoints }
    }

    /// A builder with the seeds and a client certificate.
    pub(super) fn builder(&self) -> ClientBuilder {
        let seeds = self.endpoints.values().map(|e| e.local_addr().unwrap().to_string());
        let seeds: Vec<String> = seeds.collect();
        let paths = self.authority.issue(&format!("atoll://{CLUSTER}/client/app"));
        Client::builder().seeds(seeds).credentials(paths)
    }

    pub(super) async fn client(&self) -> Client {
        self.builder().connect().await.unwrap()
    }

    /// Changes what `node` says about its cluster.
    pub(super) fn set_claim(&self, node: &str, claim: Option<ClusterClaim>) {
        self.shared.claims.lock().insert(Name::new(node).unwrap(), claim);
    }

    /// Closes the connections of `node`.
    pub(super) fn disconnect(&self, node: &str) {
        let connections = self.shared.connections.lock();
        for (_, connection) in connections.iter().filter(|(name, _)| name.as_str() == node) {
            connection.close(CloseCode::Done, "restarted");
        }
    }

    /// Serves the gets that are held.
    pub(super) fn release(&self) {
        for (connection, frame) in self.shared.held.lock().drain(..) {
            let Request::Get(get) = decode(&frame).message else { panic!("not a get") };
            let (reply, payload) = self.shared.get(&get, Bytes::clone);
            connection.send(reply_to(&frame, self.shared.epoch(), &reply, payload)).unwrap();
        }
    }

    /// Appends acts to the script.
    pub(super) fn script(&self, acts: impl IntoIterator<Item = Act>) {
        self.shared.script.lock().extend(acts);
    }

    /// Gets and puts so far, with the node that got them.
    pub(super) fn data_requests(&self) -> Vec<(Name, Request)> {
        let is_data = |(_, request): &&(Name, Request)| is_get(request) || is_put(request);
        self.shared.log.borrow().iter().filter(is_data).cloned().collect()
    }

    /// Waits until so many requests that `matches` have arrived.
    pub(super) async fn arrived(&self, count: usize, matches: fn(&Request) -> bool) {
        let mut log = self.shared.log.subscribe();
        let enough = |log: &Vec<(Name, Request)>| {
            log.iter().filter(|(_, request)| matches(request)).count() >= count
        };
        log.wait_for(enough).await.unwrap();
    }
}

impl Shared {
    fn new(topology: Topology) -> Self {
        Self {
            keyspaces: Mutex::new(KeyspaceMap::new(&topology)),
            topology: Mutex::new(topology),
            script: Mutex::default(),
            otherwise: Mutex::new(Act::Serve),
            silent: Mutex::default(),
            traces: Mutex::default(),
            claims: Mutex::default(),
            connections: Mutex::default(),
            log: watch::Sender::new(Vec::new()),
            ended: watch::Sender::new(0),
            edits: Mutex::default(),
            held: Mutex::default(),
            records: Mutex::default(),
        }
    }

    /// The answer of `node`, or none at all.
    fn answer(
        &self,
        node: &Name,
        request: &Request,
        payload: &Bytes,
    ) -> Result<(Reply, Bytes), Act> {
        let empty = Bytes::new();
        let refused = Reply::Failed(Failure::unsupported("unknown variant"));
        match request {
            Request::Cluster => {
                let topology = self.topology.lock().clone();
                let keyspaces = self.keyspaces.lock().clone();
                let view = ClusterView { topology, keyspaces, answered_by: node.clone() };
                return Ok((Reply::Cluster(view), empty));
            }
            Request::Fault(_) => return Ok((Reply::Faults(vec![node.to_string()]), empty)),
            Request::Status => return Ok((Reply::Status(Vec::new()), empty)),
            Request::Hints(_) => return Ok((Reply::Hints(Vec::new()), empty)),
            Request::Repair(_) => return Ok((Reply::Repair(Vec::new()), empty)),
            Request::Storage => return Ok((Reply::Storage(Vec::new()), empty)),
            Request::Conditions => return Ok((Reply::Conditions(Vec::new()), empty)),
            Request::Scaling => return Ok((Reply::Scaling(Vec::new()), empty)),
            Request::Activity => return Ok((Reply::Activity(Vec::new()), empty)),
            Request::Listeners => return Ok((Reply::Listeners(Vec::new()), empty)),
            Request::Revocations { .. } => {
                let none = Revocations { lists: String::new(), nodes: Vec::new() };
                return Ok((Reply::Revocations(none), empty));
            }
            Request::Features => return Ok(self.greet(node).unwrap_or((refused, empty))),
            Request::EditTopologyWithScaling(_) | Request::ReplaceVoters { .. } => {
                let document = self.topology.lock().to_document().unwrap();
                return Ok((Reply::Topology, document));
            }
            Request::Call(call) if call.method == "feed.read" => {}
            Request::Call(call) if call.method == CreateKeyspace::NAME => {
                self.create(&wire::from_json(&call.params).unwrap());
                return Ok((Reply::Call(r#"{"known_by":1}"#.to_owned()), empty));
            }
            Request::Scan(_) => {
                let page = Reply::Page { items: Vec::new(), cursor: None, examined: 0 };
                return Ok((page, empty));
            }
            Request::Tombstones => return Ok((Reply::Tombstones(Vec::new()), empty)),
            Request::Explain { .. } => return Ok((Reply::KeyspaceCreated { known_by: 0 }, empty)),
            Request::Keyspaces | Request::ChangeKeyspace { .. } | Request::DropKeyspace { .. } => {
                return Ok((Reply::Keyspaces(Vec::new()), empty));
            }
            Request::Get(_)
            | Request::Typed(TypedRead::Get(_))
            | Request::Put(_)
            | Request::Touch(..)
            | Request::Redis(_) => {}
            _ => return Ok((refused, empty)),
        }
        self.follow_script(request, payload)
    }

    /// Refuses a put that was prepared for another keyspace.
    fn refusal(&self, frame: &Frame) -> Option<Invalid> {
        let request = wire::from_extended_frame::<Request>(frame).ok()?;
        let Request::Put(put) = request.message else { return None };
        let found = self.definition(&put.keyspace).ok()?;
        request.extensions.expected_keyspace?.check(&found).err()
    }

    fn greet(&self, node: &Name) -> Option<(Reply, Bytes)> {
        let claim = self.claims.lock().get(node).cloned().unwrap_or_else(|| Some(claim(1, 2)))?;
        Some((Reply::Features(claim.features), claim.encode().unwrap()))
    }

    fn create(&self, wanted: &CreateKeyspace) {
        let mut keyspace = Keyspace::default_for(&self.topology.lock());
        keyspace.id = atoll_protocol::ids::KeyspaceId(7);
        keyspace.name = wanted.name.clone();
        keyspace.conflict = wanted.conflict;
        self.keyspaces.lock().insert_new(keyspace).unwrap();
    }

    /// Does with a request for a key what the test has asked for.
    fn follow_script(&self, request: &Request, payload: &Bytes) -> Result<(Reply, Bytes), Act> {
        let act = self.script.lock().pop_front();
        let act = act.unwrap_or_else(|| self.otherwise.lock().clone());
        if let Request::Redis(_) = request {
            let sent: Vec<Operation> = atoll_protocol::codec::decode_payload(payload).unwrap();
            self.edits.lock().extend(sent.iter().filter_map(Operation::as_edit).cloned());
        }
        match (act, request) {
            (Act::Serve, Request::Redis(redis)) => Ok(self.edit(redis)),
            (Act::Fail(failure), _) => Ok((Reply::Failed(failure), Bytes::new())),
            (Act::Overtake(value), Request::Put(put)) => {
                let blind = PutRequest { context: None, body: PutBody::Value, ..put.clone() };
                self.put(&blind, &value);
                Ok(self.put(put, payload))
            }
            (Act::Serve, Request::Put(put)) => Ok(self.put(put, payload)),
            (Act::Serve, Request::Get(get) | Request::Touch(get, _)) => {
                Ok(self.get(get, Bytes::clone))
            }
            (Act::Serve, Request::Typed(TypedRead::Get(get))) => {
                Ok(self.get(get, |value| ValueType::PLAIN.tagged(value)))
            }
            (act, _) => Err(act),
        }
    }

    fn definition(&self, name: &Name) -> Result<Arc<Keyspace>, Box<(Reply, Bytes)>> {
        let unknown = Failure::Invalid(Invalid::UnknownKeyspace { name: name.clone() });
        let found = self.keyspaces.lock().by_name(name).cloned();
        found.ok_or_else(|| Box::new((Reply::Failed(unknown), Bytes::new())))
    }

    fn put(&self, put: &PutRequest, value: &Bytes) -> (Reply, Bytes) {
        let keyspace = match self.definition(&put.keyspace) {
            Ok(keyspace) => keyspace,
            Err(unknown) => return *unknown,
        };
        let Token(token) = Token::of(keyspace.id, &put.key);
        let context = match &put.context {
            Some(bytes) => Context::decode(bytes, token).unwrap(),
            None => Context::new(token),
        };
        let mut records = self.records.lock();
        let record = records.entry(put.key.clone());
        let record = record.or_insert_with(|| Record::empty(keyspace.conflict));
        let incarnation = record.actor_of(Incarnation(1), &context).unwrap();
        let seen = record.counters().chain(context.entries()).map(|(_, counter)| counter);
        let counter = seen.max().unwrap_or(0) + 1;
        let body = match put.body {
            PutBody::Value | PutBody::ValueUntil(_) | PutBody::Typed(..) => {
                CellBody::Value(value.clone())
            }
            PutBody::Tombstone => CellBody::Tombstone,
        };
        let cell = Cell { timestamp: Timestamp(counter), expires_at: None, body };
        record.apply_put(Dot { incarnation, counter }, cell, &context);
        let siblings = u16::try_from(record.sibling_count()).unwrap();
        let context = record.context_of_put(&context).encode();
        (Reply::Put(Acknowledged { context, siblings, acked: 2, held: 0 }), Bytes::new())
    }

    /// Acknowledges an edit with the sum 7, without applying it.
    fn edit(&self, request: &wire::RedisRequest) -> (Reply, Bytes) {
        let Token(token) = Token::of(self.definition(&request.keyspace).unwrap().id, &request.key);
        let context = Context::new(token).encode();
        let mut edited = Edited::default();
        edited.sums.push(Bytes::from("7"));
        edited.acknowledged = Some(Acknowledged { context, siblings: 1, acked: 2, held: 0 });
        (Reply::Redis, encode_replies(vec![edited.to_reply()]))
    }

    fn get(&self, get: &GetRequest, encode: fn(&Bytes) -> Bytes) -> (Reply, Bytes) {
        let keyspace = match self.definition(&get.keyspace) {
            Ok(keyspace) => keyspace,
            Err(unknown) => return *unknown,
        };
        let Token(token) = Token::of(keyspace.id, &get.key);
        let records = self.records.lock();
        let empty = Record::empty(Conflict::Siblings);
        let record = records.get(&get.key).unwrap_or(&empty);
        let (mut cells, mut payload) = (Vec::new(), Vec::new());
        for (dot, cell) in record.values(WallTime::from_micros(1)) {
            let CellBody::Value(value) = &cell.body else { continue };
            let value = &encode(value);
            let length = u32::try_from(value.len()).unwrap();
            cells.push(CellMeta { length, dot, timestamp: cell.timestamp, expires_at: None });
            payload.extend_from_slice(value);
        }
        let context = record.context(token).encode();
        (Reply::Get { context, cells, answered: 2 }, payload.into())
    }

    fn epoch(&self) -> Epoch {
        self.topology.lock().epoch()
    }
}

async fn accept(endpoint: Endpoint, node: Name, shared: Arc<Shared>) {
    while let Some(accepted) = endpoint.accept().await {
        // A refused handshake is what some tests are about.
        let Ok(connection) = accepted else { continue };
        runtime::spawn(serve(connection, node.clone(), Arc::clone(&shared)));
    }
}

async fn serve(connection: Connection, node: Name, shared: Arc<Shared>) {
    let connection = Arc::new(connection);
    shared.connections.lock().push((node.clone(), Arc::clone(&connection)));
    while let Some(frame) = connection.recv().await {
        let wire::Extended { message: request, extensions, .. } = decode(&frame);
        if is_get(&request) || is_put(&request) {
            shared.traces.lock().push(extensions.trace);
        }
        shared.log.send_modify(|log| log.push((node.clone(), request.clone())));
        if shared.silent.lock().as_ref() == Some(&node) {
            continue;
        }
        let answer = match shared.refusal(&frame) {
            Some(invalid) => Ok((Reply::Failed(invalid.into()), Bytes::new())),
            None => shared.answer(&node, &request, &frame.payload),
        };
        match answer {
            Ok((reply, payload)) => {
                // A client that is gone needs no answer.
                let _ = connection.send(reply_to(&frame, shared.epoch(), &reply, payload));
            }
            Err(Act::FailWithCode(code)) => {
                let invalid = Invalid::Keyspace { detail: "reworded".to_owned() };
                let mut reply = wire::Extended::from(Reply::Failed(invalid.into()));
                reply.extensions.error_code = Some(code);
                let envelope =
                    Envelope { request: frame.request, epoch: shared.epoch(), budget: None };
                connection.send(reply.as_ref().to_frame(Bytes::new(), envelope).unwrap()).unwrap();
            }
            Err(Act::Hold) => shared.held.lock().push((Arc::clone(&connection), frame)),
            Err(Act::Break) => connection.close(CloseCode::Internal, "scripted"),
            Err(_) => {}
        }
    }
    shared.ended.send_modify(|count| *count += 1);
}

fn decode(frame: &Frame) -> wire::Extended<Request> {
    wire::from_extended_frame(frame).unwrap()
}

fn reply_to(frame: &Frame, epoch: Epoch, reply: &Reply, payload: Bytes) -> Frame {
    let envelope = Envelope { request: frame.request, epoch, budget: None };
    wire::to_frame(reply, payload, envelope).unwrap()
}
