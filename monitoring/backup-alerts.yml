# Alerts for `atoll backup create --every`, scraped as the job `atoll-backup`. Runbooks: docs/recover/alerts.md.
# Unlike alerts.yml, this file is not generated.
groups:
  - name: 'Atoll: Backups'
    rules:
      # Without any backup, the age counts from the earliest process start, so that restarts do not postpone the alert.
      # A success with a future date does not count.
      - alert: AtollBackupOverdue
        expr: |
          time() - (atoll_backup_last_success_timestamp_seconds > 0 < time() + 300
            or min_over_time(atoll_backup_start_timestamp_seconds[30d]))
            > 2 * atoll_backup_interval_seconds
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} reports no complete backup for {{ $value | humanizeDuration }}'
          runbook_url: docs/recover/alerts.md#atollbackupoverdue
      - alert: AtollBackupPartial
        expr: atoll_backup_missing_keyspaces > 0 or atoll_backup_uncovered_datacenters > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the last backup on {{ $labels.instance }} lacks keyspaces, or the latest writes of a datacenter'
          runbook_url: docs/recover/alerts.md#atollbackuppartial
      # A schedule leaves out the keyspaces whose residency rule excludes its location. Another one must have them.
      - alert: AtollKeyspaceNotBackedUp
        expr: max by (keyspace) (atoll_backup_resident_keyspace_included) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'no backup schedule has a location that the residency rule of {{ $labels.keyspace }} permits'
          runbook_url: docs/recover/alerts.md#atollkeyspacenotbackedup
      # Only with --follow. It fires before a cursor expires, which takes ten minutes by default. A future mark does not count.
      - alert: AtollBackupChangesBehind
        expr: |
          time() - (atoll_backup_restorable_timestamp_seconds > 0 < time() + 300
            or (min_over_time(atoll_backup_start_timestamp_seconds[1h]) and atoll_backup_restorable_timestamp_seconds)) > 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cannot restore the writes of the last {{ $value | humanizeDuration }}'
          runbook_url: docs/recover/alerts.md#atollbackupchangesbehind
      # The long window catches a failing prune, which is retried only once per interval.
      - alert: AtollBackupsFail
        expr: round(increase(atoll_backup_failures_total[3d])) >= 3 and increase(atoll_backup_failures_total[90m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'backups or prunes fail repeatedly on {{ $labels.instance }}'
          runbook_url: docs/recover/alerts.md#atollbackupsfail
      - alert: AtollBackupJobDown
        expr: up{job="atoll-backup"} == 0 or absent(up{job="atoll-backup"})
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: 'Prometheus cannot scrape the backup job'
          runbook_url: docs/recover/alerts.md#atollbackupjobdown
