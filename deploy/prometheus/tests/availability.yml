# Alerts on nodes and quorums.

rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - name: all targets of one of two clusters are down
    interval: 1m
    input_series:
      - series: up{job="kvorum", instance="n1"}
        values: 0x20
      - series: up{job="kvorum", instance="n2"}
        values: 0x20
      - series: up{job="kvorum", instance="n3"}
        values: 0x20
      - series: up{job="kvorum-b", instance="b1"}
        values: 1x20
      - series: up{job="web", instance="web1"}
        values: 0x20
    alert_rule_test:
      - {eval_time: 4m, alertname: KvorumClusterUnreachable, exp_alerts: []}
      - eval_time: 5m
        alertname: KvorumClusterUnreachable
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum}
            exp_annotations:
              summary: "Prometheus cannot scrape any node of kvorum."
              runbook_url: docs/alerts.md#kvorumclusterunreachable
      - {eval_time: 15m, alertname: KvorumTargetUnreachable, exp_alerts: []}

  - name: clusters that share a job name are told apart
    interval: 1m
    input_series:
      - series: up{job="kvorum", instance="n1", namespace="a"}
        values: 0x20
      - series: up{job="kvorum", instance="b1", namespace="b"}
        values: 1x20
    alert_rule_test:
      - {eval_time: 4m, alertname: KvorumClusterUnreachable, exp_alerts: []}
      - eval_time: 5m
        alertname: KvorumClusterUnreachable
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum, namespace: a}
            exp_annotations:
              summary: "Prometheus cannot scrape any node of kvorum."
              runbook_url: docs/alerts.md#kvorumclusterunreachable

  - name: all targets of one cluster vanish, beside clusters in another job and another namespace
    interval: 1m
    input_series:
      - series: up{job="kvorum", instance="n1", namespace="a"}
        values: 1x9 stale
      - series: up{job="kvorum", instance="n2", namespace="a"}
        values: 1x9 stale
      - series: up{job="kvorum", instance="b1", namespace="b"}
        values: 1x20
      - series: up{job="kvorum-c", instance="c1", namespace="a"}
        values: 1x20
      - series: up{job="web", instance="web1"}
        values: 1x9 stale
    alert_rule_test:
      - {eval_time: 14m, alertname: KvorumClusterUnreachable, exp_alerts: []}
      - eval_time: 15m
        alertname: KvorumClusterUnreachable
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum, namespace: a}
            exp_annotations:
              summary: "Prometheus cannot scrape any node of kvorum."
              runbook_url: docs/alerts.md#kvorumclusterunreachable

  - name: a pod is by turns down and without an address, and then returns
    interval: 1m
    input_series:
      - series: up{job="kvorum", instance="n1"}
        values: 1 0 0 stale _ 0 0 stale _ 1
    alert_rule_test:
      - eval_time: 8m
        alertname: KvorumClusterUnreachable
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum}
            exp_annotations:
              summary: "Prometheus cannot scrape any node of kvorum."
              runbook_url: docs/alerts.md#kvorumclusterunreachable
      - {eval_time: 9m, alertname: KvorumClusterUnreachable, exp_alerts: []}

  - name: the targets are replaced, and one is removed
    interval: 1m
    input_series:
      - series: up{job="kvorum", instance="old1"}
        values: 1x4 stale
      - series: up{job="kvorum", instance="old2"}
        values: 1x4 stale
      - series: up{job="kvorum", instance="n1"}
        values: _x7 1x20
    promql_expr_test:
      - eval_time: 25m
        expr: max_over_time(ALERTS{alertstate="firing"}[25m])
        exp_samples: []

  - name: one target is down
    interval: 1m
    input_series:
      - series: up{job="kvorum", instance="n1"}
        values: 0x20
      - series: up{job="kvorum", instance="n2"}
        values: 1x20
    alert_rule_test:
      - {eval_time: 9m, alertname: KvorumTargetUnreachable, exp_alerts: []}
      - eval_time: 10m
        alertname: KvorumTargetUnreachable
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "Prometheus cannot scrape n1."
              runbook_url: docs/alerts.md#kvorumtargetunreachable
      - {eval_time: 15m, alertname: KvorumClusterUnreachable, exp_alerts: []}
      - {eval_time: 15m, alertname: KvorumNoTargets, exp_alerts: []}

  - name: no job is named after Kvorum
    interval: 1m
    input_series:
      - series: up{job="db", instance="n1"}
        values: 1x20
    alert_rule_test:
      - {eval_time: 9m, alertname: KvorumNoTargets, exp_alerts: []}
      - eval_time: 10m
        alertname: KvorumNoTargets
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "Prometheus has no target in a job whose name contains kvorum."
              runbook_url: docs/alerts.md#kvorumnotargets

  - name: a lost quorum is hidden neither by a node without a layout nor by another cluster
    interval: 1m
    input_series:
      - series: kvorum_partitions{job="kvorum", instance="n1"}
        values: 256x9
      - series: kvorum_partitions_without_quorum{job="kvorum", instance="n1"}
        values: 40x9
      - series: kvorum_partitions{job="kvorum", instance="n4"}
        values: 0x9
      - series: kvorum_partitions_without_quorum{job="kvorum", instance="n4"}
        values: 0x9
      - series: kvorum_partitions{job="kvorum-b", instance="b1"}
        values: 256x9
      - series: kvorum_partitions_without_quorum{job="kvorum-b", instance="b1"}
        values: 0x9
    alert_rule_test:
      - {eval_time: 1m, alertname: KvorumQuorumLost, exp_alerts: []}
      - eval_time: 2m
        alertname: KvorumQuorumLost
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum}
            exp_annotations:
              summary: "40 partitions of kvorum have no quorum."
              runbook_url: docs/alerts.md#kvorumquorumlost

  - name: an isolated node does not count as a lost quorum
    interval: 1m
    input_series:
      - series: kvorum_isolated{job="kvorum", instance="n1"}
        values: 1x20
      - series: kvorum_partitions{job="kvorum", instance="n1"}
        values: 256x20
      - series: kvorum_partitions{job="kvorum", instance="n2"}
        values: 256x20
      - series: kvorum_partitions{job="kvorum", instance="n3"}
        values: 256x20
      - series: kvorum_partitions_without_quorum{job="kvorum", instance="n1"}
        values: 256x20
      - series: kvorum_partitions_without_quorum{job="kvorum", instance="n2"}
        values: 0x20
    alert_rule_test:
      - {eval_time: 9m, alertname: KvorumNodeIsolated, exp_alerts: []}
      - eval_time: 10m
        alertname: KvorumNodeIsolated
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "n1 reaches no other node."
              runbook_url: docs/alerts.md#kvorumnodeisolated
      - {eval_time: 15m, alertname: KvorumQuorumLost, exp_alerts: []}

  - name: two nodes report the same member as down
    interval: 1m
    input_series:
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="node_down"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum", instance="n2", kind="node_down"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum-b", instance="b1", kind="node_down"}
        values: 0x20
    alert_rule_test:
      - {eval_time: 9m, alertname: KvorumNodeDown, exp_alerts: []}
      - eval_time: 10m
        alertname: KvorumNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum}
            exp_annotations:
              summary: "A member of kvorum is down."
              runbook_url: docs/alerts.md#kvorumnodedown

  - name: a node does not return from a rolling restart
    interval: 1m
    input_series:
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="node_down"}
        values: 1x20
      - series: kvorum_ready{job="kvorum", instance="n1"}
        values: 1x20
      - series: process_start_time_seconds{job="kvorum", instance="n1"}
        values: 0x20
    alert_rule_test:
      - {eval_time: 14m, alertname: KvorumNodeDown, exp_alerts: []}
      - eval_time: 15m
        alertname: KvorumNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum}
            exp_annotations:
              summary: "A member of kvorum is down."
              runbook_url: docs/alerts.md#kvorumnodedown

  - name: a node is not ready, and another has a failed store
    interval: 1m
    input_series:
      - series: kvorum_ready{job="kvorum", instance="n1"}
        values: 0x20
      - series: kvorum_ready{job="kvorum", instance="n2"}
        values: 0x20
      - series: kvorum_store_failed{job="kvorum", instance="n2"}
        values: 1x20
    alert_rule_test:
      - {eval_time: 14m, alertname: KvorumNodeNotReady, exp_alerts: []}
      - eval_time: 15m
        alertname: KvorumNodeNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "n1 runs, but serves no requests."
              runbook_url: docs/alerts.md#kvorumnodenotready

  - name: a node and another program keep restarting
    interval: 1m
    input_series:
      - series: process_start_time_seconds{job="kvorum", instance="n1"}
        values: 0+60x9
      - series: kvorum_ready{job="kvorum", instance="n1"}
        values: 1x9
      - series: process_start_time_seconds{job="web", instance="web1"}
        values: 0+60x9
    alert_rule_test:
      - {eval_time: 2m, alertname: KvorumNodeRestarting, exp_alerts: []}
      - eval_time: 3m
        alertname: KvorumNodeRestarting
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "n1 has restarted 3 times in 30 minutes."
              runbook_url: docs/alerts.md#kvorumnoderestarting

  - name: a clock is behind
    interval: 1m
    input_series:
      - series: kvorum_clock_offset_ms{job="kvorum", instance="n1"}
        values: -6000x9
      - series: kvorum_clock_offset_ms{job="kvorum", instance="n2"}
        values: 4000x9
    alert_rule_test:
      - {eval_time: 4m, alertname: KvorumClockSkew, exp_alerts: []}
      - eval_time: 5m
        alertname: KvorumClockSkew
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "The clock of n1 is off by 6s."
              runbook_url: docs/alerts.md#kvorumclockskew

  - name: two clocks disagree
    interval: 1m
    input_series:
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="clocks_disagree"}
        values: 1x9
    alert_rule_test:
      - {eval_time: 4m, alertname: KvorumClocksDisagree, exp_alerts: []}
      - eval_time: 5m
        alertname: KvorumClocksDisagree
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum, instance: n1, kind: clocks_disagree}
            exp_annotations:
              summary: "The clocks of n1 and its only live peer disagree."
              runbook_url: docs/alerts.md#kvorumclocksdisagree

  - name: health reports data_lost, in a second cluster only briefly
    interval: 1m
    input_series:
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="data_lost"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum", instance="n2", kind="data_lost"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum-b", instance="b1", kind="data_lost"}
        values: 1 0x19
    alert_rule_test:
      - {eval_time: 0m, alertname: KvorumDataLost, exp_alerts: []}
      - eval_time: 1m
        alertname: KvorumDataLost
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum}
            exp_annotations:
              summary: "Partitions of kvorum have lost data."
              runbook_url: docs/alerts.md#kvorumdatalost

  - name: health reports journal_blocked, in a second cluster only briefly
    interval: 1m
    input_series:
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="journal_blocked"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum", instance="n2", kind="journal_blocked"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum-b", instance="b1", kind="journal_blocked"}
        values: 1 0x19
    alert_rule_test:
      - {eval_time: 1m, alertname: KvorumJournalBlocked, exp_alerts: []}
      - eval_time: 2m
        alertname: KvorumJournalBlocked
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum}
            exp_annotations:
              summary: "A keyspace of kvorum has several histories, and rejects requests."
              runbook_url: docs/alerts.md#kvorumjournalblocked

  - name: health reports link_cut, in a second cluster only briefly
    interval: 1m
    input_series:
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="link_cut"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum", instance="n2", kind="link_cut"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum-b", instance="b1", kind="link_cut"}
        values: 1 0x19
    alert_rule_test:
      - {eval_time: 9m, alertname: KvorumLinkCut, exp_alerts: []}
      - eval_time: 10m
        alertname: KvorumLinkCut
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum}
            exp_annotations:
              summary: "Two running members of kvorum cannot reach each other."
              runbook_url: docs/alerts.md#kvorumlinkcut
