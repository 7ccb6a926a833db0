"""Configures HAProxy from the routing table that the managers send (`ProxyTable`), and reports HAProxy's status.

All calls are blocking, and must not run concurrently.
"""

import logging
import time
from collections.abc import Generator, Iterable, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from node_agent.network import port_owners
from node_agent.proxy import gate, layout, passthrough
from node_agent.proxy.commands import commands
from node_agent.proxy.config import FRONTEND
from node_agent.proxy.haproxy import HAProxy, ask
from node_agent.proxy.layout import Backend, Certificate, Endpoint, Layout, Site
from node_agent.proxy.recent import MAX_AGE
from node_agent.proxy.traffic import Traffic
from pyswarm.errors import MissingProgram, Unavailable
from pyswarm.objects import ProxyCertificate, ProxyReport, ProxyService, ProxyTable, Reason
from pyswarm.rules.domains import maintenance_page
from pyswarm.specs import PortConfig, ProxySettings
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.transport.pki import openssl_problem

_log = logging.getLogger(__name__)
_ALL_COUNTERS = "show stat -1 6 -1"
_MAX_SINGLE_READS = 20
"""With at most this many backends, the counters are read with one command per backend. With more, a single command
reads all counters.
"""


class Driver:
    """Changes HAProxy through its runtime API where possible, and reloads it otherwise."""

    def __init__(self, haproxy: HAProxy) -> None:
        self._haproxy = haproxy
        self._layout: Layout | None = None
        """The state of the running process; None if it is unknown, as after an agent restart."""
        self._held: dict[int, Reason] = {}
        """The proxy's ports (HTTP, HTTPS) that another program listens on, each with the problem to report."""
        self._failure: Reason | None = None
        self._unusable: list[Reason] = []
        """The problems with certificates and password files."""
        self._sites: dict[str, tuple[ProxyService, list[Site], list[Reason]]] = {}
        self._certificates: dict[ProxyCertificate, tuple[str, Certificate] | None] = {}
        self._sessions = gate.Sessions()
        self._traffic = Traffic()
        self._totals = ""
        """The frontend's counters at the last reading."""

    @property
    def needs_retry(self) -> bool:
        """Whether `apply` must run again: the last routing table is not fully in effect, or HAProxy has exited."""
        return bool(self._held or self._failure) or (self._layout is not None and not self._haproxy.pid)

    def apply(self, table: ProxyTable, reachable: Mapping[Endpoint, Endpoint]) -> None:
        """Make HAProxy serve the routes and certificates in `table`. A failure is not raised, but included in the
        proxy's status report.

        `reachable` maps each task's endpoint to the local address and port through which the proxy reaches it. That
        mapping must stay the same from call to call for as long as the task is in `table`.
        """
        self._unusable, self._failure = [], None
        sites = self._plan_sites(table.services, reachable)
        if (sessions := gate.of_services(table.services)) != self._sessions:
            self._sessions = sessions  # the previous object has cached its entries and files
        wanted = Layout(
            (),
            self._usable(passthrough.certificates(table)),
            layout.challenge_answers(table.challenges),
            table.settings or ProxySettings(),
            self._sessions,
            passthrough.of_services(table.services),
        )
        try:
            self._haproxy.write_sessions(self._sessions.files)
            if not sites:
                self.stop()
            elif self._lacks_free_port() or not self._change(wanted, sites):
                self._reload(replace(wanted, backends=layout.new_backends(sites)))
        except MissingProgram:
            self._failure = reason(Code.PROXY_NOT_INSTALLED)
        except (Unavailable, OSError) as error:
            self._failure = reason(Code.PROXY_FAILED, detail=error)
        self._traffic.follow(self._layout or Layout())

    def finish(self, seconds: float) -> None:
        """Refuse new connections and finish the open ones. A failure must not hold up the machine's shutdown."""
        try:
            if self._layout is not None:
                self._haproxy.finish(self._layout, seconds)
        except (MissingProgram, Unavailable, OSError) as error:
            _log.warning("the proxy cannot finish its open requests: %s", error)

    def stop(self) -> None:
        self._haproxy.stop()
        self._layout, self._held = None, {}

    def _plan_sites(
        self, services: Iterable[ProxyService], reachable: Mapping[Endpoint, Endpoint]
    ) -> list[Site]:
        """Return one `Site` (a route with its options and tasks) for each route of the services. The sites of
        services that are unchanged since the previous call are reused.

        If two sites have the same host name and path, the earlier one is served. Rolled-back services therefore come
        last: a route that a rollback restored must not displace the route of another service that has claimed the
        same host name and path in the meantime.
        """
        known, self._sites = self._sites, {}
        for service in sorted(services, key=lambda each: each.rolled_back):
            planned = known.get(service.service_id)
            if planned is None or planned[0] is not service:
                planned = (service, *layout.sites_of(service, reachable))
            self._sites[service.service_id] = planned
            self._unusable += planned[2]
        # A rollback may restore a path of the web UI's host, which would get the UI's cookies.
        reserved = {
            site.route.host for owner, sites, _ in self._sites.values() if owner.link for site in sites
        }
        return [
            site
            for owner, sites, _ in self._sites.values()
            for site in sites
            if owner.link or site.route.host not in reserved
        ]

    def _usable(self, certificates: Iterable[ProxyCertificate]) -> dict[str, Certificate]:
        """Return the certificates by file name, without those that OpenSSL rejects: HAProxy would not start with
        them."""
        known = self._certificates
        self._certificates = {
            each: known[each] if each in known else _valid_certificate_file(each) for each in certificates
        }
        self._unusable += [
            reason(Code.PROXY_CERTIFICATE_INVALID, host=each.id)
            for each, file in self._certificates.items()
            if file is None
        ]
        return dict(filter(None, self._certificates.values()))

    def _lacks_free_port(self) -> bool:
        """Return whether the proxy's HTTP or HTTPS port is free: neither HAProxy nor another program is using it.

        Also records, for the status report, which of these ports are taken by other programs.
        """
        held = self._haproxy.held_ports()
        self._held = {port: self._held.get(port) or _port_held_reason(port) for port in sorted(held)}
        return bool({self._haproxy.http_port, self._haproxy.https_port} - self._haproxy.ports() - held)

    def _change(self, wanted: Layout, sites: Sequence[Site]) -> bool:
        """Apply the configuration `wanted` to the running HAProxy through its runtime API, without a reload.

        Returns False if that is not possible, and HAProxy must be reloaded instead.
        """
        old = self._layout if self._haproxy.pid else None
        backends = layout.refitted(old.backends, sites) if old is not None else None
        if old is None or backends is None or old.fixed_parts != wanted.fixed_parts:
            return False
        new = replace(wanted, backends=backends)
        try:
            self._count([was for was, now in zip(old.backends, backends, strict=True) if was is not now])
            self._layout = None
            for command in commands(old, new):
                self._haproxy.run(command)
        except (Unavailable, OSError) as error:
            _log.info(
                "reloading the proxy, because updating it through HAProxy's runtime API failed: %s", error
            )
            return False
        self._layout = new
        return True

    def _reload(self, new: Layout) -> None:
        if len(self._held) == 2:
            self._layout = None
            return
        self.count()  # in case the final reading, after the reload, fails
        with self._counting_until_replaced():
            self._haproxy.start(new, self._held.keys())
        self._layout = new
        self._traffic.restart()

    @contextmanager
    def _counting_until_replaced(self) -> Generator[None]:
        """Count the requests that the running HAProxy serves while the block starts its replacement.

        A replaced process accepts no new connections to its runtime API, so the connection is opened beforehand.
        """
        with ExitStack() as stack:
            stream = None
            with suppress(OSError):
                stream = stack.enter_context(self._haproxy.connect())
            yield
            if stream is not None and self._layout is not None:
                with suppress(OSError):
                    self._traffic.add(self._layout.backends, ask(stream, _ALL_COUNTERS))

    def count(self) -> None:
        """Read HAProxy's request counters for each backend, and add them to this node's traffic statistics.

        This is skipped if HAProxy has had no request since the previous call.
        """
        if self._layout is None:
            return
        try:
            totals = self._haproxy.command(f"show stat {FRONTEND} 1 -1")
            if totals != self._totals:
                self._count(self._layout.backends)
                self._totals = totals
        except OSError as error:
            _log.debug("cannot read the proxy's counters: %s", error)

    def review_recent(self, log: Path, now: float) -> None:
        """Forget the requests that are no longer recent, and look up in the access log which pages fail, if any."""
        recent = self._traffic.recent
        recent.expire(time.monotonic())
        self._traffic.pages.review(
            log, recent.list_routes(), recent.list_failing_routes(), now - MAX_AGE, now
        )

    def _count(self, backends: Sequence[Backend]) -> None:
        if len(backends) > _MAX_SINGLE_READS:
            self._traffic.add(backends, self._haproxy.command(_ALL_COUNTERS))
            return
        for backend in backends:
            for name in backend.names:
                self._traffic.add([backend], self._haproxy.command(f"show stat {name} 6 -1"))

    def report(self) -> ProxyReport:
        served = self._layout or Layout()
        certificates = tuple(certificate.id for certificate in served.certificates.values())
        if served.passthrough:
            certificates += (served.passthrough.host,)
        return ProxyReport(
            challenges=() if self._haproxy.http_port in self._held else tuple(served.challenges),
            certificates=() if self._haproxy.https_port in self._held else certificates,
            problems=tuple(
                filter(None, (self._failure, *self._held.values(), *dict.fromkeys(self._unusable)))
            ),
            routes=self._traffic.routes,
            tasks=self._traffic.tasks,
            recent=self._traffic.recent.report(self._traffic.pages.counts),
            maintenance={
                id: maintenance_page.digest(page.html) for id, page in served.maintenance_pages.items()
            },
        )


def _port_held_reason(port: int) -> Reason:
    holder = port_owners.describe_listener(PortConfig(target_port=port, published_port=port))
    return reason(Code.PROXY_PORT_HELD, port=port, holder=holder)


def _valid_certificate_file(certificate: ProxyCertificate) -> tuple[str, Certificate] | None:
    """Return the name and content of the certificate's PEM file for HAProxy, or None if OpenSSL cannot load it."""
    name, file = layout.certificate_file(certificate)
    return None if openssl_problem(file.pem) else (name, file)
