"""`stack maintenance`, and a stack's own page."""

import pytest

from manager.dispatcher.proxy_table import ProxyTracker
from pyswarm.objects import ProxyReport, RouteTraffic
from pyswarm.rules.domains.maintenance_page import MAX_MESSAGE, MAX_PAGE_BYTES, digest
from tests.unit.dns_cluster import flat
from tests.unit.previews import running_with_domains
from tests.unit.stack_releases import service, write


@pytest.fixture
def swarm(tmp_path, monkeypatch):
    monkeypatch.setattr("pyswarm.operations.maintenance.CONFIRM_TIMEOUT", 0.0)
    with running_with_domains(tmp_path / "run") as swarm:
        yield swarm


def write_site(project, name="web", page="<h1>Shop</h1>\n{{message}}", config="closed"):
    (project / "closed.html").write_bytes(page if isinstance(page, bytes) else page.encode())
    top = {"maintenance_page": config, "previews": {"domain": "try.test"}}
    services = {name: service(**{"x-pyswarm": {"domains": [f"{name}.test"]}})}
    write(project, services, name="shop", configs={"closed": {"file": "closed.html"}}, **{"x-pyswarm": top})


def read_sites(swarm):
    return swarm.objects(lambda view: ProxyTracker(view).value.services)


def pages(swarm):
    return {site.name: site.maintenance and site.maintenance.html for site in read_sites(swarm)}


def play_proxies(swarm):
    sites = read_sites(swarm)
    report = ProxyReport(
        routes=tuple(RouteTraffic(service_id=site.service_id, host=site.routes[0].host) for site in sites),
        maintenance={site.service_id: digest(site.maintenance.html) for site in sites if site.maintenance},
    )
    for node in swarm.objects(lambda view: list(view.nodes())):
        swarm.report_proxy(node, report)


def test_the_page_outlasts_deploys_and_rollbacks_but_not_the_stack(swarm, project):
    shown = "<h1>Shop</h1>\n&lt;b&gt;Soon"
    write_site(project)
    swarm("deploy")
    swarm("stack", "maintenance", "on", "--message", "<b>Soon", code=None)
    assert pages(swarm) == {"shop_web": shown}
    for command in (["status"], ["status", "shop"]):
        assert 'maintenance page ("<b>Soon") since' in flat(swarm(*command, code=None).stdout)
    assert "maintenance=on" in swarm("events", "--since", "1", "--until", "0s").stdout

    write_site(project, "renamed")
    assert "pyswarm stack maintenance off shop" in flat(swarm("deploy", "--prune").stderr)
    assert pages(swarm) == {"shop_renamed": shown}
    swarm("stack", "rollback", "shop", "-y")
    swarm("deploy", "--preview", "x")
    assert pages(swarm) == {"shop_web": shown, "shop--x_renamed": None}

    swarm("stack", "rm", "-y", "shop")
    swarm("deploy")
    assert not any(pages(swarm).values())


def test_the_message_stays_unless_another_is_given(swarm, project):
    write_site(project)
    swarm("deploy")
    for words, shown in ((["--message", "Soon"], True), ([], True), (["--message", ""], False)):
        swarm("stack", "maintenance", "on", *words, code=None)
        assert ("Soon" in pages(swarm)["shop_web"]) is shown


def test_the_command_reports_only_what_the_proxies_confirm(swarm, project):
    write_site(project)
    swarm("deploy")
    play_proxies(swarm)
    for words in (["on"], ["on", "--message", "Later"], ["off"]):
        assert "has not confirmed" in flat(swarm("stack", "maintenance", *words, code=1).stderr)
        play_proxies(swarm)
        swarm("stack", "maintenance", *words)


def test_bad_input_changes_nothing(swarm, project):
    for settings, error in (
        ({"page": "é" * (MAX_PAGE_BYTES // 2 + 1)}, f"above the limit of {MAX_PAGE_BYTES}"),
        ({"page": "{{message}}" * 3}, "at most 2 times"),
        ({"page": b"caf\xe9"}, "UTF-8"),
        ({"page": ""}, "is empty"),
        ({"config": "closed.html"}, 'undefined config "closed.html"'),
    ):
        write_site(project, **settings)
        result = swarm("deploy", code=None)
        assert result.exit_code and error in flat(result.stderr)
    assert "No such stack" in swarm("stack", "maintenance", "on", code=6).stderr
    write(project, {"db": service()}, name="shop")
    swarm("deploy")
    assert "has no domain" in swarm("stack", "maintenance", "on", code=1).stderr
    too_long = ("--message", "x" * (MAX_MESSAGE + 1))
    assert "above the limit" in swarm("stack", "maintenance", "on", *too_long, code=1).stderr
