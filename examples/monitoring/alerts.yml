# Prometheus alert rules for pyswarm (see docs/guides/monitoring.md). None of them fires on a healthy cluster.
groups:
  - name: pyswarm
    rules:
      - alert: ManagerScrapeFailed
        expr: up{job="pyswarm"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped: it is down, or the managers have no quorum"
          what_to_do: "on that machine: pyswarm doctor"
      - alert: ManagerUnreachable
        expr: pyswarm_managers{reachability="unreachable"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} of the managers cannot be reached by the others"
          what_to_do: "pyswarm doctor --all"
      - alert: NodeDown
        expr: swarm_manager_nodes{state="down"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes are down"
          what_to_do: "pyswarm why; if the node is permanently lost, run pyswarm node rm --force"
      - alert: NodeUnhealthy
        expr: pyswarm_node_findings > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_name }}: {{ $labels.check }}"
          what_to_do: "pyswarm doctor {{ $labels.node_name }}"
      - alert: ServiceReplicasMissing
        expr: swarm_service_replicas_running < swarm_service_replicas
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service_name }} runs {{ $value }} tasks, fewer than its replica count"
          what_to_do: "pyswarm why {{ $labels.service_name }}"
      - alert: ContainerNearMemoryLimit
        expr: container_memory_working_set_bytes > 0.95 * (container_spec_memory_limit_bytes > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} uses more than 95% of its memory limit"
          what_to_do: "raise deploy.resources.limits.memory, or reduce the container's memory use"
      - alert: VolumeCopyOrBackupFailed
        expr: pyswarm_volume_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the last {{ $labels.kind }} of {{ $labels.volume }} failed"
          what_to_do: "pyswarm why {{ $labels.volume }}"
      - alert: CertificateExpiring
        expr: pyswarm_certificate_expiring > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "the certificate of {{ $labels.host }} expires soon, and has not been replaced"
          what_to_do: "pyswarm why {{ $labels.host }}"
      - alert: DomainUnhealthy
        expr: max by (host) (pyswarm_domain_unhealthy) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.host }} has a problem with its certificate or a node's proxy"
          what_to_do: "pyswarm why {{ $labels.host }}"
