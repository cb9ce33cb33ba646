# Prometheus in the Kubernetes cluster that runs deploy/kubernetes. docs/operate/monitor.md explains
# the setup. Relative paths start in the folder of this file.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - ferry-rules.yml

scrape_configs:
  - job_name: ferry-kubernetes
    scheme: https
    tls_config:
      ca_file: ferry/authority.pem
    authorization:
      credentials_file: ferry/prometheus.key
    static_configs:
      # The names of the pods never change, and their certificates are valid for them. Unlike service
      # discovery, a list needs no permissions, and shows a pod that does not exist as down.
      - targets:
          - ferry-0.ferry-nodes.ferry.svc:7101
          - ferry-1.ferry-nodes.ferry.svc:7101
          - ferry-2.ferry-nodes.ferry.svc:7101
        # The rules and the dashboard need both labels. `job` is the same for all clusters.
        labels:
          job: ferry
          cluster: kubernetes
