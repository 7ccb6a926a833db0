# Scrapes the manager, and a node exporter on each node that the Engine API lists.
global:
  scrape_interval: 3s
scrape_configs:
  - job_name: pyswarm
    static_configs:
      - targets: ["$manager:9323"]
  - job_name: node
    dockerswarm_sd_configs:
      - {host: "$docker_host", role: nodes, port: 9100}
