"""The web UI's domain: who may have its host, what the nodes are sent, and what users are told."""

from dataclasses import replace

import pytest

from cli.releases.webhook import webhook_origin
from manager.core.state import Changed
from manager.dispatcher.assignments import Tracker
from manager.dispatcher.proxy_table import ProxyTracker
from manager.domains.certificates import status
from manager.domains.certificates.reconciler import CertificateReconciler
from manager.domains.routing.certificate_sources import certified_name, inputs
from manager.domains.routing.ui_domain import for_node
from pyswarm.api import Domain, Empty, RotateCARequest, SpecBox, UpdateRequest
from pyswarm.errors import Conflict, Invalid, PermissionDenied
from pyswarm.objects import (
    Certificate,
    Cluster,
    Grant,
    ManagerStatus,
    ProbeResult,
    ProxyReport,
    Service,
    UiLink,
)
from pyswarm.rules.domains.descriptions import problem
from pyswarm.specs import ClusterSpec, EndpointSpec, PortConfig, Route
from pyswarm.status.codes import Code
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


def issue(rounds: Rounds, host: str) -> None:
    record = rounds.view.get(Certificate, host)
    issued = {"chain": "chain", "key": b"key", "renew_at": rounds.now + 1000, "not_after": rounds.now + 2000}
    rounds.put(replace(record, order=None, issued_by=record.source, **issued))


def test_only_managers_get_its_key() -> None:
    rounds, worker = Rounds(CertificateReconciler()), replace(NODE, id="w1", role="worker")
    cluster = Cluster(id="c1", spec=ClusterSpec(ui_domain=HOST), ui_link=UiLink())
    rounds.put(cluster, MANAGER, worker)
    issue(rounds, HOST)

    def sent(node_id: str) -> tuple[bool, list[str]]:
        table = for_node(rounds.view, ProxyTracker(rounds.view).value, node_id)
        return table.services[0].passthrough, [each.id for each in table.certificates]

    assert (sent("w1"), sent("n1")) == ((True, []), (False, [HOST]))

    record = rounds.view.get(Certificate, HOST)
    shared = replace(record.source, managers_only=False)  # as releases before 0.10.0 have stored it
    rounds.put(replace(record, source=shared, issued_by=shared, inputs=inputs(rounds.view, shared)))
    assert (sent("w1"), sent("n1")) == ((True, []), (False, [HOST]))
    assert rounds.view.get(Certificate, HOST).order is not None, "the worker knows the present key"

    tracker, before = Tracker(), rounds.view.node("n1")
    tracker.open(rounds.view, "n1")
    rounds.put(replace(before, role="worker"))
    tracker.changed(Changed(before, rounds.view.node("n1")))
    assert tracker.collect(rounds.view)["n1"].proxy.complete, "a demoted manager must drop the key"


def test_a_wildcard_that_covers_it_is_marked_and_reported() -> None:
    rounds, wildcard = Rounds(CertificateReconciler()), "*.example.com"
    cluster = Cluster(id="c1", spec=ClusterSpec(ui_domain=HOST), ui_link=UiLink())
    rounds.put(cluster, replace(NODE, role="worker"), Service(id="s1", spec=routed(service(), wildcard)))
    issue(rounds, wildcard)
    assert [each.covers_ui for each in ProxyTracker(rounds.view).value.certificates] == [True]
    _, ui = status.domains(rounds.view, {}, rounds.now, lambda service: True)
    assert Code.UI_KEY_ON_WORKERS in [why.code for why in ui.reasons]


def test_previews_share_no_wildcard_that_would_cover_it() -> None:
    rounds, preview = Rounds(), Service(id="s1", spec=service(), preview_of="s0")
    rounds.put(Cluster(id="c1", spec=ClusterSpec(ui_domain=HOST)))
    names = [
        certified_name(rounds.view, preview, Route(host=host))
        for host in ("a.example.com", "a.pr.example.com")
    ]
    assert names == ["a.example.com", "*.pr.example.com"]
