//! The dependencies of a node for tests of its parts.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::directory::Progress;
use atoll_protocol::ids::{DcIndex, DirectoryId, Incarnation, NodeIndex};
use atoll_protocol::keyspace::{Conflict, KeyspaceMap};
use atoll_protocol::record::{Cell, CellBody, Record};
use atoll_protocol::topology::{Addresses, TopologyFile};
use atoll_protocol::version::{Context, Dot, Timestamp};
use atoll_protocol::wire::{self, Envelope, PeerReply, PeerRequest};
use atoll_storage::{Batch, Disk, Engine, Options, RealDisk};
use bytes::Bytes;
use tempfile::TempDir;

use super::*;
use crate::cluster::net::Peers;
use crate::cluster::net::fake_link::FakeLink;
use crate::runtime::env::RealEnv;
use crate::store::index::{IndexFolder, IndexParts};
use crate::store::replica::{JoinRecords, ReplicaStart, StoredKey};
use crate::telemetry::TraceSettings;

/// Node 0 of three in one datacenter, without connections. Its data is in `folder`.
pub(crate) fn first_of_three(folder: &TempDir) -> Deps {
    first_of(folder, include_str!("../../../../topology/single-dc.toml"))
}

/// Like `first_of_three`, with the topology file `text`.
pub(crate) fn first_of(folder: &TempDir, text: &str) -> Deps {
    let topology = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
    let topology = Arc::new(topology);
    let (env, keyspaces) = (RealEnv::create(), KeyspaceMap::new(&topology));
    let tasks = Tasks::new(env.clone());
    let storage = disk_of(folder, "storage");
    let engine = Engine::open(storage, Options::default(), Arc::new(JoinRecords)).unwrap();
    let life = ReplicaStart {
        incarnation: Incarnation(1),
        minted: BTreeMap::new(),
        frontiers: Vec::new(),
    };
    let partitions = topology.partitions();
    let replica = Replica::start(env.clone(), &tasks, Arc::new(engine), partitions, life);
    let meta = Arc::new(Meta::open(&folder.path().join("meta.redb")).unwrap());
    let own = (NodeIndex(0), DcIndex(0));
    let nodes = topology.nodes().len();
    let cluster = Arc::new(Cluster::new(own, topology, keyspaces, meta.clone()));
    let conditions = Conditions::new(env.clone());
    let peers = Arc::new(Peers::new(env.clone(), cluster.epoch(), nodes, || 0));
    let workers = Workers::new(env.clone());
    let indexes = Indexes::new(IndexParts {
        env: env.clone(),
        tasks: tasks.clone(),
        workers: workers.clone(),
        conditions: conditions.clone(),
        meta: meta.clone(),
        replica: replica.clone(),
        folder: IndexFolder::new(Arc::new(RealDisk::new(folder.path())), &[], &Options::default()),
        start: Progress { directory: DirectoryId(1), starts: 1, boot: 1, sequence: 0 },
    });
    Deps {
        indexes,
        leases: Leases::new(&env, &tasks, &conditions, &cluster, &peers),
        storage_tasks: tasks.clone(),
        tasks,
        workers,
        counters: Counters::default(),
        conditions,
        tracer: Tracer::new(env.clone(), TraceSettings::default(), Arc::default()),
        peers,
        cluster,
        frontiers: FrontierStore::new(env.clone(), replica.clone(), meta.clone()),
        closing: Closing::Never,
        meta,
        replica,
        env,
    }
}

/// A data directory whose only record, that of `key`, is in a damaged table.
pub(crate) fn folder_with_damaged(key: &StoredKey) -> TempDir {
    let folder = TempDir::new().unwrap();
    let storage = disk_of(&folder, "storage");
    let engine = Engine::open(storage, Options::default(), Arc::new(JoinRecords)).unwrap();
    let mut batch = Batch::new();
    batch.put(key.as_bytes(), &foreign_write(1, CellBody::Tombstone));
    engine.write(batch).unwrap();
    engine.close().unwrap();
    let table = std::fs::read_dir(folder.path().join("storage"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .find(|path| path.extension().is_some_and(|suffix| suffix == "sst"))
        .expect("closing flushes");
    let mut bytes: Vec<u8> = std::fs::read(&table).unwrap();
    // Flip a bit near the start of the SSTable, where its data blocks are.
    bytes[20] ^= 8;
    std::fs::write(&table, bytes).unwrap();
    folder
}

/// Returns a `Disk` rooted at the subdirectory `name` of `folder`.
pub(crate) fn disk_of(folder: &TempDir, name: &str) -> Arc<dyn Disk> {
    let path = folder.path().join(name);
    std::fs::create_dir_all(&path).unwrap();
    Arc::new(RealDisk::new(&path))
}

/// An encoded record with write number `counter` of another node.
pub(crate) fn foreign_write(counter: u64, body: CellBody) -> Bytes {
    let mut record = Record::empty(Conflict::Siblings);
    let cell = Cell { timestamp: Timestamp(counter), expires_at: None, body };
    record.apply_put(
        Dot { incarnation: Incarnation(100 + counter), counter: 1 },
        cell,
        &Context::new(0),
    );
    record.encode()
}

/// Runs `work`, while `answer` replies to the requests that `peers` sends over `link`.
pub(crate) async fn with_peer<T>(
    peers: &Peers,
    link: &FakeLink,
    mut answer: impl AsyncFnMut(PeerRequest, Bytes) -> (PeerReply, Bytes),
    work: impl Future<Output = T>,
) -> T {
    let answering = async {
        loop {
            let frames = std::mem::take(&mut *link.sent.lock());
            for frame in frames {
                let envelope =
                    Envelope { request: frame.request, epoch: frame.epoch, budget: None };
                let (reply, payload) =
                    answer(wire::from_frame(&frame).unwrap(), frame.payload).await;
                peers.complete(wire::to_frame(&reply, payload, envelope).unwrap());
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        done = work => done,
        never = answering => never,
    }
}
