# Alerts on errors, latency and refusals.

rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - name: a tenth of the requests fail, next to a busy and healthy cluster
    interval: 1m
    input_series:
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="ok"}
        values: 0+5400x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="rejected"}
        values: 0+150x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="overloaded"}
        values: 0+150x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="timed_out"}
        values: 0+150x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="indeterminate"}
        values: 0+150x30
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="permission_denied"}
        values: 0+0x30
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="rate_limited"}
        values: 0+0x30
      - series: kvorum_requests_total{job="kvorum-b", instance="b1", keyspace="db0", operation="put", outcome="ok"}
        values: 0+600000x30
      - series: kvorum_requests_total{job="kvorum-b", instance="b1", keyspace="db0", operation="put", outcome="rejected"}
        values: 0+0x30
      - series: kvorum_requests_total{job="kvorum-b", instance="b1", keyspace="db0", operation="put", outcome="overloaded"}
        values: 0+0x30
      - series: kvorum_requests_total{job="kvorum-b", instance="b1", keyspace="db0", operation="put", outcome="timed_out"}
        values: 0+0x30
      - series: kvorum_refused_requests_total{job="kvorum-b", instance="b1", reason="permission_denied"}
        values: 0+0x30
      - series: kvorum_refused_requests_total{job="kvorum-b", instance="b1", reason="rate_limited"}
        values: 0+0x30
    alert_rule_test:
      - {eval_time: 5m, alertname: KvorumErrorRatioHigh, exp_alerts: []}
      - eval_time: 6m
        alertname: KvorumErrorRatioHigh
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum}
            exp_annotations:
              summary: "10% of the requests to kvorum fail."
              runbook_url: docs/alerts.md#kvorumerrorratiohigh

  - name: refused administrative calls do not hide timeouts
    interval: 1m
    input_series:
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="ok"}
        values: 0+5880x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="rejected"}
        values: 0+0x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="overloaded"}
        values: 0+0x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="timed_out"}
        values: 0+120x30
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="permission_denied"}
        values: 0+6000x30
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="rate_limited"}
        values: 0+0x30
    alert_rule_test:
      - {eval_time: 15m, alertname: KvorumErrorRatioElevated, exp_alerts: []}
      - eval_time: 16m
        alertname: KvorumErrorRatioElevated
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum}
            exp_annotations:
              summary: "2% of the requests to kvorum fail."
              runbook_url: docs/alerts.md#kvorumerrorratioelevated
      - {eval_time: 20m, alertname: KvorumErrorRatioHigh, exp_alerts: []}

  - name: the mistakes and limits of clients are no failures
    interval: 1m
    input_series:
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="ok"}
        values: 0+600x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="rejected"}
        values: 0+600x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="overloaded"}
        values: 0+600x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="timed_out"}
        values: 0+0x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="invalid"}
        values: 0+600x30
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="permission_denied"}
        values: 0+600x30
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="rate_limited"}
        values: 0+600x30
    alert_rule_test:
      - {eval_time: 20m, alertname: KvorumErrorRatioHigh, exp_alerts: []}
      - {eval_time: 20m, alertname: KvorumErrorRatioElevated, exp_alerts: []}

  - name: a few failures on an idle cluster
    interval: 1m
    input_series:
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="ok"}
        values: 0+2x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="rejected"}
        values: 0+0x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="overloaded"}
        values: 0+0x30
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="timed_out"}
        values: 0+2x30
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="permission_denied"}
        values: 0+0x30
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="rate_limited"}
        values: 0+0x30
    alert_rule_test:
      - {eval_time: 20m, alertname: KvorumErrorRatioHigh, exp_alerts: []}

  - name: writes are slow, and slow scans and rare operations do not count
    interval: 1m
    input_series:
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="put", le="0.008192"}
        values: 0+588x30
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="put", le="0.524288"}
        values: 0+588x30
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="put", le="1.048576"}
        values: 0+600x30
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="put", le="+Inf"}
        values: 0+600x30
      - series: kvorum_request_duration_seconds_count{job="kvorum", instance="n1", operation="put"}
        values: 0+600x30
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="scan", le="0.008192"}
        values: 0+0x30
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="scan", le="0.524288"}
        values: 0+0x30
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="scan", le="1.048576"}
        values: 0+600x30
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="scan", le="+Inf"}
        values: 0+600x30
      - series: kvorum_request_duration_seconds_count{job="kvorum", instance="n1", operation="scan"}
        values: 0+600x30
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="cas", le="0.008192"}
        values: 0+0x30
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="cas", le="0.524288"}
        values: 0+0x30
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="cas", le="1.048576"}
        values: 0+2x30
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="cas", le="+Inf"}
        values: 0+2x30
      - series: kvorum_request_duration_seconds_count{job="kvorum", instance="n1", operation="cas"}
        values: 0+2x30
    alert_rule_test:
      - {eval_time: 15m, alertname: KvorumLatencyHigh, exp_alerts: []}
      - eval_time: 17m
        alertname: KvorumLatencyHigh
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, operation: put}
            exp_annotations:
              summary: "The p99 latency of put in kvorum is 786.4ms."
              runbook_url: docs/alerts.md#kvorumlatencyhigh

  - name: all nodes refuse a client
    interval: 1m
    input_series:
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="unauthenticated"}
        values: 0+5x20
      - series: kvorum_refused_requests_total{job="kvorum", instance="n2", reason="unauthenticated"}
        values: 0+5x20
      - series: kvorum_refused_requests_total{job="kvorum", instance="n3", reason="unauthenticated"}
        values: 0+5x20
    alert_rule_test:
      - {eval_time: 15m, alertname: KvorumRequestsRefused, exp_alerts: []}
      - eval_time: 16m
        alertname: KvorumRequestsRefused
        exp_alerts:
          - exp_labels: {severity: info, job: kvorum, reason: unauthenticated}
            exp_annotations:
              summary: "kvorum keeps refusing requests: unauthenticated."
              runbook_url: docs/alerts.md#kvorumrequestsrefused

  - name: an application sends PFDEBUG, and its library probes
    interval: 1m
    input_series:
      - series: kvorum_redis_unsupported_commands_total{job="kvorum", instance="n1", command="pfdebug"}
        values: 1 1 2
      - series: kvorum_redis_unsupported_commands_total{job="kvorum", instance="n2", command="pfdebug"}
        values: 1 1 2
      - series: kvorum_redis_unsupported_commands_total{job="kvorum", instance="n3", command="pfdebug"}
        values: 1 1 2
      - series: kvorum_redis_unsupported_commands_total{job="kvorum", instance="n1", command="cluster"}
        values: 1+1x2
      - series: kvorum_redis_unsupported_commands_total{job="kvorum", instance="n1", command="sentinel"}
        values: 1+1x2
    alert_rule_test:
      - {eval_time: 1m, alertname: KvorumRedisCommandUnsupported, exp_alerts: []}
      - eval_time: 2m
        alertname: KvorumRedisCommandUnsupported
        exp_alerts:
          - exp_labels: {severity: info, job: kvorum, command: pfdebug}
            exp_annotations:
              summary: "kvorum refuses the Redis command pfdebug."
              runbook_url: docs/alerts.md#kvorumrediscommandunsupported

  - name: one database is held up every minute, and another once
    interval: 1m
    input_series:
      - series: kvorum_held_up_seconds_total{job="kvorum", instance="n1", keyspace="db0"}
        values: 0+6x20
      - series: kvorum_held_up_seconds_total{job="kvorum", instance="n2", keyspace="db1"}
        values: 0x16 30x3
    alert_rule_test:
      - eval_time: 20m
        alertname: KvorumDatabaseHeldUp
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, keyspace: db0}
            exp_annotations:
              summary: "Slow commands often hold up all clients of db0."
              runbook_url: docs/alerts.md#kvorumdatabaseheldup
