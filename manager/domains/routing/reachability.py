"""Tells from the proxies' probes which nodes reach the tasks of a route. Does no I/O."""

from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from manager.core.state import View
from manager.domains.routing.targets import proxy_nodes, route_targets
from manager.networks.members import ingress_network
from pyswarm.docker import human
from pyswarm.objects import ProxyReport, ProxyTarget, Reason, Service, Task
from pyswarm.rules.networks.data_path import needs_tunnel
from pyswarm.specs import Route
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

UNREACHABLE = (Code.OVERLAY_BLOCKED, Code.TASK_PORT_REFUSED, Code.TASK_PORT_SILENT)
MAX_NAMED = 5
"""The most problems that a route lists, and the most nodes that one problem names."""


@dataclass(frozen=True, slots=True)
class Reach:
    """The probes of one route. Proxies that do not probe count neither for nor against it."""

    tasks: frozenset[str] = frozenset()
    """The ids of the healthy tasks that can serve the route."""
    reached_by: frozenset[str] = frozenset()
    """The ids of the nodes that reach at least one of them."""
    problems: tuple[Reason, ...] = ()
    incomplete: bool = False
    """Whether a proxy has no result for one of the tasks."""
    untested: bool = False
    """Whether a proxy has no result for the whole service."""
    cut_off: bool = False
    """Whether every proxy fails to reach every task."""


@dataclass(slots=True)
class _Results:
    """The ids of the nodes that probed one port of a task, by outcome."""

    reached: set[str] = field(default_factory=set[str])
    failed: dict[str, str] = field(default_factory=dict[str, str])


class Reachability:
    """The probes of all proxies, indexed once for all routes."""

    def __init__(self, view: View, reports: Mapping[str, ProxyReport]) -> None:
        self._view, self._network = view, ingress_network(view)
        self._proxies = [node.id for node in proxy_nodes(view)]
        self._probing = {id for id in self._proxies if id in reports and reports[id].probing}
        self._results: dict[tuple[str, int], _Results] = defaultdict(_Results)
        self._tested_by: dict[str, set[str]] = defaultdict(set)
        for node_id in self._probing:
            for probe in reports[node_id].probes:
                self._tested_by[probe.service_id].add(node_id)
                results = self._results[probe.task_id, probe.port]
                if probe.outcome == "reached":
                    results.reached.add(node_id)
                else:
                    results.failed[node_id] = probe.outcome
        self._peers: dict[str, set[str]] = defaultdict(set)
        """For each node: the nodes that reach some task on it."""
        for (task_id, _), results in self._results.items():
            self._peers[self._node_of(task_id)] |= results.reached

    def of(self, service: Service, route: Route) -> Reach:
        targets = route_targets(self._view, service, route, self._network.id if self._network else "")
        if not targets:
            return Reach()
        ports = [self._results[target.task_id, target.port] for target in targets]
        return Reach(
            tasks=frozenset(target.task_id for target in targets),
            reached_by=frozenset[str]().union(*(port.reached for port in ports)),
            problems=self._problems(targets),
            incomplete=any(len(port.reached) + len(port.failed) < len(self._probing) for port in ports),
            untested=self._tested_by[service.id] != self._probing,
            cut_off=all(0 < len(port.failed) == len(self._proxies) for port in ports),
        )

    def _problems(self, targets: Collection[ProxyTarget]) -> tuple[Reason, ...]:
        sources: dict[tuple[str, Code, int], set[str]] = defaultdict(set)
        for target in targets:
            node_id, failed = self._node_of(target.task_id), self._results[target.task_id, target.port].failed
            for source, outcome in failed.items():
                if outcome == "refused":
                    code, port = Code.TASK_PORT_REFUSED, target.port
                elif failed.get(node_id) == "timeout" or source in self._peers[node_id]:
                    code, port = Code.TASK_PORT_SILENT, target.port
                else:
                    code, port = Code.OVERLAY_BLOCKED, self._overlay_port(source, node_id)
                sources[self._view.hostname(node_id), code, port].add(self._view.hostname(source))
        return tuple(
            reason(code, node=node, port=port, nodes=_listed(sources[node, code, port]))
            for node, code, port in sorted(sources)[:MAX_NAMED]
        )

    def _overlay_port(self, *node_ids: str) -> int:
        """Return the port of VXLAN, or the next one, which WireGuard uses."""
        encrypted = self._network is not None and self._network.spec.encrypted
        nodes = filter(None, map(self._view.node, node_ids))
        encrypted = encrypted or any(needs_tunnel(self._view.encryption.send, node) for node in nodes)
        return self._view.settings.data_path_port + int(encrypted)

    def _node_of(self, task_id: str) -> str:
        task = self._view.get(Task, task_id)
        return task.node_id if task is not None else ""


def _listed(names: Collection[str]) -> str:
    return human.list_first(sorted(names), MAX_NAMED)
