# Alerts on disks and the storage engine.

rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - name: a store fails
    interval: 1m
    input_series:
      - series: kvorum_store_failed{job="kvorum", instance="n1"}
        values: 1x9
    alert_rule_test:
      - {eval_time: 4m, alertname: KvorumStoreFailed, exp_alerts: []}
      - eval_time: 5m
        alertname: KvorumStoreFailed
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum, instance: n1}
            exp_annotations:
              summary: "The store of n1 has failed."
              runbook_url: docs/alerts.md#kvorumstorefailed

  - name: one disk hangs, and another stalls briefly
    interval: 1m
    input_series:
      - series: kvorum_disk_stalled{job="kvorum", instance="n1"}
        values: 1x20
      - series: kvorum_ready{job="kvorum", instance="n1"}
        values: 0x20
      - series: kvorum_disk_stalled{job="kvorum", instance="n2"}
        values: 1 0 0 0 1 1 0
    alert_rule_test:
      - eval_time: 5m
        alertname: KvorumDiskStalled
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum, instance: n1}
            exp_annotations:
              summary: "The disk of n1 hangs, or is very slow."
              runbook_url: docs/alerts.md#kvorumdiskstalled
      - {eval_time: 20m, alertname: KvorumNodeNotReady, exp_alerts: []}

  - name: a disk is full
    interval: 1m
    input_series:
      - series: kvorum_disk_low{job="kvorum", instance="n1"}
        values: 1x60
      - series: kvorum_disk_free_bytes{job="kvorum", instance="n1"}
        values: 1073741824x60
      - series: kvorum_disk_reserved_bytes{job="kvorum", instance="n1"}
        values: 2147483648x60
      - series: kvorum_store_bytes{job="kvorum", instance="n1"}
        values: 96636764160x60
    alert_rule_test:
      - {eval_time: 4m, alertname: KvorumDiskFull, exp_alerts: []}
      - eval_time: 5m
        alertname: KvorumDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum, instance: n1}
            exp_annotations:
              summary: "n1 rejects writes, because its disk is almost full."
              runbook_url: docs/alerts.md#kvorumdiskfull
      - {eval_time: 40m, alertname: KvorumDiskFilling, exp_alerts: []}

  - name: a disk is close to its reserve
    interval: 1m
    input_series:
      - series: kvorum_disk_free_bytes{job="kvorum", instance="n1"}
        values: 3221225472x60
      - series: kvorum_disk_reserved_bytes{job="kvorum", instance="n1"}
        values: 2147483648x60
      - series: kvorum_store_bytes{job="kvorum", instance="n1"}
        values: 1073741824x60
    alert_rule_test:
      - {eval_time: 29m, alertname: KvorumDiskFilling, exp_alerts: []}
      - eval_time: 30m
        alertname: KvorumDiskFilling
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "The disk of n1 is filling up: 3GiB are free."
              runbook_url: docs/alerts.md#kvorumdiskfilling

  - name: two disks lose 1 GiB a minute, but one is still mostly empty
    interval: 1m
    input_series:
      - series: kvorum_disk_free_bytes{job="kvorum", instance="n1"}
        values: 107374182400-1073741824x60
      - series: kvorum_disk_reserved_bytes{job="kvorum", instance="n1"}
        values: 2147483648x60
      - series: kvorum_store_bytes{job="kvorum", instance="n1"}
        values: 214748364800x60
      - series: kvorum_disk_free_bytes{job="kvorum", instance="n2"}
        values: 966367641600-1073741824x60
      - series: kvorum_disk_reserved_bytes{job="kvorum", instance="n2"}
        values: 2147483648x60
      - series: kvorum_store_bytes{job="kvorum", instance="n2"}
        values: 53687091200x60
    alert_rule_test:
      - {eval_time: 30m, alertname: KvorumDiskFilling, exp_alerts: []}
      - eval_time: 40m
        alertname: KvorumDiskFilling
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "The disk of n1 is filling up: 60GiB are free."
              runbook_url: docs/alerts.md#kvorumdiskfilling

  - name: a running node finds corruption
    interval: 1m
    input_series:
      - series: kvorum_damaged_tables_total{job="kvorum", instance="n1"}
        values: 0 0 1x70
    alert_rule_test:
      - {eval_time: 1m, alertname: KvorumCorruption, exp_alerts: []}
      - eval_time: 2m
        alertname: KvorumCorruption
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "n1 has found corrupt files."
              runbook_url: docs/alerts.md#kvorumcorruption
      - {eval_time: 65m, alertname: KvorumCorruption, exp_alerts: []}

  - name: a starting node finds corruption
    interval: 1m
    input_series:
      - series: kvorum_damaged_tables_total{job="kvorum", instance="n1"}
        values: _ 1x70
      - series: process_start_time_seconds{job="kvorum", instance="n1"}
        values: _ 30x70
    alert_rule_test:
      - {eval_time: 0m, alertname: KvorumCorruption, exp_alerts: []}
      - eval_time: 1m
        alertname: KvorumCorruption
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "n1 has found corrupt files."
              runbook_url: docs/alerts.md#kvorumcorruption
      - {eval_time: 65m, alertname: KvorumCorruption, exp_alerts: []}

  - name: writes stall repeatedly on one node, and once on another
    interval: 1m
    input_series:
      - series: kvorum_lsm_stops_total{job="kvorum", instance="n1"}
        values: 0+1x20
      - series: kvorum_lsm_stops_total{job="kvorum", instance="n2"}
        values: 0 1x20
    alert_rule_test:
      - {eval_time: 10m, alertname: KvorumWriteStalls, exp_alerts: []}
      - eval_time: 11m
        alertname: KvorumWriteStalls
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "Writes on n1 stall, because its disk cannot keep up."
              runbook_url: docs/alerts.md#kvorumwritestalls

  - name: all nodes name the same member
    interval: 1m
    input_series:
      - series: kvorum_gc_held_back{job="kvorum", instance="n1", node="n4"}
        values: 1x60
      - series: kvorum_gc_held_back{job="kvorum", instance="n2", node="n4"}
        values: 1x60
      - series: kvorum_gc_held_back{job="kvorum", instance="n3", node="n4"}
        values: 1x60
    alert_rule_test:
      - {eval_time: 59m, alertname: KvorumGcHeldBack, exp_alerts: []}
      - eval_time: 1h
        alertname: KvorumGcHeldBack
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, node: n4}
            exp_annotations:
              summary: "n4 holds back garbage collection in kvorum."
              runbook_url: docs/alerts.md#kvorumgcheldback

  - name: a journal's flush is stuck on n1, and slow once on n2
    interval: 1m
    input_series:
      - series: kvorum_journal_flush_age_seconds{job="kvorum", instance="n1"}
        values: 0+60x4
      - series: kvorum_journal_flush_age_seconds{job="kvorum", instance="n2"}
        values: 0 30 90 0 0
    alert_rule_test:
      - {eval_time: 3m, alertname: KvorumJournalNotFlushing, exp_alerts: []}
      - eval_time: 4m
        alertname: KvorumJournalNotFlushing
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "A journal on n1 cannot flush, so its writes will stop."
              runbook_url: docs/alerts.md#kvorumjournalnotflushing

  - name: a partition has diverged and stays unverified, while n2 has verification off
    interval: 1m
    input_series:
      - series: kvorum_verify_diverged_keys{job="kvorum", instance="n1"}
        values: 0 2x70
      - series: kvorum_verify_oldest_age_seconds{job="kvorum", instance="n1"}
        values: 172800+60x70
      - series: kvorum_verify_interval_seconds{job="kvorum", instance="n1"}
        values: 86400x70
      - series: kvorum_verify_oldest_age_seconds{job="kvorum", instance="n2"}
        values: 1209600+60x70
      - series: kvorum_verify_interval_seconds{job="kvorum", instance="n2"}
        values: 0x70
    alert_rule_test:
      - {eval_time: 0m, alertname: KvorumReplicasDiverged, exp_alerts: []}
      - eval_time: 1m
        alertname: KvorumReplicasDiverged
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: >-
                n1 has diverged from other replicas. Write or delete the keys in its log again, or
                restart the replica that is wrong with an empty data directory.
              runbook_url: docs/alerts.md#kvorumreplicasdiverged
      - {eval_time: 1h, alertname: KvorumVerificationOverdue, exp_alerts: []}
      - eval_time: 61m
        alertname: KvorumVerificationOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "A partition of n1 has not been verified for two intervals."
              runbook_url: docs/alerts.md#kvorumverificationoverdue

  - name: health reports corrupt, in a second cluster only briefly
    interval: 1m
    input_series:
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="corrupt"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum", instance="n2", kind="corrupt"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum-b", instance="b1", kind="corrupt"}
        values: 1 0x19
    alert_rule_test:
      - {eval_time: 1m, alertname: KvorumCorruptionUnrepairable, exp_alerts: []}
      - eval_time: 2m
        alertname: KvorumCorruptionUnrepairable
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum}
            exp_annotations:
              summary: "A member of kvorum has corrupt data that no replica can replace."
              runbook_url: docs/alerts.md#kvorumcorruptionunrepairable
