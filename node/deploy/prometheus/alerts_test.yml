# Run with `promtool test rules alerts_test.yml`. Each series has one value per minute. A check without `exp_alerts`
# expects that the alert does not fire.
rule_files: [alerts.yml]

tests:
  - name: one broker stops after five minutes
    interval: 1m
    input_series:
      - series: up{job="tidelog",instance="a"}
        values: 1x4 0x30
      - series: up{job="other",instance="c"}
        values: 0x35
      - series: tidelog_fenced_brokers{job="tidelog",instance="b"}
        values: 0x4 1x30
      - series: tidelog_under_replicated_partitions{job="tidelog",instance="b"}
        values: 0x4 12x30
      - series: tidelog_under_min_isr_partitions{job="tidelog",instance="b"}
        values: 0x4 3x30
    alert_rule_test:
      - { alertname: TidelogBrokerDown, eval_time: 6m }
      - alertname: TidelogBrokerDown
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a }
            exp_annotations: { summary: Prometheus cannot reach a. }
      - { alertname: TidelogUnderMinIsrPartitions, eval_time: 4m }
      - alertname: TidelogUnderMinIsrPartitions
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: critical, job: tidelog }
            exp_annotations: { summary: Cluster tidelog has 3 partitions that reject writes with acks=all. }
      - { alertname: TidelogFencedBrokers, eval_time: 8m }
      - alertname: TidelogFencedBrokers
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog }
            exp_annotations: { summary: Cluster tidelog has 1 fenced brokers. }
      - { alertname: TidelogUnderReplicatedPartitions, eval_time: 12m }
      - alertname: TidelogUnderReplicatedPartitions
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog }
            exp_annotations: { summary: Cluster tidelog has 12 under-replicated partitions. }

  - name: a move stalls after five minutes in one cluster, and briefly in another
    interval: 1m
    input_series:
      - series: tidelog_stalled_moves{job="tidelog",instance="a"}
        values: 0x4 2x30
      - series: tidelog_balancer_blocked{job="tidelog",instance="a"}
        values: 0x35
      - series: tidelog_stalled_moves{job="other",instance="c"}
        values: 0x4 1x5 0x25
      - series: tidelog_balancer_blocked{job="other",instance="c"}
        values: 0x35
    alert_rule_test:
      - { alertname: TidelogMoveStalled, eval_time: 15m }
      - alertname: TidelogMoveStalled
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog }
            exp_annotations: { summary: Replicas in cluster tidelog cannot move. `tidelog cluster status` shows why. }

  - name: broker a is cut off, then the majority is lost while broker c has no metadata yet
    interval: 1m
    input_series:
      - series: tidelog_controller_leader{job="tidelog",instance="a"}
        values: 0x20
      - series: tidelog_controller_leader{job="tidelog",instance="b"}
        values: 1x9 0x10
      - series: tidelog_offline_partitions{job="tidelog",instance="a"}
        values: 9x20
      - series: tidelog_offline_partitions{job="tidelog",instance="b"}
        values: 0x9 7x10
      - series: tidelog_offline_partitions{job="tidelog",instance="c"}
        values: 0x20
      - series: tidelog_brokers{job="tidelog",instance="a"}
        values: 3x20
      - series: tidelog_brokers{job="tidelog",instance="b"}
        values: 3x20
      - series: tidelog_brokers{job="tidelog",instance="c"}
        values: 0x20
    alert_rule_test:
      - { alertname: TidelogNoControllerLeader, eval_time: 9m }
      - { alertname: TidelogOfflinePartitions, eval_time: 9m }
      - alertname: TidelogNoControllerLeader
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: critical, job: tidelog }
            exp_annotations: { summary: Cluster tidelog has no controller leader. }
      - alertname: TidelogOfflinePartitions
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: critical, job: tidelog }
            exp_annotations: { summary: Cluster tidelog has 7 partitions without a leader. }

  - name: an overloaded broker
    interval: 1m
    input_series:
      - series: tidelog_scrape_complete{job="tidelog",instance="a"}
        values: 1 0 1x12 0x15
      - series: tidelog_leader_elections_total{job="tidelog",instance="a",kind="controller"}
        values: 1x14 2+1x15
      - series: tidelog_leader_elections_total{job="tidelog",instance="a",kind="partition"}
        values: 0+100x30
      - series: tidelog_connections{job="tidelog",instance="a"}
        values: 500x14 950x15
      - series: tidelog_connections_limit{job="tidelog",instance="a"}
        values: 1000x30
    alert_rule_test:
      - { alertname: TidelogBrokerUnresponsive, eval_time: 3m }
      - alertname: TidelogBrokerUnresponsive
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: tidelog, instance: a }
            exp_annotations: { summary: The event loop of a does not respond in time. }
      - { alertname: TidelogFrequentControllerElections, eval_time: 14m }
      - alertname: TidelogFrequentControllerElections
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog }
            exp_annotations: { summary: The controller leader of cluster tidelog keeps changing. }
      - { alertname: TidelogConnectionsNearLimit, eval_time: 14m }
      - alertname: TidelogConnectionsNearLimit
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a }
            exp_annotations: { summary: Broker a uses 95% of its client connections. }

  - name: the memory for state fills up
    interval: 1m
    input_series:
      - series: tidelog_memory_limit_bytes{job="tidelog",instance="a",share="state"}
        values: 100x30
      - series: tidelog_memory_used_bytes{job="tidelog",instance="a",share="state"}
        values: 50x9 85x9 95x10
    alert_rule_test:
      - { alertname: TidelogStateMemoryLow, eval_time: 9m }
      - alertname: TidelogStateMemoryLow
        eval_time: 18m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a, share: state }
            exp_annotations: { summary: Broker a uses 85% of its memory for state. }
      - { alertname: TidelogStateMemoryFull, eval_time: 18m }
      - alertname: TidelogStateMemoryFull
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: critical, job: tidelog, instance: a, share: state }
            exp_annotations: { summary: "Broker a has no memory for new partitions, producers and groups." }

  - name: a disk fills up
    interval: 1m
    input_series:
      - series: tidelog_disk_size_bytes{job="tidelog",instance="a"}
        values: 1000x40
      - series: tidelog_disk_free_bytes{job="tidelog",instance="a"}
        values: 200x9 100x9 0x20
      - series: tidelog_disk_full{job="tidelog",instance="a"}
        values: 0x19 1x20
      - series: tidelog_request_errors_total{job="tidelog",instance="a",api="Produce",error="KAFKA_STORAGE_ERROR"}
        values: 0x19 5+5x20
      - series: tidelog_request_errors_total{job="tidelog",instance="a",api="Produce",error="NOT_LEADER_OR_FOLLOWER"}
        values: 0x19 50x20
    alert_rule_test:
      - { alertname: TidelogDiskSpaceLow, eval_time: 9m }
      - alertname: TidelogDiskSpaceLow
        eval_time: 18m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a }
            exp_annotations: { summary: The disk of a has 10% free. }
      - { alertname: TidelogDiskFull, eval_time: 18m }
      - alertname: TidelogDiskFull
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: critical, job: tidelog, instance: a }
            exp_annotations: { summary: The disk of a is full. }
      - alertname: TidelogProduceErrors
        eval_time: 38m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, error: KAFKA_STORAGE_ERROR }
            exp_annotations: { summary: Writes to cluster tidelog keep failing with KAFKA_STORAGE_ERROR. }

  - name: broker a loses a file until its records are deleted, and broker b repairs one at once
    interval: 1m
    input_series:
      - series: tidelog_damaged_partitions{job="tidelog",instance="a"}
        values: 0x4 2x9 0x9
      - series: tidelog_damaged_partitions{job="tidelog",instance="b"}
        values: 0x7 1 0x15
    alert_rule_test:
      - { alertname: TidelogDamagedPartitions, eval_time: 4m }
      - alertname: TidelogDamagedPartitions
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: critical, job: tidelog, instance: a }
            exp_annotations: { summary: Broker a has 2 damaged partitions. Run `tidelog cluster status`. }
      - { alertname: TidelogDamagedPartitions, eval_time: 16m }

  - name: the scrub of broker a takes more than 30 days, and that of broker b does not
    interval: 1m
    input_series:
      - series: tidelog_scrub_age_seconds{job="tidelog",instance="a"}
        values: 2592000+60x20 0x5
      - series: tidelog_scrub_age_seconds{job="tidelog",instance="b"}
        values: 86400+60x26
    alert_rule_test:
      - { alertname: TidelogScrubOverdue, eval_time: 10m }
      - alertname: TidelogScrubOverdue
        eval_time: 18m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a }
            exp_annotations: { summary: Broker a has not completed a scrub for 30 days. Raise its rate. }
      - { alertname: TidelogScrubOverdue, eval_time: 24m }

  - name: the disk of broker a is slow, and that of broker b is not
    interval: 1m
    input_series:
      - series: tidelog_disk_sync_duration_seconds_bucket{job="tidelog",instance="a",kind="journal",le="0.25"}
        values: 0+900x20
      - series: tidelog_disk_sync_duration_seconds_bucket{job="tidelog",instance="a",kind="journal",le="0.5"}
        values: 0+1000x20
      - series: tidelog_disk_sync_duration_seconds_bucket{job="tidelog",instance="a",kind="journal",le="+Inf"}
        values: 0+1000x20
      - series: tidelog_disk_sync_duration_seconds_bucket{job="tidelog",instance="b",kind="journal",le="0.25"}
        values: 0+999x20
      - series: tidelog_disk_sync_duration_seconds_bucket{job="tidelog",instance="b",kind="journal",le="0.5"}
        values: 0+1000x20
      - series: tidelog_disk_sync_duration_seconds_bucket{job="tidelog",instance="b",kind="journal",le="+Inf"}
        values: 0+1000x20
      - series: tidelog_request_duration_seconds_bucket{job="tidelog",instance="a",api="Produce",le="1"}
        values: 0+900x20
      - series: tidelog_request_duration_seconds_bucket{job="tidelog",instance="a",api="Produce",le="2.5"}
        values: 0+1000x20
      - series: tidelog_request_duration_seconds_bucket{job="tidelog",instance="a",api="Produce",le="+Inf"}
        values: 0+1000x20
      - series: tidelog_request_duration_seconds_bucket{job="tidelog",instance="b",api="Produce",le="1"}
        values: 0+999x20
      - series: tidelog_request_duration_seconds_bucket{job="tidelog",instance="b",api="Produce",le="2.5"}
        values: 0+1000x20
      - series: tidelog_request_duration_seconds_bucket{job="tidelog",instance="b",api="Produce",le="+Inf"}
        values: 0+1000x20
    alert_rule_test:
      - alertname: TidelogSlowDisk
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a, kind: journal }
            exp_annotations: { summary: More than 1% of the journal writes on a take over 250 ms. }
      - alertname: TidelogSlowProduce
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a, api: Produce }
            exp_annotations: { summary: More than 1% of the Produce requests to a take over a second. }

  - name: the compaction backlog grows on broker a and shrinks on broker b
    interval: 1m
    input_series:
      - series: tidelog_compaction_backlog_bytes{job="tidelog",instance="a"}
        values: 100+10x70
      - series: tidelog_compaction_backlog_bytes{job="tidelog",instance="b"}
        values: 1000-10x70
    alert_rule_test:
      - { alertname: TidelogCompactionBehind, eval_time: 30m }
      - alertname: TidelogCompactionBehind
        eval_time: 65m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a }
            exp_annotations: { summary: The compaction backlog of a has not shrunk for an hour. }

  - name: a lagging group moves to another coordinator
    interval: 1m
    input_series:
      - series: tidelog_consumer_group_lag{job="tidelog",instance="a",group="billing",topic="orders"}
        values: 200000x9 stale
      - series: tidelog_consumer_group_lag{job="tidelog",instance="b",group="billing",topic="orders"}
        values: _x10 250000x10
      - series: tidelog_consumer_group_lag{job="tidelog",instance="b",group="audit",topic="orders"}
        values: 500x20
    alert_rule_test:
      - alertname: TidelogConsumerLag
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, group: billing, topic: orders }
            exp_annotations: { summary: Group billing is 250000 records behind in orders. }

  - name: a share group gives up on three records
    interval: 1m
    input_series:
      - series: tidelog_share_delivery_limit_reached_total{job="tidelog",instance="a"}
        values: 0x4 3x35
    alert_rule_test:
      - { alertname: TidelogDeliveryLimitReached, eval_time: 4m }
      - alertname: TidelogDeliveryLimitReached
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog }
            exp_annotations: { summary: A share group of cluster tidelog has given up on records. }
      - { alertname: TidelogDeliveryLimitReached, eval_time: 25m }

  - name: broker a cannot write its dead letters, and broker b is only busy
    interval: 1m
    input_series:
      - series: tidelog_share_dead_letters_pending{job="tidelog",instance="a"}
        values: 3x20
      - series: tidelog_share_dead_letter_errors_total{job="tidelog",instance="a"}
        values: 0+30x20
      - series: tidelog_share_dead_letters_pending{job="tidelog",instance="b"}
        values: 3x20
      - series: tidelog_share_dead_letter_errors_total{job="tidelog",instance="b"}
        values: 0x20
    alert_rule_test:
      - { alertname: TidelogDeadLettersStuck, eval_time: 5m }
      - alertname: TidelogDeadLettersStuck
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a }
            exp_annotations: { summary: Broker a cannot write the dead letters of a share group. }

  - name: two certificates expire after 30 minutes, and broker b renews its own in time
    interval: 1m
    input_series:
      - series: tidelog_certificate_expiry_timestamp_seconds{job="tidelog",instance="a",listener="SSL"}
        values: 1800x40
      - series: tidelog_certificate_expiry_timestamp_seconds{job="tidelog",instance="b",listener="SSL"}
        values: 1800x9 1296000x30
    alert_rule_test:
      - alertname: TidelogCertificateExpiresSoon
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a, listener: SSL }
            exp_annotations: { summary: The SSL certificate of a expires within 14 days. }
      - { alertname: TidelogCertificateExpired, eval_time: 29m }
      - { alertname: TidelogCertificateExpiresSoon, eval_time: 31m }
      - alertname: TidelogCertificateExpired
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: critical, job: tidelog, instance: a, listener: SSL }
            exp_annotations: { summary: The SSL certificate of a has expired. }

  - name: a key is replaced a minute before its certificate, and a worker refuses the renewal of its certificate
    interval: 1m
    input_series:
      - series: tidelog_certificate_reload_refused{job="tidelog",instance="a",listener="SSL"}
        values: 0x8 1 0x10
      - series: tidelog_connect_certificate_reload_refused{job="tidelog",instance="w",store="worker"}
        values: 1x20
      - series: tidelog_connect_certificate_expiry_timestamp_seconds{job="tidelog",instance="w",store="worker"}
        values: 86400x20
    alert_rule_test:
      - alertname: TidelogCertificateReloadRefused
        eval_time: 9m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: w, store: worker }
            exp_annotations: { summary: The new worker stores of w are not in use. }
      - alertname: TidelogWorkerCertificateExpiresSoon
        eval_time: 9m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: w, store: worker }
            exp_annotations: { summary: "The worker certificate of w expires within 14 days, or has expired." }

  - name: a burst of failed logins overflows the audit queue, and later a client keeps failing on two brokers
    interval: 1m
    input_series:
      - series: tidelog_authentication_failures_total{job="tidelog",instance="a"}
        values: 0x4 5000x14 5000+2x20
      - series: tidelog_authentication_failures_total{job="tidelog",instance="b"}
        values: 0x19 0+2x20
      - series: tidelog_audit_dropped_total{job="tidelog",instance="a"}
        values: 0x4 70x35
    alert_rule_test:
      - { alertname: TidelogFailedLogins, eval_time: 8m }
      - { alertname: TidelogFailedLogins, eval_time: 16m }
      - alertname: TidelogFailedLogins
        eval_time: 38m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog }
            exp_annotations: { summary: More than 3 logins a minute fail in cluster tidelog. }
      - { alertname: TidelogAuditEntriesDropped, eval_time: 4m }
      - alertname: TidelogAuditEntriesDropped
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a }
            exp_annotations: { summary: The audit log of a is incomplete. }
      - { alertname: TidelogAuditEntriesDropped, eval_time: 25m }

  - name: one broker loses its store, and another uploads the backlog of a newly tiered topic in twenty minutes
    interval: 1m
    input_series:
      - series: tidelog_remote_store_failing{job="tidelog",instance="a"}
        values: 0 1x60
      - series: tidelog_remote_pending_age_seconds{job="tidelog",instance="a"}
        values: 0+60x60
      - series: tidelog_remote_pending_age_seconds{job="tidelog",instance="b"}
        values: 86400x20 0x40
    alert_rule_test:
      - { alertname: TidelogStoreFailing, eval_time: 9m }
      - alertname: TidelogStoreFailing
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a }
            exp_annotations: { summary: Broker a cannot use its object store. `tidelog cluster status` shows why. }
      - { alertname: TidelogUploadsBehind, eval_time: 40m }
      - alertname: TidelogUploadsBehind
        eval_time: 50m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a }
            exp_annotations: { summary: "Broker a is behind with its uploads, so its disk keeps the old segments." }

  - name: one cluster's backups stop, another's broker is cut off, and a third has never had a backup
    interval: 1m
    input_series:
      - series: tidelog_backup_age_seconds{job="tidelog",instance="a"}
        values: 129000+60x40
      - series: tidelog_backup_age_seconds{job="other",instance="b"}
        values: 200000+60x40
      - series: tidelog_backup_age_seconds{job="other",instance="c"}
        values: 0+60x40
      - series: tidelog_cluster_paused{job="new",instance="d"}
        values: 0x40
    alert_rule_test:
      - { alertname: TidelogBackupOverdue, eval_time: 20m }
      - alertname: TidelogBackupOverdue
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog }
            exp_annotations: { summary: The last complete backup of cluster tidelog is more than 36 hours old. }

  - name: one restored cluster stays paused, and another is resumed after half an hour
    interval: 1m
    input_series:
      - series: tidelog_cluster_paused{job="tidelog",instance="a"}
        values: 1x70
      - series: tidelog_cluster_paused{job="other",instance="b"}
        values: 1x30 0x40
    alert_rule_test:
      - { alertname: TidelogClusterPaused, eval_time: 50m }
      - alertname: TidelogClusterPaused
        eval_time: 65m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog }
            exp_annotations: { summary: The restored cluster tidelog deletes nothing until `tidelog backup resume`. }

  - name: one broker is scraped without a login, and another cannot check the login while it restarts
    interval: 1m
    input_series:
      - series: tidelog_scrape_withheld_series{job="tidelog",instance="a"}
        values: 12x10
      - series: tidelog_scrape_withheld_series{job="tidelog",instance="b"}
        values: 0x7 12x2
    alert_rule_test:
      - alertname: TidelogSeriesWithheld
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: tidelog, instance: a }
            exp_annotations: { summary: Scrapes of a lack the series of topics and groups. Give Prometheus a login. }
