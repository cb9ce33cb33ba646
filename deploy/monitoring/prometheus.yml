# Prometheus for a cluster with fixed hosts. docs/operate/monitor.md explains the setup.
# Relative paths start in the folder of this file.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - ferry-rules.yml

scrape_configs:
  # Each cluster has its own authority and API key, and therefore its own entry.
  - job_name: ferry-production
    scheme: https
    tls_config:
      ca_file: ferry/authority.pem
    authorization:
      credentials_file: ferry/prometheus.key
    static_configs:
      # All nodes, with the hosts that `ferry setup` got. The certificates are valid only for these.
      - targets:
          - 10.0.0.1:7101
          - 10.0.0.2:7101
          - 10.0.0.3:7101
        # The rules and the dashboard need both labels. `job` is the same for all clusters.
        labels:
          job: ferry
          cluster: production
