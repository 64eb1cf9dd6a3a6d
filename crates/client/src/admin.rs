//! Types for cluster administration, used by [`Client::status`](crate::Client::status) and related
//! methods.
//!
//! Applications that only read and write data do not need this module.

pub use atoll_protocol::change::{
    Action, Change, NewNode, Reason as RejectionReason, Rejection, Removal,
};
pub use atoll_protocol::ids::{Epoch, KeyspaceId};
pub use atoll_protocol::scale::{
    DcScaling, ElasticServer, Peak, Rules as ScaleRules, ScaleChange, ScaleEdit, ScaleEvent,
    Scaling, Signals, Stage as ServerStage,
};
pub use atoll_protocol::token::Grouping;
pub use atoll_protocol::topology::{
    AcrossKeys, Database, DatabaseEdit, DatabaseModes, Edit as TopologyEdit, FieldType, IfAbsent,
    IndexDefinition, IndexDefinitions, IndexField, IndexScope, KeyspaceEdit, KeyspaceSettings,
    PasswordEdit, PasswordHash, PasswordId, PasswordReport, Pipelines, Reads, Refusal,
    RequiredFields, Right, Topology,
};
pub use atoll_protocol::wire::methods::{
    AlterKeyspace, Build, CreateKeyspace, IndexProgress, KeyspaceSize, NodeIndexes,
};
pub use atoll_protocol::wire::{
    Activity, ActivityReport, ChangeReport, ClusterView, Condition, ConditionsReport,
    CounterStatus, DatabaseReport, Explanation, FaultCommand, HintsCommand, HintsReport,
    HintsStatus, HintsWaiting, KeyspaceReport, KeyspaceRequest, LinkFault, ListenerStatus,
    ListenersReport, NodeReply, NodeReport, NodeState, NodeStatus, PathStatus, PeerStatus,
    PurgeObstacle, RepairCommand, RepairReport, RepairStatus, ReplicaReport, ReplicaState,
    Revocations, RevocationsReport, ScalingStatus, Severity, StorageReport, StorageStatus,
    SuspicionState, SuspicionStatus, TombstonesReport, TombstonesStatus, Unit, VersionSummary,
    WorkerError, WorkerStatus,
};

pub use crate::password::Password;
