"""An attended change says what it opens, and asks first."""

import asyncio
import json
from dataclasses import replace

import pytest

from pyswarm.objects import Channel, Cluster
from pyswarm.specs import ClusterSpec
from tests.unit.cli_manager import at_terminal
from tests.unit.previews import running_with_domains
from tests.unit.rest_client import rest_over
from tests.unit.stack_releases import service, specs, write
from tests.unit.web_client import web_client_over

WARNING = "makes a.test/admin public"
KEPT = "a.test/admin keeps its `allow`"
PRIVATE = {"host": "a.test", "path": "/admin", "allow": "192.0.2.1"}


@pytest.fixture
def swarm(tmp_path, monkeypatch):
    """A cluster with a channel. Its commands run on a terminal that answers no question."""
    at_terminal(monkeypatch)
    with running_with_domains(tmp_path / "run") as swarm:
        add_channel(swarm)
        yield swarm


def add_channel(swarm):
    swarm._call(lambda tx: tx.put(Channel(id="chat", topics=("deploy-failure",))))


def read_notice(swarm):
    (notice,) = swarm.objects(lambda view: view.get(Channel, "chat").outbox)
    return notice.body


def services(*domains):
    routed = {"web": ["a.test"], "admin": list(domains)}
    return {name: service(**{"x-pyswarm": {"domains": own}}) for name, own in routed.items()}


@pytest.mark.parametrize(
    "command",
    [
        "service update -d --domain-rm a.test/admin shop_admin",
        "service rm shop_admin",
    ],
)
def test_a_terminal_asks_and_the_channels_hear(swarm, project, command):
    for domain in ("a.test/admin", PRIVATE):
        write(project, services(domain), name="shop")
        swarm("stack", "deploy")
    before, words = specs(swarm), command.split()
    assert WARNING in swarm(*words, code=130).stderr
    assert specs(swarm) == before
    assert swarm(*words[:2], "--yes", *words[2:]).stderr.count(WARNING) == 1
    assert WARNING in read_notice(swarm)


@pytest.mark.parametrize("domains", [["a.test/admin"], []], ids=["guard", "last domain"])
def test_compose_up_keeps_protection(swarm, project, domains):
    swarm.played.answers["image.inspect"] = {"Id": "sha256:abc", "Config": {}, "Os": "linux"}
    write(project, services(PRIVATE), name="shop")
    swarm("stack", "deploy")
    write(project, services(*domains), name="shop")
    assert KEPT in swarm("compose", "up", "-d", "--allow-stack", "admin").stderr
    assert specs(swarm)["shop_admin"].domains[0].allow


def test_the_channels_hear_of_an_edited_guard(swarm, project):
    for domain in (PRIVATE, PRIVATE | {"allow": []}):
        write(project, services(domain), name="shop")
        swarm("stack", "deploy", "--yes")
    assert "reach a.test/admin by editing its `allow`, and makes it public" in read_notice(swarm)


def test_the_channels_hear_of_a_removed_stack(swarm, project):
    for name, spec in services(PRIVATE).items():
        write(project, {name: spec}, name=name)
        swarm("stack", "deploy")
    assert WARNING in swarm("stack", "rm", "--yes", "admin").stderr
    assert WARNING in read_notice(swarm)


def test_domain_ls_shows_the_guard_of_a_moving_domain_as_it_is_served(swarm, project):
    def move(**guard):
        domains = {"x-pyswarm": {"domains": [{"host": "a.test", **guard}]}}
        write(project, {"web": service(), "next": service(environment=["HANG=1"], **domains)}, name="shop")
        swarm("stack", "deploy", "-d", "--yes")
        assert swarm.objects(lambda view: view.service_named("shop_web").outgoing_routes)
        return swarm("domain", "ls").stdout

    swarm("swarm", "update", "--ui-domain", "ui.test")
    domains = [{"host": "a.test", "port": 80, "sign_in": True}]
    write(project, {"web": service(**{"x-pyswarm": {"domains": domains}})}, name="shop")
    swarm("stack", "deploy")
    assert "any user" in move()
    assert "group:devs" in move(sign_in=["group:devs"])


def test_compose_down_names_the_path_that_falls_to_another_service(tmp_path, project):
    with running_with_domains(tmp_path / "run") as swarm:
        write(project, services(PRIVATE), name="shop")
        swarm("stack", "deploy")
        assert WARNING in swarm("compose", "--dry-run", "down", "--allow-stack", "admin").stderr


async def confirm(ui, method, path, *body):
    (risk,) = (await ui(method, path, *body, status=409))["risks"]
    await ui(method, f"{path}&accepted={risk['id']}", *body)


async def test_the_web_ui_asks(tmp_path):
    def upload(domain):
        return {"stack": "shop", "files": {"compose.yml": json.dumps({"services": services(domain)})}}

    async with web_client_over(tmp_path) as ui:
        for domain in ("a.test/admin", PRIVATE):
            await ui("POST", "/api/compose/deploy", upload(domain))
        for request in (
            ("POST", "/api/compose/deploy", upload("a.test/admin")),
            ("POST", "/api/stacks/shop/revisions/1/rollback", {}),
        ):
            await ui(*request)
            assert specs(ui.manager)["shop_admin"].domains[0].allow
        for request in (
            ("DELETE", "/api/services/shop_admin/domains?address=a.test/admin"),
            ("DELETE", "/api/services/shop_admin"),
        ):
            assert WARNING in (await ui(*request, status=409))["error"]
        await confirm(ui, "DELETE", "/api/services/shop_admin/domains?address=a.test/admin")
        assert not specs(ui.manager)["shop_admin"].domains


async def test_an_edited_domain_keeps_its_options_and_asks_before_it_loses_a_guard(tmp_path):
    domain = PRIVATE | {"sign_in": ["ann"], "open_paths": ["/admin/hook"], "compress": True}
    files = {"compose.yml": json.dumps({"services": services(domain, PRIVATE | {"host": "b.test"})})}
    path = "/api/services/shop_admin/domains?address=a.test/admin"
    form = {"address": "a.test/admin", "port": 81}
    async with web_client_over(tmp_path, Cluster(id="c", spec=ClusterSpec(ui_domain="ui.test"))) as ui:
        await ui("POST", "/api/compose/deploy", {"stack": "shop", "files": files})
        old, other = specs(ui.manager)["shop_admin"].domains
        for body in (form, form | {"sign_in": True}):
            await ui("PUT", path, body)
            assert specs(ui.manager)["shop_admin"].domains == (replace(old, port=81), other)
        await ui("PUT", f"{path}/missing", form, status=404)
        assert "already has" in (await ui("PUT", path, {"address": "b.test/admin"}, status=409))["error"]
        await confirm(ui, "PUT", path, form | {"sign_in": False})
        opened = replace(old, port=81, sign_in=(), basic_auth="", open_paths=(), ended=("sign_in",))
        assert specs(ui.manager)["shop_admin"].domains == (opened, other)


async def test_the_web_ui_asks_before_it_removes_a_stack_with_a_private_path(tmp_path):
    async with web_client_over(tmp_path) as ui:
        for name, spec in services(PRIVATE).items():
            files = {"compose.yml": json.dumps({"services": {name: spec}})}
            await ui("POST", "/api/compose/deploy", {"stack": name, "files": files})
        assert WARNING in (await ui("DELETE", "/api/stacks/admin", status=409))["error"]


async def test_a_docker_clients_rollback_keeps_a_guard(tmp_path):
    async with rest_over(tmp_path) as rest:
        for command in (
            "create -d --name web --domain a.test app",
            "update -d --domain-add a.test/admin,allow=::1 web",
        ):
            await asyncio.to_thread(rest.manager, "service", *command.split())
        version = (await rest("GET", "/services/web"))["Version"]["Index"]
        answer = await rest("POST", f"/services/web/update?version={version}&rollback=previous", {})
        assert KEPT in answer["Warnings"][0]


async def test_a_docker_client_cannot_remove_a_private_path(tmp_path):
    async with rest_over(tmp_path) as rest:
        for name, domain in {"web": "a.test", "admin": "a.test/admin,allow=::1"}.items():
            command = f"service create -d --name {name} --domain {domain} app"
            await asyncio.to_thread(rest.manager, *command.split())
        assert WARNING in (await rest("DELETE", "/services/admin", status=409))["message"]
