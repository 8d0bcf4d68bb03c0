# Each node is away for four minutes, and the next stops as soon as it is back, so that some member
# is down for a quarter of an hour. A starting node briefly sees no peers, and rejects requests.

rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - name: a slow rolling restart
    interval: 1m
    input_series:
      # n1 is down from minute 5, and back in minute 9.
      - series: up{job="kvorum", instance="n1"}
        values: 1x4 0x3 1x32
      - series: process_start_time_seconds{job="kvorum", instance="n1"}
        values: -86400x4 stale _x3 535 535x31
      - series: kvorum_ready{job="kvorum", instance="n1"}
        values: 1x4 stale _x3 0 1x31
      - series: kvorum_partitions{job="kvorum", instance="n1"}
        values: 256x4 stale _x3 256 256x31
      - series: kvorum_partitions_without_quorum{job="kvorum", instance="n1"}
        values: 0x4 stale _x3 256 0x31
      - series: kvorum_isolated{job="kvorum", instance="n1"}
        values: 0x4 stale _x3 1 0x31
      - series: kvorum_in_doubt{job="kvorum", instance="n1"}
        values: 0x4 stale _x3 1 0x31
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="node_down"}
        values: 0x4 stale _x3 1x10 0x20
      - series: kvorum_partitions_shared{job="kvorum", instance="n1"}
        values: 256x4 stale _x3 256 256x31
      - series: kvorum_partitions_in_step{job="kvorum", instance="n1"}
        values: 256x4 stale _x3 0x11 256x19
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="ok"}
        values: 0+6000x4 stale _x3 0+6000x32
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="rejected"}
        values: 0x4 stale _x3 0 3000x31
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="overloaded"}
        values: 0x4 stale _x3 0 0x31
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="timed_out"}
        values: 0x4 stale _x3 0 50x31
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="not_ready"}
        values: 0x4 stale _x3 0 3000x31
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="unauthenticated"}
        values: 0x4 stale _x3 0 0x31
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="rate_limited"}
        values: 0x4 stale _x3 0 0x31
      # n2 is down from minute 10, and back in minute 14.
      - series: up{job="kvorum", instance="n2"}
        values: 1x9 0x3 1x27
      - series: process_start_time_seconds{job="kvorum", instance="n2"}
        values: -86400x9 stale _x3 835 835x26
      - series: kvorum_ready{job="kvorum", instance="n2"}
        values: 1x9 stale _x3 0 1x26
      - series: kvorum_partitions{job="kvorum", instance="n2"}
        values: 256x9 stale _x3 256 256x26
      - series: kvorum_partitions_without_quorum{job="kvorum", instance="n2"}
        values: 0x9 stale _x3 256 0x26
      - series: kvorum_isolated{job="kvorum", instance="n2"}
        values: 0x9 stale _x3 1 0x26
      - series: kvorum_in_doubt{job="kvorum", instance="n2"}
        values: 0x9 stale _x3 1 0x26
      - series: kvorum_health_problems{job="kvorum", instance="n2", kind="node_down"}
        values: 0x4 1x4 stale _x3 1x5 0x20
      - series: kvorum_partitions_shared{job="kvorum", instance="n2"}
        values: 256x9 stale _x3 256 256x26
      - series: kvorum_partitions_in_step{job="kvorum", instance="n2"}
        values: 256x4 0x4 stale _x3 0x6 256x19
      - series: kvorum_requests_total{job="kvorum", instance="n2", keyspace="db0", operation="put", outcome="ok"}
        values: 0+6000x9 stale _x3 0+6000x27
      - series: kvorum_requests_total{job="kvorum", instance="n2", keyspace="db0", operation="put", outcome="rejected"}
        values: 0x9 stale _x3 0 3000x26
      - series: kvorum_requests_total{job="kvorum", instance="n2", keyspace="db0", operation="put", outcome="overloaded"}
        values: 0x9 stale _x3 0 0x26
      - series: kvorum_requests_total{job="kvorum", instance="n2", keyspace="db0", operation="put", outcome="timed_out"}
        values: 0x9 stale _x3 0 50x26
      - series: kvorum_refused_requests_total{job="kvorum", instance="n2", reason="not_ready"}
        values: 0x9 stale _x3 0 3000x26
      - series: kvorum_refused_requests_total{job="kvorum", instance="n2", reason="unauthenticated"}
        values: 0x9 stale _x3 0 0x26
      - series: kvorum_refused_requests_total{job="kvorum", instance="n2", reason="rate_limited"}
        values: 0x9 stale _x3 0 0x26
      # n3 is down from minute 15, and back in minute 19.
      - series: up{job="kvorum", instance="n3"}
        values: 1x14 0x3 1x22
      - series: process_start_time_seconds{job="kvorum", instance="n3"}
        values: -86400x14 stale _x3 1135 1135x21
      - series: kvorum_ready{job="kvorum", instance="n3"}
        values: 1x14 stale _x3 0 1x21
      - series: kvorum_partitions{job="kvorum", instance="n3"}
        values: 256x14 stale _x3 256 256x21
      - series: kvorum_partitions_without_quorum{job="kvorum", instance="n3"}
        values: 0x14 stale _x3 256 0x21
      - series: kvorum_isolated{job="kvorum", instance="n3"}
        values: 0x14 stale _x3 1 0x21
      - series: kvorum_in_doubt{job="kvorum", instance="n3"}
        values: 0x14 stale _x3 1 0x21
      - series: kvorum_health_problems{job="kvorum", instance="n3", kind="node_down"}
        values: 0x4 1x9 stale _x3 1 0x20
      - series: kvorum_partitions_shared{job="kvorum", instance="n3"}
        values: 256x14 stale _x3 256 256x21
      - series: kvorum_partitions_in_step{job="kvorum", instance="n3"}
        values: 256x4 0x9 stale _x3 0x1 256x19
      - series: kvorum_requests_total{job="kvorum", instance="n3", keyspace="db0", operation="put", outcome="ok"}
        values: 0+6000x14 stale _x3 0+6000x22
      - series: kvorum_requests_total{job="kvorum", instance="n3", keyspace="db0", operation="put", outcome="rejected"}
        values: 0x14 stale _x3 0 3000x21
      - series: kvorum_requests_total{job="kvorum", instance="n3", keyspace="db0", operation="put", outcome="overloaded"}
        values: 0x14 stale _x3 0 0x21
      - series: kvorum_requests_total{job="kvorum", instance="n3", keyspace="db0", operation="put", outcome="timed_out"}
        values: 0x14 stale _x3 0 50x21
      - series: kvorum_refused_requests_total{job="kvorum", instance="n3", reason="not_ready"}
        values: 0x14 stale _x3 0 3000x21
      - series: kvorum_refused_requests_total{job="kvorum", instance="n3", reason="unauthenticated"}
        values: 0x14 stale _x3 0 0x21
      - series: kvorum_refused_requests_total{job="kvorum", instance="n3", reason="rate_limited"}
        values: 0x14 stale _x3 0 0x21
    promql_expr_test:
      - eval_time: 40m
        expr: max_over_time(ALERTS{alertstate="firing", severity!="info"}[40m])
        exp_samples: []
      # The restarts did meet the conditions of a paging alert, only not for long enough.
      - eval_time: 40m
        expr: count(max_over_time(ALERTS{alertname="KvorumErrorRatioHigh"}[40m]))
        exp_samples: [{labels: "{}", value: 1}]
