# Every manager serves the metrics of the whole cluster, so one reachable target is enough.
# Enable the endpoint with --metrics-addr on `init`, `join` or `node update`.
global:
  scrape_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: pyswarm
    static_configs:
      - targets: ["192.0.2.10:9323"]
