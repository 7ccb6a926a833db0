"""Prometheus metrics at `/metrics`, for monitoring. Any manager reports the whole cluster.

Cluster metrics use the Docker daemon's names (`dockerd --metrics-addr`), and container metrics use cAdvisor's names
with Swarm's labels, so that dashboards and alerts written for Swarm keep working."""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace

from aiohttp import web
from prometheus_client import CollectorRegistry
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4, generate_latest
from prometheus_client.registry import Collector

from engine_api.certificate_metrics import certificate_families
from engine_api.http.request import Backend, Call, Route
from engine_api.structs import http_status
from engine_api.traffic_metrics import traffic_families
from pyswarm.api import Domain, InfoResponse
from pyswarm.diagnosis import health
from pyswarm.docker.container_state import is_lost, is_up
from pyswarm.errors import PyswarmError
from pyswarm.identity.container_ids import container_id, container_name
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import ContainerStats, Node, NodeState, Service, Task, TaskState, UsageCounters, Volume
from pyswarm.plumbing.grouping import group_by
from pyswarm.remote.peer_paths import fetch_paths
from pyswarm.rules.domains.descriptions import has_domains
from pyswarm.rules.networks.peer_paths import PathMap
from pyswarm.rules.services.lapses import find_lapse
from pyswarm.rules.services.replica_counts import ServiceCounts, counts_of
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.rules.volumes.kept_data import without_kept
from pyswarm.rules.volumes.volume_state import copied_at, failing, last_freeze, late, with_settings

_SWARM = "container_label_com_docker_swarm_"
_COMPOSE = ("project", "service", "container-number", "oneoff")
"""The exported labels of Compose. Unlike cAdvisor, pyswarm exports no others: they can hold password hashes."""
_LABELS = (
    "id",
    "name",
    "image",
    "container_label_com_docker_stack_namespace",
    *(f"{_SWARM}{suffix}" for suffix in ("node_id", "service_id", "service_name", "task_id", "task_name")),
    *(f"container_label_com_docker_compose_{suffix.replace('-', '_')}" for suffix in _COMPOSE),
)
_COUNTERS: Sequence[tuple[str, str, Callable[[ContainerStats], float]]] = (
    ("cpu_usage_seconds", "CPU time used by the container, in seconds", lambda use: use.cpu_nanos / 1e9),
    (
        "network_receive_bytes",
        "Bytes that the container has received over the network",
        lambda use: use.network_rx,
    ),
    (
        "network_transmit_bytes",
        "Bytes that the container has sent over the network",
        lambda use: use.network_tx,
    ),
    ("fs_reads_bytes", "Bytes that the container has read from disks", lambda use: use.block_read),
    ("fs_writes_bytes", "Bytes that the container has written to disks", lambda use: use.block_write),
)
_DETAILS: Sequence[tuple[str, str, Callable[[UsageCounters], float]]] = (
    ("cpu_user_seconds", "CPU time in user mode, in seconds", lambda use: use.user_nanos / 1e9),
    ("cpu_system_seconds", "CPU time in the kernel, in seconds", lambda use: use.system_nanos / 1e9),
    ("cpu_cfs_periods", "Periods of the CPU limit that have passed", lambda use: use.periods),
    ("cpu_cfs_throttled_periods", "Periods that reached the CPU limit", lambda use: use.throttled_periods),
    ("cpu_cfs_throttled_seconds", "Time spent throttled, in seconds", lambda use: use.throttled_nanos / 1e9),
    ("fs_reads", "Read operations on disks", lambda use: use.reads),
    ("fs_writes", "Write operations on disks", lambda use: use.writes),
    ("network_receive_packets", "Packets received", lambda use: use.rx_packets),
    ("network_receive_errors", "Errors while receiving", lambda use: use.rx_errors),
    ("network_receive_packets_dropped", "Packets dropped while receiving", lambda use: use.rx_dropped),
    ("network_transmit_packets", "Packets sent", lambda use: use.tx_packets),
    ("network_transmit_errors", "Errors while sending", lambda use: use.tx_errors),
    ("network_transmit_packets_dropped", "Packets dropped while sending", lambda use: use.tx_dropped),
)
_MACHINE = ("/", *("" for _ in _LABELS[1:]))
"""The label values of cAdvisor's root container (`/`), which represents the whole machine. pyswarm uses them for the
network metrics summed over all containers."""
_STATES = ("running", "sleeping", "stopped", "uninterruptible", "iowaiting")
"""cAdvisor's process states. pyswarm counts all processes as running."""
_GAUGES: Sequence[tuple[str, str, Callable[[ContainerStats], float]]] = (
    ("last_seen", "When the container was last seen, in Unix time", lambda use: use.timestamp),
    (
        "memory_usage_bytes",
        "Memory used by the container, including the page cache, in bytes",
        lambda use: max(use.memory, use.memory_rss + use.memory_cache),
    ),
    ("memory_cache", "Page cache used by the container, in bytes", lambda use: use.memory_cache),
    ("memory_rss", "Resident memory of the container's processes, in bytes", lambda use: use.memory_rss),
    (
        "memory_working_set_bytes",
        "Memory used by the container that cannot be reclaimed, in bytes",
        lambda use: use.memory,
    ),
    (
        "spec_memory_limit_bytes",
        "Memory limit of the container, in bytes; 0 for none",
        lambda use: use.memory_limit,
    ),
    ("processes", "Number of processes and threads in the container", lambda use: use.pids),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Scrape:
    """The cluster's objects and container stats that one Prometheus scrape reports."""

    info: InfoResponse
    nodes: Sequence[Node] = ()
    services: Sequence[Service] = ()
    tasks: Sequence[Task] = ()
    stats: Sequence[ContainerStats] = ()
    volumes: Sequence[Volume] = ()
    networks: int = 0
    secrets: int = 0
    configs: int = 0
    now: float = 0.0
    domains: Sequence[Domain] = ()
    paths: PathMap = field(default_factory=lambda: PathMap({}, {}))
    meta_node: str = ""
    """The id of the only node that `node_meta` and `node_uname_info` describe, or "" for all nodes."""


def families(scrape: Scrape) -> Iterator[Metric]:
    """Yield every metric, in output order."""
    yield from _cluster(scrape)
    yield _paths_down(scrape.paths)
    yield from _services(scrape)
    yield from _service_health(scrape)
    yield _paused_jobs(scrape)
    yield from _volumes(scrape)
    yield from certificate_families(scrape.domains)
    yield from traffic_families(scrape.domains)
    yield from _containers(scrape)
    yield from _limits(scrape)
    yield from _machines(scrape)
    yield from _health_checks(scrape)


def _cluster(scrape: Scrape) -> Iterator[Metric]:
    info = scrape.info
    node = GaugeMetricFamily(
        "swarm_node_info",
        "Always 1; the labels identify the node that serves these metrics",
        labels=("node_id", "swarm_id"),
    )
    node.add_metric((info.node_id, info.cluster.id if info.cluster else ""), 1)
    yield node
    yield GaugeMetricFamily(
        "swarm_manager_leader", "Whether this manager is the leader", value=info.is_leader
    )
    yield _by_state("swarm_manager_nodes", "nodes", NodeState, (each.status.state for each in scrape.nodes))
    states = (TaskState.ORPHANED if is_lost(task.status) else task.status.state for task in scrape.tasks)
    yield _by_state("swarm_manager_tasks_total", "tasks", TaskState, states)
    managers = GaugeMetricFamily(
        "pyswarm_managers", "Number of managers by reachability", labels=("reachability",)
    )
    reached = Counter(each.manager_status.reachability for each in scrape.nodes if each.manager_status)
    for reachability in ("reachable", "unreachable", "unknown"):
        managers.add_metric((reachability,), reached[reachability])
    yield managers
    findings = GaugeMetricFamily(
        "pyswarm_node_findings",
        "Number of problems found by the nodes' health checks",
        labels=("node_name", "check", "severe"),
    )
    found = Counter(
        (each.description.hostname, finding.check, str(finding.severe).lower())
        for each in scrape.nodes
        for finding in each.description.findings
    )
    for labels, count in found.items():
        findings.add_metric(labels, count)
    yield findings
    counts = {
        "services": len(scrape.services),
        "networks": scrape.networks,
        "secrets": scrape.secrets,
        "configs": scrape.configs,
    }
    for kind, count in counts.items():
        yield GaugeMetricFamily(
            f"swarm_manager_{kind}_total", f"Number of {kind} in the cluster", value=count
        )


def _paths_down(paths: PathMap) -> Metric:
    metric = GaugeMetricFamily(
        "pyswarm_node_paths_down",
        "Number of other nodes to which the node's overlay path is down",
        labels=("node_id", "node_name"),
    )
    for node_id, name in paths.names.items():
        metric.add_metric((node_id, name), len(paths.outages_of(node_id)))
    return metric


def _by_state(
    name: str,
    description: str,
    states: Iterable[NodeState | TaskState],
    found: Iterable[NodeState | TaskState],
) -> Metric:
    """Return a metric with one sample per state, including states with a count of zero."""
    metric = GaugeMetricFamily(name, f"Number of {description} in the cluster, by state", labels=("state",))
    counted = Counter(found)
    for state in states:
        metric.add_metric((state.name.lower(),), counted[state])
    return metric


def _services(scrape: Scrape) -> Iterator[Metric]:
    """Yield each service's desired and running task counts. Alerting rules can compare the two."""
    labels = ("service_name", "service_id", "mode")
    desired = GaugeMetricFamily(
        "swarm_service_replicas", "Number of tasks that the service should be running", labels=labels
    )
    running = GaugeMetricFamily(
        "swarm_service_replicas_running", "Number of the service's tasks that are running", labels=labels
    )
    counts = counts_of(scrape.services, scrape.tasks)
    for service in scrape.services:
        values, count = (service.spec.name, service.id, service.spec.mode.kind), counts[service.id]
        desired.add_metric(values, _desired_tasks(service, count))
        running.add_metric(values, count.running)
    yield desired
    yield running


def _paused_jobs(scrape: Scrape) -> Metric:
    metric = GaugeMetricFamily(
        "pyswarm_job_paused", "Whether the job's schedule is paused", labels=("service_name",)
    )
    for service in scrape.services:
        if service.spec.cron is not None:
            metric.add_metric((service.spec.name,), service.schedule_paused)
    return metric


def _service_health(scrape: Scrape) -> Iterator[Metric]:
    """Yield a gauge that is 1 for each unhealthy service. It uses the same diagnosis as the command `pyswarm why`."""
    metric = GaugeMetricFamily(
        "pyswarm_service_unhealthy",
        "Whether the service is failing or blocked; the reason label has the reason code",
        labels=("service_name", "reason"),
    )
    warning = GaugeMetricFamily(
        "pyswarm_service_warning",
        "Whether the service runs, but does not do all its work; the reason label says how",
        labels=("service_name", "reason"),
    )
    known = Known({node.id: node for node in scrape.nodes}, {each.id: each for each in scrape.services})
    tasks = group_by(scrape.tasks, lambda task: task.service_id)
    for service in scrape.services:
        service_tasks = tasks.get(service.id, [])
        progress = health.progress_of(service, service_tasks, scrape.now, known)
        found = health.of_service(service, service_tasks, progress, known)
        lapse = find_lapse(service, service_tasks, progress, scrape.now) if found.healthy else None
        warning.add_metric(
            (service.spec.name, lapse.kind.replace(" ", "_") if lapse else ""), lapse is not None
        )
        unhealthy = found.level == "unhealthy"
        code = found.reasons[0].code if unhealthy and found.reasons else ""
        if found.healthy and scrape.paths.cuts_off(service_tasks):
            unhealthy, code = True, "cut_off"
        metric.add_metric((service.spec.name, code), unhealthy)
    yield metric
    yield warning


def _volumes(scrape: Scrape) -> Iterator[Metric]:
    """Yield metrics for the replicas and backups that volumes are configured to have."""
    labels = ("volume", "kind")
    failed = GaugeMetricFamily(
        "pyswarm_volume_failing", "Whether the volume's most recent copy or backup failed", labels=labels
    )
    newest = GaugeMetricFamily(
        "pyswarm_volume_saved_time_seconds",
        "Time of the volume's most recent copy or backup, in Unix time; 0 for none",
        labels=labels,
    )
    overdue = GaugeMetricFamily(
        "pyswarm_volume_late", "Whether the volume's copy or backup is overdue", labels=labels
    )
    frozen = GaugeMetricFamily(
        "pyswarm_volume_freeze_seconds",
        "Seconds for which the volume's last snapshot paused its containers",
        labels=("volume",),
    )
    for volume in (with_settings(stored, scrape.info.cluster) for stored in scrape.volumes):
        if seconds := last_freeze(volume):
            frozen.add_metric((volume.spec.name,), seconds)
        kinds = (
            ("copy", volume.spec.copies > 1, copied_at(volume)),
            ("backup", volume.spec.backup, volume.backups.at),
        )
        for kind, wanted, timestamp in kinds:
            if wanted and (volume.node_id or volume.scattered):
                failed.add_metric((volume.spec.name, kind), kind in failing(volume))
                newest.add_metric((volume.spec.name, kind), timestamp)
                overdue.add_metric((volume.spec.name, kind), kind in late(volume, scrape.now))
        if volume.spec.backup is not None and volume.verification.tried:
            failed.add_metric((volume.spec.name, "verification"), "verification" in failing(volume))
    yield from (failed, newest, overdue, frozen)


def _desired_tasks(service: Service, counts: ServiceCounts) -> int:
    """Return the number of tasks that should be running. A job that is complete or waiting for its schedule needs
    none."""
    mode = service.spec.mode
    if service.spec.cron is not None:
        return counts.running
    if mode.kind == "replicated-job":
        return min(mode.max_concurrent, mode.total_completions - counts.completed)
    return counts.desired


def _containers(scrape: Scrape) -> Iterator[Metric]:
    tasks = {task.id: task for task in scrape.tasks if not is_lost(task.status)}
    rows = [(_labels(tasks[use.task_id]), use) for use in scrape.stats if use.task_id in tasks]
    for kind, table in ((CounterMetricFamily, _COUNTERS), (GaugeMetricFamily, _GAUGES)):
        for name, help, value in table:
            metric = kind(f"container_{name}", help, labels=_LABELS)
            for labels, use in rows:
                metric.add_metric(labels, value(use))
            if name.startswith("network_"):
                metric.add_metric(_MACHINE, sum(value(use) for _, use in rows))
            yield metric
    yield from _details(rows)
    states = GaugeMetricFamily(
        "container_tasks_state",
        "Number of processes and threads in the container; all count as running",
        labels=(*_LABELS, "state"),
    )
    for labels, use in rows:
        for state in _STATES:
            states.add_metric((*labels, state), use.pids if state == "running" else 0)
    yield states


def _details(rows: Sequence[tuple[Sequence[str], ContainerStats]]) -> Iterator[Metric]:
    """Yield the metrics that a node may not have measured. A container without a measurement has no series."""
    for name, help, value in _DETAILS:
        metric = CounterMetricFamily(f"container_{name}", help, labels=_LABELS)
        for labels, use in rows:
            if use.counters is not None:
                metric.add_metric(labels, value(use.counters))
        yield metric
    sizes = GaugeMetricFamily(
        "container_fs_usage_bytes", "Disk space of the container's writable layer, in bytes", labels=_LABELS
    )
    for labels, use in rows:
        if use.layer_size is not None:
            sizes.add_metric(labels, use.layer_size)
    yield sizes


def _limits(scrape: Scrape) -> Iterator[Metric]:
    """Yield the resource limits and start times of running containers, whether or not they have reported stats."""
    running = [task for task in scrape.tasks if is_up(task.status)]
    for name, help, value in _SPECS:
        metric = GaugeMetricFamily(f"container_{name}", help, labels=_LABELS)
        for task in running:
            metric.add_metric(_labels(task), value(task))
        yield metric


def _cpu_quota(task: Task) -> float:
    """Return the CPU quota in microseconds per period. As in cAdvisor, 0 means no limit."""
    resources = task.spec.resources
    return resources.cpu_quota or resources.limits.nano_cpus * _period(task) / 1e9


def _period(task: Task) -> float:
    return task.spec.resources.cpu_period or 100_000


_SPECS: Sequence[tuple[str, str, Callable[[Task], float]]] = (
    (
        "start_time_seconds",
        "When the container was started, in Unix time",
        lambda task: task.status.started_at,
    ),
    ("spec_cpu_quota", "CPU time that the container may use per period, in microseconds", _cpu_quota),
    ("spec_cpu_period", "CPU quota period, in microseconds", _period),
    (
        "spec_cpu_shares",
        "CPU weight of the container, relative to other containers",
        lambda task: task.spec.resources.cpu_shares or 1024,
    ),
    (
        "spec_memory_reservation_limit_bytes",
        "Memory reserved for the container, in bytes",
        lambda task: task.spec.resources.reservations.memory,
    ),
)


def _machines(scrape: Scrape) -> Iterator[Metric]:
    """Yield metrics that describe each node's machine, using the same metric names as cAdvisor and the Prometheus node
    exporter.

    Rules for the node exporter join its names `on(instance)`, which fails if any target has two series of one name.
    """
    labels = ("node_id", "node_name")
    cores = GaugeMetricFamily("machine_cpu_cores", "Number of CPU cores of the node", labels=labels)
    memory = GaugeMetricFamily("machine_memory_bytes", "Total memory of the node, in bytes", labels=labels)
    kernel_labels = ("nodename", "release", "machine", "sysname", *labels)
    info = GaugeMetricFamily(
        "pyswarm_node_info", "Always 1; the labels give each node's id, name and kernel", labels=kernel_labels
    )
    meta = GaugeMetricFamily("node_meta", "Always 1; the labels map the node's id to its name", labels=labels)
    uname = GaugeMetricFamily(
        "node_uname_info", "Always 1; the labels describe the node's kernel", labels=kernel_labels
    )
    for node in scrape.nodes:
        node_labels, machine = (node.id, node.description.hostname), node.description
        kernel = (machine.hostname, machine.kernel, machine.platform.architecture, "Linux", *node_labels)
        cores.add_metric(node_labels, machine.resources.nano_cpus / 1e9)
        memory.add_metric(node_labels, machine.resources.memory)
        info.add_metric(kernel, 1)
        if scrape.meta_node in ("", node.id):
            meta.add_metric(node_labels, 1)
            uname.add_metric(kernel, 1)
    yield from (cores, memory, info, meta, uname)


def _health_checks(scrape: Scrape) -> Iterator[Metric]:
    """Yield health check counters under dockerd's names."""
    checks = sum(use.probes for use in scrape.stats)
    yield CounterMetricFamily(
        "engine_daemon_health_checks",
        "Number of health checks run on the currently running containers",
        checks,
    )
    failed = sum(use.failed_probes for use in scrape.stats)
    yield CounterMetricFamily(
        "engine_daemon_health_checks_failed",
        "Number of failed health checks of the currently running containers",
        failed,
    )


def _labels(task: Task) -> tuple[str, ...]:
    stack = stack_of(task)
    service = task.service_id, task.service_name
    return (
        f"/docker/{container_id(task)}",
        container_name(task),
        task.spec.container.image,
        stack,
        task.node_id,
        *service,
        task.id,
        task.name,
        *(task.spec.container.labels.get(f"com.docker.compose.{suffix}", "") for suffix in _COMPOSE),
    )


class _StaticCollector(Collector):
    """A Prometheus collector for data that has already been fetched."""

    def __init__(self, scrape: Scrape) -> None:
        self._scrape = scrape

    def collect(self) -> Iterator[Metric]:
        return families(self._scrape)


def exposition(scrape: Scrape) -> bytes:
    """Render the metrics in Prometheus' text format, version 0.0.4."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(_StaticCollector(scrape))
    return generate_latest(registry)


async def metrics(call: Call) -> web.Response:
    client = call.client
    scrape = Scrape(
        now=call.backend.clock.now(),
        info=await client.info(),
        nodes=await client.nodes(),
        services=await client.services(),
        tasks=await client.tasks(),
        stats=await client.stats(),
        volumes=without_kept(await client.volumes()),
        networks=len(await client.networks()),
        secrets=len(await client.secrets()),
        configs=len(await client.configs()),
        meta_node="" if call.text("node_meta") == "all" else call.backend.config.node_id,
    )
    scrape = replace(scrape, paths=await fetch_paths(client, scrape.nodes))
    if has_domains(scrape.info.cluster, scrape.services):
        scrape = replace(scrape, domains=await client.domains())
    body = await asyncio.to_thread(exposition, scrape)
    return web.Response(body=body, headers={"Content-Type": CONTENT_TYPE_PLAIN_0_0_4})


ROUTES = (Route("GET", "/metrics", metrics),)


async def exporting(backend: Backend) -> web.AppRunner:
    """Set up a plain HTTP server for Prometheus. Like dockerd's, it serves only `/metrics`, without authentication."""

    async def handle(request: web.Request) -> web.Response:
        try:
            return await metrics(Call(request, backend))
        except PyswarmError as error:
            return web.Response(text=f"{error}\n", status=http_status(error))

    app = web.Application()
    app.router.add_get("/metrics", handle)
    runner = web.AppRunner(app, access_log=None, handler_cancellation=True, shutdown_timeout=1.0)
    await runner.setup()
    return runner
