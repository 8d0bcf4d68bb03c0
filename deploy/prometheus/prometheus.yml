# An example configuration. As it stands, it scrapes the three nodes of `kvnode dev`.
# See docs/alerts.md.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Use one job per cluster, with "kvorum" in its name, and list the HTTP port of every node.
  - job_name: kvorum
    static_configs:
      - targets: ["127.0.0.1:7402", "127.0.0.1:7412", "127.0.0.1:7422"]

    # A secured cluster needs TLS and a token: kvctl user create prometheus --monitor
    # Paths are relative to this file. If the certificate does not name the targets, as with the
    # addresses of pods, add one of its names to tls_config as server_name.
    #scheme: https
    #tls_config:
    #  ca_file: ca.crt
    #authorization:
    #  credentials_file: prometheus.token

# Alertmanager delivers the alerts. Route severity="critical" to the pager.
# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: ["alertmanager.example:9093"]
