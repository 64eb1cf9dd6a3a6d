//! The positional messages of wire format 1. **This module is frozen.**
//!
//! Their encoding has no field names or lengths, so a new or reordered field or variant breaks released programs. Add a field as an
//! [extension](super::Extensions), and an administrative request as a [method](super::methods).

mod access;
mod families;
mod activity;
mod backup;
mod bulk;
mod client;
mod condition;
mod handoff;
mod listeners;
mod moves;
mod peer;
mod purge;
mod redis;
mod repair;
mod revocations;
mod scaling;
mod scan;
mod serial;
mod status;
mod storage;
mod summary;

use super::{Call, Features, Introduction};

pub use crate::outcome::{Acknowledged, Failure, Invalid};
pub use access::{Access, Class, Rule};
pub use activity::{Activity, ActivityReport, CounterStatus, Unit, WorkerError, WorkerStatus};
pub use backup::{
    Catalog, FETCH_KEYS_MAX, RecordDetail, RecordItem, RecordSelection, RecordsReply,
    RecordsRequest,
};
pub use bulk::{BATCH_KEYS_MAX, BatchRequest, BatchedPut, decode_piece, encode_piece};
pub use client::{
    CellMeta, ChangeReport, ClusterView, Explanation, GetRequest, KeyspaceReport, KeyspaceRequest,
    PutBody, PutRequest, QuorumKind, ReplicaReport, ReplicaState, Reply, Request, VersionSummary,
};
pub use condition::{CONDITIONS_MAX, Condition, ConditionsReport, Severity};
pub use handoff::{
    HandoffReply, HandoffRequest, HintsCommand, HintsReport, HintsStatus, HintsWaiting,
};
pub use listeners::{
    ADMIN_LISTENER, HTTP_LISTENER, HTTPS_LISTENER, ListenerStatus, ListenersReport,
    MEMCACHED_LISTENER, MEMCACHED_TLS_LISTENER, REDIS_LISTENER, REDIS_TLS_LISTENER,
};
pub use moves::{KeyspaceProgress, MoveProgress, MoveReply, MoveRequest};
pub use peer::{ApplyOutcome, Gossip, Known, PeerNotice, PeerReply, PeerRequest};
pub use purge::{
    Cut, OBSTACLES_MAX, PURGE_PARTITIONS_MAX, PurgeObstacle, PurgeReply, PurgeRequest,
    TombstonesReport, TombstonesStatus,
};
pub use redis::{DatabaseReport, RedisRequest, TypedRead};
pub use repair::{
    HOLDINGS_BYTES_MAX, KnownFrontier, Purged, RECORDS_BYTES_MAX, RECORDS_MAX, ROOTS_MAX,
    RepairCommand, RepairReply, RepairReport, RepairRequest, RepairStatus,
};
pub use revocations::{Revocations, RevocationsReport};
pub use scaling::{ScaleReply, ScaleRequest, ScalingStatus};
pub use scan::{Pace, RangeEntry, RangeReply, RangeRequest, ScanItem, ScanRequest, Told, Wanted};
pub use serial::{SerialReply, SerialRequest};
pub use status::{
    FaultCommand, LinkFault, NodeReport, NodeState, NodeStatus, PathStatus, PeerStatus,
    SpeculationStatus, SuspicionState, SuspicionStatus,
};
pub use storage::{
    CacheUsageStatus, FilesStatus, LEVELS_MAX, REASON_BYTES_MAX, ScrubStatus, StorageReport,
    StorageStatus, SyncKind, SyncSpans, SyncStatus, WorkStatus, cut_reason,
};
pub use summary::{DcLinks, NodeSummary, RequestCounts};
