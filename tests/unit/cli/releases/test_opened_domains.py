"""An attended change says what it opens, and asks first."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from pyswarm.objects import Channel
from tests.unit.previews import running_with_domains
from tests.unit.rest_client import rest_over
from tests.unit.stack_releases import service, specs, write
from tests.unit.web_client import web_client_over

WARNING = "makes a.test/admin public"
PRIVATE = {"host": "a.test", "path": "/admin", "allow": "192.0.2.1"}


def services(*domains):
    routed = {"web": ["a.test"], "admin": list(domains)}
    return {name: service(**{"x-pyswarm": {"domains": own}}) for name, own in routed.items()}


@pytest.mark.parametrize(
    "command",
    [
        "service update -d --domain-rm a.test/admin shop_admin",
        "service rollback -d shop_admin",
        "service rm shop_admin",
        "stack rollback -d shop",
        "stack deploy -d",
    ],
)
def test_a_terminal_asks_and_the_channels_hear(tmp_path, project, monkeypatch, command):
    terminal = SimpleNamespace(isatty=lambda: True)
    monkeypatch.setattr("cli.pruning.sys", SimpleNamespace(stdin=terminal, stderr=terminal))
    with running_with_domains(tmp_path / "run") as swarm:
        for domain in ("a.test/admin", PRIVATE):
            write(project, services(domain), name="shop")
            swarm("stack", "deploy")
        write(project, services("a.test/admin"), name="shop")
        swarm._call(lambda tx: tx.put(Channel(id="chat", topics=("deploy-failure",))))
        before, words = specs(swarm), command.split()
        assert WARNING in swarm(*words, code=130).stderr
        assert specs(swarm) == before
        assert swarm(*words[:2], "--yes", *words[2:]).stderr.count(WARNING) == 1
        (notice,) = swarm.objects(lambda view: view.get(Channel, "chat").outbox)
        assert WARNING in notice.body


def test_the_channels_of_each_stack_at_the_host_hear_once(tmp_path, project):
    channels = {"all": (), "shop": ("shop",), "blog": ("blog",), "other": ("other",)}
    with running_with_domains(tmp_path / "run") as swarm:
        swarm._call(
            lambda tx: [
                tx.put(Channel(id=name, topics=("deploy-failure",), stacks=stacks))
                for name, stacks in channels.items()
            ]
        )
        for stack, domain in (("shop", PRIVATE), ("blog", "a.test/admin/blog")):
            write(project, {"web": service(**{"x-pyswarm": {"domains": [domain]}})}, name=stack)
            swarm("stack", "deploy")
        heard = swarm.objects(lambda view: {channel.id: len(channel.outbox) for channel in view.all(Channel)})
        assert heard == {"all": 1, "shop": 1, "blog": 1, "other": 0}


def test_compose_down_names_the_path_that_falls_to_another_service(tmp_path, project):
    with running_with_domains(tmp_path / "run") as swarm:
        write(project, services(PRIVATE), name="shop")
        swarm("stack", "deploy")
        assert WARNING in swarm("compose", "--dry-run", "down", "--allow-stack", "admin").stderr


async def test_the_web_ui_asks(tmp_path):
    def upload(domain):
        return {"stack": "shop", "files": {"compose.yml": json.dumps({"services": services(domain)})}}

    async with web_client_over(tmp_path) as ui:
        for domain in ("a.test/admin", PRIVATE):
            await ui("POST", "/api/compose/deploy", upload(domain))
        for request in (
            ("POST", "/api/compose/deploy", upload("a.test/admin")),
            ("POST", "/api/services/shop_admin/rollback", {}),
            ("DELETE", "/api/services/shop_admin/domains?address=a.test/admin"),
            ("DELETE", "/api/services/shop_admin"),
        ):
            assert WARNING in (await ui(*request, status=409))["error"]
        await ui("DELETE", "/api/services/shop_admin/domains?address=a.test/admin&confirmed=true")
        assert not specs(ui.manager)["shop_admin"].domains


async def test_the_web_ui_asks_before_it_removes_a_stack_with_a_private_path(tmp_path):
    async with web_client_over(tmp_path) as ui:
        for name, spec in services(PRIVATE).items():
            files = {"compose.yml": json.dumps({"services": {name: spec}})}
            await ui("POST", "/api/compose/deploy", {"stack": name, "files": files})
        assert WARNING in (await ui("DELETE", "/api/stacks/admin", status=409))["error"]


async def test_a_docker_client_gets_a_warning(tmp_path):
    async with rest_over(tmp_path) as rest:
        for command in (
            "create -d --name web --domain a.test app",
            "update -d --domain-add a.test/admin,allow=::1 web",
        ):
            await asyncio.to_thread(rest.manager, "service", *command.split())
        version = (await rest("GET", "/services/web"))["Version"]["Index"]
        answer = await rest("POST", f"/services/web/update?version={version}&rollback=previous", {})
        assert WARNING in answer["Warnings"][0]
