"""The Prometheus metrics, parsed with Prometheus's own parser."""

from pathlib import Path

import aiohttp
from aiohttp import web

from engine_api.http.request import Backend
from engine_api.metrics import Scrape, exporting, exposition
from pyswarm.api import InfoResponse
from pyswarm.client import Client
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import ContainerStats, Node, Service, Task, UsageCounters
from pyswarm.plumbing.clock import SystemClock
from tests.unit.cli_manager import CliManager
from tests.unit.docker_engine import NODE1, world
from tests.unit.engine_api.metric_samples import samples, value


def test_metrics_cover_the_cluster_its_services_and_containers() -> None:
    objects = world(1_000_000.0)
    tasks = [each for each in objects if isinstance(each, Task)]
    use = ContainerStats(
        task_id=tasks[0].id,
        timestamp=9.0,
        cpu_nanos=2_500_000_000,
        memory=4096,
        memory_cache=1000,
        memory_rss=4000,
        network_rx=7,
        pids=3,
        probes=5,
        failed_probes=2,
        counters=UsageCounters(user_nanos=1_500_000_000),
    )
    gone = ContainerStats(task_id="gone", memory=1)
    usage = Scrape(
        info=InfoResponse(node_id=NODE1, is_leader=True),
        nodes=[each for each in objects if isinstance(each, Node)],
        services=[each for each in objects if isinstance(each, Service)],
        tasks=tasks,
        stats=[use, gone],
        secrets=3,
    )
    found = samples(exposition(usage).decode())
    assert value(found, "swarm_manager_leader") == 1
    assert value(found, "swarm_manager_nodes", state="ready") == 1
    assert value(found, "swarm_manager_nodes", state="disconnected") == 0
    assert value(found, "swarm_manager_tasks_total", state="failed") == 1
    assert value(found, "swarm_manager_secrets_total") == 3
    assert value(found, "swarm_service_replicas", service_name="web") == 3
    assert value(found, "swarm_service_replicas_running", service_name="web") == 2
    assert value(found, "swarm_service_replicas", service_name="agent", mode="global") == 2
    name = f"web.1.{tasks[0].id}"
    labels = {"name": name, "container_label_com_docker_swarm_service_name": "web"}
    assert value(found, "container_cpu_usage_seconds_total", **labels) == 2.5
    assert value(found, "container_memory_working_set_bytes", **labels) == 4096
    assert value(found, "container_cpu_user_seconds_total", **labels) == 1.5
    assert "container_fs_usage_bytes" not in {metric for metric, _ in found}, "it was not measured"
    # The labels that dashboards for cAdvisor and dockerd select by.
    container = f"/docker/{tasks[0].id}"
    assert value(found, "container_memory_usage_bytes", id=container) == 5000
    assert value(found, "container_memory_rss", id=container) == 4000
    assert value(found, "container_memory_cache", id=container) == 1000
    assert value(found, "container_last_seen", id=container) == 9
    assert value(found, "container_tasks_state", id=container, state="running") == 3
    assert value(found, "container_network_receive_bytes_total", id="/") == 7
    assert value(found, "container_start_time_seconds", id=container) == tasks[0].status.started_at
    assert value(found, "container_spec_cpu_shares", id=container) == 1024
    name = next(each.description.hostname for each in usage.nodes if each.id == NODE1)
    assert value(found, "node_meta", node_id=NODE1, node_name=name) == 1
    assert value(found, "machine_cpu_cores", node_id=NODE1) > 0
    assert value(found, "engine_daemon_health_checks_total") == 5
    assert value(found, "engine_daemon_health_checks_failed_total") == 2
    assert len([1 for name, _ in found if name == "container_processes"]) == 1, (
        "only existing tasks have metrics"
    )


async def test_the_metrics_port_serves_only_metrics(tmp_path: Path) -> None:
    config = NodeConfig(node_id=NODE1, cluster_id="c" * 25, run_dir=str(tmp_path))
    with CliManager(tmp_path, objects=world(0.0)):
        async with Client.local(config.socket) as client:
            exporter = await exporting(Backend(client, config, SystemClock()))
            site = web.TCPSite(exporter, "127.0.0.1", 0)
            await site.start()
            host, port = exporter.addresses[0]
            async with aiohttp.ClientSession(f"http://{host}:{port}") as http:
                async with http.get("/metrics") as answer:
                    assert answer.headers["Content-Type"].startswith("text/plain; version=0.0.4")
                    assert value(samples(await answer.text()), "swarm_manager_services_total") == 4
                # A join `on(instance)` fails if one target has two series of a node exporter's name.
                for query, count in (("", 1), ("?node_meta=all", len(await client.nodes()))):
                    async with http.get(f"/metrics{query}") as answer:
                        names = [name for name, _ in samples(await answer.text())]
                    assert names.count("node_meta") == names.count("node_uname_info") == count
                    assert names.count("pyswarm_node_info") == len(await client.nodes()) > 1
                async with http.get("/info") as answer:
                    assert answer.status == 404
            await exporter.cleanup()
