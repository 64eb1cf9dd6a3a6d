# Alerts of Atoll, for `rule_files` of Prometheus. What to do about each: docs/recover/alerts.md.
# Made by `cargo xtask monitoring`: edit crates/xtask/src/monitoring/figures.rs.
groups:
  - name: 'Atoll: Requests'
    rules:
      - alert: AtollRequestsFail
        expr: '((sum(rate(atoll_coordinator_request_duration_seconds_count{result=~"unavailable|timeout|overloaded"}[5m])) or vector(0)) / sum(rate(atoll_coordinator_request_duration_seconds_count[5m]))) > 0.001'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests fail'
          runbook_url: docs/recover/alerts.md#atollrequestsfail
      - alert: AtollOverloaded
        expr: '(sum by (dc, resource) (atoll_node_overloaded)) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} node(s) of {{ $labels.dc }} refuse requests, limited by: {{ $labels.resource }}'
          runbook_url: docs/recover/alerts.md#atolloverloaded
  - name: 'Atoll: Transactions'
    rules:
      - alert: AtollTransactionsFail
        expr: '((sum(rate(atoll_coordinator_request_duration_seconds_count{operation="transaction",result=~"unavailable|timeout|overloaded"}[5m])) or vector(0)) / sum(rate(atoll_coordinator_request_duration_seconds_count{operation="transaction"}[5m]))) > 0.01'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value | humanizePercentage }} of the transactions fail'
          runbook_url: docs/recover/alerts.md#atolltransactionsfail
  - name: 'Atoll: Clients and audit'
    rules:
      - alert: AtollAuditLogFails
        expr: '(max by (node) (atoll_audit_unwritten + increase(atoll_audit_lost_total[5m]))) > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.node }} cannot write its audit log'
          runbook_url: docs/recover/alerts.md#atollauditlogfails
  - name: 'Atoll: Nodes'
    rules:
      - alert: AtollNodeDown
        expr: '(max by (peer_dc) (atoll_cluster_nodes{state="down"})) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} node(s) of {{ $labels.peer_dc }} are down'
          runbook_url: docs/recover/alerts.md#atollnodedown
      - alert: AtollQuorumLost
        expr: '(max by (peer_dc) (atoll_cluster_partitions{state="no_quorum"})) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} partitions have no majority of their replicas in {{ $labels.peer_dc }}'
          runbook_url: docs/recover/alerts.md#atollquorumlost
      - alert: AtollNoMetrics
        expr: '((count(atoll_build_info) or vector(0))) < 1'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'no node answers Prometheus'
          runbook_url: docs/recover/alerts.md#atollnometrics
      - alert: AtollNodeNotReady
        expr: '(1 - atoll_node_ready) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.node }} runs, but does not serve'
          runbook_url: docs/recover/alerts.md#atollnodenotready
      - alert: AtollNodeDegraded
        expr: '(sum by (node, code) (atoll_node_condition{severity="degraded"}) or vector(0)) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.node }} reports {{ $labels.code }}'
          runbook_url: docs/recover/alerts.md#atollnodedegraded
      - alert: AtollScalingFails
        expr: '(sum by (dc) (atoll_node_condition{code="scaling-fails"}) or vector(0)) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.dc }} cannot start or terminate servers'
          runbook_url: docs/recover/alerts.md#atollscalingfails
      - alert: AtollScalingAtMaximum
        expr: '(sum by (dc) (atoll_node_condition{code="scaling-at-maximum"}) or vector(0)) > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.dc }} needs more servers than its maximum'
          runbook_url: docs/recover/alerts.md#atollscalingatmaximum
      - alert: AtollDataAtRisk
        expr: '(sum by (code) (atoll_node_condition{code=~"replicas-differ|data-lost|majority-lost|keys-in-doubt"}) or vector(0)) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'nodes report {{ $labels.code }}'
          runbook_url: docs/recover/alerts.md#atolldataatrisk
      - alert: AtollCertificateExpires
        expr: '(min by (node) (atoll_tls_certificate_remaining_seconds)) < 1209600'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'the certificate of {{ $labels.node }} expires in {{ $value | humanizeDuration }}'
          runbook_url: docs/recover/alerts.md#atollcertificateexpires
      - alert: AtollGatewayCertificateExpires
        expr: '(min by (node) (atoll_tls_gateway_certificate_remaining_seconds)) < 1209600'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'the gateway certificate of {{ $labels.node }} expires in {{ $value | humanizeDuration }}'
          runbook_url: docs/recover/alerts.md#atollgatewaycertificateexpires
      - alert: AtollClientCertificateExpires
        expr: '(min by (node) (atoll_tls_client_certificate_remaining_seconds)) < 1209600'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'the certificate of a client of {{ $labels.node }} expires in {{ $value | humanizeDuration }}'
          runbook_url: docs/recover/alerts.md#atollclientcertificateexpires
      - alert: AtollCaExpires
        expr: '(min(atoll_tls_ca_remaining_seconds)) < 7776000'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'the cluster CA expires in {{ $value | humanizeDuration }}'
          runbook_url: docs/recover/alerts.md#atollcaexpires
      - alert: AtollClockWrong
        expr: '(abs(atoll_clock_difference_seconds)) > 1'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the clock of {{ $labels.node }} is {{ $value | humanizeDuration }} off'
          runbook_url: docs/recover/alerts.md#atollclockwrong
  - name: 'Atoll: Datacenters'
    rules:
      - alert: AtollReplicationLag
        expr: '(max by (dc, peer_dc) (atoll_replication_lag_seconds)) > 5'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.peer_dc }} is {{ $value | humanizeDuration }} behind {{ $labels.dc }}'
          runbook_url: docs/recover/alerts.md#atollreplicationlag
  - name: 'Atoll: Hints, repair and purging'
    rules:
      - alert: AtollHintsNearlyFull
        expr: '(max by (node, peer_dc) (atoll_hints_used)) > 0.8'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.node }} has little room left for what nodes of {{ $labels.peer_dc }} miss'
          runbook_url: docs/recover/alerts.md#atollhintsnearlyfull
      - alert: AtollRepairBehind
        expr: '(max by (node) (atoll_repair_last_round_seconds / atoll_repair_cycle_seconds)) > 3'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.node }} has not compared its data with every replica for {{ $value }} cycles'
          runbook_url: docs/recover/alerts.md#atollrepairbehind
      - alert: AtollPurgeBlocked
        expr: '(max by (node) (atoll_purge_blocked_seconds)) > 86400'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'another node has kept {{ $labels.node }} from purging deletions for {{ $value | humanizeDuration }}'
          runbook_url: docs/recover/alerts.md#atollpurgeblocked
  - name: 'Atoll: Storage'
    rules:
      - alert: AtollDiskFilling
        expr: '(atoll_disk_free_bytes / atoll_disk_size_bytes) < 0.15'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the disk of {{ $labels.node }} has {{ $value | humanizePercentage }} left'
          runbook_url: docs/recover/alerts.md#atolldiskfilling
      - alert: AtollDiskStalled
        expr: '(atoll_disk_stalled) > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'the disk of {{ $labels.node }} does not complete writes'
          runbook_url: docs/recover/alerts.md#atolldiskstalled
      - alert: AtollSlowSyncs
        expr: '(max by (node) (atoll_storage_sync_p99_seconds)) > 0.5'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'syncs of the log take {{ $value | humanizeDuration }} on {{ $labels.node }}'
          runbook_url: docs/recover/alerts.md#atollslowsyncs
      - alert: AtollWritesStall
        expr: '(sum by (node) (rate(atoll_storage_stalls_total[5m]))) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'writes wait for flushes and compactions on {{ $labels.node }}'
          runbook_url: docs/recover/alerts.md#atollwritesstall
      - alert: AtollFilesDamaged
        expr: '(max by (node) (atoll_storage_damaged_files)) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} file(s) of {{ $labels.node }} are damaged and not repaired'
          runbook_url: docs/recover/alerts.md#atollfilesdamaged
  - name: 'Atoll: Storage quotas'
    rules:
      - alert: AtollQuotaNearlyFull
        expr: '(max by (keyspace) (atoll_keyspace_size_bytes / atoll_keyspace_quota_bytes)) > 0.8'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'keyspace {{ $labels.keyspace }} uses {{ $value | humanizePercentage }} of its quota'
          runbook_url: docs/recover/alerts.md#atollquotanearlyfull
      - alert: AtollQuotaFull
        expr: '(max by (keyspace) (atoll_keyspace_full)) > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'keyspace {{ $labels.keyspace }} is full and refuses writes that add data'
          runbook_url: docs/recover/alerts.md#atollquotafull
