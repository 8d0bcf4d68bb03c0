# The alert on a cluster whose targets have vanished ends after a day.

rule_files: [../alerts.yml]
evaluation_interval: 15m

tests:
  - name: a cluster is removed
    interval: 1m
    input_series:
      - series: up{job="kvorum", instance="n1"}
        values: 1x9 stale
    alert_rule_test:
      - eval_time: 24h
        alertname: KvorumClusterUnreachable
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum}
            exp_annotations:
              summary: "Prometheus cannot scrape any node of kvorum."
              runbook_url: docs/alerts.md#kvorumclusterunreachable
      - {eval_time: 24h15m, alertname: KvorumClusterUnreachable, exp_alerts: []}
