# Alerts on certificates, peers and the audit log. The tests' clock starts at 0.

rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - name: the certificate of all nodes expires in ten days
    interval: 1m
    input_series:
      - series: kvorum_certificate_expiry_timestamp_seconds{job="kvorum", instance="n1", port="client"}
        values: 864000x60
      - series: kvorum_certificate_expiry_timestamp_seconds{job="kvorum", instance="n2", port="client"}
        values: 864000x60
      - series: kvorum_certificate_expiry_timestamp_seconds{job="kvorum", instance="n3", port="client"}
        values: 864000x60
    alert_rule_test:
      - {eval_time: 59m, alertname: KvorumCertificateExpiring, exp_alerts: []}
      - eval_time: 1h
        alertname: KvorumCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, port: client}
            exp_annotations:
              summary: "A client certificate of kvorum expires within 14 days."
              runbook_url: docs/alerts.md#kvorumcertificateexpiring
      - {eval_time: 1h, alertname: KvorumCertificateExpiryImminent, exp_alerts: []}

  - name: one node has missed the renewal
    interval: 1m
    input_series:
      - series: kvorum_certificate_expiry_timestamp_seconds{job="kvorum", instance="n1", port="client"}
        values: 3600x20
      - series: kvorum_certificate_expiry_timestamp_seconds{job="kvorum", instance="n2", port="client"}
        values: 7776000x20
    alert_rule_test:
      - {eval_time: 9m, alertname: KvorumCertificateExpiryImminent, exp_alerts: []}
      - eval_time: 10m
        alertname: KvorumCertificateExpiryImminent
        exp_alerts:
          - exp_labels: {severity: critical, job: kvorum, port: client}
            exp_annotations:
              summary: "A client certificate of kvorum expires within a day, or has expired."
              runbook_url: docs/alerts.md#kvorumcertificateexpiryimminent

  - name: one cluster is half secured, and another is open
    interval: 1m
    input_series:
      - series: kvorum_peer_tls_required{job="kvorum", instance="n1"}
        values: 0x60
      - series: kvorum_peer_tls_required{job="kvorum", instance="n2"}
        values: 0x60
      - series: kvorum_peer_tls_required{job="kvorum", instance="n3"}
        values: 0x60
      - series: kvorum_certificate_expiry_timestamp_seconds{job="kvorum", instance="n1", port="client"}
        values: 7776000x60
      - series: kvorum_peer_tls_required{job="kvorum-b", instance="b1"}
        values: 0x60
    alert_rule_test:
      - {eval_time: 59m, alertname: KvorumPeerTlsNotRequired, exp_alerts: []}
      - eval_time: 1h
        alertname: KvorumPeerTlsNotRequired
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum}
            exp_annotations:
              summary: "kvorum has certificates, but accepts plaintext between its nodes."
              runbook_url: docs/alerts.md#kvorumpeertlsnotrequired

  - name: a node with another key calls all members
    interval: 1m
    input_series:
      - series: kvorum_peer_refusals_total{job="kvorum", instance="n1", reason="other_key"}
        values: 0+9x20
      - series: kvorum_peer_refusals_total{job="kvorum", instance="n2", reason="other_key"}
        values: 0+9x20
      - series: kvorum_peer_refusals_total{job="kvorum", instance="n3", reason="other_key"}
        values: 0+9x20
    alert_rule_test:
      - {eval_time: 15m, alertname: KvorumPeersRefused, exp_alerts: []}
      - eval_time: 16m
        alertname: KvorumPeersRefused
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, reason: other_key}
            exp_annotations:
              summary: "kvorum keeps refusing a peer: other_key."
              runbook_url: docs/alerts.md#kvorumpeersrefused

  - name: the audit log cannot be written
    interval: 1m
    input_series:
      - series: kvorum_audit_dropped_lines_total{job="kvorum", instance="n1", cause="write_failed"}
        values: 0 0 7
    alert_rule_test:
      - {eval_time: 1m, alertname: KvorumAuditLinesDropped, exp_alerts: []}
      - eval_time: 2m
        alertname: KvorumAuditLinesDropped
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum, instance: n1, cause: write_failed}
            exp_annotations:
              summary: "The audit log of n1 is incomplete: write_failed."
              runbook_url: docs/alerts.md#kvorumauditlinesdropped
