# Run by monitoring/tests/run.
rule_files: [../backup-alerts.yml]
evaluation_interval: 1m
tests:
  - name: overdue after two intervals, until the next success
    interval: 1m
    input_series:
      - { series: 'atoll_backup_last_success_timestamp_seconds{job="atoll-backup",instance="ops"}', values: '60x39 2400x20' }
      - { series: 'atoll_backup_start_timestamp_seconds{job="atoll-backup",instance="ops"}', values: '0x60' }
      - { series: 'atoll_backup_interval_seconds{job="atoll-backup",instance="ops"}', values: '600x60' }
    alert_rule_test:
      - { alertname: AtollBackupOverdue, eval_time: 25m }
      - alertname: AtollBackupOverdue
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: critical, job: atoll-backup, instance: ops }
            exp_annotations:
              summary: ops reports no complete backup for 30m 0s
              runbook_url: docs/recover/alerts.md#atollbackupoverdue
      - { alertname: AtollBackupOverdue, eval_time: 41m }
  - name: the same age is not overdue with a longer interval
    interval: 1m
    input_series:
      - { series: 'atoll_backup_last_success_timestamp_seconds{job="atoll-backup",instance="ops"}', values: '60x60' }
      - { series: 'atoll_backup_start_timestamp_seconds{job="atoll-backup",instance="ops"}', values: '0x60' }
      - { series: 'atoll_backup_interval_seconds{job="atoll-backup",instance="ops"}', values: '3600x60' }
    alert_rule_test:
      - { alertname: AtollBackupOverdue, eval_time: 60m }
  - name: no backup yet, and a restart does not postpone the alert
    interval: 1m
    input_series:
      - { series: 'atoll_backup_last_success_timestamp_seconds{job="atoll-backup",instance="ops"}', values: '_x30 0x39 4200x9' }
      - { series: 'atoll_backup_start_timestamp_seconds{job="atoll-backup",instance="ops"}', values: '_x30 1800x19 3000x29' }
      - { series: 'atoll_backup_interval_seconds{job="atoll-backup",instance="ops"}', values: '_x30 600x49' }
    alert_rule_test:
      - { alertname: AtollBackupOverdue, eval_time: 49m }
      - alertname: AtollBackupOverdue
        eval_time: 60m
        exp_alerts:
          - exp_labels: { severity: critical, job: atoll-backup, instance: ops }
            exp_annotations:
              summary: ops reports no complete backup for 30m 0s
              runbook_url: docs/recover/alerts.md#atollbackupoverdue
      - { alertname: AtollBackupOverdue, eval_time: 71m }
  - name: retries fail for ten minutes
    interval: 1m
    input_series:
      - { series: 'atoll_backup_failures_total{job="atoll-backup",instance="ops"}', values: '0x29 1+1x9 10x100' }
    alert_rule_test:
      - { alertname: AtollBackupsFail, eval_time: 29m }
      - alertname: AtollBackupsFail
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning, job: atoll-backup, instance: ops }
            exp_annotations:
              summary: backups or prunes fail repeatedly on ops
              runbook_url: docs/recover/alerts.md#atollbackupsfail
      - { alertname: AtollBackupsFail, eval_time: 135m }
  - name: an hourly prune fails three times
    interval: 1m
    input_series:
      - { series: 'atoll_backup_failures_total{job="atoll-backup",instance="ops"}', values: '0x59 1x59 2x59 3x59' }
    alert_rule_test:
      - { alertname: AtollBackupsFail, eval_time: 179m }
      - alertname: AtollBackupsFail
        eval_time: 190m
        exp_alerts:
          - exp_labels: { severity: warning, job: atoll-backup, instance: ops }
            exp_annotations:
              summary: backups or prunes fail repeatedly on ops
              runbook_url: docs/recover/alerts.md#atollbackupsfail
      - alertname: AtollBackupsFail
        eval_time: 239m
        exp_alerts:
          - exp_labels: { severity: warning, job: atoll-backup, instance: ops }
            exp_annotations:
              summary: backups or prunes fail repeatedly on ops
              runbook_url: docs/recover/alerts.md#atollbackupsfail
  - name: the job stops and returns
    interval: 1m
    input_series:
      - { series: 'up{job="atoll-backup",instance="ops"}', values: '1x29 0x29 1x9' }
    alert_rule_test:
      - { alertname: AtollBackupJobDown, eval_time: 35m }
      - alertname: AtollBackupJobDown
        eval_time: 45m
        exp_alerts:
          - exp_labels: { severity: critical, job: atoll-backup, instance: ops }
            exp_annotations:
              summary: Prometheus cannot scrape the backup job
              runbook_url: docs/recover/alerts.md#atollbackupjobdown
      - { alertname: AtollBackupJobDown, eval_time: 61m }
  - name: the job has no scrape target
    interval: 1m
    input_series: []
    alert_rule_test:
      - alertname: AtollBackupJobDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: critical, job: atoll-backup }
            exp_annotations:
              summary: Prometheus cannot scrape the backup job
              runbook_url: docs/recover/alerts.md#atollbackupjobdown
  - name: every schedule leaves out one resident keyspace
    interval: 1m
    input_series:
      - { series: 'atoll_backup_resident_keyspace_included{instance="us",keyspace="people"}', values: '0x10' }
      - { series: 'atoll_backup_resident_keyspace_included{instance="eu",keyspace="people"}', values: '1x10' }
      - { series: 'atoll_backup_resident_keyspace_included{instance="us",keyspace="tokyo"}', values: '0x10' }
    alert_rule_test:
      - alertname: AtollKeyspaceNotBackedUp
        eval_time: 9m
        exp_alerts:
          - exp_labels: { severity: warning, keyspace: tokyo }
            exp_annotations:
              summary: no backup schedule has a location that the residency rule of tokyo permits
              runbook_url: docs/recover/alerts.md#atollkeyspacenotbackedup
  - name: backups are partial after one with a future date
    interval: 1m
    input_series:
      - { series: 'atoll_backup_missing_keyspaces{job="atoll-backup",instance="ops"}', values: '0x9 2x30' }
      - { series: 'atoll_backup_last_success_timestamp_seconds{job="atoll-backup",instance="ops"}', values: '999999x40' }
      - { series: 'atoll_backup_start_timestamp_seconds{job="atoll-backup",instance="ops"}', values: '0x40' }
      - { series: 'atoll_backup_interval_seconds{job="atoll-backup",instance="ops"}', values: '600x40' }
    alert_rule_test:
      - { alertname: AtollBackupPartial, eval_time: 9m }
      - alertname: AtollBackupPartial
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: atoll-backup, instance: ops }
            exp_annotations:
              summary: the last backup on ops lacks keyspaces, or the latest writes of a datacenter
              runbook_url: docs/recover/alerts.md#atollbackuppartial
      - alertname: AtollBackupOverdue
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: critical, job: atoll-backup, instance: ops }
            exp_annotations:
              summary: ops reports no complete backup for 30m 0s
              runbook_url: docs/recover/alerts.md#atollbackupoverdue
  - name: changes that are behind, never recorded, or not followed
    interval: 1m
    input_series:
      - { series: 'atoll_backup_restorable_timestamp_seconds{instance="ops"}', values: '0+60x10 600x18 1800+60x10' }
      - { series: 'atoll_backup_start_timestamp_seconds{instance="ops"}', values: '0x40' }
      - { series: 'atoll_backup_restorable_timestamp_seconds{instance="new"}', values: '_x10 0x9 stale' }
      - { series: 'atoll_backup_start_timestamp_seconds{instance="new"}', values: '_x10 600x9 stale' }
      - { series: 'atoll_backup_start_timestamp_seconds{instance="plain"}', values: '0x40' }
    alert_rule_test:
      - { alertname: AtollBackupChangesBehind, eval_time: 13m }
      - alertname: AtollBackupChangesBehind
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, instance: ops }
            exp_annotations:
              summary: ops cannot restore the writes of the last 5m 0s
              runbook_url: docs/recover/alerts.md#atollbackupchangesbehind
          - exp_labels: { severity: warning, instance: new }
            exp_annotations:
              summary: new cannot restore the writes of the last 5m 0s
              runbook_url: docs/recover/alerts.md#atollbackupchangesbehind
      - { alertname: AtollBackupChangesBehind, eval_time: 31m }
  - name: backups without the quorum of one datacenter are partial, but not overdue
    interval: 1m
    input_series:
      - { series: 'atoll_backup_missing_keyspaces{job="atoll-backup",instance="ops"}', values: '0x40' }
      - { series: 'atoll_backup_uncovered_datacenters{job="atoll-backup",instance="ops"}', values: '0x9 1x19 0x10' }
      - { series: 'atoll_backup_last_success_timestamp_seconds{job="atoll-backup",instance="ops"}', values: '1+60x40' }
      - { series: 'atoll_backup_interval_seconds{job="atoll-backup",instance="ops"}', values: '600x40' }
    alert_rule_test:
      - { alertname: AtollBackupPartial, eval_time: 9m }
      - alertname: AtollBackupPartial
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: atoll-backup, instance: ops }
            exp_annotations:
              summary: the last backup on ops lacks keyspaces, or the latest writes of a datacenter
              runbook_url: docs/recover/alerts.md#atollbackuppartial
      - { alertname: AtollBackupOverdue, eval_time: 29m }
      - { alertname: AtollBackupPartial, eval_time: 35m }
