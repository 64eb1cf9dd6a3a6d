//! Drills: scripted events in a cluster's life. They leave a cluster that the checks of an ordinary run do not expect.
//!
//! A function that returns `None` has recorded a finding, and ends the drill.

mod across;
mod clocks;
mod compound;
mod counters;
mod damage;
mod dead_node;
mod deltas;
mod doubts;
mod drivers;
mod founders;
mod groups;
mod local_reads;
mod newcomers;
mod purge_leaders;
mod quotas;
mod releases;
mod serial;
mod steps;
mod tables;
mod transactions;
mod voters;

use super::feeds::roll_back;
use super::phases::warm_up;
use crate::world::World;
pub use across::{Outage, Side, Stage};
pub use compound::{CompoundFailure, FailureKind, Layout};

/// A scripted event. Each needs one datacenter with the stated number of founders (initial nodes).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Drill {
    /// The only founder is replaced, reinstalled from its first configuration, and added again.
    ReinstalledFounder,
    /// The only founder of a grown cluster is emptied while it is isolated, and founds a second cluster.
    SecondCluster,
    /// In a finalized cluster of three nodes, one gets an empty disk and starts with release `4ed2fce9`, then with `f64c48b9`.
    OldRelease,
    /// Two of three founders get empty disks, while the third has the data and a release that is too old.
    EmptyFoundersBesideOldRelease,
    /// One of three nodes of a finalized cluster is reinstalled with the previous release.
    UnreadableTopology,
    /// Two nodes grow to three datacenters, and the first datacenter is lost.  An upgrade is finalized in between.
    FirstDatacenterLost,
    /// The first of three nodes dies, and the second is drained before gossip notices. The replication factor must be 2.
    DrainBesideDeadNode,
    /// Three nodes get more servers, which connect late or never start.
    SlowNewcomers,
    /// Twelve nodes join a cluster of three at once.
    ManyNewcomers,
    /// One of five nodes is cut off from the voters and asked for a keyspace with four replicas, while the cluster grows.
    KeyspaceWithoutVoters,
    /// Like `KeyspaceWithoutVoters`, but with five replicas. The cluster starts at version 2, and is
    /// finalized just after the node is cut off.
    KeyspaceDuringFinalization,
    /// A cluster of any shape is rolled back to copies of its disks, while a consumer holds cursors.
    ClusterRollback,
    /// Three nodes restart while a dropped keyspace is kept. The first one up has a clock that is past the retention.
    RestartWithFastClock,
    /// A client fills the quota of a keyspace on three nodes. They restart, grow and lose a node before it deletes its keys.
    QuotaFlood,
    /// One of 48 nodes is down, while a key is deleted in every partition.
    PurgeBesideDeadNode,
    /// One of eight nodes dies as a fallback, and returns after the value that it holds was deleted.
    ReturningFallback,
    /// Three nodes get a fourth while expired keys wait for their purge. `purge_after` must be about 20 s.
    NewPurgeLeaders,
    /// Many keys expire at once in distant datacenters. `purge_after` must be about 20 s.
    PurgeBetweenRegions,
    /// One of three nodes cannot read its disk, and receives puts for stored keys. Memtables and caches must be small.
    UnreadableReplica,
    /// Three datacenters, in which every node is a replica, edit one hash of 1,000 fields concurrently.
    ContendedHash,
    /// Three datacenters of one node add, reset and set TTLs on both sides of a partition. `purge_after` must be one second.
    PartitionedCounters,
    /// A client repeats one counter addition during a network partition, after a delete, and after its request ID has expired.
    /// Needs the same cluster as `PartitionedCounters`.
    RetriedAddition,
    /// One node merges the old per-writer totals of counters, while another resets those counters. Needs the same cluster as
    /// `PartitionedCounters`.
    ResetBesideFold,
    /// A slow get or a network partition occurs while a node establishes that all owners have a counter's earlier writes. Needs
    /// the same cluster as `PartitionedCounters`.
    InterruptedSettling,
    /// A counter moves between owners, and its replicas restart once per operation in the plan. Needs the same cluster as
    /// `PartitionedCounters`.
    CounterChurn,
    /// A cluster at version 4 is asked for a merged keyspace.
    EarlyDataTypes,
    /// Clients of all three nodes update one string in a merged keyspace.
    ConcurrentUpdates,
    /// Each of three nodes in turn misses a put of a merged key, and a `SET` follows.
    SetAfterMissedPut,
    /// A serial key is written at `ALL`, then at `QUORUM`. The plan's fault must hit the last of three nodes for 30 s.
    QuorumBehindAll,
    /// Clients in all datacenters increment serial counters, while the first node is drained and refilled. It needs a spare node.
    BusySerialKeys,
    /// Clients of all three nodes increment a serial key by gets, and puts with their contexts.
    SerialContexts,
    /// Three nodes get a fourth. The plan's fault must fill the disk of the last one for 30 s.
    NewcomerBesideFullDisk,
    /// The driver of a transaction dies with its locks, and a client with a short timeout reads the keys. Needs three nodes.
    DeadDriversLock,
    /// The driver dies just after its commit, and no client uses the keys. Needs three nodes, and a `purge_after` of about 20 s.
    UnfinishedCommit,
    /// Three datacenters of one node increment one serial key, and then one of them does.
    HotCounter,
    /// Three datacenters of one node run transactions on overlapping keys.
    ContendedTransactions,
    /// Thirty clients in three datacenters of one node run transactions on one key.
    HotTransactions,
    /// Three datacenters of one node get a key on which one client runs transactions.
    GetsBesideBuyer,
    /// One of three datacenters of one node commits groups without a pause, and another one writes their key.
    WriterBesideGroups,
    /// A write waits for a driver whose disk hangs briefly. Needs three datacenters of one node, 10 ms apart.
    SlowDriver,
    /// The driver of a transaction restarts with its locks, and a client then reads the keys. Needs three nodes.
    RestartedDriversLock,
    /// The common driver dies with a lock, which only transactions meet. Needs three datacenters of one node.
    DeadCommonDriver,
    /// The driver of a group dies after its claims, and all members are retried. Needs three datacenters of one node.
    GroupKilledAfterClaims,
    /// Like `GroupKilledAfterClaims`, but the driver dies after its decision.
    GroupKilledAfterDecision,
    /// The driver of a staged transfer dies after this many quarters of a round trip, and it is retried. Needs three datacenters of one node.
    StagedDriverKilled(u8),
    /// The first three nodes in turn commit a transfer of the same keys. Needs three datacenters.
    ColdTransfers,
    /// The region of a resident keyspace fails at this stage of a transaction that also has a global one, with the driver on this side.
    /// Needs three datacenters of one node, like the next two.
    ResidentRegionFails(Outage, Stage, Side),
    /// The driver of such a transaction dies at this stage, and this keyspace is dropped and restored.
    LinkedKeyspaceDropped(Stage, Side),
    /// The driver of a transaction in three keyspaces dies at this stage, and the first one is erased.
    FirstKeyspaceErased(Stage),
    /// A client in the last of three datacenters runs transactions in a keyspace that is resident there, and a global one.
    ResidentOrders,
    /// Two of three disks are emptied, while the third replica of a serial counter is behind. The nodes then restart, and get a fourth.
    TwoEmptiedDisks,
    /// Like `TwoEmptiedDisks`, but the nodes restart as soon as their refills have ended.
    RestartInDoubt,
    /// Like `TwoEmptiedDisks`, but one disk is emptied again as soon as the refills have ended.
    RefillFromReplicaInDoubt,
    /// Like `TwoEmptiedDisks`, but the third node has also missed the creation of the keyspace.
    ForgottenKeyspace,
    /// The only datacenter of a resident keyspace is removed as lost.
    LostHome,
    /// Clients in three datacenters of equal size mostly read a keyspace with local reads.
    LocalReads,
    /// Three datacenters hold leases for a key that the first node writes. This many writes stall because of the plan's faults.
    WritesBesideHolders(usize),
    /// The first of three datacenters of one node is cut off from the last, and scans and follows a key that this has marked.
    PagesBesideHolder,
}

impl Drill {
    pub(super) fn execute(self, world: &mut World) {
        let script: &dyn Fn(&mut World) -> Option<()> = match self {
            Self::ReinstalledFounder => &founders::reinstall,
            Self::SecondCluster => &founders::found_second_cluster,
            Self::OldRelease => &releases::start_old_release,
            Self::UnreadableTopology => &releases::reinstall_previous_release,
            Self::EmptyFoundersBesideOldRelease => &releases::replace_machines_beside_old_release,
            Self::FirstDatacenterLost => &voters::lose_first_datacenter,
            Self::DrainBesideDeadNode => &voters::drain_beside_dead_node,
            Self::KeyspaceWithoutVoters => &tables::create_without_voters,
            Self::KeyspaceDuringFinalization => &tables::create_during_finalization,
            Self::RestartWithFastClock => &clocks::restart_with_fast_clock,
            Self::PurgeBesideDeadNode => &dead_node::purge_other_partitions,
            Self::ReturningFallback => &dead_node::return_with_deleted_value,
            Self::NewPurgeLeaders => &purge_leaders::change_before_sweep,
            Self::PurgeBetweenRegions => &purge_leaders::sweep_between_regions,
            Self::QuotaFlood => &quotas::flood,
            Self::UnreadableReplica => &damage::overwrite_unreadable,
            Self::ContendedHash => &deltas::edit_one_hash,
            Self::PartitionedCounters => &counters::write_on_both_sides,
            Self::RetriedAddition => &counters::retry_everywhere,
            Self::ResetBesideFold => &counters::reset_beside_folds,
            Self::InterruptedSettling => &counters::write_while_settling,
            Self::CounterChurn => &counters::restart_and_move,
            Self::EarlyDataTypes => &counters::create_before_finalization,
            Self::SetAfterMissedPut => &counters::set_after_missed_put,
            Self::ConcurrentUpdates => &counters::update_through_all_nodes,
            Self::QuorumBehindAll => &serial::write_behind_all,
            Self::BusySerialKeys => &serial::move_busy_keys,
            Self::HotCounter => &serial::share_hot_key,
            Self::SerialContexts => &serial::update_with_contexts,
            Self::DeadDriversLock => &transactions::meet_dead_drivers_lock,
            Self::UnfinishedCommit => &transactions::leave_commit_unfinished,
            Self::ContendedTransactions => &transactions::contend,
            Self::HotTransactions => &groups::share_hot_key,
            Self::GetsBesideBuyer => &groups::get_beside_buyer,
            Self::WriterBesideGroups => &groups::write_beside_busy_region,
            Self::SlowDriver => &drivers::wait_for_slow_driver,
            Self::RestartedDriversLock => &drivers::meet_restarted_drivers_lock,
            Self::DeadCommonDriver => &drivers::kill_waiting_driver,
            Self::GroupKilledAfterClaims => &drivers::kill_after_claims,
            Self::GroupKilledAfterDecision => &drivers::kill_after_decision,
            Self::StagedDriverKilled(after) => &move |world| drivers::kill_staged(world, after),
            Self::ColdTransfers => &drivers::transfer_cold_keys,
            Self::ResidentRegionFails(outage, stage, driver) => {
                &move |world| across::lose_region(world, outage, stage, driver)
            }
            Self::LinkedKeyspaceDropped(stage, dropped) => {
                &move |world| across::drop_keyspace(world, stage, dropped)
            }
            Self::FirstKeyspaceErased(at) => &move |world| across::erase_first_keyspace(world, at),
            Self::ResidentOrders => &across::time_orders,
            Self::TwoEmptiedDisks => &doubts::empty_two_disks,
            Self::RestartInDoubt => &doubts::restart_in_doubt,
            Self::RefillFromReplicaInDoubt => &doubts::refill_from_replica_in_doubt,
            Self::ForgottenKeyspace => &doubts::forget_keyspace,
            Self::LostHome => &super::residency::lose_home,
            Self::PagesBesideHolder => &local_reads::read_pages_beside_write,
            Self::LocalReads => &local_reads::read_mostly,
            Self::WritesBesideHolders(stalls) => {
                &move |world| local_reads::write_beside_holders(world, stalls)
            }
            Self::ClusterRollback => &roll_back,
            Self::SlowNewcomers => &newcomers::start_slowly,
            Self::NewcomerBesideFullDisk => &newcomers::start_beside_full_disk,
            Self::ManyNewcomers => &newcomers::start_together,
        };
        run_script(world, script);
    }
}

/// Starts the cluster, and runs `script` on it.
fn run_script(world: &mut World, script: impl FnOnce(&mut World) -> Option<()>) {
    world.boot_all();
    if warm_up(world).is_none() {
        return world.recorder.find("liveness", "the cluster did not come up".to_owned());
    }
    // Wait for the voters to commit their first topology change.
    steps::pause(world);
    if script(world).is_some() {
        world.recorder.reach("drill completed");
    }
}
