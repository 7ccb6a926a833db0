"""Every risk of the table reaches every kind of writer as a refusal or as a warning.

The leader's table gets one more row, which finds chosen risks whenever the image of `shop_web` changes. Everything else
is real. `test_risks.py` has the situations that the other rows find."""

import asyncio
import json
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp.test_utils import TestClient, TestServer

from deployer.deployment import Options, deploy
from deployer.loading import load
from engine_api import app as engine_api
from engine_api.http.request import Backend
from manager import risks as manager_risks
from manager.notifications.alarms.deploying import update_alarms
from manager.releases import pre_deploy
from manager.releases.auto_update import ImageUpdater
from pyswarm import api
from pyswarm.client import Client
from pyswarm.errors import Unconfirmed
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import Argument, Reason, Service
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import with_container
from pyswarm.status.risks import RISK_NAMES, VERDICTS, RiskCode, Verdict, risk_name
from pyswarm.status.wording import text_before_change
from pyswarm.transport.rpc import Peer
from tests.unit.cli_manager import at_terminal
from tests.unit.leader_parts import call, part
from tests.unit.manager.releases.git.git_stacks import compose, connect, source
from tests.unit.rest_client import Rest
from tests.unit.stack_releases import history, pinned, service, specs, write
from tests.unit.timing import eventually
from tests.unit.web_client import WebClient
from web import app as web
from web.auth.authenticator import TokenAuth

WARNING = [code for code, verdict in VERDICTS.items() if verdict is Verdict.WARN]
REFUSING = sorted({*VERDICTS, *RiskCode} - {*WARNING}, key=risk_name)
NAMES = [risk_name(code) for code in REFUSING]
FLAGS = [word for name in NAMES for word in ("--accept", name)]


def risk_of(code):
    return Reason(code=code, arguments=(Argument(name="volume", value=code),), text=f"<{code}>")


QUESTIONS = [text_before_change(risk_of(code)) for code in REFUSING]


@pytest.fixture
def risks(monkeypatch):
    """The codes that the added row finds."""
    codes = []

    def find(staged):
        for before, after in staged.updated(Service):
            if before.spec.task.container.image != after.spec.task.container.image:
                yield from map(risk_of, codes)

    monkeypatch.setattr(manager_risks, "ROWS", (*manager_risks.ROWS, find))
    return codes


@pytest.fixture
def shop(swarm, project):
    write(project, {"web": service(1)}, name="shop")
    swarm("stack", "deploy")
    write(project, {"web": service(2)}, name="shop")
    return swarm


def image(manager):
    return specs(manager)["shop_web"].task.container.image


def assert_refused(manager, message):
    assert [name for name in sorted(RISK_NAMES) if f"{name}: " in message] == NAMES
    assert image(manager) == pinned(1)


def assert_accepted(manager):
    assert image(manager) == pinned(2)
    assert list(history(manager)[-1].accepted_risks) == NAMES


@asynccontextmanager
async def connected(manager):
    async with Client.local(manager.run_dir / "pyswarm.sock") as client:
        yield client


def test_every_risk_has_a_verdict():
    assert set(RiskCode) <= set(VERDICTS)


def test_the_manual_lists_the_risks_that_refuse():
    page = (Path(__file__).parents[2] / "docs/reference/risks.md").read_text()
    listed = page.partition("## What refuses")[2].partition("\n## ")[0]
    assert [name for name in sorted(RISK_NAMES) if f"`{name}`" in listed] == NAMES


COMMANDS = [
    ("stack", "deploy", "-d"),
    ("stack", "deploy", "--atomic", "-c", "compose.yml", "shop"),
    ("service", "update", "-d", "--image", pinned(2), "shop_web"),
]


@pytest.mark.parametrize("command", COMMANDS)
def test_a_script_goes_ahead_only_with_every_name(shop, risks, command):
    risks += [*REFUSING, *WARNING]
    code = 1 if command[0] == "service" else 4  # Docker's command keeps Docker's code
    refusal = shop(*command, code=code).stderr
    assert_refused(shop, refusal)
    assert f"`{' '.join(FLAGS)}`" in refusal
    assert f"`--accept {NAMES[0]}`" in shop(*command, *FLAGS[2:], code=code).stderr
    assert image(shop) == pinned(1)
    shop(*command, *FLAGS)
    assert_accepted(shop)
    assert ", ".join(NAMES) in shop("stack", "history", "--format", "{{.Accepted}}", "shop").stdout


@pytest.mark.parametrize("command", COMMANDS)
def test_a_script_is_only_warned_of_the_other_risks(shop, risks, command):
    risks += WARNING
    shown = shop(*command).stderr
    assert image(shop) == pinned(2)
    assert shown.count(f"<{RiskCode.SIGN_INS_END}>") == 1
    assert not history(shop)[-1].accepted_risks


def test_a_risk_without_a_verdict_refuses(shop, risks):
    risks.append("new-risk")
    assert "new-risk: <" in shop("stack", "deploy", code=4).stderr
    assert image(shop) == pinned(1)


def test_yes_accepts_everything_and_a_mistyped_name_nothing(shop, risks):
    risks += REFUSING
    refusal = shop("stack", "deploy", "--accept", "data,*", code=4).stderr
    assert "warning: no risk is called 'data'" in refusal
    assert_refused(shop, refusal)
    shop("stack", "deploy", "--yes")
    assert_accepted(shop)


def test_an_unknown_name_warns_through_every_interface(shop):
    name, warning = "x" * 200, f"no risk is called '{'x' * 80}', so"
    assert shop("stack", "deploy", "--accept", name).stderr.count(warning) == 1
    assert image(shop) == pinned(2)

    async def accept():
        async with connected(shop) as client:
            client.accepting(name)

    with pytest.warns(UserWarning, match=warning):
        asyncio.run(accept())
    rollback = api.RollbackStackRequest(stack="shop", accepted_risks=(name,))
    assert warning in call(shop, shop.control.rollback_stack(rollback, Peer("admin"))).risks[0].text
    removal = api.RemoveRequest(kind="service", ref="shop_web", accepted_risks=(name,))
    assert warning in call(shop, shop.control.remove(removal, Peer("admin"))).risks[0].text


def test_an_acceptance_holds_for_one_change(shop, risks):
    risks += REFUSING
    shop("stack", "deploy", *FLAGS)
    assert "nothing was changed" in shop("stack", "rollback", "shop", code=4).stderr
    assert image(shop) == pinned(2)
    shop("stack", "rollback", "shop", *FLAGS)
    assert (image(shop), list(history(shop)[-1].accepted_risks)) == (pinned(1), NAMES)


def test_a_dry_run_ends_as_the_deploy_would(shop, risks):
    risks.append(RiskCode.PORT_CLOSED)
    assert "--accept port-closed" in shop("stack", "plan").stderr
    shop("stack", "deploy", "--dry-run", code=4)
    shop("stack", "deploy", "--dry-run", "--accept", "port-closed")
    assert image(shop) == pinned(1)


def test_a_terminal_asks_instead(shop, risks, monkeypatch):
    risks += REFUSING
    at_terminal(monkeypatch)
    shown = shop("stack", "deploy", input="n\n", code=130).stderr
    assert all(line in shown for question in QUESTIONS for line in question.splitlines())
    assert image(shop) == pinned(1)
    assert shop("stack", "deploy", input="y\n").stderr.count("Are you sure") == 1
    assert_accepted(shop)


async def test_a_program_accepts_the_names_of_the_error(shop, risks):
    risks += [*REFUSING, *WARNING]
    async with connected(shop) as client:
        web_service = await client.get(Service, "shop_web")
        spec = with_container(web_service.spec, image=pinned(2))
        with pytest.raises(Unconfirmed) as refusal:
            await client.update(web_service, spec)
        assert_refused(shop, str(refusal.value))
        await client.accepting(*refusal.value.names).update(web_service, spec)
    assert_accepted(shop)


async def test_the_deploy_library_needs_an_acceptance_or_a_confirmation(shop, risks, project):
    risks += REFUSING
    stack, confirmed = load(str(project / "compose.yml")), []
    async with connected(shop) as client:
        with pytest.raises(Unconfirmed) as refusal:
            await deploy(client, stack)
        assert_refused(shop, str(refusal.value))
        await deploy(
            client, stack, Options(confirm_risks=confirmed.extend, confirm_left_data=confirmed.extend)
        )
    assert len(confirmed) == len(REFUSING)
    assert_accepted(shop)


async def test_the_web_ui_asks(shop, risks):
    risks += REFUSING
    body = {"stack": "shop", "files": {"compose.yml": json.dumps({"services": {"web": service(2)}})}}
    async with connected(shop) as client:
        auth = TokenAuth(client, "ann")
        async with TestClient(TestServer(web.application(auth, SystemClock()))) as http:
            ui = WebClient(shop, http, auth)
            await ui("POST", "/api/session", {"token": auth.token()})
            asked = (await ui("POST", "/api/compose/deploy", body, status=409))["risks"]
            assert sorted(risk["text"] for risk in asked) == sorted(QUESTIONS)
            assert image(shop) == pinned(1)
            await ui(
                "POST", "/api/compose/deploy?" + "&".join(f"accepted={risk['id']}" for risk in asked), body
            )
    assert_accepted(shop)


async def test_a_docker_client_gets_the_command_that_goes_ahead(shop, risks):
    risks += [*REFUSING, *WARNING]
    config = NodeConfig(node_id="n", cluster_id="c" * 25, run_dir=str(shop.run_dir))
    async with (
        connected(shop) as client,
        TestClient(TestServer(engine_api.application(Backend(client, config, SystemClock())))) as http,
    ):
        rest = Rest(shop, http)
        found = await rest("GET", "/services/shop_web")
        path = f"/v1.45/services/shop_web/update?version={found['Version']['Index']}"
        found["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = pinned(2)
        message = (await rest("POST", path, found["Spec"], status=409))["message"]
        assert_refused(shop, message)
        assert f"`pyswarm service update {' '.join(FLAGS)}`" in message
        risks[:] = WARNING
        assert f"<{RiskCode.SIGN_INS_END}>" in (await rest("POST", path, found["Spec"]))["Warnings"]
    assert image(shop) == pinned(2)


def test_an_image_update_is_not_made(swarm, project, risks):
    def update():
        parts = swarm.parts
        call(swarm, ImageUpdater(parts.controller, parts.factory, parts.clock, parts.images)._round())

    write(project, {"web": service(image="app", **{"x-pyswarm": {"auto_update": {"every": "1h"}}})})
    swarm("stack", "deploy", "shop")
    swarm.played.answers["image.resolve"] = {"pinned": pinned(2), "created": 1.0}
    for code in REFUSING:
        risks[:] = [code]
        update()
        assert image(swarm) == pinned(1)
        assert (
            f"--accept {risk_name(code)} --image app:latest shop_web"
            in history(swarm)[-1].update_warnings[-1]
        )
    risks[:] = WARNING
    update()
    assert image(swarm) == pinned(2)


@pytest.mark.needs("git")
def test_a_commit_is_held_back_until_a_user_accepts_its_risks(git_manager, repository, risks):
    def push(version):
        commit = repository.push(f"Version {version}", compose(version))
        eventually(lambda: source(manager).commit == commit)

    def list_alarms():
        return manager.objects(lambda view: [alarm.notice.title for alarm in update_alarms(view)])

    manager = git_manager
    with part(manager, manager.parts.follower.run):
        repository.push("First", compose(1))
        connect(manager, repository, "--poll", "1s")
        risks += [*REFUSING, *WARNING]
        push(2)
        assert_refused(manager, source(manager).failure)
        command = f"pyswarm stack git deploy shop {' '.join(FLAGS)}"
        assert command in " ".join(manager("why", "shop", code=1).stdout.split())
        assert "is held back" in manager("status").stdout
        assert list_alarms() == [f"shop: commit {source(manager).commit[:7]} is held back"]

        assert " ".join(FLAGS) in manager("stack", "git", "deploy", "shop", code=4).stderr
        manager(*command.split()[1:])
        assert_accepted(manager)
        assert not list_alarms()

        push(3)
        assert (image(manager), list(source(manager).refused_risks)) == (pinned(2), NAMES)
        risks[:] = WARNING
        push(4)
        assert image(manager) == pinned(4)


def test_a_risk_that_arises_during_pre_deploy_fails_the_revision(swarm, project, risks, monkeypatch):
    def start_and_add_risk(*arguments):
        risks.append(RiskCode.PORT_CLOSED)
        return start(*arguments)

    write(project, {"web": service(1)}, name="shop")
    swarm("stack", "deploy")
    start = pre_deploy.start
    monkeypatch.setattr(pre_deploy, "start", start_and_add_risk)
    write(project, {"web": service(2, **{"x-pyswarm": {"pre_deploy": ["migrate"]}})}, name="shop")
    assert "port-closed: <" in swarm("stack", "deploy", code=1).stderr
    assert (image(swarm), history(swarm)[-1].state) == (pinned(1), "failed")
