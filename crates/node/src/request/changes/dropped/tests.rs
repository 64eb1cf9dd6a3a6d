use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::{DirectoryId, Incarnation};
use atoll_protocol::keyspace::{Conflict, Keyspace};
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Holder, Lock, Term};
use atoll_protocol::serial::{Action, Change, Step};
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::{ClusterVersion, DirectoryVersion, Edit, KeyspaceEdit, SectionEdit};
use atoll_protocol::types::RequestId;
use atoll_protocol::version::Timestamp;
use tempfile::TempDir;

use super::*;
use crate::deps::Deps;
use crate::deps::tests::first_of;
use crate::request::changes::{Decided, KeyChange};
use crate::request::coordinator::tests::coordinator;
use crate::request::coordinator::{Answered, answer_of};
use crate::telemetry::Arrival;

const HOUR: Duration = Duration::from_hours(1);
const DROP: KeyspaceEdit = KeyspaceEdit::Drop(WallTime::MAX);
const ONE_NODE: &str = "cluster = 'demo'\npartitions = 256\n[[dc]]\nname = 'eu'\nreplication_factor = 1\n[[node]]\nid = 'eu-1'\ndc = 'eu'\nrack = 'a'\n";

/// The only node of a cluster with the serial keyspace `orders`.
struct Bench {
    deps: Deps,
    node: KeyChanges,
    orders: KeyspaceId,
    _folder: TempDir,
}

impl Bench {
    fn at(version: ClusterVersion) -> Self {
        let (folder, orders) = (TempDir::new().unwrap(), KeyspaceId(7).to_serial());
        let deps = first_of(&folder, ONE_NODE);
        let (cluster, first) = (&deps.cluster, deps.cluster.view().topology.clone());
        let name = "orders".parse().unwrap();
        let conflict = Conflict::Lww;
        let keyspace = Keyspace { id: orders, name, conflict, ..Keyspace::default_for(&first) };
        cluster.change_keyspaces(|keyspaces| keyspaces.insert_new(keyspace)).unwrap();
        let directory = DirectoryVersion { id: DirectoryId(7), generation: 0 };
        let directories =
            Edit::Directories(first.node_indices().map(|node| (node, directory)).collect());
        let finalize = SectionEdit::Finalize { version }.to_edit();
        cluster.change_topology(first.after(&[directories, finalize]).unwrap()).unwrap();
        let node = KeyChanges::new(&deps, &coordinator(&folder, &deps), HOUR);
        Self { deps, node, orders, _folder: folder }
    }

    fn alter(&self, edit: KeyspaceEdit) {
        let (cluster, edit) = (&self.deps.cluster, Edit::Keyspace { keyspace: self.orders, edit });
        cluster.change_topology(cluster.view().topology.after(&[edit]).unwrap()).unwrap();
    }

    fn locate(&self) -> Result<Target, Failure> {
        self.node.locate_by_id(self.orders, Bytes::from_static(b"k"))
    }

    fn holder(&self, number: u128) -> Holder {
        let now = self.deps.env.wall();
        let attempt = Term { time: Timestamp(now.as_micros()), incarnation: Incarnation(1) };
        Holder::new(
            Lock::new(RequestId::from_parts(now, number), attempt),
            Some(self.deps.cluster.own()),
        )
    }

    fn send(&self, target: Target, step: Step) -> Answered<Decided> {
        let arrival = Arrival { at: self.deps.env.mono(), trace: None };
        answer_of(|answer| {
            self.node.send_step(target, Arc::new(step), 0, arrival.at.after(HOUR), arrival, answer)
        })
    }

    async fn stored_lock(&self) -> Option<Lock> {
        self.node.coordinator.own_record(&self.locate().unwrap()).await.unwrap()?.lock()
    }
}

fn is_unknown<T>(result: &Result<T, Failure>) -> bool {
    matches!(result, Err(Failure::Invalid(Invalid::UnknownKeyspace { .. })))
}

#[tokio::test]
async fn a_transaction_ends_in_a_dropped_keyspace_and_nothing_else_shares_its_round() {
    let bench = Bench::at(ClusterVersion::V8);
    let (holder, before) = (bench.holder(1), bench.locate().unwrap());
    bench.send(before.clone(), Step::Hold(holder, 0)).await.unwrap().unwrap();
    bench.alter(DROP);
    let finish = Step::Finish(holder.lock, None);
    assert!(
        is_unknown(&bench.send(before.clone(), finish.clone()).await.unwrap()),
        "its plan is old"
    );
    assert_eq!(bench.stored_lock().await, Some(holder.lock));

    let arrival = Arrival { at: bench.deps.env.mono(), trace: None };
    let write = KeyChange {
        target: before,
        level: Level::Quorum,
        change: Change::always(Action::Delete),
        value: Bytes::new(),
        hops: 0,
        deadline: arrival.at.after(HOUR / 2),
        arrival,
    };
    let written = answer_of(|answer| bench.node.change(write, answer));
    let locked = bench.send(bench.locate().unwrap(), Step::Hold(bench.holder(2), 0));
    bench.send(bench.locate().unwrap(), finish).await.unwrap().unwrap();
    assert!(is_unknown(&written.await.unwrap()) && is_unknown(&locked.await.unwrap()));
    assert_eq!(bench.stored_lock().await, None);
}

#[tokio::test]
async fn a_keyspace_is_located_until_it_is_erased() {
    let bench = Bench::at(ClusterVersion::V8);
    let replicas = bench.locate().unwrap().replicas.nodes;
    bench.alter(KeyspaceEdit::RecordBytesMax(99));
    bench.alter(DROP);
    let dropped = bench.locate().unwrap();
    assert_eq!((dropped.keyspace.record_bytes_max, dropped.replicas.nodes), (99, replicas));
    bench.alter(KeyspaceEdit::Erase);
    assert!(is_unknown(&bench.locate()));
    let unseen = bench.node.locate_by_id(KeyspaceId(9 << 40).to_serial(), Bytes::new());
    assert!(matches!(unseen, Err(Failure::NotServing { .. })), "another node may know it");
}

#[tokio::test]
async fn steps_stop_at_a_drop_before_cluster_version_8() {
    let bench = Bench::at(ClusterVersion::V7);
    bench.locate().unwrap();
    bench.alter(DROP);
    assert!(is_unknown(&bench.locate()));
}
