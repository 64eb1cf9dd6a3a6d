# What each alert does, minute by minute: half an hour all is well, for the next one it is not, then it is well again.
# Run by monitoring/tests/run.
rule_files: [../alerts.yml]
evaluation_interval: 1m
tests:
  - name: AtollRequestsFail
    interval: 1m
    input_series:
      - { series: 'atoll_coordinator_request_duration_seconds_count{operation="put",result="ok"}', values: '0+990x29 29700+990x29 59400+990x30' }
      - { series: 'atoll_coordinator_request_duration_seconds_count{operation="put",result="timeout"}', values: '0+0x29 0+10x29 300+0x30' }
    alert_rule_test:
      - { alertname: AtollRequestsFail, eval_time: 29m }
      - alertname: AtollRequestsFail
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: 1% of the requests fail
              runbook_url: docs/recover/alerts.md#atollrequestsfail
      - { alertname: AtollRequestsFail, eval_time: 80m }
  - name: AtollTransactionsFail
    interval: 1m
    input_series:
      - { series: 'atoll_coordinator_request_duration_seconds_count{operation="get",result="ok"}', values: '0+100000x90' }
      - { series: 'atoll_coordinator_request_duration_seconds_count{operation="transaction",result="ok"}', values: '0+90x90' }
      - { series: 'atoll_coordinator_request_duration_seconds_count{operation="transaction",result="timeout"}', values: '0+0x29 0+10x29 300+0x30' }
    alert_rule_test:
      - { alertname: AtollTransactionsFail, eval_time: 29m }
      - alertname: AtollTransactionsFail
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: 10% of the transactions fail
              runbook_url: docs/recover/alerts.md#atolltransactionsfail
      - { alertname: AtollTransactionsFail, eval_time: 80m }
  - name: AtollNodeDown
    interval: 1m
    input_series:
      - { series: 'atoll_cluster_nodes{node="eu-1",dc="eu",peer_dc="us",state="down"}', values: '0x29 2x29 0x29' }
      - { series: 'atoll_cluster_nodes{node="eu-2",dc="eu",peer_dc="us",state="down"}', values: '0x29 1x29 0x29' }
    alert_rule_test:
      - { alertname: AtollNodeDown, eval_time: 29m }
      - alertname: AtollNodeDown
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, peer_dc: us }
            exp_annotations:
              summary: 2 node(s) of us are down
              runbook_url: docs/recover/alerts.md#atollnodedown
      - { alertname: AtollNodeDown, eval_time: 80m }
  - name: AtollQuorumLost
    interval: 1m
    input_series:
      - { series: 'atoll_cluster_partitions{node="eu-1",dc="eu",peer_dc="us",state="no_quorum"}', values: '0x29 7x29 0x29' }
    alert_rule_test:
      - { alertname: AtollQuorumLost, eval_time: 29m }
      - alertname: AtollQuorumLost
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: critical, peer_dc: us }
            exp_annotations:
              summary: 7 partitions have no majority of their replicas in us
              runbook_url: docs/recover/alerts.md#atollquorumlost
      - { alertname: AtollQuorumLost, eval_time: 80m }
  - name: AtollNoMetrics
    interval: 1m
    input_series:
      - { series: 'atoll_build_info{node="eu-1",version="0.1.0"}', values: '1x29 _x30 1x29' }
    alert_rule_test:
      - { alertname: AtollNoMetrics, eval_time: 29m }
      - alertname: AtollNoMetrics
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: no node answers Prometheus
              runbook_url: docs/recover/alerts.md#atollnometrics
      - { alertname: AtollNoMetrics, eval_time: 80m }
  - name: AtollNodeNotReady
    interval: 1m
    input_series:
      - { series: 'atoll_node_ready{node="eu-1"}', values: '1x29 0x29 1x29' }
    alert_rule_test:
      - { alertname: AtollNodeNotReady, eval_time: 29m }
      - alertname: AtollNodeNotReady
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: eu-1 runs, but does not serve
              runbook_url: docs/recover/alerts.md#atollnodenotready
      - { alertname: AtollNodeNotReady, eval_time: 80m }
  - name: AtollNodeDegraded
    interval: 1m
    input_series:
      - { series: 'atoll_node_condition{node="eu-1",code="disk-full",severity="degraded"}', values: '_x30 1x29 _x30' }
    alert_rule_test:
      - { alertname: AtollNodeDegraded, eval_time: 29m }
      - alertname: AtollNodeDegraded
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1, code: disk-full }
            exp_annotations:
              summary: eu-1 reports disk-full
              runbook_url: docs/recover/alerts.md#atollnodedegraded
      - { alertname: AtollNodeDegraded, eval_time: 80m }
  - name: AtollScalingFails
    interval: 1m
    input_series:
      - { series: 'atoll_node_condition{node="eu-1",dc="eu",code="scaling-fails"}', values: '_x30 1x29 _x30' }
    alert_rule_test:
      - { alertname: AtollScalingFails, eval_time: 29m }
      - alertname: AtollScalingFails
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, dc: eu }
            exp_annotations:
              summary: eu cannot start or terminate servers
              runbook_url: docs/recover/alerts.md#atollscalingfails
      - { alertname: AtollScalingFails, eval_time: 80m }
  - name: AtollScalingAtMaximum
    interval: 1m
    input_series:
      - { series: 'atoll_node_condition{node="eu-1",dc="eu",code="scaling-at-maximum"}', values: '_x30 1x29 _x30' }
    alert_rule_test:
      - { alertname: AtollScalingAtMaximum, eval_time: 29m }
      - alertname: AtollScalingAtMaximum
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, dc: eu }
            exp_annotations:
              summary: eu needs more servers than its maximum
              runbook_url: docs/recover/alerts.md#atollscalingatmaximum
      - { alertname: AtollScalingAtMaximum, eval_time: 80m }
  - name: AtollDataAtRisk
    interval: 1m
    input_series:
      - { series: 'atoll_node_condition{node="eu-1",code="replicas-differ",severity="degraded"}', values: '_x30 1x29 _x30' }
      - { series: 'atoll_node_condition{node="eu-1",code="disk-full",severity="degraded"}', values: '1x89' }
    alert_rule_test:
      - { alertname: AtollDataAtRisk, eval_time: 29m }
      - alertname: AtollDataAtRisk
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: critical, code: replicas-differ }
            exp_annotations:
              summary: nodes report replicas-differ
              runbook_url: docs/recover/alerts.md#atolldataatrisk
      - { alertname: AtollDataAtRisk, eval_time: 80m }
  - name: AtollCertificateExpires
    interval: 1m
    input_series:
      - { series: 'atoll_tls_certificate_remaining_seconds{node="eu-1"}', values: '8640000x29 86400x29 8640000x29' }
    alert_rule_test:
      - { alertname: AtollCertificateExpires, eval_time: 29m }
      - alertname: AtollCertificateExpires
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: the certificate of eu-1 expires in 1d 0h 0m 0s
              runbook_url: docs/recover/alerts.md#atollcertificateexpires
      - { alertname: AtollCertificateExpires, eval_time: 80m }
  - name: AtollGatewayCertificateExpires
    interval: 1m
    input_series:
      - { series: 'atoll_tls_gateway_certificate_remaining_seconds{node="eu-1"}', values: '8640000x29 86400x29 8640000x29' }
    alert_rule_test:
      - { alertname: AtollGatewayCertificateExpires, eval_time: 29m }
      - alertname: AtollGatewayCertificateExpires
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: the gateway certificate of eu-1 expires in 1d 0h 0m 0s
              runbook_url: docs/recover/alerts.md#atollgatewaycertificateexpires
      - { alertname: AtollGatewayCertificateExpires, eval_time: 80m }
  - name: AtollClientCertificateExpires
    interval: 1m
    input_series:
      - { series: 'atoll_tls_client_certificate_remaining_seconds{node="eu-1"}', values: '8640000x29 86400x29 8640000x29' }
    alert_rule_test:
      - { alertname: AtollClientCertificateExpires, eval_time: 29m }
      - alertname: AtollClientCertificateExpires
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: the certificate of a client of eu-1 expires in 1d 0h 0m 0s
              runbook_url: docs/recover/alerts.md#atollclientcertificateexpires
      - { alertname: AtollClientCertificateExpires, eval_time: 80m }
  - name: AtollCaExpires
    interval: 1m
    input_series:
      - { series: 'atoll_tls_ca_remaining_seconds{node="eu-1"}', values: '8640000x29 5184000x29 8640000x29' }
    alert_rule_test:
      - { alertname: AtollCaExpires, eval_time: 29m }
      - alertname: AtollCaExpires
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: the cluster CA expires in 60d 0h 0m 0s
              runbook_url: docs/recover/alerts.md#atollcaexpires
      - { alertname: AtollCaExpires, eval_time: 80m }
  - name: AtollAuditLogFails
    interval: 1m
    input_series:
      - { series: 'atoll_audit_unwritten{node="eu-1"}', values: '0x29 3x29 0x29' }
      - { series: 'atoll_audit_lost_total{node="eu-1"}', values: '7x89' }
    alert_rule_test:
      - { alertname: AtollAuditLogFails, eval_time: 29m }
      - alertname: AtollAuditLogFails
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: eu-1 cannot write its audit log
              runbook_url: docs/recover/alerts.md#atollauditlogfails
      - { alertname: AtollAuditLogFails, eval_time: 80m }
  - name: AtollClockWrong
    interval: 1m
    input_series:
      - { series: 'atoll_clock_difference_seconds{node="eu-1"}', values: '0.01x29 -3x29 0.01x29' }
    alert_rule_test:
      - { alertname: AtollClockWrong, eval_time: 29m }
      - alertname: AtollClockWrong
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: the clock of eu-1 is 3s off
              runbook_url: docs/recover/alerts.md#atollclockwrong
      - { alertname: AtollClockWrong, eval_time: 80m }
  - name: AtollReplicationLag
    interval: 1m
    input_series:
      - { series: 'atoll_replication_lag_seconds{node="eu-1",dc="eu",peer_dc="us"}', values: '0.05x29 20x29 0.05x29' }
    alert_rule_test:
      - { alertname: AtollReplicationLag, eval_time: 29m }
      - alertname: AtollReplicationLag
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, dc: eu, peer_dc: us }
            exp_annotations:
              summary: us is 20s behind eu
              runbook_url: docs/recover/alerts.md#atollreplicationlag
      - { alertname: AtollReplicationLag, eval_time: 80m }
  - name: AtollHintsNearlyFull
    interval: 1m
    input_series:
      - { series: 'atoll_hints_used{node="eu-1",peer_dc="us"}', values: '0.1x29 0.9x29 0.1x29' }
    alert_rule_test:
      - { alertname: AtollHintsNearlyFull, eval_time: 29m }
      - alertname: AtollHintsNearlyFull
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1, peer_dc: us }
            exp_annotations:
              summary: eu-1 has little room left for what nodes of us miss
              runbook_url: docs/recover/alerts.md#atollhintsnearlyfull
      - { alertname: AtollHintsNearlyFull, eval_time: 80m }
  - name: AtollRepairBehind
    interval: 1m
    input_series:
      - { series: 'atoll_repair_last_round_seconds{node="eu-1"}', values: '3000x29 14400x29 3000x29' }
      - { series: 'atoll_repair_cycle_seconds{node="eu-1"}', values: '3600x29 3600x29 3600x29' }
    alert_rule_test:
      - { alertname: AtollRepairBehind, eval_time: 29m }
      - alertname: AtollRepairBehind
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: eu-1 has not compared its data with every replica for 4 cycles
              runbook_url: docs/recover/alerts.md#atollrepairbehind
      - { alertname: AtollRepairBehind, eval_time: 80m }
  - name: AtollPurgeBlocked
    interval: 1m
    input_series:
      - { series: 'atoll_purge_blocked_seconds{node="eu-1"}', values: '0x29 172800x29 0x29' }
    alert_rule_test:
      - { alertname: AtollPurgeBlocked, eval_time: 29m }
      - alertname: AtollPurgeBlocked
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: another node has kept eu-1 from purging deletions for 2d 0h 0m 0s
              runbook_url: docs/recover/alerts.md#atollpurgeblocked
      - { alertname: AtollPurgeBlocked, eval_time: 80m }
  - name: AtollDiskFilling
    interval: 1m
    input_series:
      - { series: 'atoll_disk_free_bytes{node="eu-1"}', values: '600x29 100x29 600x29' }
      - { series: 'atoll_disk_size_bytes{node="eu-1"}', values: '1000x29 1000x29 1000x29' }
    alert_rule_test:
      - { alertname: AtollDiskFilling, eval_time: 29m }
      - alertname: AtollDiskFilling
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: the disk of eu-1 has 10% left
              runbook_url: docs/recover/alerts.md#atolldiskfilling
      - { alertname: AtollDiskFilling, eval_time: 80m }
  - name: AtollOverloaded
    interval: 1m
    input_series:
      - { series: 'atoll_node_overloaded{node="eu-1",dc="eu",resource="disk"}', values: '0x29 1x29 0x29' }
      - { series: 'atoll_node_overloaded{node="eu-2",dc="eu",resource="disk"}', values: '0x29 1x29 0x29' }
      - { series: 'atoll_node_overloaded{node="eu-2",dc="eu",resource="cpu"}', values: '0x28 1 0x59' }
    alert_rule_test:
      - { alertname: AtollOverloaded, eval_time: 29m }
      - alertname: AtollOverloaded
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: critical, dc: eu, resource: disk }
            exp_annotations:
              summary: '2 node(s) of eu refuse requests, limited by: disk'
              runbook_url: docs/recover/alerts.md#atolloverloaded
      - { alertname: AtollOverloaded, eval_time: 80m }
  - name: AtollDiskStalled
    interval: 1m
    input_series:
      - { series: 'atoll_disk_stalled{node="eu-1"}', values: '0x29 1x29 0x29' }
      - { series: 'atoll_disk_stalled{node="eu-2"}', values: '0x28 1 0x59' }
    alert_rule_test:
      - { alertname: AtollDiskStalled, eval_time: 29m }
      - alertname: AtollDiskStalled
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: the disk of eu-1 does not complete writes
              runbook_url: docs/recover/alerts.md#atolldiskstalled
      - { alertname: AtollDiskStalled, eval_time: 80m }
  - name: AtollSlowSyncs
    interval: 1m
    input_series:
      - { series: 'atoll_storage_sync_p99_seconds{node="eu-1"}', values: '0.01x29 2x29 0.01x29' }
    alert_rule_test:
      - { alertname: AtollSlowSyncs, eval_time: 29m }
      - alertname: AtollSlowSyncs
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: syncs of the log take 2s on eu-1
              runbook_url: docs/recover/alerts.md#atollslowsyncs
      - { alertname: AtollSlowSyncs, eval_time: 80m }
  - name: AtollWritesStall
    interval: 1m
    input_series:
      - { series: 'atoll_storage_stalls_total{node="eu-1"}', values: '5+0x29 5+60x29 1805+0x30' }
    alert_rule_test:
      - { alertname: AtollWritesStall, eval_time: 29m }
      - alertname: AtollWritesStall
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: writes wait for flushes and compactions on eu-1
              runbook_url: docs/recover/alerts.md#atollwritesstall
      - { alertname: AtollWritesStall, eval_time: 80m }
  - name: AtollFilesDamaged
    interval: 1m
    input_series:
      - { series: 'atoll_storage_damaged_files{node="eu-1"}', values: '0x29 1x29 0x29' }
    alert_rule_test:
      - { alertname: AtollFilesDamaged, eval_time: 29m }
      - alertname: AtollFilesDamaged
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, node: eu-1 }
            exp_annotations:
              summary: 1 file(s) of eu-1 are damaged and not repaired
              runbook_url: docs/recover/alerts.md#atollfilesdamaged
      - { alertname: AtollFilesDamaged, eval_time: 80m }
  - name: AtollQuotaNearlyFull
    interval: 1m
    input_series:
      - { series: 'atoll_keyspace_size_bytes{node="eu-1",keyspace="carts"}', values: '790x29 900x29 100x29' }
      - { series: 'atoll_keyspace_quota_bytes{node="eu-1",keyspace="carts"}', values: '1000x89' }
      - { series: 'atoll_keyspace_size_bytes{node="eu-1",keyspace="unlimited"}', values: '5000x89' }
    alert_rule_test:
      - { alertname: AtollQuotaNearlyFull, eval_time: 29m }
      - alertname: AtollQuotaNearlyFull
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: warning, keyspace: carts }
            exp_annotations:
              summary: keyspace carts uses 90% of its quota
              runbook_url: docs/recover/alerts.md#atollquotanearlyfull
      - { alertname: AtollQuotaNearlyFull, eval_time: 80m }
  - name: AtollQuotaFull
    interval: 1m
    input_series:
      - { series: 'atoll_keyspace_full{node="eu-1",keyspace="carts"}', values: '0x29 1x29 0x29' }
      - { series: 'atoll_keyspace_full{node="eu-2",keyspace="carts"}', values: '0x29 1x29 0x29' }
      - { series: 'atoll_keyspace_full{node="eu-1",keyspace="users"}', values: '0x89' }
    alert_rule_test:
      - { alertname: AtollQuotaFull, eval_time: 29m }
      - alertname: AtollQuotaFull
        eval_time: 55m
        exp_alerts:
          - exp_labels: { severity: critical, keyspace: carts }
            exp_annotations:
              summary: keyspace carts is full and refuses writes that add data
              runbook_url: docs/recover/alerts.md#atollquotafull
      - { alertname: AtollQuotaFull, eval_time: 80m }
