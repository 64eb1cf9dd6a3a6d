//! The kinds of problems that a node reports.

use crate::wire::Severity;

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
    /// Serial keys are refused, because acknowledged writes may be lost.
    KeysInDoubt,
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
    /// The monotonic clocks of this node and of a peer run at different rates, so local reads do without their leases.
    ClockRateWrong,
    /// Partitions of secondary indexes remain to be built.
    IndexBuilding,
    /// The secondary indexes do not keep up with writes, or cannot be written.
    IndexBehind,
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
            Self::KeysInDoubt => "keys-in-doubt",
            Self::ScalingFails => "scaling-fails",
            Self::ScalingAtMaximum => "scaling-at-maximum",
            Self::ReplicasDiffer => "replicas-differ",
            Self::ClaimedTwice => "claimed-twice",
            Self::ClockWrong => "clock-wrong",
            Self::ClockRateWrong => "clock-rate-wrong",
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
            Self::IndexBuilding => "index-building",
            Self::IndexBehind => "index-behind",
            Self::CopyStalled => "copy-stalled",
            Self::HintsStalled => "hints-stalled",
        }
    }

    /// Whether it degrades the cluster.
    pub fn severity(self) -> Severity {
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
            | Self::IndexBuilding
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
            | Self::KeysInDoubt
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
            | Self::IndexBehind
            | Self::ClockRateWrong
            | Self::ClockWrong => Severity::Degraded,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
