//! Reports the status of all nodes, and the state of one key on its replicas.
//!
//! Invariant: every node lists all its peers if that fits one message. Otherwise only the coordinator does.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::codec;
use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::limits::META_BYTES_MAX;
use atoll_protocol::put::Liveness;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::LockReport;
use atoll_protocol::version::Dot;
use atoll_protocol::wire::large::{fits_meta, shorten_status};
use atoll_protocol::wire::{
    Explanation, Failure, NodeReport, NodeState, NodeStatus, PathStatus, PeerReply, PeerRequest,
    PeerStatus, ReplicaReport, ReplicaState, Reply, SpeculationStatus, SuspicionStatus,
    VersionSummary,
};
use bytes::Bytes;

use super::super::check::check_key;
use super::Reports;
use super::short::{ShortReport, names};
use crate::cluster::membership::Suspicion;
use crate::cluster::state::View;
use crate::request::coordinator::Target;
use crate::runtime::join::join_all;
use crate::telemetry::counters::Counter;

/// The maximum number of observers listed per suspicion: enough to show that several agree.
const OBSERVERS_SHOWN_MAX: usize = 8;

/// The encoded size of a disconnected peer's entry in a node status, without its name.
const PEER_BYTES: usize = 22;

/// Half of the additional encoded size of a connected peer. It is halved because the live nodes may not all be connected.
const CONNECTION_BYTES: usize = 28;

/// The parameters for requesting statuses with truncated peer lists.
struct Shortening {
    request: ShortReport,
    coordinator: Name,
    down: BTreeSet<Name>,
}

impl Reports {
    /// Gathers the status of every node.
    pub(super) async fn status(&self, deadline: MonoTime) -> Reply {
        let view = self.cluster.view();
        let (up, down): (Vec<_>, Vec<_>) =
            view.topology.node_indices().partition(|node| self.parts.deps.lives(*node));
        let coordinator = self.parts.facts.node.clone();
        let shortening = Shortening {
            down: names(&view, &down),
            coordinator: coordinator.clone(),
            request: ShortReport::Status { coordinator, down },
        };
        let short = (!may_fit(&view, up.len())).then_some(&shortening);
        let reports =
            view.topology.node_indices().map(|node| self.report(&view, node, short, deadline));
        let reports: Vec<_> = join_all(reports).await.into_iter().flatten().collect();
        self.compute(move || {
            let mut reply = Reply::Status(reports);
            if !fits_meta(&reply)
                && let Reply::Status(reports) = &mut reply
            {
                reports
                    .iter_mut()
                    .for_each(|report| shortening.apply(&report.node, &mut report.state));
            }
            reply
        })
        .await
    }

    async fn report(
        &self,
        view: &View,
        index: NodeIndex,
        short: Option<&Shortening>,
        deadline: MonoTime,
    ) -> Option<NodeReport> {
        let node = view.topology.node(index)?;
        let mut state = if index == self.cluster.own() {
            NodeState::Up(self.own_status())
        } else {
            let short = short.map(|report| &report.request);
            match self.short_or_full(index, short, &PeerRequest::Status, deadline).await {
                Ok(PeerReply::Status(status)) => NodeState::Up(status),
                Ok(_) => self.down(index, "it answered something else"),
                Err(error) => self.down(index, &error),
            }
        };
        if let Some(short) = short {
            short.apply(&node.name, &mut state);
        }
        Some(NodeReport {
            node: node.name.clone(),
            dc: view.dc_name(node.dc)?.clone(),
            rack: node.rack.clone(),
            address: node.address.clone().unwrap_or_default(),
            owns_per_mille: view.owns_per_mille(index),
            state,
        })
    }

    fn down(&self, index: NodeIndex, error: &str) -> NodeState {
        let state = self.peers.state(index);
        match state.liveness {
            Liveness::Down => NodeState::Down {
                silent_for: state.ever_connected.then_some(state.silent_for.max(state.since)),
                reason: state.trouble,
            },
            Liveness::Alive => NodeState::Down { silent_for: None, reason: error.to_owned() },
        }
    }

    /// This node's status.
    pub(crate) fn own_status(&self) -> NodeStatus {
        let view = self.cluster.view();
        let own = self.cluster.own();
        let facts = &self.parts.facts;
        let statistics = self.replica.statistics();
        let operations = self.coordinator.operations().running();
        let count = |counter| self.parts.deps.counters.get(counter);
        let peers = view.topology.node_indices().filter(|&node| node != own);
        NodeStatus {
            version: facts.version.clone(),
            pid: facts.pid,
            uptime: self.env.mono().since(facts.started),
            epoch: view.topology.epoch(),
            incarnation: self.replica.incarnation(),
            data_bytes: statistics.table_bytes
                + statistics.value_file_bytes
                + statistics.memtable_bytes,
            tables: u32::try_from(statistics.tables).unwrap_or(u32::MAX),
            clients: self.clients.load(Ordering::Relaxed),
            peers: peers.filter_map(|node| self.peer_status(&view, node)).collect(),
            suspicions: self.suspicion_statuses(&view),
            operations: u32::try_from(operations).unwrap_or(u32::MAX),
            puts: count(Counter::Puts),
            gets: count(Counter::Gets),
            missed: count(Counter::ReplicasMissed),
            repaired: count(Counter::ReadRepairs),
            speculation: SpeculationStatus {
                sent: count(Counter::SpeculativeReads),
                replaced: count(Counter::ReplacementReads),
                won: count(Counter::SpeculativeReadsWon),
                refused: count(Counter::SpeculativeReadsRefused),
            },
            lww_dropped: count(Counter::LwwWritesDropped),
        }
    }

    fn peer_status(&self, view: &View, node: NodeIndex) -> Option<PeerStatus> {
        let state = self.peers.state(node);
        let path = state.path.map(|path| PathStatus {
            silent_for: state.silent_for,
            sent_packets: path.sent_packets,
            lost_packets: path.lost_packets,
            sent_bytes: path.sent_bytes,
            received_bytes: path.received_bytes,
        });
        let (node, rtt, since) = (view.node_name(node)?.clone(), state.rtt, state.since);
        Some(PeerStatus { node, rtt, since, path })
    }

    fn suspicion_statuses(&self, view: &View) -> Vec<SuspicionStatus> {
        let (now, suspicions) = (self.env.mono(), self.parts.detection.suspicions());
        let name = |node: NodeIndex| view.node_name(node).cloned();
        let status = |suspicion: &Suspicion| {
            let observers = suspicion.observers.iter().take(OBSERVERS_SHOWN_MAX);
            Some(SuspicionStatus {
                node: name(suspicion.node)?,
                state: suspicion.state,
                since: now.since(suspicion.since),
                observers: observers.filter_map(|&node| name(node)).collect(),
            })
        };
        suspicions.suspicions.iter().filter_map(status).collect()
    }

    /// The state of one key at every replica. The payload has the metadata size of each merged version.
    pub(crate) async fn explain(
        &self,
        keyspace: &Name,
        key: Bytes,
        deadline: MonoTime,
    ) -> Result<(Reply, Bytes), Failure> {
        check_key(&key)?;
        let target = Target::locate(&self.cluster, keyspace, key)?;
        let replicas = target.replicas.nodes.iter();
        let reads = replicas.clone().map(|&(node, _)| self.read_replica(&target, node, deadline));
        let records: Vec<Result<Option<Record>, String>> = join_all(reads).await;
        let reports = replicas
            .zip(&records)
            .map(|(&(node, _), read)| self.replica_report(&target, node, read));
        let costs = target.replicas.nodes.iter().map(|&(node, _)| self.read_cost(node));
        let mut replicas: Vec<_> =
            costs.zip(reports).filter_map(|(cost, report)| Some((cost, report?))).collect();
        number_local_order(&mut replicas);
        let replicas = replicas.into_iter().map(|(_, report)| report).collect();
        let fallbacks = target
            .fallbacks()
            .filter_map(|(node, _)| target.view.node_name(node).cloned())
            .collect();
        let explanation = Explanation {
            token: target.stored.token().0,
            partition: target.partition.0,
            replicas,
            fallbacks,
        };
        Ok((Reply::Explain(explanation), metadata_sizes(records.iter().flatten().flatten())))
    }

    /// The lock that a transaction has on a key, in the latest record of any replica.
    pub(crate) async fn lock_of(
        &self,
        keyspace: &Name,
        key: Bytes,
        deadline: MonoTime,
    ) -> Result<Option<LockReport>, Failure> {
        check_key(&key)?;
        let target = Target::locate(&self.cluster, keyspace, key)?;
        let replicas = target.replicas.nodes.iter().filter(|_| target.keyspace.id.is_serial());
        let reads: Vec<_> =
            replicas.map(|&(node, _)| self.read_replica(&target, node, deadline)).collect();
        let latest =
            join_all(reads).await.into_iter().flatten().flatten().max_by_key(Record::accepted);
        Ok(latest
            .and_then(|record| record.lock())
            .map(|lock| LockReport::new(lock, self.env.wall())))
    }

    fn read_cost(&self, node: NodeIndex) -> Duration {
        if node == self.cluster.own() {
            Duration::ZERO
        } else {
            self.peers.read_cost(node, self.env.mono())
        }
    }

    fn replica_report(
        &self,
        target: &Target,
        index: NodeIndex,
        read: &Result<Option<Record>, String>,
    ) -> Option<ReplicaReport> {
        let node = target.view.topology.node(index)?;
        let state = match read {
            Ok(record) => replica_state(record.as_ref()),
            Err(reason) => ReplicaState::Unreachable { reason: reason.clone() },
        };
        Some(ReplicaReport {
            node: node.name.clone(),
            dc: target.view.dc_name(node.dc)?.clone(),
            rack: node.rack.clone(),
            state,
            rtt: self.peers.rtt(index),
            local_order: 0,
        })
    }

    /// The record of one replica, or why it cannot be read.
    async fn read_replica(
        &self,
        target: &Target,
        index: NodeIndex,
        deadline: MonoTime,
    ) -> Result<Option<Record>, String> {
        if index == self.cluster.own() {
            let read = self.replica.read_anywhere(&target.stored, deadline).await;
            return read.map_err(|error| error.to_string());
        }
        let request = PeerRequest::Read {
            keyspace: target.keyspace.id,
            key: target.key.clone(),
            known: None,
        };
        match self.peers.invoke(index, &request, deadline).await {
            Ok((PeerReply::Absent, _)) => Ok(None),
            Ok((PeerReply::Record, payload)) => {
                Record::decode(payload).map(Some).map_err(|error| error.to_string())
            }
            Ok((PeerReply::Failed(failure), _)) => Err(failure.to_string()),
            Ok(_) => Err("it answered something else".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}

impl Shortening {
    fn apply(&self, node: &Name, state: &mut NodeState) {
        if let NodeState::Up(status) = state
            && *node != self.coordinator
        {
            shorten_status(status, &self.coordinator, &self.down);
        }
    }
}

/// Whether the full statuses of `up` nodes could fit one message. The size is underestimated, so only `false` is certain.
fn may_fit(view: &View, up: usize) -> bool {
    let names = view.topology.node_indices().filter_map(|node| view.node_name(node));
    let peers: usize = names.map(|name| PEER_BYTES + name.as_str().len()).sum();
    up * (peers + up * CONNECTION_BYTES) <= META_BYTES_MAX
}

/// Encodes the metadata size of each merged cell. Empty without such cells.
fn metadata_sizes<'a>(records: impl Iterator<Item = &'a Record>) -> Bytes {
    let cells = records.flat_map(Record::cells).filter(|(_, cell)| cell.body.is_mergeable());
    let sizes: VecMap<Dot, u64> =
        cells.map(|(dot, cell)| (dot, cell.body.metadata_bytes() as u64)).collect();
    codec::encode_payload(&sizes).ok().filter(|_| !sizes.is_empty()).unwrap_or_default()
}

fn replica_state(record: Option<&Record>) -> ReplicaState {
    let Some(record) = record else {
        return ReplicaState::Absent;
    };
    let versions = record.cells().map(|(dot, cell)| VersionSummary {
        dot,
        timestamp: cell.timestamp,
        length: cell.body.value().map(|value| u32::try_from(value.len()).unwrap_or(u32::MAX)),
    });
    ReplicaState::Present { versions: versions.collect(), digest: record.digest() }
}

/// Ranks the replicas of each datacenter as this node would for a LOCAL_QUORUM get: itself first, then by read cost, with
/// unreachable ones last.
fn number_local_order(replicas: &mut [(Duration, ReplicaReport)]) {
    let mut order: Vec<usize> = (0..replicas.len()).collect();
    sort::by_key(&mut order, |&index| {
        replicas.get(index).map(|(cost, report)| {
            let is_unreachable = matches!(report.state, ReplicaState::Unreachable { .. });
            (is_unreachable, *cost)
        })
    });
    let mut next_in_dc = VecMap::<Name, u16>::new();
    for index in order {
        let Some((_, report)) = replicas.get_mut(index) else {
            continue;
        };
        let next = next_in_dc.entry(report.dc.clone()).or_default();
        report.local_order = *next;
        *next += 1;
    }
}
