# Alert rules for Kvorum. docs/alerts.md has the meaning and remedy of each, and tests/ their tests.
#
# A cluster is identified by the labels `cluster`, `namespace` and `job`; the first two may be
# absent. A fact that every node reports is aggregated by them, so that it raises one alert.
#
# critical: clients are failing, or soon will be. Wake somebody.
# warning:  the cluster copes, but needs attention during working hours.
# info:     an application misbehaves. Tell its owners.

groups:
  - name: kvorum-availability
    rules:
      # Service discovery drops a pod without an address, so its `up` vanishes instead of becoming
      # 0. A cluster therefore counts for a day after its last target.
      - alert: KvorumClusterUnreachable
        expr: |
          group by (cluster, namespace, job) (last_over_time(up{job=~".*kvorum.*"}[1d]))
          unless max by (cluster, namespace, job) (up) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape any node of {{ $labels.job }}."
          runbook_url: docs/alerts.md#kvorumclusterunreachable

      # The minimum ignores the view of a node that is merely cut off from the others.
      - alert: KvorumQuorumLost
        expr: |
          min by (cluster, namespace, job) (
            kvorum_partitions_without_quorum and kvorum_partitions > 0
          ) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no quorum."
          runbook_url: docs/alerts.md#kvorumquorumlost

      - alert: KvorumDataLost
        expr: max by (cluster, namespace, job) (kvorum_health_problems{kind="data_lost"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Partitions of {{ $labels.job }} have lost data."
          runbook_url: docs/alerts.md#kvorumdatalost

      - alert: KvorumJournalBlocked
        expr: max by (cluster, namespace, job) (kvorum_health_problems{kind="journal_blocked"}) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "A keyspace of {{ $labels.job }} has several histories, and rejects requests."
          runbook_url: docs/alerts.md#kvorumjournalblocked

      - alert: KvorumTargetUnreachable
        expr: |
          up{job=~".*kvorum.*"} == 0
          and on (cluster, namespace, job) max by (cluster, namespace, job) (up) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook_url: docs/alerts.md#kvorumtargetunreachable

      - alert: KvorumNoTargets
        expr: absent(up{job=~".*kvorum.*"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus has no target in a job whose name contains kvorum."
          runbook_url: docs/alerts.md#kvorumnotargets

      # Throughout a rolling restart some node is down, so a recent start holds this alert back.
      - alert: KvorumNodeDown
        expr: |
          max by (cluster, namespace, job) (kvorum_health_problems{kind="node_down"}) > 0
          unless time() - max by (cluster, namespace, job) (
            process_start_time_seconds and kvorum_ready
          ) < 300
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A member of {{ $labels.job }} is down."
          runbook_url: docs/alerts.md#kvorumnodedown

      - alert: KvorumLinkCut
        expr: max by (cluster, namespace, job) (kvorum_health_problems{kind="link_cut"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Two running members of {{ $labels.job }} cannot reach each other."
          runbook_url: docs/alerts.md#kvorumlinkcut

      - alert: KvorumNodeIsolated
        expr: kvorum_isolated == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reaches no other node."
          runbook_url: docs/alerts.md#kvorumnodeisolated

      - alert: KvorumNodeNotReady
        expr: kvorum_ready == 0 unless kvorum_store_failed == 1 unless kvorum_disk_stalled == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} runs, but serves no requests."
          runbook_url: docs/alerts.md#kvorumnodenotready

      # Other programs export the start time too; `and` selects those of Kvorum.
      - alert: KvorumNodeRestarting
        expr: changes(process_start_time_seconds[30m]) > 2 and last_over_time(kvorum_ready[30m])
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes."
          runbook_url: docs/alerts.md#kvorumnoderestarting

      - alert: KvorumClockSkew
        expr: abs(kvorum_clock_offset_ms) / 1000 > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}."
          runbook_url: docs/alerts.md#kvorumclockskew

      - alert: KvorumClocksDisagree
        expr: kvorum_health_problems{kind="clocks_disagree"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The clocks of {{ $labels.instance }} and its only live peer disagree."
          runbook_url: docs/alerts.md#kvorumclocksdisagree

  - name: kvorum-requests
    rules:
      - record: job:kvorum_requests:rate2m
        expr: sum by (cluster, namespace, job) (rate(kvorum_requests_total[2m]))

      # A wrong token, a missing right or a user's rate limit is not a failure of the cluster.
      - record: job:kvorum_failed_requests:rate2m
        expr: |
          sum by (cluster, namespace, job) (
            rate(kvorum_requests_total{outcome=~"timed_out|indeterminate"}[2m])
          )
          + clamp_min(
            sum by (cluster, namespace, job) (rate(kvorum_requests_total{outcome="rejected"}[2m]))
            - sum by (cluster, namespace, job) (
              rate(kvorum_refused_requests_total{reason=~"unauthenticated|permission_denied"}[2m])
            ),
            0
          )
          + clamp_min(
            sum by (cluster, namespace, job) (rate(kvorum_requests_total{outcome="overloaded"}[2m]))
            - sum by (cluster, namespace, job) (
              rate(kvorum_refused_requests_total{reason="rate_limited"}[2m])
            ),
            0
          )

      # The minimum rate keeps a few failures on an idle cluster from counting.
      - alert: KvorumErrorRatioHigh
        expr: (job:kvorum_failed_requests:rate2m > 0.1) / job:kvorum_requests:rate2m > 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail."
          runbook_url: docs/alerts.md#kvorumerrorratiohigh

      - alert: KvorumErrorRatioElevated
        expr: (job:kvorum_failed_requests:rate2m > 0.1) / job:kvorum_requests:rate2m > 0.01
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail."
          runbook_url: docs/alerts.md#kvorumerrorratioelevated

      - alert: KvorumLatencyHigh
        expr: |
          histogram_quantile(0.99, sum by (cluster, namespace, job, operation, le) (
            rate(kvorum_request_duration_seconds_bucket{operation!="scan"}[5m])
          )) > 0.5
          and sum by (cluster, namespace, job, operation) (
            rate(kvorum_request_duration_seconds_count[5m])
          ) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            The p99 latency of {{ $labels.operation }} in {{ $labels.job }} is
            {{ $value | humanizeDuration }}.
          runbook_url: docs/alerts.md#kvorumlatencyhigh

      - alert: KvorumDatabaseHeldUp
        expr: |
          sum by (cluster, namespace, job, keyspace) (rate(kvorum_held_up_seconds_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Slow commands often hold up all clients of {{ $labels.keyspace }}."
          runbook_url: docs/alerts.md#kvorumdatabaseheldup

      - alert: KvorumRequestsRefused
        expr: sum by (cluster, namespace, job, reason) (rate(kvorum_refused_requests_total[5m])) > 0
        for: 15m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.job }} keeps refusing requests: {{ $labels.reason }}."
          runbook_url: docs/alerts.md#kvorumrequestsrefused

      # Libraries probe with CLUSTER and SENTINEL, and expect the error.
      - alert: KvorumRedisCommandUnsupported
        expr: |
          sum by (cluster, namespace, job, command) (
            increase(kvorum_redis_unsupported_commands_total{command!~"cluster|sentinel"}[1h])
          ) > 0
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.job }} refuses the Redis command {{ $labels.command }}."
          runbook_url: docs/alerts.md#kvorumrediscommandunsupported

  - name: kvorum-storage
    rules:
      - alert: KvorumStoreFailed
        expr: kvorum_store_failed == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The store of {{ $labels.instance }} has failed."
          runbook_url: docs/alerts.md#kvorumstorefailed

      - alert: KvorumDiskStalled
        expr: kvorum_disk_stalled == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs, or is very slow."
          runbook_url: docs/alerts.md#kvorumdiskstalled

      - alert: KvorumDiskFull
        expr: kvorum_disk_low == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects writes, because its disk is almost full."
          runbook_url: docs/alerts.md#kvorumdiskfull

      # The trend counts only once the store exceeds the free space, so that an import into an empty
      # cluster raises nothing.
      - alert: KvorumDiskFilling
        expr: |
          (
            kvorum_disk_free_bytes < 2 * kvorum_disk_reserved_bytes
            or kvorum_disk_free_bytes < kvorum_store_bytes
            and predict_linear(kvorum_disk_free_bytes[6h], 86400) < kvorum_disk_reserved_bytes
          )
          unless kvorum_disk_low == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} is filling up: {{ $value | humanize1024 }}B are free.
          runbook_url: docs/alerts.md#kvorumdiskfilling

      # Corruption that is found at the start is counted before the first scrape.
      - alert: KvorumCorruption
        expr: |
          increase(kvorum_damaged_tables_total[1h]) > 0
          or kvorum_damaged_tables_total > 0 and time() - process_start_time_seconds < 3600
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has found corrupt files."
          runbook_url: docs/alerts.md#kvorumcorruption

      - alert: KvorumCorruptionUnrepairable
        expr: max by (cluster, namespace, job) (kvorum_health_problems{kind="corrupt"}) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "A member of {{ $labels.job }} has corrupt data that no replica can replace."
          runbook_url: docs/alerts.md#kvorumcorruptionunrepairable

      - alert: KvorumReplicasDiverged
        expr: kvorum_verify_diverged_keys > 0
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} has diverged from other replicas. Write or delete the keys in its
            log again, or restart the replica that is wrong with an empty data directory.
          runbook_url: docs/alerts.md#kvorumreplicasdiverged

      - alert: KvorumVerificationOverdue
        expr: kvorum_verify_oldest_age_seconds > 2 * (kvorum_verify_interval_seconds > 0)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A partition of {{ $labels.instance }} has not been verified for two intervals."
          runbook_url: docs/alerts.md#kvorumverificationoverdue

      - alert: KvorumWriteStalls
        expr: rate(kvorum_lsm_stops_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Writes on {{ $labels.instance }} stall, because its disk cannot keep up."
          runbook_url: docs/alerts.md#kvorumwritestalls

      - alert: KvorumJournalNotFlushing
        expr: kvorum_journal_flush_age_seconds > 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A journal on {{ $labels.instance }} cannot flush, so its writes will stop."
          runbook_url: docs/alerts.md#kvorumjournalnotflushing

      - alert: KvorumGcHeldBack
        expr: max by (cluster, namespace, job, node) (kvorum_gc_held_back) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} holds back garbage collection in {{ $labels.job }}."
          runbook_url: docs/alerts.md#kvorumgcheldback

      # The metric exists once a backup has succeeded.
      - alert: KvorumBackupOverdue
        expr: min by (cluster, namespace, job) (kvorum_backup_age_seconds) > 26 * 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has had no successful backup for more than 26 hours."
          runbook_url: docs/alerts.md#kvorumbackupoverdue

      - alert: KvorumBackupMissing
        expr: |
          count by (cluster, namespace, job) (kvorum_ready)
          unless count by (cluster, namespace, job) (kvorum_backup_age_seconds)
        for: 26h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has never been backed up."
          runbook_url: docs/alerts.md#kvorumbackupmissing

  - name: kvorum-replication
    rules:
      - alert: KvorumRecoverySlow
        expr: kvorum_in_doubt == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has been recovering for over an hour."
          runbook_url: docs/alerts.md#kvorumrecoveryslow

      # While a member is down, all nodes that share a partition with it would report this.
      - alert: KvorumReplicasOutOfSync
        expr: |
          kvorum_partitions_shared - kvorum_partitions_in_step > 0
          unless on (cluster, namespace, job) kvorum_health_problems{kind="node_down"} > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} are out of sync."
          runbook_url: docs/alerts.md#kvorumreplicasoutofsync

      - alert: KvorumMemberBehind
        expr: max by (cluster, namespace, job) (kvorum_health_problems{kind="behind"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A member of {{ $labels.job }} is still fetching missed writes."
          runbook_url: docs/alerts.md#kvorummemberbehind

      - alert: KvorumHintsOwed
        expr: sum by (cluster, namespace, job) (kvorum_hints_owed) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} writes in {{ $labels.job }} have not reached their replicas."
          runbook_url: docs/alerts.md#kvorumhintsowed

      - alert: KvorumUnderReplicated
        expr: max by (cluster, namespace, job) (kvorum_health_problems{kind="under_replicated"}) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has fewer replicas than its replication factor."
          runbook_url: docs/alerts.md#kvorumunderreplicated

      - alert: KvorumRebalanceStuck
        expr: max by (cluster, namespace, job) (kvorum_health_problems{kind="rebalance_stuck"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Rebalancing in {{ $labels.job }} cannot finish."
          runbook_url: docs/alerts.md#kvorumrebalancestuck

      - alert: KvorumNodeMisconfigured
        expr: |
          max by (cluster, namespace, job, kind) (
            kvorum_health_problems{kind=~"not_admitted|unused_node"}
            or kvorum_health_problems{kind=~"duplicate_name|duplicate_address"}
          ) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A node of {{ $labels.job }} is misconfigured: {{ $labels.kind }}."
          runbook_url: docs/alerts.md#kvorumnodemisconfigured

  - name: kvorum-resources
    rules:
      - alert: KvorumMemoryHigh
        expr: kvorum_memory_resident_bytes / kvorum_memory_available_bytes > 0.9
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} uses {{ $value | humanizePercentage }} of the available memory.
          runbook_url: docs/alerts.md#kvorummemoryhigh

      - alert: KvorumOpenFilesHigh
        expr: kvorum_files_open / kvorum_files_limit > 0.8
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors.
          runbook_url: docs/alerts.md#kvorumopenfileshigh

      - alert: KvorumConnectionsRefused
        expr: rate(kvorum_connections_refused_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses connections to its {{ $labels.port }} port."
          runbook_url: docs/alerts.md#kvorumconnectionsrefused

  - name: kvorum-security
    rules:
      - alert: KvorumCertificateExpiryImminent
        expr: |
          min by (cluster, namespace, job, port) (kvorum_certificate_expiry_timestamp_seconds)
          - time() < 86400
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: >-
            A {{ $labels.port }} certificate of {{ $labels.job }} expires within a day, or has
            expired.
          runbook_url: docs/alerts.md#kvorumcertificateexpiryimminent

      - alert: KvorumCertificateExpiring
        expr: |
          min by (cluster, namespace, job, port) (kvorum_certificate_expiry_timestamp_seconds)
          - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A {{ $labels.port }} certificate of {{ $labels.job }} expires within 14 days."
          runbook_url: docs/alerts.md#kvorumcertificateexpiring

      # A certificate shows that the cluster is meant to be secured.
      - alert: KvorumPeerTlsNotRequired
        expr: |
          min by (cluster, namespace, job) (kvorum_peer_tls_required) == 0
          and count by (cluster, namespace, job) (kvorum_certificate_expiry_timestamp_seconds)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has certificates, but accepts plaintext between its nodes."
          runbook_url: docs/alerts.md#kvorumpeertlsnotrequired

      - alert: KvorumPeersRefused
        expr: sum by (cluster, namespace, job, reason) (rate(kvorum_peer_refusals_total[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} keeps refusing a peer: {{ $labels.reason }}."
          runbook_url: docs/alerts.md#kvorumpeersrefused

      - alert: KvorumAuditLinesDropped
        expr: increase(kvorum_audit_dropped_lines_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "The audit log of {{ $labels.instance }} is incomplete: {{ $labels.cause }}."
          runbook_url: docs/alerts.md#kvorumauditlinesdropped
