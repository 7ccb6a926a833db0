"""A manager with its DNS worker, a provider in memory, and simulated proxies on two nodes with public addresses."""

import asyncio
from collections.abc import Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import pytest

from manager.domains.dns_records import worker
from manager.domains.dns_records.provider import Account, ProviderError
from manager.domains.dns_records.zone import Change, Record, Zone
from manager.domains.routing.certificate_sources import routes
from manager.leader import api
from pyswarm.objects import Cluster, DnsName, Network, NodeState, ProxyReport, RouteTraffic
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import NetworkSpec
from tests.unit import cli_manager, stack_releases
from tests.unit.cli_manager import CliManager
from tests.unit.leader_parts import part

ADDRESSES = ("203.0.113.1", "203.0.113.2")
NODES = [
    replace(
        node,
        spec=replace(node.spec, availability="active", labels={"pyswarm.dns": address}),
        status=replace(node.status, state=NodeState.READY),
        description=replace(node.description, engine_version=""),
        manager_status=None,
    )
    for node, address in zip(stack_releases.NODES, ADDRESSES, strict=True)
]
INGRESS = Network(id="i" * 25, spec=NetworkSpec(name="ingress", ingress=True))
CONNECT = ("domain", "dns", "cloudflare", "--zone", "example.com", "--secret-file", "-")
TOKEN = "auth_token=first-token"


@dataclass
class MemoryProvider:
    records: set[Record] = field(default_factory=set)
    error: str = ""
    """If set, every session fails with it."""
    drops: set[Record] = field(default_factory=set)
    """Records that every change deletes too."""
    ttl: int = 0

    @asynccontextmanager
    async def connect(self, account: Account):
        if self.error or b"wrong" in account.secret:
            raise ProviderError(self.error or "the token is invalid")
        self.ttl = account.settings.ttl
        yield self

    async def list(self, zone: str) -> Zone:
        return Zone(zone, tuple(self.records), adapted=True)

    async def apply(self, zone: str, change: Change) -> None:
        self.records -= self.drops
        if change.action == "set_ttl":
            key = change.record.name, change.record.type
            self.records = {replace(r, ttl=self.ttl) if (r.name, r.type) == key else r for r in self.records}
        elif change.action == "create":
            self.records.add(replace(change.record, ttl=self.ttl))
        else:
            self.records.discard(change.record)


@contextmanager
def running(run_dir: Path, cluster: Cluster | None = None) -> Iterator[CliManager]:
    """Run the manager. `manager.provider` is its provider."""
    provider, reports = MemoryProvider(), {}
    reconcilers = cli_manager.all_reconcilers
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(api, "DnsService", partial(api.DnsService, connect=provider.connect))
        patch.setattr(cli_manager, "all_reconcilers", lambda *_: reconcilers({}, reports, ()))
        patch.setattr(worker, "GATHER", 0.0)
        patch.setattr("manager.domains.dns_records.reconciler.PERIOD", 0.02)
        patch.setattr("cli.commands.domain_dns._POLL", 0.02)
        patch.setattr("cli.commands.domain_dns.WAIT", 120.0)
        with stack_releases.running(run_dir, cluster or Cluster(id="c" * 25), INGRESS, *NODES) as manager:
            manager.provider, controller = provider, manager.parts.controller

            async def report_routes() -> None:
                while True:
                    found = routes(controller.state.view)
                    served = tuple(RouteTraffic(service_id=s.id, host=r.host, path=r.path) for s, r in found)
                    reports.update({node.id: ProxyReport(routes=served) for node in NODES})
                    manager.parts.dispatcher.proxies.update(reports)
                    await asyncio.sleep(0.01)

            dns = worker.DnsWorker(controller, SystemClock(), bytes, provider.connect)
            with part(manager, report_routes), part(manager, dns.run):
                yield manager


def site(*hosts: str, tls: str = "off", **more: object) -> dict[str, object]:
    domains = [{"host": host, "port": 80, "tls": tls} for host in hosts]
    return {**stack_releases.service(), "x-pyswarm": {"domains": domains, **more}}


def stored(manager: CliManager, host: str, condition=lambda name: True) -> DnsName:
    """Wait until the host's stored name meets the condition."""
    return manager.wait_for(
        lambda view: name if (name := view.get(DnsName, host)) and condition(name) else None
    )


def flat(text: str) -> str:
    return " ".join(text.split())
