# An example for Prometheus: it finds all servers through one of them. In both jobs, add a `url` for
# each further server, or a Prometheus that starts while this one is down finds nothing.
global:
  scrape_interval: 15s
rule_files:
  - alerts.yml
scrape_configs:
  - job_name: orb
    http_sd_configs:
      - url: http://127.0.0.1:7402/sd

  # The metrics of your own services: of those whose containers have the label `metrics` with the
  # port where they answer, as `labels: { metrics: "9100" }` in a manifest. The firewalls of nodes
  # should let only nodes reach tasks (docs/install.md): run Prometheus on one, or allow its address.
  - job_name: apps
    http_sd_configs:
      - url: http://127.0.0.1:7402/sd/tasks
    relabel_configs:
      - source_labels: [__meta_orb_label_metrics]
        target_label: __meta_orb_port
        action: keepequal
      - regex: __meta_orb_(environment|app|service|replica|node)
        action: labelmap
