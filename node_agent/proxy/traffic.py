"""Adds up HAProxy's counters by route and by task. Does no I/O.

HAProxy's own counters cannot serve as totals: it keeps them per backend and server, which get reused for other
routes and tasks, and a reload resets them.
"""

import csv
import time
from collections.abc import Iterable, Mapping
from dataclasses import replace

from node_agent.proxy.layout import Backend, Layout, Site, server_name
from node_agent.proxy.pages import Pages
from node_agent.proxy.recent import Reading, RecentRequests, Target
from pyswarm.objects import RouteTraffic, TaskTraffic
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.domains.syntax import route_id

_ATTEMPTS = ("econ", "eresp", "wretr", "wredis")
_ANSWERS = ("hrsp_1xx", "hrsp_2xx", "hrsp_3xx", "hrsp_4xx")


class Traffic:
    """Running totals of the HTTP requests that the reverse proxy has served, per route and per task."""

    def __init__(self) -> None:
        self._routes: dict[tuple[str, str], RouteTraffic] = {}
        self._tasks: dict[str, TaskTraffic] = {}
        self.recent = RecentRequests()
        self.pages = Pages()
        self._seen: dict[tuple[str, str], tuple[int, ...]] = {}
        """The counters at the last reading, by backend and server."""

    def restart(self) -> None:
        """Forget the counter values last read from HAProxy, because a new HAProxy process counts from zero."""
        self._seen.clear()

    def add(self, backends: Iterable[Backend], stats: str) -> None:
        """Add to the request totals the amount by which HAProxy's counters for `backends` have grown since they were
        last read. `stats` is the output of HAProxy's `show stat` command."""
        head, *lines = stats.splitlines() or [""]
        used = [line for line in lines if _was_used(line)]
        rows = {(row["# pxname"], row["svname"]): row for row in csv.DictReader([head, *used])}
        for backend in backends:
            if (row := rows.get((backend.name, "BACKEND"))) is not None:
                self._add_route(backend.site, row)
            for slot, server in enumerate(backend.slots):
                task_id = server.task_id if server is not None else ""
                for name in backend.names:
                    if (row := rows.get((name, server_name(slot)))) is not None:
                        self._add_task(task_id, backend.site, row, connector=name == backend.connector_name)

    def _increase(self, row: Mapping[str, str], *columns: str) -> list[int]:
        key = row["# pxname"], row["svname"]
        now = tuple(int(row[column] or 0) for column in columns)
        before, self._seen[key] = self._seen.get(key, (0,) * len(now)), now
        return [new - old for new, old in zip(now, before, strict=True)]

    def _add_route(self, site: Site | None, row: Mapping[str, str]) -> None:
        requests, client_errors, errors = self._increase(row, "req_tot", "hrsp_4xx", "hrsp_5xx")
        if site is None or not requests:
            return
        key = site.service_id, site.key
        known = self._routes.get(key) or _no_traffic(site)
        self._routes[key] = replace(
            known,
            requests=known.requests + requests,
            client_errors=known.client_errors + client_errors,
            errors=known.errors + (0 if site.maintenance else errors),
            latency=int(row["rtime"] or 0) / 1000,
        )

    def _add_task(self, task_id: str, site: Site | None, row: Mapping[str, str], *, connector: bool) -> None:
        requests, responses, *others = self._increase(row, "stot", "hrsp_5xx", *_ATTEMPTS, *_ANSWERS)
        attempts, answered = others[: len(_ATTEMPTS)], sum(others[len(_ATTEMPTS) :])
        # A failed attempt is counted as an error, a retry or a redispatch, and often as several of them.
        errors = responses + max(attempts[0] + attempts[1], *attempts[2:])
        if connector:  # the backend in front of it has counted these requests
            requests, errors = 0, max(attempts[0], *attempts[2:])
        if task_id and (requests or errors):
            known = self._tasks.get(task_id) or TaskTraffic(task_id=task_id)
            self._tasks[task_id] = replace(
                known, requests=known.requests + requests, errors=known.errors + errors
            )
        if task_id and site is not None and (requests or answered or errors):
            target = Target(task_id, site.route.address, route_id(site.service_id, site.route))
            self.recent.add(target, Reading(time.monotonic(), requests, answered, errors))

    def follow(self, layout: Layout) -> None:
        """Adjust the request totals to a new HAProxy configuration (`layout`). New routes start at zero, and the totals
        of removed routes and tasks are dropped."""
        sites = [backend.site for backend in layout.backends if backend.site is not None]
        routes = {(site.service_id, site.key): site for site in sites}
        tasks = {server.task_id for site in sites for server in site.servers}
        self._routes = {key: self._routes.get(key) or _no_traffic(site) for key, site in routes.items()}
        self._tasks = {id: task for id, task in self._tasks.items() if id in tasks}
        self.recent.keep_only(tasks)
        in_maintenance = {route_id(site.service_id, site.route) for site in layout.sites_in_maintenance}
        self.pages.excuse(in_maintenance, SystemClock().now())
        self.pages.keep_only({route_id(site.service_id, site.route) for site in sites})

    @property
    def routes(self) -> tuple[RouteTraffic, ...]:
        return tuple(self._routes.values())

    @property
    def tasks(self) -> tuple[TaskTraffic, ...]:
        return tuple(self._tasks.values())


def _was_used(line: str) -> bool:
    """Return whether a CSV line of HAProxy's `show stat` has a nonzero session count (`stot`, the eighth column). This
    quick test avoids parsing every line, which would be slow."""
    return line.split(",", 8)[7:8] != ["0"]


def _no_traffic(site: Site) -> RouteTraffic:
    return RouteTraffic(service_id=site.service_id, host=site.route.host, path=site.route.path)
