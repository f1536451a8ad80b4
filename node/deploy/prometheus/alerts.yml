# Prometheus alert rules for tidelog. List this file under `rule_files`, and scrape each cluster as one job whose name
# starts with "tidelog". docs/operate/monitoring.md explains what to do about each alert.
groups:
  - name: tidelog-availability
    rules:
      - alert: TidelogBrokerDown
        expr: up{job=~"tidelog.*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Prometheus cannot reach {{ $labels.instance }}.

      - alert: TidelogBrokerUnresponsive
        expr: tidelog_scrape_complete == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The event loop of {{ $labels.instance }} does not respond in time.

      - alert: TidelogNoControllerLeader
        expr: sum by (job) (tidelog_controller_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Cluster {{ $labels.job }} has no controller leader.

      # A broker that is cut off knows none of the other brokers' leaders, so take the smallest count.
      - alert: TidelogOfflinePartitions
        expr: min by (job) (tidelog_offline_partitions and tidelog_brokers > 0) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Cluster {{ $labels.job }} has {{ $value }} partitions without a leader.

      - alert: TidelogUnderMinIsrPartitions
        expr: sum by (job) (tidelog_under_min_isr_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Cluster {{ $labels.job }} has {{ $value }} partitions that reject writes with acks=all.

      - alert: TidelogUnderReplicatedPartitions
        expr: sum by (job) (tidelog_under_replicated_partitions) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Cluster {{ $labels.job }} has {{ $value }} under-replicated partitions.

      - alert: TidelogMoveStalled
        expr: max by (job) (tidelog_stalled_moves + tidelog_balancer_blocked) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Replicas in cluster {{ $labels.job }} cannot move. `tidelog cluster status` shows why.

      - alert: TidelogFencedBrokers
        expr: max by (job) (tidelog_fenced_brokers) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Cluster {{ $labels.job }} has {{ $value }} fenced brokers.

      - alert: TidelogFrequentControllerElections
        expr: sum by (job) (increase(tidelog_leader_elections_total{kind="controller"}[15m])) > 5
        labels: { severity: warning }
        annotations:
          summary: The controller leader of cluster {{ $labels.job }} keeps changing.

  - name: tidelog-storage
    rules:
      - alert: TidelogDiskFull
        expr: tidelog_disk_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} is full.

      - alert: TidelogDamagedPartitions
        expr: tidelog_damaged_partitions > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Broker {{ $labels.instance }} has {{ $value }} damaged partitions. Run `tidelog cluster status`.

      - alert: TidelogScrubOverdue
        expr: tidelog_scrub_age_seconds > 30 * 24 * 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Broker {{ $labels.instance }} has not completed a scrub for 30 days. Raise its rate.

      - alert: TidelogDiskSpaceLow
        expr: tidelog_disk_free_bytes / tidelog_disk_size_bytes < 0.15
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} free.

      - alert: TidelogSlowDisk
        expr: histogram_quantile(0.99, rate(tidelog_disk_sync_duration_seconds_bucket{kind="journal"}[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 1% of the journal writes on {{ $labels.instance }} take over 250 ms.

      - alert: TidelogCompactionBehind
        expr: tidelog_compaction_backlog_bytes > 0 and deriv(tidelog_compaction_backlog_bytes[30m]) >= 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The compaction backlog of {{ $labels.instance }} has not shrunk for an hour.

      # The age is that of the records, so it is high at first for an existing topic that is enabled.
      - alert: TidelogUploadsBehind
        expr: tidelog_remote_pending_age_seconds > 15 * 60
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Broker {{ $labels.instance }} is behind with its uploads, so its disk keeps the old segments.

      - alert: TidelogStoreFailing
        expr: tidelog_remote_store_failing == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Broker {{ $labels.instance }} cannot use its object store. `tidelog cluster status` shows why.

  - name: tidelog-backups
    rules:
      # The threshold suits a daily backup. A cluster that never had a backup has no series, and a broker that is cut
      # off knows no recent one.
      - alert: TidelogBackupOverdue
        expr: min by (job) (tidelog_backup_age_seconds) > 36 * 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The last complete backup of cluster {{ $labels.job }} is more than 36 hours old.

      - alert: TidelogClusterPaused
        expr: max by (job) (tidelog_cluster_paused) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The restored cluster {{ $labels.job }} deletes nothing until `tidelog backup resume`.

  - name: tidelog-clients
    rules:
      - alert: TidelogProduceErrors
        expr: sum by (job, error) (rate(tidelog_request_errors_total{api="Produce"}[5m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Writes to cluster {{ $labels.job }} keep failing with {{ $labels.error }}.

      # New partitions are refused from 87.5%, and new producers and groups from 93.75%.
      - alert: TidelogStateMemoryLow
        expr: tidelog_memory_used_bytes{share="state"} / tidelog_memory_limit_bytes > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Broker {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory for state.

      - alert: TidelogStateMemoryFull
        expr: tidelog_memory_used_bytes{share="state"} / tidelog_memory_limit_bytes >= 15 / 16
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Broker {{ $labels.instance }} has no memory for new partitions, producers and groups.

      - alert: TidelogSlowProduce
        expr: histogram_quantile(0.99, rate(tidelog_request_duration_seconds_bucket{api="Produce"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 1% of the Produce requests to {{ $labels.instance }} take over a second.

      - alert: TidelogConnectionsNearLimit
        expr: tidelog_connections / tidelog_connections_limit > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Broker {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its client connections.

      # The aggregation drops the instance, so the alert continues when another broker becomes the coordinator.
      # For a share group, each broker reports the partitions that it leads.
      - alert: TidelogConsumerLag
        expr: sum by (job, group, topic) (tidelog_consumer_group_lag) > 100000
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Group {{ $labels.group }} is {{ $value }} records behind in {{ $labels.topic }}.

      - alert: TidelogDeliveryLimitReached
        expr: sum by (job) (increase(tidelog_share_delivery_limit_reached_total[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: A share group of cluster {{ $labels.job }} has given up on records.

      - alert: TidelogDeadLettersStuck
        expr: tidelog_share_dead_letters_pending > 0 and rate(tidelog_share_dead_letter_errors_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Broker {{ $labels.instance }} cannot write the dead letters of a share group.

  - name: tidelog-security
    rules:
      - alert: TidelogCertificateExpiresSoon
        expr: tidelog_certificate_expiry_timestamp_seconds - time() > 0 < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.listener }} certificate of {{ $labels.instance }} expires within 14 days.

      - alert: TidelogCertificateExpired
        expr: tidelog_certificate_expiry_timestamp_seconds <= time()
        labels: { severity: critical }
        annotations:
          summary: The {{ $labels.listener }} certificate of {{ $labels.instance }} has expired.

      - alert: TidelogCertificateReloadRefused
        expr: tidelog_certificate_reload_refused == 1 or tidelog_connect_certificate_reload_refused == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The new {{ $labels.listener }}{{ $labels.store }} stores of {{ $labels.instance }} are not in use.

      - alert: TidelogWorkerCertificateExpiresSoon
        expr: tidelog_connect_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.store }} certificate of {{ $labels.instance }} expires within 14 days, or has expired.

      - alert: TidelogFailedLogins
        expr: sum by (job) (rate(tidelog_authentication_failures_total[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 3 logins a minute fail in cluster {{ $labels.job }}.

      - alert: TidelogSeriesWithheld
        expr: tidelog_scrape_withheld_series > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Scrapes of {{ $labels.instance }} lack the series of topics and groups. Give Prometheus a login.

      - alert: TidelogAuditEntriesDropped
        expr: increase(tidelog_audit_dropped_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: The audit log of {{ $labels.instance }} is incomplete.
