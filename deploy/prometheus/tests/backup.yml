# The alerts on backups.

rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - name: a daily backup is two hours late, and then succeeds
    interval: 1m
    input_series:
      - series: kvorum_backup_age_seconds{job="kvorum", instance="n1"}
        values: 93060+60x39 0+60x20
      # This node is cut off, and never hears of the new backup.
      - series: kvorum_backup_age_seconds{job="kvorum", instance="n2"}
        values: 93060+60x60
    alert_rule_test:
      - {eval_time: 24m, alertname: KvorumBackupOverdue, exp_alerts: []}
      - eval_time: 25m
        alertname: KvorumBackupOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum}
            exp_annotations:
              summary: "kvorum has had no successful backup for more than 26 hours."
              runbook_url: docs/alerts.md#kvorumbackupoverdue
      - {eval_time: 41m, alertname: KvorumBackupOverdue, exp_alerts: []}

  - name: a cluster has never been backed up
    interval: 1m
    input_series:
      - series: kvorum_ready{job="kvorum", instance="n1"}
        values: 1x1570
      - series: kvorum_backup_age_seconds{job="kvorum", instance="n1"}
        values: _x1565 0+60x5
    alert_rule_test:
      - {eval_time: 1h, alertname: KvorumBackupOverdue, exp_alerts: []}
      - {eval_time: 25h, alertname: KvorumBackupMissing, exp_alerts: []}
      - eval_time: 26h
        alertname: KvorumBackupMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: kvorum}
            exp_annotations:
              summary: "kvorum has never been backed up."
              runbook_url: docs/alerts.md#kvorumbackupmissing
      - {eval_time: 26h6m, alertname: KvorumBackupMissing, exp_alerts: []}
