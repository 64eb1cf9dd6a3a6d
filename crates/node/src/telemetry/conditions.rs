//! Conditions: active problems of this node, which are logged once and shown by `atoll status` while they last.
//!
//! 1. Code that detects a problem raises its condition. This is idempotent, and only the first call is logged.
//! 2. Code that detects the recovery clears the condition, which is logged too.
//!
//! Invariant: a condition costs a line of log when it changes, never one per request.

use std::sync::Arc;

use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{CONDITIONS_MAX, Condition, Severity, cut_reason};
use parking_lot::Mutex;

use crate::runtime::env::Env;

/// The kind of a problem. Its code in JSON is the variant name in kebab case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConditionKind {
    /// The data directory takes no writes: no space, quota, inodes or open files are left.
    DiskFull,
    /// The data directory has lost data. The node serves no reads while it is refilled from other replicas.
    Filling,
    /// A data directory was replaced where too few other replicas were complete.
    DataMayBeLost,
    /// The last replicas of some keys were declared lost, and no operator has acknowledged that.
    DataLost,
    /// Repeated repairs do not make this node and another replica equal.
    ReplicasDiffer,
    /// Two processes run as the same node.
    ClaimedTwice,
    /// This clock and those of other nodes differ by too much.
    ClockWrong,
    /// A keyspace was defined twice, differently, while nodes could not reach each other.
    KeyspaceDefinedTwice,
    /// Two keyspaces that were created while nodes could not reach each other have the same id.
    KeyspaceIdShared,
    /// The configured admin port could not be bound.
    AdminPortTaken,
    /// The node was removed from the cluster.
    Removed,
    /// A certificate expires soon.
    CertificateEnds,
    /// A certificate has expired.
    CertificateEnded,
    /// The node's certificate is revoked.
    CertificateRevoked,
    /// The files of the certificates have changed, and cannot be used.
    CertificatesRefused,
    /// Disk operations hang or take seconds.
    DiskStalled,
    /// This node or a peer runs a release that cannot read the topology.
    ReleaseTooOld,
    /// A peer belongs to another cluster with the same name.
    OtherCluster,
    /// The voters have decided a topology change that this node cannot apply or store.
    TopologyNotApplied,
    /// Requests are shed because they wait for a CPU.
    OverloadedCpu,
    /// Requests are shed because they wait for the disk.
    OverloadedDisk,
    /// Requests are shed because they wait for a link to another datacenter.
    OverloadedLink,
    /// Requests are shed because they wait for other nodes.
    OverloadedReplicas,
    /// Some keyspace is near or at its storage quota.
    QuotaNearlyFull,
    /// Damaged files are not repaired yet.
    FilesDamaged,
    /// This voter may have lost earlier votes with its data directory, or cannot store new ones.
    CannotVote,
    /// A damaged file was repaired from too few intact replicas to rule out a loss.
    RepairedWithoutQuorum,
    /// An operator declared a majority of the replicas of some keys lost.
    MajorityLost,
    /// The scaling command fails, or the servers that it starts do not join.
    ScalingFails,
    /// Autoscaling needs more servers than its rules allow.
    ScalingAtMaximum,
    /// Some keyspace is at its storage quota, and refuses writes that add data.
    QuotaFull,
    /// The deleted and expired records of some keyspace take more space than its storage quota.
    DeadRecordsExceedQuota,
    /// Reads of tables or value files keep failing with I/O errors.
    ReadsFail,
    /// Writes keep failing, although the disk is not full.
    WritesFail,
    /// The node receives partitions for a move or a change of factors.
    Copying,
    /// A refill, a move or a change of factors has stopped advancing.
    CopyStalled,
    /// The hints for a connected node are not being delivered.
    HintsStalled,
    /// Keys stay locked, because the decisions of their transactions cannot be read.
    LocksStuck,
}

/// The conditions of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Conditions {
    env: Env,
    raised: Arc<Mutex<VecMap<Key, Raised>>>,
}

/// The kind and subject of a condition.
type Key = (ConditionKind, String);

#[derive(Debug)]
struct Raised {
    detail: String,
    since: MonoTime,
}

impl ConditionKind {
    /// Its name in JSON.
    pub fn code(self) -> &'static str {
        match self {
            Self::DiskFull => "disk-full",
            Self::DiskStalled => "disk-stalled",
            Self::ReleaseTooOld => "release-too-old",
            Self::OtherCluster => "other-cluster",
            Self::TopologyNotApplied => "topology-not-applied",
            Self::OverloadedCpu => "overloaded-cpu",
            Self::OverloadedDisk => "overloaded-disk",
            Self::OverloadedLink => "overloaded-link",
            Self::OverloadedReplicas => "overloaded-replicas",
            Self::QuotaNearlyFull => "quota-nearly-full",
            Self::QuotaFull => "quota-full",
            Self::DeadRecordsExceedQuota => "dead-records-exceed-quota",
            Self::FilesDamaged => "files-damaged",
            Self::CannotVote => "cannot-vote",
            Self::RepairedWithoutQuorum => "repaired-without-quorum",
            Self::Filling => "filling",
            Self::DataMayBeLost => "data-may-be-lost",
            Self::DataLost => "data-lost",
            Self::MajorityLost => "majority-lost",
            Self::ScalingFails => "scaling-fails",
            Self::ScalingAtMaximum => "scaling-at-maximum",
            Self::ReplicasDiffer => "replicas-differ",
            Self::ClaimedTwice => "claimed-twice",
            Self::ClockWrong => "clock-wrong",
            Self::KeyspaceDefinedTwice => "keyspace-defined-twice",
            Self::KeyspaceIdShared => "keyspace-id-shared",
            Self::AdminPortTaken => "admin-port-taken",
            Self::Removed => "removed",
            Self::CertificateEnds => "certificate-ends",
            Self::CertificateEnded => "certificate-ended",
            Self::CertificateRevoked => "certificate-revoked",
            Self::CertificatesRefused => "certificates-refused",
            Self::ReadsFail => "reads-fail",
            Self::WritesFail => "writes-fail",
            Self::Copying => "copying",
            Self::LocksStuck => "locks-stuck",
            Self::CopyStalled => "copy-stalled",
            Self::HintsStalled => "hints-stalled",
        }
    }

    fn severity(self) -> Severity {
        match self {
            Self::KeyspaceDefinedTwice
            | Self::AdminPortTaken
            | Self::RepairedWithoutQuorum
            | Self::QuotaNearlyFull
            | Self::QuotaFull
            | Self::DeadRecordsExceedQuota
            | Self::ScalingAtMaximum
            | Self::CertificateEnds
            | Self::Copying
            | Self::HintsStalled
            | Self::CertificatesRefused => Severity::Notice,
            Self::DiskFull
            | Self::DiskStalled
            | Self::ReleaseTooOld
            | Self::OtherCluster
            | Self::TopologyNotApplied
            | Self::OverloadedCpu
            | Self::OverloadedDisk
            | Self::OverloadedLink
            | Self::OverloadedReplicas
            | Self::FilesDamaged
            | Self::CannotVote
            | Self::Filling
            | Self::DataMayBeLost
            | Self::DataLost
            | Self::MajorityLost
            | Self::ScalingFails
            | Self::ReplicasDiffer
            | Self::Removed
            | Self::KeyspaceIdShared
            | Self::ClaimedTwice
            | Self::CertificateEnded
            | Self::CertificateRevoked
            | Self::ReadsFail
            | Self::WritesFail
            | Self::CopyStalled
            | Self::LocksStuck
            | Self::ClockWrong => Severity::Degraded,
        }
    }
}

impl Conditions {
    /// Creates an empty set.
    pub fn new(env: Env) -> Self {
        Self { env, raised: Arc::default() }
    }

    /// Raises a condition for `subject`, which is empty for the node itself. `detail` gives the cause and the remedy.
    pub fn raise(&self, trouble: ConditionKind, subject: &str, detail: impl Into<String>) {
        let detail = cut_reason(detail.into());
        let mut raised = self.raised.lock();
        let since = self.env.mono();
        let mut is_new = false;
        let known = raised.entry((trouble, subject.to_owned())).or_insert_with(|| {
            is_new = true;
            Raised { detail: String::new(), since }
        });
        known.detail.clone_from(&detail);
        drop(raised);
        if is_new {
            tracing::warn!(condition = trouble.code(), "{detail}");
        }
    }

    /// Clears a condition, if it is raised.
    pub fn clear(&self, trouble: ConditionKind, subject: &str) {
        let ended = self.raised.lock().remove(&(trouble, subject.to_owned()));
        if let Some(Raised { detail, since }) = ended {
            let lasted = self.env.mono().since(since);
            tracing::info!(condition = trouble.code(), lasted = %format_args!("{:.1}s", lasted.as_secs_f64()), "over: {detail}");
        }
    }

    /// Whether `trouble` was raised, for whatever subject.
    pub fn has(&self, trouble: ConditionKind) -> bool {
        self.raised.lock().keys().any(|(raised, _)| *raised == trouble)
    }

    /// The raised conditions, most severe first.
    pub fn list(&self) -> Vec<Condition> {
        let now = self.env.mono();
        let raised = self.raised.lock();
        let condition = |((trouble, _), raised): (&Key, &Raised)| Condition {
            code: trouble.code().to_owned(),
            severity: trouble.severity(),
            detail: raised.detail.clone(),
            since: now.since(raised.since),
        };
        let mut all: Vec<Condition> = raised.iter().map(condition).collect();
        sort::by_key(&mut all, |condition| std::cmp::Reverse(condition.severity));
        all.truncate(CONDITIONS_MAX);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::env::RealEnv;

    #[test]
    fn quota_conditions_are_notices() {
        for (kind, code) in [
            (ConditionKind::QuotaNearlyFull, "quota-nearly-full"),
            (ConditionKind::QuotaFull, "quota-full"),
            (ConditionKind::DeadRecordsExceedQuota, "dead-records-exceed-quota"),
        ] {
            assert_eq!((kind.code(), kind.severity()), (code, Severity::Notice));
        }
    }

    #[tokio::test]
    async fn a_condition_stands_from_the_first_word_to_the_last() {
        let conditions = Conditions::new(RealEnv::create());
        conditions.raise(ConditionKind::KeyspaceDefinedTwice, "carts", "two definitions");
        conditions.raise(ConditionKind::DiskFull, "", "no space");
        conditions.raise(ConditionKind::DiskFull, "", "no inodes");
        let listed = |conditions: &Conditions| -> Vec<(String, String)> {
            conditions.list().into_iter().map(|one| (one.code, one.detail)).collect()
        };
        let pair = |code: &str, detail: &str| (code.to_owned(), detail.to_owned());
        let renamed = pair("keyspace-defined-twice", "two definitions");
        assert_eq!(listed(&conditions), [pair("disk-full", "no inodes"), renamed.clone()]);
        assert!(
            conditions.has(ConditionKind::DiskFull) && !conditions.has(ConditionKind::ClockWrong)
        );
        conditions.clear(ConditionKind::DiskFull, "");
        conditions.clear(ConditionKind::DiskFull, "");
        assert_eq!(listed(&conditions), [renamed]);
    }
}
