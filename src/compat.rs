//! Released paths of this library, for programs that still name them. New code uses `atoll_node` directly.
//!
//! Items are listed by name, so that new items of the node are not published here. Do not extend the lists.
//! Renamed methods must be defined in the crate of their type: they are in `crates/node/src/compat.rs`.

/// See [`atoll_node::cluster::clocks`].
pub mod clocks {
    pub use atoll_node::cluster::clocks::Clocks;
}

/// See [`atoll_node::cluster::membership`].
pub mod membership {
    pub use atoll_node::cluster::membership::{
        Detection, Input, Inputs, Membership, Suspicion, Suspicions,
    };
}

/// See [`atoll_node::cluster::state`].
pub mod cluster {
    pub use atoll_node::cluster::state::{
        ChangeError, Cluster, NextReplicas, PerReplica, Replicas, View, count_lacking,
        removal_reason,
    };
}

/// See [`atoll_node::control::autoscale`].
pub mod scale {
    pub use atoll_node::control::autoscale::{
        Command, Machine, Order, Orders, PROVIDER_VERSION, Provider, ProviderAnswer, RequestCap,
        Scaling, ScalingParts, WantedMachine,
    };

    /// See [`atoll_node::control::autoscale::model`].
    pub mod model {
        pub use atoll_node::control::autoscale::model::{
            Faults, Outcome, Policy, Scenario, ServerModel, Traffic, TrafficError, simulate,
        };
    }
}

/// See [`atoll_node::control::autoscale::model`].
pub mod elastic {
    pub use atoll_node::control::autoscale::model::{
        Faults, Outcome, Policy, Scenario, ServerModel, Traffic, TrafficError, simulate,
    };
}

/// See [`atoll_node::control::pki::issue`].
pub mod cert {
    pub use atoll_node::control::pki::issue::{
        CA_DAYS, CertError, CertificateKind, CertificateSummary, IssuedPaths, LEAF_DAYS, Present,
        Revocation, Validity, create_ca, hex, issue, issue_for_gateway, issue_missing,
        read_revoked, revoke, rfc3339, show, write_revoked,
    };
}

/// See [`atoll_node::control::pki::reload`].
pub mod credentials {
    pub use atoll_node::control::pki::reload::{Certificates, Loaded};
}

/// See [`atoll_node::control::rebalance`].
pub mod moves {
    pub use atoll_node::control::rebalance::{Moves, REPLICAS_COPY};
}

/// See [`atoll_node::control::topology`].
pub mod epochs {
    pub use atoll_node::control::topology::{ChangeError, Epochs};
}

/// See [`atoll_node::deps`].
pub mod deps {
    pub use atoll_node::deps::Deps;
}

/// See [`atoll_node::healing::data_dir`].
pub mod directory {
    pub use atoll_node::healing::data_dir::{Directory, FOUNDING_WAIT, Opened};
}

/// See [`atoll_node::healing::handoff`].
pub mod handoff {
    pub use atoll_node::healing::handoff::{Handoff, HandoffLimits, HintStore, due_before_leaving};
}

/// See [`atoll_node::healing::purge`].
pub mod purge {
    pub use atoll_node::healing::purge::{Purge, PurgePacing};
}

/// See [`atoll_node::healing::repair`].
pub mod repair {
    pub use atoll_node::healing::repair::{
        Gathered, MerkleTreeId, OwnedTree, RecordBatch, Repair, RepairPacing, Urgency, runs_of,
        tokens_of,
    };
}

/// See [`atoll_node::healing::scrub`].
pub mod scrub {
    pub use atoll_node::healing::scrub::Scrub;
}

/// See [`atoll_node::request::coordinator`].
pub mod coordinator {
    #[expect(deprecated, reason = "released names")]
    pub use atoll_node::request::coordinator::{
        Answer, Coordinator, Decided, Found, GETS_PER_READ, Get, GetAnswer, IN_ADVANCE,
        OPERATIONS_MAX, OperationSlot, Operations, Put, RedisCall, RedisScan, Scan, ScanPage,
        ScanPurpose, ScriptId, Scripts, SerialChange, Target,
    };
}

/// See [`atoll_node::runtime::env`].
pub mod env {
    pub use atoll_node::runtime::env::{
        BoxFuture, Env, EnvBackend, Memory, RealEnv, spare_processors, stop_at_panics,
    };
}

/// See [`atoll_node::runtime::logging`].
pub mod logging {
    pub use atoll_node::runtime::logging::{LogQueue, Repeats, flush, lost_lines, of_process};
}

/// See [`atoll_node::runtime::per_node`].
pub mod per_node {
    pub use atoll_node::runtime::per_node::PerNode;
}

/// See [`atoll_node::runtime::tasks`].
pub mod tasks {
    pub use atoll_node::runtime::tasks::Tasks;
}

/// See [`atoll_node::runtime::throttle`].
pub mod throttle {
    #[expect(deprecated, reason = "released names")]
    pub use atoll_node::runtime::throttle::{
        BackgroundThrottle, RateLimit, SAMPLES_MIN, StepTime, Traffic, WorkTimes,
    };
}

/// See [`atoll_node::runtime::workers`].
pub mod workers {
    pub use atoll_node::runtime::workers::{Ending, Next, Report, Worker, Workers};
}

/// See [`atoll_node::server::admin`].
pub mod admin {
    pub use atoll_node::server::admin::AdminSocket;
}

/// See [`atoll_node::server::config`].
pub mod config {
    pub use atoll_node::server::config::{
        Config, ConfigError, ConfigFile, Durability, GatewayConfig, GatewayProtocol, GatewayTls,
        HandoffConfig, RawConfig, RawHandoff, RawListen, RawNode, RawRepair, RawScale, RawStorage,
        RawTelemetry, RawTls, RepairConfig, ScaleConfig, StorageConfig, TelemetryConfig,
        check_log_level, installed,
    };
}

/// See [`atoll_node::store::frontiers`].
pub mod frontiers {
    pub use atoll_node::store::frontiers::{DropGuard, FrontierStore};
}

/// See [`atoll_node::store::meta`].
pub mod meta {
    pub use atoll_node::store::meta::{
        BegunIncarnation, KnownNode, LastStop, Meta, MetaError, OwnDirectory, Owner, StoredFrontier,
    };
}

/// See [`atoll_node::telemetry`].
pub mod telemetry {
    pub use atoll_node::telemetry::{
        Arrival, Collector, CollectorError, DurationHistogram, Durations, Family, KeyNames, Metric,
        MetricKind, OpenSpan, PROMETHEUS_CONTENT_TYPE, Resource, Sample, Snapshot, Span, SpanKind,
        SpanQueue, TraceSettings, Tracer, Value,
    };

    /// See [`atoll_node::telemetry::conditions`].
    pub mod conditions {
        pub use atoll_node::telemetry::conditions::{ConditionKind, Conditions};
    }

    /// See [`atoll_node::telemetry::counters`].
    pub mod counters {
        pub use atoll_node::telemetry::counters::{
            Counter, Counters, HAS_REQUESTS, REQUESTS_LOAD, TIMED_REQUESTS,
        };
    }

    /// See [`atoll_node::telemetry::protocols`].
    pub mod protocols {
        pub use atoll_node::telemetry::protocols::{DEFINITIONS, GatewayMeter, Protocols};
    }

    /// See [`atoll_node::telemetry::request_latency`].
    pub mod request_latency {
        pub use atoll_node::telemetry::request_latency::{
            RequestDurations, RequestKind, RequestTotals, Scope,
        };
    }
}

/// See [`atoll_node::telemetry::counters`].
pub mod counters {
    pub use atoll_node::telemetry::counters::{
        Counter, Counters, HAS_REQUESTS, REQUESTS_LOAD, TIMED_REQUESTS,
    };
}

/// See [`atoll_node::server::node`].
pub mod node {
    pub use atoll_node::server::node::{
        Checked, Claim, Data, DataDisks, GatewayHost, LocalConnector, Node, NodeOptions, NodeParts,
        Pacing, StartError, StartState, Wan, check, load_topology, start,
    };

    pub use crate::join::join;

    /// The released name of [`StartState`].
    #[deprecated(note = "renamed to `StartState`")]
    pub type Beginning = StartState;
}

/// See [`atoll_node::telemetry::conditions`].
pub mod conditions {
    pub use atoll_node::telemetry::conditions::{ConditionKind, Conditions};

    /// The released name of [`ConditionKind`].
    #[deprecated(note = "renamed to `ConditionKind`")]
    pub type Trouble = ConditionKind;
}

/// See [`atoll_node::runtime::disk`].
pub mod disk {
    pub use atoll_node::runtime::disk::{DiskFolder, DiskSpace, MeteredDisk, SyncMeter};

    /// The released name of [`DiskSpace`].
    #[deprecated(note = "renamed to `DiskSpace`")]
    pub type Room = DiskSpace;
}

/// See [`atoll_node::telemetry::request_latency`].
pub mod durations {
    pub use atoll_node::telemetry::request_latency::{
        RequestDurations, RequestKind, RequestTotals, Scope,
    };

    /// The released name of [`RequestKind`].
    #[deprecated(note = "renamed to `RequestKind`")]
    pub type Asked = RequestKind;
}

/// See [`atoll_node::cluster::net`].
pub mod net {
    pub use atoll_node::cluster::net::{
        Admission, Answered, CallError, ClientLink, ConnectFailure, EmulatedLinks, EmulatedPeer,
        FaultPolicy, Faults, Greeting, Handler, LastContact, Link, LinkChange, LinkClose, LinkId,
        LinkServer, LocalLink, OutboxCapacity, PeerAddress, PeerHealth, PeerLink, PeerState, Peers,
        Protocol, QUIET_AFTER, Question, QuicTransport, ReadAnswer, ReadCall, RequestPermit,
        SendFailure, Transport, serve_links, takes,
    };

    /// The released name of [`OutboxCapacity`].
    #[deprecated(note = "renamed to `OutboxCapacity`")]
    pub type Room = OutboxCapacity;

    /// The released name of [`RequestPermit`].
    #[deprecated(note = "renamed to `RequestPermit`")]
    pub type RequestPlace = RequestPermit;
}

/// See [`atoll_node::store::replica`].
pub mod replica {
    pub use atoll_node::store::replica::{
        Applied, BINDING, Ballot, CLOCK_AHEAD_MAX, DeletionMarks, DirtyLeaves, Expiry, Frontiers,
        JoinRecords, MintError, MintRequest, Minted, Minter, ReadSource, Replica, ReplicaError,
        ReplicaStart, STRIPE_RETRY_AFTER, StoredKey, Suspects, WriteOutcome, WriteSignal,
    };

    /// The released name of [`ReadSource`].
    #[deprecated(note = "renamed to `ReadSource`")]
    pub type Reach = ReadSource;
}

/// See [`atoll_node::request::service`].
pub mod service {
    pub use atoll_node::request::service::{
        Availability, NodeOverview, OpenDatabase, Overview, ProcessFacts, RedisService, Service,
        ServiceParts, SummaryAnswer, metric_definitions,
    };

    /// The released name of the state behind a [`Service`].
    #[deprecated(note = "use `Service`")]
    pub type Shared = Service;
}
