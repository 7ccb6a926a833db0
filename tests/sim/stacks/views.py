"""Reads what each of pyswarm's views says about the application's services."""

import asyncio
import json
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from functools import cache

from aiohttp.test_utils import make_mocked_request
from prometheus_client.parser import text_string_to_metric_families

from engine_api.app import ROUTES
from engine_api.http.request import Backend, Call
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.rules.domains.addresses import Entrance
from tests.sim.stacks.project import STACK
from tests.sim.stacks.terminal import Terminal
from web.views.watch import Watch


@dataclass
class Report:
    """What is said about one service."""

    level: str = ""
    state: str = ""
    desired: int = 0
    why: str = ""
    running: dict[str, int] = field(default_factory=dict)
    """The number of running containers, by view."""
    failing: dict[str, bool] = field(default_factory=dict)
    """Whether the service is shown as failing, by view. A view that says something in between is left out."""


class Views:
    def __init__(self, terminal: Terminal) -> None:
        self._terminal, self._cluster = terminal, terminal.cluster
        self._page: dict[str, dict] = {}

    async def browse(self) -> None:
        """Keep the web UI open, as a browser that is never reloaded."""
        watch = Watch(self._cluster.client(), self._cluster.clock, Entrance())
        try:
            async for message in watch.messages():
                self._page = ({} if message.get("snapshot") else self._page) | message.get("status", {})
        finally:
            await watch.close()

    def read(self) -> dict[str, Report]:
        status = self._terminal.run(f"status {STACK} --format json")
        services = json.loads(status.stdout)["services"] if status.code == 0 else ()
        listed = self._terminal.run("service ls --format '{{.Name}} {{.Replicas}}'").stdout.splitlines()
        counts = {line.split()[0]: int(line.split()[1].partition("/")[0]) for line in listed}
        containers = json.loads(self._get("/containers/json"))
        up = Counter(container["Labels"]["com.docker.swarm.service.name"] for container in containers)
        metrics, reports = self._metrics(), {}
        for service in services:
            name, level = service["name"], service["level"]
            why, page = self._terminal.run(f"why {name}"), self._page[f"service/{service['id']}"]["summary"]
            report = reports[name] = Report(level, service["state"], service["desired"], why.text)
            report.running = {
                "service ls": counts[name],
                "Engine API": up[name],
                "metrics": int(metrics["swarm_service_replicas_running"][name]),
            }
            if report.desired >= up[name]:  # a summary leaves out jobs and surplus tasks
                report.running |= {"status": service["running"], "web UI": page["running"]}
            report.failing = {"status": level == "unhealthy", "web UI": page["level"] == "unhealthy"}
            if level in ("healthy", "unhealthy"):
                unhealthy = metrics["pyswarm_service_unhealthy"][name]
                report.failing |= {"why": bool(why.code), "metrics": bool(unhealthy)}
        return reports

    def read_protection(self) -> dict[str, str]:
        """Return what `backup --status` says of each volume."""
        listed = self._terminal.run("backup --status --format '{{.Name}} {{.Status}}'").stdout
        return dict(line.split(" ", 1) for line in listed.splitlines())

    def _metrics(self) -> dict[str, dict[str, float]]:
        lines = (line for line in self._get("/metrics").splitlines() if "swarm_service_" in line[:20])
        values = defaultdict(dict)
        for family in text_string_to_metric_families("\n".join(lines)):
            values[family.name] |= {sample.labels["service_name"]: sample.value for sample in family.samples}
        return values

    def _get(self, path: str) -> str:
        """Call the Engine API."""
        (route,) = (route for route in ROUTES if (route.method, route.path) == ("GET", path))
        backend = Backend(
            self._cluster.client(), NodeConfig(node_id="n1", cluster_id="c"), self._cluster.clock
        )
        call = Call(_request(path).clone(), backend)
        return self._terminal.loop.run_until_complete(route.handler(call)).body.decode()


@cache
def _request(path: str):
    return make_mocked_request("GET", path, transport=asyncio.Transport())
