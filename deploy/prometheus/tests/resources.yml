# Alerts on memory, files and connections.

rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - name: memory is short
    interval: 1m
    input_series:
      - series: kvorum_memory_resident_bytes{job="kvorum", instance="n1"}
        values: 95x20
      - series: kvorum_memory_available_bytes{job="kvorum", instance="n1"}
        values: 100x20
    alert_rule_test:
      - {eval_time: 14m, alertname: KvorumMemoryHigh, exp_alerts: []}
      - eval_time: 15m
        alertname: KvorumMemoryHigh
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "n1 uses 95% of the available memory."
              runbook_url: docs/alerts.md#kvorummemoryhigh

  - name: file descriptors are short
    interval: 1m
    input_series:
      - series: kvorum_files_open{job="kvorum", instance="n1"}
        values: 900x20
      - series: kvorum_files_limit{job="kvorum", instance="n1"}
        values: 1000x20
    alert_rule_test:
      - {eval_time: 14m, alertname: KvorumOpenFilesHigh, exp_alerts: []}
      - eval_time: 15m
        alertname: KvorumOpenFilesHigh
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1}
            exp_annotations:
              summary: "n1 uses 90% of its file descriptors."
              runbook_url: docs/alerts.md#kvorumopenfileshigh

  - name: the Redis port is at its limit
    interval: 1m
    input_series:
      - series: kvorum_connections_refused_total{job="kvorum", instance="n1", port="redis"}
        values: 0+9x20
    alert_rule_test:
      - {eval_time: 10m, alertname: KvorumConnectionsRefused, exp_alerts: []}
      - eval_time: 11m
        alertname: KvorumConnectionsRefused
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1, port: redis}
            exp_annotations:
              summary: "n1 refuses connections to its redis port."
              runbook_url: docs/alerts.md#kvorumconnectionsrefused
