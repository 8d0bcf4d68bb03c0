# A healthy cluster, with the usual noise and old counts, raises nothing. One node stands for all.

rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster
    interval: 1m
    input_series:
      - series: up{job="kvorum", instance="n1"}
        values: 1x120
      - series: kvorum_ready{job="kvorum", instance="n1"}
        values: 1x120
      - series: process_start_time_seconds{job="kvorum", instance="n1"}
        values: -86400x120
      - series: kvorum_partitions{job="kvorum", instance="n1"}
        values: 256x120
      - series: kvorum_partitions_without_quorum{job="kvorum", instance="n1"}
        values: 0x120
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="node_down"}
        values: 0x120
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="under_replicated"}
        values: 0x120
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="rebalance_stuck"}
        values: 0x120
      - series: kvorum_health_problems{job="kvorum", instance="n1", kind="unused_node"}
        values: 0x120
      - series: kvorum_isolated{job="kvorum", instance="n1"}
        values: 0x120
      - series: kvorum_clock_offset_ms{job="kvorum", instance="n1"}
        values: -20x120
      - series: kvorum_store_failed{job="kvorum", instance="n1"}
        values: 0x120
      - series: kvorum_disk_low{job="kvorum", instance="n1"}
        values: 0x120
      - series: kvorum_damaged_tables_total{job="kvorum", instance="n1"}
        values: 0x120
      - series: kvorum_lsm_stops_total{job="kvorum", instance="n1"}
        values: 3x120
      - series: kvorum_in_doubt{job="kvorum", instance="n1"}
        values: 0x120
      - series: kvorum_partitions_shared{job="kvorum", instance="n1"}
        values: 256x120
      - series: kvorum_hints_owed{job="kvorum", instance="n1"}
        values: 0x120
      - series: kvorum_memory_resident_bytes{job="kvorum", instance="n1"}
        values: 2147483648x120
      - series: kvorum_memory_available_bytes{job="kvorum", instance="n1"}
        values: 8589934592x120
      - series: kvorum_files_open{job="kvorum", instance="n1"}
        values: 300x120
      - series: kvorum_files_limit{job="kvorum", instance="n1"}
        values: 65536x120
      - series: kvorum_connections_refused_total{job="kvorum", instance="n1", port="client"}
        values: 2x120
      - series: kvorum_certificate_expiry_timestamp_seconds{job="kvorum", instance="n1", port="client"}
        values: 7776000x120
      - series: kvorum_peer_tls_required{job="kvorum", instance="n1"}
        values: 1x120
      - series: kvorum_peer_refusals_total{job="kvorum", instance="n1", reason="unsealed"}
        values: 4x120
      - series: kvorum_audit_dropped_lines_total{job="kvorum", instance="n1", cause="queue_full"}
        values: 0x120
      - series: kvorum_redis_unsupported_commands_total{job="kvorum", instance="n1", command="pfdebug"}
        values: 1x120
      - series: kvorum_partitions_in_step{job="kvorum", instance="n1"}
        values: 256x39 250x4 256x75
      - series: kvorum_disk_free_bytes{job="kvorum", instance="n1"}
        values: 107374182400-1000000x120
      - series: kvorum_disk_reserved_bytes{job="kvorum", instance="n1"}
        values: 2147483648x120
      - series: kvorum_store_bytes{job="kvorum", instance="n1"}
        values: 214748364800x120
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="ok"}
        values: 0+60000x120
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="rejected"}
        values: 0+0x120
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="overloaded"}
        values: 0+0x120
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="timed_out"}
        values: 0+12x120
      - series: kvorum_requests_total{job="kvorum", instance="n1", keyspace="db0", operation="put", outcome="invalid"}
        values: 0+900x120
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="permission_denied"}
        values: 0+0x120
      - series: kvorum_refused_requests_total{job="kvorum", instance="n1", reason="rate_limited"}
        values: 0+0x120
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="get", le="0.008192"}
        values: 0+59900x120
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="get", le="0.524288"}
        values: 0+59900x120
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="get", le="1.048576"}
        values: 0+60000x120
      - series: kvorum_request_duration_seconds_bucket{job="kvorum", instance="n1", operation="get", le="+Inf"}
        values: 0+60000x120
      - series: kvorum_request_duration_seconds_count{job="kvorum", instance="n1", operation="get"}
        values: 0+60000x120
    promql_expr_test:
      - eval_time: 2h
        expr: max_over_time(ALERTS{alertstate="firing"}[2h])
        exp_samples: []
