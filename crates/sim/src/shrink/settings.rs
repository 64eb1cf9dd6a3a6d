//! Shrinking steps that reduce the workload and reset knobs to their defaults.

use crate::plan::{Knobs, Plan};

use super::attempts::{Attempts, narrow};

/// Tries to reduce the numbers of clients, operations and keys.
pub(super) fn reduce_work(search: &mut impl Attempts) {
    search.lower("fewer clients", 1, &|plan| u64::from(plan.workload.clients), &|plan, count| {
        plan.workload.clients = narrow(count);
    });
    search.lower(
        "fewer operations",
        1,
        &|plan| u64::from(plan.workload.operations),
        &|plan, count| plan.workload.operations = narrow(count),
    );
    search.lower("fewer keys", 0, &|plan| u64::from(plan.workload.keys), &|plan, count| {
        plan.workload.keys = narrow(count);
    });
    search.lower("fewer keys", 0, &|plan| u64::from(plan.workload.lww_keys), &|plan, count| {
        plan.workload.lww_keys = narrow(count);
    });
}

/// Removes one feature from a plan.
type Simplification = fn(&mut Plan);

/// Resets every setting that the failure does not depend on.
pub(super) fn simplify(search: &mut impl Attempts) {
    let changes: [(&str, Simplification); 45] = [
        ("no steady traffic", |plan| plan.knobs.steady_puts = None),
        ("no flood", |plan| plan.knobs.flood = None),
        ("no limited links", |plan| plan.knobs.wan = None),
        ("no second faults", |plan| plan.knobs.second_faults = None),
        ("no code for large clusters", |plan| plan.knobs.small_nodes_max = None),
        ("no full key index", |plan| plan.knobs.key_index_bytes = None),
        ("no feeds", |plan| plan.workload.data.feeds = 0),
        ("no subscribers", |plan| plan.workload.data.publish_burst = 0),
        ("no quota", |plan| plan.workload.data.quota_values = 0),
        ("no residency", |plan| plan.workload.data.resident_pause_ms = 0),
        ("no changes of indexes", |plan| plan.workload.data.index_changes = 0),
        ("no indexes", |plan| plan.workload.data.document_clients = 0),
        ("no final additions", |plan| plan.workload.data.final_additions = 0),
        ("no counters", |plan| plan.workload.data.counter_clients = 0),
        ("no pipelines", |plan| plan.workload.data.pipeline_clients = 0),
        ("no Redis clients", |plan| plan.workload.data.redis_clients = 0),
        ("transactions in one keyspace", |plan| {
            plan.workload.data.transaction_keyspaces = plan.workload.data.linked_keyspaces().min(1)
        }),
        ("no local reads", |plan| plan.workload.data.local_readers = 0),
        ("no transactions", |plan| plan.workload.data.transaction_clients = 0),
        ("no serial clients", |plan| plan.workload.data.serial_clients = 0),
        ("no readers of other keyspaces", |plan| plan.workload.data.reads_all_keyspaces = false),
        ("no incident", |plan| plan.workload.incident = None),
        ("no sessions", |plan| plan.workload.sessions = 0),
        ("no hot key", |plan| plan.workload.hot_per_mille = 0),
        ("no oversized values", |plan| plan.workload.oversize_per_mille = 0),
        ("no sloppy writes", |plan| plan.workload.sloppy_per_mille = 0),
        ("no expiry", |plan| plan.workload.ttl_per_mille = 0),
        ("no new keyspaces", |plan| plan.workload.keyspaces = 0),
        ("no scans", |plan| plan.workload.data.scans = 0),
        ("no reverse scans", |plan| plan.workload.data.reverse_per_mille = 0),
        ("no pipelined gets", |plan| plan.workload.data.pipelined_gets = 0),
        ("no touches", |plan| plan.workload.data.touch_per_mille = 0),
        ("no backups", |plan| plan.workload.data.backups = 0),
        ("no changes of keyspaces", |plan| plan.workload.data.keyspace_changes = 0),
        ("no elastic servers", |plan| plan.workload.elastic = 0),
        ("no lost machines", |plan| plan.workload.lost_machines = 0),
        ("no changes of factors", |plan| plan.workload.factor_changes = 0),
        ("no changes of the topology", |plan| plan.workload.topology_changes = 0),
        ("one node that joins", |plan| plan.workload.newcomers = 1),
        ("no deletes", |plan| plan.workload.mix.delete = 0),
        ("no blind puts", |plan| plan.workload.mix.blind = 0),
        ("no follow-up puts", |plan| plan.workload.mix.follow = 0),
        ("no read-modify-writes", |plan| plan.workload.mix.modify = 0),
        ("no reads", |plan| plan.workload.mix.get = 0),
        ("the latest cluster version", |plan| plan.knobs.cluster_version = None),
    ];
    for (what, change) in changes {
        search.try_change(what, &change);
    }
    for node in 0..search.best().shape.nodes() {
        search.try_change("fewer old nodes", &|plan| {
            plan.knobs.old_nodes.retain(|old| old.node != node)
        });
    }
    simplify_levels(search);
    search.lower("shorter values", 0, &|plan| u64::from(plan.workload.value_bytes), &|plan, n| {
        plan.workload.value_bytes = narrow(n);
    });
    while search.try_change("fewer partitions", &|plan| plan.shape.partitions /= 2) {}
    usual_knobs(search);
}

/// Tries a single level, then removing duplicate levels, then omitting some.
fn simplify_levels(search: &mut impl Attempts) {
    let mut distinct = search.best().workload.levels.clone();
    distinct.sort();
    distinct.dedup();
    for level in &distinct {
        let only = |plan: &mut Plan| plan.workload.levels = vec![level.clone()];
        if search.try_change("one level", &only) {
            return;
        }
    }
    search.try_change("each level once", &|plan| plan.workload.levels = distinct.clone());
    for level in &distinct {
        let without = |plan: &mut Plan| plan.workload.levels.retain(|other| other != level);
        search.try_change("fewer levels", &without);
    }
}

/// Resets all knobs to their defaults, or as many as possible.
fn usual_knobs(search: &mut impl Attempts) {
    let plain = Knobs::plain(search.best().shape.nodes());
    if search.try_change("usual settings", &|plan| plan.knobs = plain.clone()) {
        return;
    }
    let changes: [fn(&mut Knobs, &Knobs); 15] = [
        |knobs, plain| knobs.periodic_ms = plain.periodic_ms,
        |knobs, plain| knobs.memtable_bytes = plain.memtable_bytes,
        |knobs, plain| knobs.segment_bytes = plain.segment_bytes,
        |knobs, plain| knobs.block_bytes = plain.block_bytes,
        |knobs, plain| knobs.table_bytes = plain.table_bytes,
        |knobs, plain| knobs.level_bytes = plain.level_bytes,
        |knobs, plain| knobs.l0_trigger = plain.l0_trigger,
        |knobs, plain| knobs.separation_bytes = plain.separation_bytes,
        |knobs, plain| knobs.cache_bytes = plain.cache_bytes,
        |knobs, plain| knobs.purge_after_ms = plain.purge_after_ms,
        |knobs, plain| knobs.audit = plain.audit,
        |knobs, plain| knobs.cores = plain.cores,
        |knobs, plain| knobs.disk_bytes = plain.disk_bytes,
        |knobs, plain| knobs.skew_ms.clone_from(&plain.skew_ms),
        |knobs, plain| knobs.drift_ppm.clone_from(&plain.drift_ppm),
    ];
    for change in changes {
        search.try_change("a usual setting", &|plan| change(&mut plan.knobs, &plain));
    }
}
