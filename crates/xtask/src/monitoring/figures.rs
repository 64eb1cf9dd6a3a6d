//! What an operator looks at, and when it is a problem. The metrics are those of a node's `/metrics`.
//!
//! Every node has its own view of the others. Where they differ, the worst one counts: a node that is cut off says so itself.

use std::time::Duration;

use super::Limit::{Above, Below, Longer};
use super::Severity::{Critical, Warning};
use super::{Alert, DAY, Figure, Section, Unit};

const MINUTE: Duration = Duration::from_secs(60);

/// The names of all alerts.
pub(crate) fn alert_names() -> impl Iterator<Item = &'static str> {
    let figures = ALL.iter().flat_map(|section| section.figures);
    figures.filter_map(|figure| figure.alert).map(|alert| alert.name)
}

/// All figures, in the order of the dashboard.
pub(super) const ALL: &[Section] = &[
    Section { title: "Requests", figures: REQUESTS },
    Section { title: "Transactions", figures: TRANSACTIONS },
    Section { title: "Clients and audit", figures: CLIENTS },
    Section { title: "Nodes", figures: NODES },
    Section { title: "Datacenters", figures: DATACENTERS },
    Section { title: "Hints, repair and purging", figures: HEALING },
    Section { title: "Storage", figures: STORAGE },
    Section { title: "Storage quotas", figures: QUOTAS },
];

const REQUESTS: &[Figure] = &[
    Figure {
        title: "Requests per second",
        query: "sum by (operation) (rate(atoll_coordinator_request_duration_seconds_count[WINDOW]))",
        legend: "{{operation}}",
        unit: Unit::PerSecond,
        alert: None,
    },
    Figure {
        title: "Slowest hundredth of requests (p99)",
        query: "histogram_quantile(0.99, sum by (operation, le) (rate(atoll_coordinator_request_duration_seconds_bucket[WINDOW])))",
        legend: "{{operation}}",
        unit: Unit::Seconds,
        alert: None,
    },
    Figure {
        title: "Requests that the cluster failed",
        query: r#"(sum(rate(atoll_coordinator_request_duration_seconds_count{result=~"unavailable|timeout|overloaded"}[WINDOW])) or vector(0)) / sum(rate(atoll_coordinator_request_duration_seconds_count[WINDOW]))"#,
        legend: "failed",
        unit: Unit::Share,
        alert: Some(Alert {
            name: "AtollRequestsFail",
            limit: Above(0.001),
            lasts: MINUTE.saturating_mul(5),
            severity: Critical,
            summary: "{{ $value | humanizePercentage }} of the requests fail",
        }),
    },
    Figure {
        title: "Overloaded nodes by limiting resource",
        query: "sum by (dc, resource) (atoll_node_overloaded)",
        legend: "{{dc}} {{resource}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollOverloaded",
            limit: Above(0.0),
            lasts: MINUTE,
            severity: Critical,
            summary: "{{ $value }} node(s) of {{ $labels.dc }} refuse requests, limited by: {{ $labels.resource }}",
        }),
    },
];

const TRANSACTIONS: &[Figure] = &[
    Figure {
        title: "Transactions that the cluster failed",
        query: r#"(sum(rate(atoll_coordinator_request_duration_seconds_count{operation="transaction",result=~"unavailable|timeout|overloaded"}[WINDOW])) or vector(0)) / sum(rate(atoll_coordinator_request_duration_seconds_count{operation="transaction"}[WINDOW]))"#,
        legend: "failed",
        unit: Unit::Share,
        alert: Some(Alert {
            name: "AtollTransactionsFail",
            limit: Above(0.01),
            lasts: MINUTE.saturating_mul(5),
            severity: Critical,
            summary: "{{ $value | humanizePercentage }} of the transactions fail",
        }),
    },
    Figure {
        title: "Transactions per group",
        query: "sum by (node) (rate(atoll_transactions_committed_total[WINDOW]) + rate(atoll_transactions_aborted_total[WINDOW])) / sum by (node) (rate(atoll_transactions_groups_total[WINDOW]))",
        legend: "{{node}}",
        unit: Unit::Count,
        alert: None,
    },
    Figure {
        title: "Repeated attempts",
        query: "sum by (dc) (rate(atoll_transactions_retries_total[WINDOW]))",
        legend: "{{dc}}",
        unit: Unit::PerSecond,
        alert: None,
    },
    Figure {
        title: "Longest hundredth of lock waits (p99)",
        query: "histogram_quantile(0.99, sum by (dc, le) (rate(atoll_transactions_lock_wait_seconds_bucket[WINDOW])))",
        legend: "{{dc}}",
        unit: Unit::Seconds,
        alert: None,
    },
    Figure {
        title: "Requests whose key stayed locked",
        query: "sum by (dc) (rate(atoll_transactions_lock_timeouts_total[WINDOW]))",
        legend: "{{dc}}",
        unit: Unit::PerSecond,
        alert: None,
    },
];

const CLIENTS: &[Figure] = &[
    Figure {
        title: "Busiest clients",
        query: "topk(10, sum by (client) (rate(atoll_client_requests_total[WINDOW])))",
        legend: "{{client}}",
        unit: Unit::PerSecond,
        alert: None,
    },
    Figure {
        title: "Busiest keyspaces",
        query: "topk(10, sum by (keyspace) (rate(atoll_keyspace_requests_total[WINDOW])))",
        legend: "{{keyspace}}",
        unit: Unit::PerSecond,
        alert: None,
    },
    Figure {
        title: "Refused and failed requests by client",
        query: "topk(10, sum by (client, reason) (rate(atoll_client_errors_total[WINDOW])))",
        legend: "{{client}} {{reason}}",
        unit: Unit::PerSecond,
        alert: None,
    },
    Figure {
        title: "Requests in flight by client",
        query: "topk(10, sum by (client) (atoll_client_in_flight))",
        legend: "{{client}}",
        unit: Unit::Count,
        alert: None,
    },
    Figure {
        title: "Unwritten or lost audit records",
        query: "max by (node) (atoll_audit_unwritten + increase(atoll_audit_lost_total[WINDOW]))",
        legend: "{{node}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollAuditLogFails",
            limit: Above(0.0),
            lasts: MINUTE,
            severity: Warning,
            summary: "{{ $labels.node }} cannot write its audit log",
        }),
    },
];

const NODES: &[Figure] = &[
    Figure {
        title: "Nodes that are down",
        query: r#"max by (peer_dc) (atoll_cluster_nodes{state="down"})"#,
        legend: "{{peer_dc}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollNodeDown",
            limit: Above(0.0),
            lasts: MINUTE.saturating_mul(5),
            severity: Warning,
            summary: "{{ $value }} node(s) of {{ $labels.peer_dc }} are down",
        }),
    },
    Figure {
        title: "Partitions without a quorum",
        query: r#"max by (peer_dc) (atoll_cluster_partitions{state="no_quorum"})"#,
        legend: "{{peer_dc}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollQuorumLost",
            limit: Above(0.0),
            lasts: MINUTE,
            severity: Critical,
            summary: "{{ $value }} partitions have no majority of their replicas in {{ $labels.peer_dc }}",
        }),
    },
    Figure {
        title: "Nodes that answer Prometheus",
        query: "(count(atoll_build_info) or vector(0))",
        legend: "nodes",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollNoMetrics",
            limit: Below(1.0),
            lasts: MINUTE.saturating_mul(5),
            severity: Critical,
            summary: "no node answers Prometheus",
        }),
    },
    Figure {
        title: "Nodes that do not serve",
        query: "1 - atoll_node_ready",
        legend: "{{node}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollNodeNotReady",
            limit: Above(0.0),
            lasts: MINUTE.saturating_mul(10),
            severity: Warning,
            summary: "{{ $labels.node }} runs, but does not serve",
        }),
    },
    Figure {
        title: "Problems that nodes report",
        query: r#"sum by (node, code) (atoll_node_condition{severity="degraded"}) or vector(0)"#,
        legend: "{{node}} {{code}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollNodeDegraded",
            limit: Above(0.0),
            lasts: MINUTE.saturating_mul(5),
            severity: Warning,
            summary: "{{ $labels.node }} reports {{ $labels.code }}",
        }),
    },
    Figure {
        title: "Failures of autoscaling",
        query: r#"sum by (dc) (atoll_node_condition{code="scaling-fails"}) or vector(0)"#,
        legend: "{{dc}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollScalingFails",
            limit: Above(0.0),
            lasts: MINUTE.saturating_mul(5),
            severity: Warning,
            summary: "{{ $labels.dc }} cannot start or terminate servers",
        }),
    },
    Figure {
        title: "Demand above the maximum of autoscaling",
        query: r#"sum by (dc) (atoll_node_condition{code="scaling-at-maximum"}) or vector(0)"#,
        legend: "{{dc}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollScalingAtMaximum",
            limit: Above(0.0),
            lasts: MINUTE.saturating_mul(5),
            severity: Warning,
            summary: "{{ $labels.dc }} needs more servers than its maximum",
        }),
    },
    Figure {
        title: "Lost or diverged data",
        query: r#"sum by (code) (atoll_node_condition{code=~"replicas-differ|data-lost|majority-lost|keys-in-doubt"}) or vector(0)"#,
        legend: "{{code}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollDataAtRisk",
            limit: Above(0.0),
            lasts: MINUTE,
            severity: Critical,
            summary: "nodes report {{ $labels.code }}",
        }),
    },
    Figure {
        title: "Time until node certificates expire",
        query: "min by (node) (atoll_tls_certificate_remaining_seconds)",
        legend: "{{node}}",
        unit: Unit::Seconds,
        alert: Some(Alert {
            name: "AtollCertificateExpires",
            limit: Below(14.0 * 86_400.0),
            lasts: MINUTE,
            severity: Warning,
            summary: "the certificate of {{ $labels.node }} expires in {{ $value | humanizeDuration }}",
        }),
    },
    Figure {
        title: "Time until gateway certificates expire",
        query: "min by (node) (atoll_tls_gateway_certificate_remaining_seconds)",
        legend: "{{node}}",
        unit: Unit::Seconds,
        alert: Some(Alert {
            name: "AtollGatewayCertificateExpires",
            limit: Below(14.0 * 86_400.0),
            lasts: MINUTE,
            severity: Warning,
            summary: "the gateway certificate of {{ $labels.node }} expires in {{ $value | humanizeDuration }}",
        }),
    },
    Figure {
        title: "Time until client certificates expire",
        query: "min by (node) (atoll_tls_client_certificate_remaining_seconds)",
        legend: "{{node}}",
        unit: Unit::Seconds,
        alert: Some(Alert {
            name: "AtollClientCertificateExpires",
            limit: Below(14.0 * 86_400.0),
            lasts: MINUTE,
            severity: Warning,
            summary: "the certificate of a client of {{ $labels.node }} expires in {{ $value | humanizeDuration }}",
        }),
    },
    Figure {
        title: "Time until the CA expires",
        query: "min(atoll_tls_ca_remaining_seconds)",
        legend: "CA",
        unit: Unit::Seconds,
        alert: Some(Alert {
            name: "AtollCaExpires",
            limit: Below(90.0 * 86_400.0),
            lasts: MINUTE,
            severity: Warning,
            summary: "the cluster CA expires in {{ $value | humanizeDuration }}",
        }),
    },
    Figure {
        title: "Clocks that are wrong",
        query: "abs(atoll_clock_difference_seconds)",
        legend: "{{node}}",
        unit: Unit::Seconds,
        alert: Some(Alert {
            name: "AtollClockWrong",
            limit: Above(1.0),
            lasts: MINUTE.saturating_mul(5),
            severity: Warning,
            summary: "the clock of {{ $labels.node }} is {{ $value | humanizeDuration }} off",
        }),
    },
    Figure {
        title: "Clients",
        query: "sum by (dc) (atoll_node_clients)",
        legend: "{{dc}}",
        unit: Unit::Count,
        alert: None,
    },
    Figure {
        title: "Nodes by version",
        query: "count by (version) (atoll_build_info)",
        legend: "{{version}}",
        unit: Unit::Count,
        alert: None,
    },
];

const DATACENTERS: &[Figure] = &[
    Figure {
        title: "Replication lag",
        query: "max by (dc, peer_dc) (atoll_replication_lag_seconds)",
        legend: "{{dc}} to {{peer_dc}}",
        unit: Unit::Seconds,
        alert: Some(Alert {
            name: "AtollReplicationLag",
            limit: Above(5.0),
            lasts: MINUTE.saturating_mul(5),
            severity: Warning,
            summary: "{{ $labels.peer_dc }} is {{ $value | humanizeDuration }} behind {{ $labels.dc }}",
        }),
    },
    Figure {
        title: "Replication traffic",
        query: "sum by (dc, peer_dc) (rate(atoll_replication_sent_bytes_total[WINDOW]))",
        legend: "{{dc}} to {{peer_dc}}",
        unit: Unit::BytesPerSecond,
        alert: None,
    },
    Figure {
        title: "Replication queue",
        query: "sum by (dc, peer_dc) (atoll_replication_queued_bytes)",
        legend: "{{dc}} to {{peer_dc}}",
        unit: Unit::Bytes,
        alert: None,
    },
    Figure {
        title: "Time to catch up",
        query: "max by (dc, peer_dc) (atoll_replication_catch_up_seconds)",
        legend: "{{dc}} to {{peer_dc}}",
        unit: Unit::Seconds,
        alert: None,
    },
    Figure {
        title: "Round trips",
        query: "min by (dc, peer_dc) (atoll_network_round_trip_seconds)",
        legend: "{{dc}} to {{peer_dc}}",
        unit: Unit::Seconds,
        alert: None,
    },
    Figure {
        title: "Lost packets",
        query: "sum by (dc, peer_dc) (atoll_network_lost_packets) / sum by (dc, peer_dc) (atoll_network_sent_packets)",
        legend: "{{dc}} to {{peer_dc}}",
        unit: Unit::Share,
        alert: None,
    },
];

const HEALING: &[Figure] = &[
    Figure {
        title: "Hints that wait",
        query: "sum by (peer_dc) (atoll_hints_waiting)",
        legend: "for {{peer_dc}}",
        unit: Unit::Count,
        alert: None,
    },
    Figure {
        title: "Room for hints that is taken",
        query: "max by (node, peer_dc) (atoll_hints_used)",
        legend: "{{node}} for {{peer_dc}}",
        unit: Unit::Share,
        alert: Some(Alert {
            name: "AtollHintsNearlyFull",
            limit: Above(0.8),
            lasts: MINUTE,
            severity: Warning,
            summary: "{{ $labels.node }} has little room left for what nodes of {{ $labels.peer_dc }} miss",
        }),
    },
    Figure {
        title: "Age of the last repair, in cycles",
        query: "max by (node) (atoll_repair_last_round_seconds / atoll_repair_cycle_seconds)",
        legend: "{{node}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollRepairBehind",
            limit: Above(3.0),
            lasts: MINUTE.saturating_mul(10),
            severity: Warning,
            summary: "{{ $labels.node }} has not compared its data with every replica for {{ $value }} cycles",
        }),
    },
    Figure {
        title: "Differences that repair found",
        query: "sum by (dc) (rate(atoll_repair_records_fetched_total[WINDOW]) + rate(atoll_repair_records_sent_total[WINDOW]))",
        legend: "{{dc}}",
        unit: Unit::PerSecond,
        alert: None,
    },
    Figure {
        title: "Stale replicas that gets updated",
        query: "sum by (dc) (rate(atoll_coordinator_read_repairs_total[WINDOW]))",
        legend: "{{dc}}",
        unit: Unit::PerSecond,
        alert: None,
    },
    Figure {
        title: "How long deletions cannot be purged",
        query: "max by (node) (atoll_purge_blocked_seconds)",
        legend: "{{node}}",
        unit: Unit::Seconds,
        alert: Some(Alert {
            name: "AtollPurgeBlocked",
            limit: Longer(DAY),
            lasts: MINUTE,
            severity: Warning,
            summary: "another node has kept {{ $labels.node }} from purging deletions for {{ $value | humanizeDuration }}",
        }),
    },
];

const STORAGE: &[Figure] = &[
    Figure {
        title: "Free disk space",
        query: "atoll_disk_free_bytes / atoll_disk_size_bytes",
        legend: "{{node}}",
        unit: Unit::Share,
        alert: Some(Alert {
            name: "AtollDiskFilling",
            limit: Below(0.15),
            lasts: MINUTE.saturating_mul(5),
            severity: Warning,
            summary: "the disk of {{ $labels.node }} has {{ $value | humanizePercentage }} left",
        }),
    },
    Figure {
        title: "Stalled disks",
        query: "atoll_disk_stalled",
        legend: "{{node}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollDiskStalled",
            limit: Above(0.0),
            lasts: MINUTE,
            severity: Warning,
            summary: "the disk of {{ $labels.node }} does not complete writes",
        }),
    },
    Figure {
        title: "Slowest hundredth of log syncs (p99)",
        query: "max by (node) (atoll_storage_sync_p99_seconds)",
        legend: "{{node}}",
        unit: Unit::Seconds,
        alert: Some(Alert {
            name: "AtollSlowSyncs",
            limit: Above(0.5),
            lasts: MINUTE.saturating_mul(5),
            severity: Warning,
            summary: "syncs of the log take {{ $value | humanizeDuration }} on {{ $labels.node }}",
        }),
    },
    Figure {
        title: "Writes that waited for compaction",
        query: "sum by (node) (rate(atoll_storage_stalls_total[WINDOW]))",
        legend: "{{node}}",
        unit: Unit::PerSecond,
        alert: Some(Alert {
            name: "AtollWritesStall",
            limit: Above(0.0),
            lasts: MINUTE.saturating_mul(10),
            severity: Warning,
            summary: "writes wait for flushes and compactions on {{ $labels.node }}",
        }),
    },
    Figure {
        title: "Damaged files",
        query: "max by (node) (atoll_storage_damaged_files)",
        legend: "{{node}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollFilesDamaged",
            limit: Above(0.0),
            lasts: MINUTE.saturating_mul(10),
            severity: Warning,
            summary: "{{ $value }} file(s) of {{ $labels.node }} are damaged and not repaired",
        }),
    },
    Figure {
        title: "Data",
        query: "sum by (node) (atoll_storage_size_bytes)",
        legend: "{{node}}",
        unit: Unit::Bytes,
        alert: None,
    },
    Figure {
        title: "Bytes written by flushes and compactions",
        query: "sum by (node) (rate(atoll_storage_flushed_bytes_total[WINDOW]) + rate(atoll_storage_compacted_bytes_total[WINDOW]))",
        legend: "{{node}}",
        unit: Unit::BytesPerSecond,
        alert: None,
    },
];

const QUOTAS: &[Figure] = &[
    Figure {
        title: "Quota used by live data",
        query: "max by (keyspace) (atoll_keyspace_size_bytes / atoll_keyspace_quota_bytes)",
        legend: "{{keyspace}}",
        unit: Unit::Share,
        alert: Some(Alert {
            name: "AtollQuotaNearlyFull",
            limit: Above(0.8),
            lasts: MINUTE.saturating_mul(5),
            severity: Warning,
            summary: "keyspace {{ $labels.keyspace }} uses {{ $value | humanizePercentage }} of its quota",
        }),
    },
    Figure {
        title: "Full keyspaces",
        query: "max by (keyspace) (atoll_keyspace_full)",
        legend: "{{keyspace}}",
        unit: Unit::Count,
        alert: Some(Alert {
            name: "AtollQuotaFull",
            limit: Above(0.0),
            lasts: MINUTE,
            severity: Critical,
            summary: "keyspace {{ $labels.keyspace }} is full and refuses writes that add data",
        }),
    },
    // No alert: dead records refuse no writes, and AtollPurgeBlocked and AtollDiskFilling cover their cause and effect.
    Figure {
        title: "Dead records awaiting purge",
        query: "topk(10, max by (keyspace) (atoll_keyspace_dead_bytes))",
        legend: "{{keyspace}}",
        unit: Unit::Bytes,
        alert: None,
    },
];
