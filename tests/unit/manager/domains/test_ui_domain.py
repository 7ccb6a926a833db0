"""The web UI's domain: who may have its host, what the nodes are sent, and what users are told."""

from __future__ import annotations

from dataclasses import replace

import pytest

from cli.releases.webhook import webhook_origin
from manager.dispatcher.proxy_table import ProxyTracker
from manager.domains.certificates import status
from manager.domains.certificates.reconciler import CertificateReconciler
from pyswarm.api import Domain, Empty, RotateCARequest, SpecBox, UpdateRequest
from pyswarm.errors import Conflict, Invalid, PermissionDenied
from pyswarm.objects import Cluster, Grant, ManagerStatus, ProbeResult, ProxyReport, UiLink
from pyswarm.rules.domains.descriptions import problem
from pyswarm.specs import ClusterSpec, EndpointSpec, PortConfig
from tests.unit.certificate_leader import NODE
from tests.unit.manager.auth.rbac_cluster import ROOT, cluster, service
from tests.unit.manager.domains.routed_specs import routed
from tests.unit.rounds import Rounds

HOST = "ui.example.com"
MANAGER = replace(NODE, role="manager")


async def set_domain(leader, host: str | None, peer=ROOT) -> Cluster:
    spec = replace((await leader.api.info(Empty(), ROOT)).cluster.spec, ui_domain=host)
    await leader.api.update(UpdateRequest(kind="cluster", id="c1", spec=SpecBox(cluster=spec)), peer)
    return (await leader.api.info(Empty(), ROOT)).cluster


async def test_only_an_administrator_sets_it_and_an_update_without_it_keeps_it() -> None:
    async with cluster() as leader:
        with pytest.raises(PermissionDenied):
            await set_domain(leader, HOST, await leader.user("bob", Grant(role="operator")))
        for host in ("*.example.com", f"https://{HOST}", f"{HOST}:443", f"{HOST}/ui", "192.0.2.1", "a\nb"):
            with pytest.raises(Invalid, match="not a host name"):
                await set_domain(leader, host)
        assert (await set_domain(leader, HOST)).ui_link is None, "the keys are never shown"
        assert (await set_domain(leader, None)).spec.ui_domain == HOST
        assert not (await set_domain(leader, "")).spec.ui_domain


async def test_no_service_shares_its_host_or_ports() -> None:
    async with cluster() as leader:
        await set_domain(leader, HOST)
        https = EndpointSpec(ports=(PortConfig(target_port=80, published_port=443),))
        for spec in (routed(service(), f"{HOST}/api"), replace(service(), endpoint=https)):
            with pytest.raises(Conflict, match="web UI"):
                await leader.create(ROOT, service=spec)
        await leader.create(ROOT, service=routed(service(), "*.example.com", "shop.example.com/api"))
        with pytest.raises(Conflict, match="cannot share"):
            await set_domain(leader, "shop.example.com")


def test_proxies_get_the_live_managers_and_report_a_closed_port() -> None:
    rounds, link = Rounds(CertificateReconciler()), UiLink(root="root", manager=b"manager", proxy=b"proxy")
    lost = replace(MANAGER, id="lost", manager_status=ManagerStatus(reachability="unreachable"))
    rounds.put(Cluster(id="c1", spec=ClusterSpec(ui_domain=HOST), ui_link=link), MANAGER, lost)
    table = ProxyTracker(rounds.view).value
    (ui,) = table.services
    assert ([target.task_id for target in ui.targets], ui.link) == (["n1"], replace(link, manager=b""))
    probe = ProbeResult(service_id=ui.service_id, task_id="n1", port=2381, outcome="timeout")
    reports = {"lost": ProxyReport(probing=True, probes=(probe,))}
    (domain,) = status.domains(rounds.view, reports, rounds.now, lambda service: True)
    assert (domain.url, domain.state, domain.tasks) == (f"https://{HOST}", "failed", 1)
    assert "lost cannot reach manager n1 on port 2381/tcp" in problem(domain)


def test_the_webhook_command_says_why_github_would_fail() -> None:
    by_port, by_domain = ClusterSpec(ui_addr="0.0.0.0:8443"), ClusterSpec(ui_domain=HOST)
    origin, warning = webhook_origin(by_port, "10.0.0.1", ())
    assert origin == "https://10.0.0.1:8443"
    assert "refuse the certificate" in warning and "private address 10.0.0.1" in warning
    assert "private" not in webhook_origin(by_port, "11.0.0.1", ())[1]
    assert "not served" in webhook_origin(ClusterSpec(), "10.0.0.1", ())[1]
    ready = Domain(host=HOST, tls="acme", state="ready")
    assert webhook_origin(by_domain, "10.0.0.1", [ready]) == (f"https://{HOST}", "")
    assert "refuse the certificate" in webhook_origin(by_domain, "", [replace(ready, tls="cluster")])[1]


async def test_a_ca_rotation_replaces_the_links_keys() -> None:
    async with cluster() as leader:
        await set_domain(leader, HOST)
        state = leader.leader.controller.state
        before = state.view.cluster.ui_link
        await leader.api.rotate_ca(RotateCARequest(), ROOT)
        assert state.view.cluster.ui_link.root != before.root
