# Alerts on repair and the layout.

rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - name: a recovery does not finish
    interval: 1m
    input_series:
      - series: kvorum_in_doubt{job="kvorum", instance="n1"}
        values: 1x60
    alert_rule_test:
      - {eval_time: 59m, alertname: KvorumRecoverySlow, exp_alerts: []}
      - eval_time: 1h
        alertname: KvorumRecoverySlow
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "n1 has been recovering for over an hour."
              runbook_url: docs/alerts.md#kvorumrecoveryslow

  - name: partitions are out of sync, in a second cluster because a member is down
    interval: 1m
    input_series:
      - series: kvorum_partitions_shared{job="kvorum", instance="n1"}
        values: 256x60
      - series: kvorum_partitions_in_step{job="kvorum", instance="n1"}
        values: 250x60
      - series: kvorum_partitions_shared{job="kvorum-b", instance="b1"}
        values: 256x60
      - series: kvorum_partitions_in_step{job="kvorum-b", instance="b1"}
        values: 0x60
      - series: kvorum_health_problems{job="kvorum-b", instance="b1", kind="node_down"}
        values: 1x60
    alert_rule_test:
      - {eval_time: 59m, alertname: KvorumReplicasOutOfSync, exp_alerts: []}
      - eval_time: 1h
        alertname: KvorumReplicasOutOfSync
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "6 partitions on n1 are out of sync."
              runbook_url: docs/alerts.md#kvorumreplicasoutofsync

  - name: three fallbacks hold hints
    interval: 1m
    input_series:
      - series: kvorum_hints_owed{job="kvorum", instance="n1"}
        values: 10x60
      - series: kvorum_hints_owed{job="kvorum", instance="n2"}
        values: 10x60
      - series: kvorum_hints_owed{job="kvorum", instance="n3"}
        values: 10x60
    alert_rule_test:
      - {eval_time: 59m, alertname: KvorumHintsOwed, exp_alerts: []}
      - eval_time: 1h
        alertname: KvorumHintsOwed
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum}
            exp_annotations:
              summary: "30 writes in kvorum have not reached their replicas."
              runbook_url: docs/alerts.md#kvorumhintsowed

  - name: replicas are missing
    interval: 1m
    input_series:
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="under_replicated"}
        values: 1x60
      - series: kvorum_health_problems{job="kvorum", instance="n2", kind="under_replicated"}
        values: 1x60
      - series: kvorum_health_problems{job="kvorum", instance="n3", kind="under_replicated"}
        values: 1x60
    alert_rule_test:
      - {eval_time: 59m, alertname: KvorumUnderReplicated, exp_alerts: []}
      - eval_time: 1h
        alertname: KvorumUnderReplicated
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum}
            exp_annotations:
              summary: "kvorum has fewer replicas than its replication factor."
              runbook_url: docs/alerts.md#kvorumunderreplicated

  - name: a move is stuck
    interval: 1m
    input_series:
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="rebalance_stuck"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum", instance="n2", kind="rebalance_stuck"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum", instance="n3", kind="rebalance_stuck"}
        values: 1x20
    alert_rule_test:
      - {eval_time: 14m, alertname: KvorumRebalanceStuck, exp_alerts: []}
      - eval_time: 15m
        alertname: KvorumRebalanceStuck
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum}
            exp_annotations:
              summary: "Rebalancing in kvorum cannot finish."
              runbook_url: docs/alerts.md#kvorumrebalancestuck

  - name: two nodes have the same name
    interval: 1m
    input_series:
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="duplicate_name"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum", instance="n2", kind="duplicate_name"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum", instance="n3", kind="duplicate_name"}
        values: 1x20
    alert_rule_test:
      - {eval_time: 14m, alertname: KvorumNodeMisconfigured, exp_alerts: []}
      - eval_time: 15m
        alertname: KvorumNodeMisconfigured
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, kind: duplicate_name}
            exp_annotations:
              summary: "A node of kvorum is misconfigured: duplicate_name."
              runbook_url: docs/alerts.md#kvorumnodemisconfigured

  - name: health reports behind, in a second cluster only briefly
    interval: 1m
    input_series:
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="behind"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum", instance="n2", kind="behind"}
        values: 1x20
      - series: kvorum_health_problems{job="kvorum-b", instance="b1", kind="behind"}
        values: 1 0x19
    alert_rule_test:
      - {eval_time: 9m, alertname: KvorumMemberBehind, exp_alerts: []}
      - eval_time: 10m
        alertname: KvorumMemberBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum}
            exp_annotations:
              summary: "A member of kvorum is still fetching missed writes."
              runbook_url: docs/alerts.md#kvorummemberbehind
