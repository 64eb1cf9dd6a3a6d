//! Every released path of `atoll_client` and `atolldb`. This file does not compile if one is removed.

#![expect(unused_imports, deprecated, reason = "importing the paths is the test")]

use std::any::TypeId;

mod sdk {
    use atoll_client::{
        Activity, ActivityReport, AdminFiles, Batch, BatchError, BatchRequest, BatchResult,
        BatchResults, Client, ClientBuilder, ClusterView, Condition, ConditionsReport, Conflict,
        Context, ContextParseError, CounterStatus, Counters, CredentialPaths, Cursor,
        CursorParseError, DcFailover, DcScaling, Delete, Deleted, ElasticServer, Error, ErrorKind,
        Explanation, Failure, FaultCommand, Get, GetMany, Grouping, HintsCommand, HintsReport,
        HintsStatus, HintsWaiting, Invalid, Item, Items, Keyspace, KeyspaceDefinition,
        KeyspaceEdit, KeyspaceReport, KeyspaceRequest, Level, LinkFault, ListenerStatus,
        ListenersReport, Name, NodeReport, NodeState, NodeStatus, Operation, Outcome, Page,
        PathStatus, Peak, PeerStatus, Profile, ProfileError, ProfileFile, ProfileProblem,
        PurgeObstacle, Put, RepairCommand, RepairReport, RepairStatus, ReplicaReport, ReplicaState,
        RequestFuture, Resolution, Revocations, RevocationsReport, Right, Role, ScaleChange,
        ScaleEdit, ScaleEvent, ScaleRules, Scaling, ScalingStatus, Scan, ServerStage, Session,
        SessionFull, SessionParseError, SessionToken, SessionTokenError, Set, Severity, Siblings,
        Signals, SpanId, StorageReport, StorageStatus, SuspicionState, SuspicionStatus,
        TombstonesReport, TombstonesStatus, Topology, TopologyEdit, Touch, TraceContext,
        TraceContextError, TraceId, Tried, Unit, Update, Updated, Value, VersionSummary, Versions,
        WorkerError, WorkerStatus, Written, admin, find_profile, units,
    };
}

mod sdk_admin {
    use atoll_client::admin::{
        Activity, ActivityReport, ClusterView, Condition, ConditionsReport, CounterStatus,
        DcScaling, ElasticServer, Explanation, FaultCommand, Grouping, HintsCommand, HintsReport,
        HintsStatus, HintsWaiting, KeyspaceEdit, KeyspaceReport, KeyspaceRequest, LinkFault,
        ListenerStatus, ListenersReport, NodeReport, NodeState, NodeStatus, PathStatus, Peak,
        PeerStatus, PurgeObstacle, RepairCommand, RepairReport, RepairStatus, ReplicaReport,
        ReplicaState, Revocations, RevocationsReport, Right, ScaleChange, ScaleEdit, ScaleEvent,
        ScaleRules, Scaling, ScalingStatus, ServerStage, Severity, Signals, StorageReport,
        StorageStatus, SuspicionState, SuspicionStatus, TombstonesReport, TombstonesStatus,
        Topology, TopologyEdit, Unit, VersionSummary, WorkerError, WorkerStatus,
    };
}

mod admin {
    use atolldb::admin::AdminSocket;
}

mod cert {
    use atolldb::cert::{
        CA_DAYS, CertError, CertificateKind, CertificateSummary, IssuedPaths, LEAF_DAYS, Present,
        Revocation, Validity, create_ca, issue, issue_missing, read_revoked, revoke, show,
        write_revoked,
    };
}

mod cli {
    use atolldb::cli::run;
}

mod clocks {
    use atolldb::clocks::Clocks;
}

mod cluster {
    use atolldb::cluster::{
        ChangeError, Cluster, NextReplicas, PerReplica, Replicas, View, removal_reason,
    };
}

mod conditions {
    use atolldb::conditions::{Conditions, Trouble};
}

mod config {
    use atolldb::config::{
        Config, ConfigError, Durability, HandoffConfig, RawConfig, RawHandoff, RawListen, RawNode,
        RawRepair, RawScale, RawStorage, RawTelemetry, RawTls, RepairConfig, ScaleConfig,
        StorageConfig, TelemetryConfig, check_log_level, installed,
    };
}

mod coordinator {
    use atolldb::coordinator::{
        Answer, Coordinator, Found, GETS_PER_READ, Get, GetAnswer, IN_ADVANCE, OPERATIONS_MAX,
        OperationSlot, Operations, Put, Scan, ScanPage, Target,
    };
}

mod counters {
    use atolldb::counters::{Counters, HAS_REQUESTS, REQUESTS_LOAD, TIMED_REQUESTS};
}

mod credentials {
    use atolldb::credentials::{Certificates, Loaded};
}

mod demo {
    use atolldb::demo::{DemoError, Show, Step, Summary, run};
}

mod deps {
    use atolldb::deps::Deps;
}

mod dev {
    use atolldb::dev::{
        DevCluster, DevError, DevOptions, Event, FaultError, FaultOrder, FaultReport, Interrupts,
        Layout, Missing, NewNode, NodeState, Restart, RosterEntry, RunState, UnknownName, Verb,
        add, apply, forget, parse_percent, print_reports, print_states, provide, reset, run, steer,
        stop_all,
    };
}

mod directory {
    use atolldb::directory::{Directory, Opened};
}

mod disk {
    use atolldb::disk::{DiskFolder, MeteredDisk, Room, SyncMeter};
}

mod durations {
    use atolldb::durations::{Asked, RequestDurations, RequestTotals, Scope};
}

mod elastic {
    use atolldb::elastic::{
        Faults, Outcome, Policy, Scenario, ServerModel, Traffic, TrafficError, simulate,
    };
}

mod env {
    use atolldb::env::{BoxFuture, Env, EnvBackend, RealEnv, spare_processors, stop_at_panics};
}

mod epochs {
    use atolldb::epochs::{ChangeError, Epochs};
}

mod frontiers {
    use atolldb::frontiers::FrontierStore;
}

mod handoff {
    use atolldb::handoff::{Handoff, HandoffLimits, HintStore};
}

mod logging {
    use atolldb::logging::{LogQueue, Repeats, flush, lost_lines, of_process};
}

mod membership {
    use atolldb::membership::{Detection, Input, Inputs, Membership, Suspicion, Suspicions};
}

mod meta {
    use atolldb::meta::{
        BegunIncarnation, KnownNode, LastStop, Meta, MetaError, OwnDirectory, Owner, StoredFrontier,
    };
}

mod moves {
    use atolldb::moves::{Moves, REPLICAS_COPY};
}

mod net {
    use atolldb::net::{
        Admission, Answered, CallError, ClientLink, ConnectFailure, EmulatedLinks, EmulatedPeer,
        FaultPolicy, Faults, Greeting, Handler, LastContact, Link, LinkChange, LinkClose, LinkId,
        LinkServer, PeerAddress, PeerHealth, PeerLink, PeerState, Peers, Protocol, QUIET_AFTER,
        Question, QuicTransport, ReadAnswer, ReadCall, RequestPlace, Room, SendFailure, Transport,
        serve_links, takes,
    };
}

mod node {
    use atolldb::node::{
        Beginning, Checked, Claim, Data, DataDisks, Node, NodeOptions, NodeParts, Pacing,
        StartError, Wan, check, join, load_topology, start,
    };
}

mod per_node {
    use atolldb::per_node::PerNode;
}

mod purge {
    use atolldb::purge::{Purge, PurgePacing};
}

mod repair {
    use atolldb::repair::{
        Gathered, MerkleTreeId, OwnedTree, RecordBatch, Repair, RepairPacing, Urgency, runs_of,
        tokens_of,
    };
}

mod replica {
    use atolldb::replica::{
        Applied, BINDING, CLOCK_AHEAD_MAX, DeletionMarks, DirtyLeaves, Expiry, Frontiers,
        JoinRecords, MintError, MintRequest, Minted, Minter, Reach, Replica, ReplicaError,
        ReplicaStart, STRIPE_RETRY_AFTER, StoredKey, Suspects, WriteOutcome, WriteSignal,
    };
}

mod scale {
    use atolldb::scale::{
        Command, Machine, Order, Orders, PROVIDER_VERSION, Provider, ProviderAnswer, RequestCap,
        Scaling, ScalingParts, WantedMachine,
    };
}

mod scrub {
    use atolldb::scrub::Scrub;
}

mod service {
    use atolldb::service::{
        Availability, NodeOverview, Overview, ProcessFacts, Service, ServiceParts, Shared,
        metric_definitions,
    };
}

mod tasks {
    use atolldb::tasks::Tasks;
}

mod telemetry {
    use atolldb::telemetry::{
        Arrival, Collector, CollectorError, DurationHistogram, Durations, Family, KeyNames, Metric,
        MetricKind, OpenSpan, PROMETHEUS_CONTENT_TYPE, Resource, Sample, Snapshot, Span, SpanKind,
        SpanQueue, TraceSettings, Tracer, Value,
    };
}

mod throttle {
    use atolldb::throttle::{
        BackgroundThrottle, RateLimit, SAMPLES_MIN, StepTime, Traffic, WorkTimes,
    };
}

mod workers {
    use atolldb::workers::{Ending, Next, Report, Worker, Workers};
}

#[test]
fn released_names_mean_the_renamed_types() {
    fn is_same<A: 'static, B: 'static>() -> bool {
        TypeId::of::<A>() == TypeId::of::<B>()
    }
    assert!(is_same::<atolldb::net::Room, atoll_node::cluster::net::OutboxCapacity>());
    assert!(is_same::<atolldb::disk::Room, atoll_node::runtime::disk::DiskSpace>());
    assert!(is_same::<atolldb::node::Beginning, atoll_node::server::node::StartState>());
    assert_eq!(atolldb::conditions::Trouble::DiskFull.code(), "disk-full");
    assert_eq!(atolldb::disk::Room::told(&Default::default()), None);
}
