"""Changes that are made outside a stack's files: what keeps them, what undoes them, and the edited files."""

import asyncio

import pytest
from aiohttp.test_utils import TestClient, TestServer

from pyswarm.client import Client
from pyswarm.plumbing.clock import SystemClock
from tests.unit.previews import running_with_domains
from tests.unit.stack_releases import pinned, report_ports, specs
from tests.unit.web_client import WebClient
from web.app import application
from web.auth.authenticator import TokenAuth

NEW_IMAGE = pinned(2).replace("latest", "2")
FILE = f"""# The shop.
name: shop
services:
  web:
    image: {pinned(1)}  # keep it current
    environment: ["GREETING=${{GREETING:-hi}}"]
    deploy:
      replicas: 2  # one for each node
      update_config: {{monitor: 1ms}}

  # Nothing changes this one.
  db:
    image: {pinned(1)}
    deploy: {{update_config: {{monitor: 1ms}}}}
"""


@pytest.fixture
def manager(tmp_path, project):
    (project / "compose.yml").write_text(FILE)
    with running_with_domains(tmp_path / "run") as manager:
        manager("deploy")
        yield manager


@pytest.fixture
async def ui(manager):
    async with Client.local(manager.run_dir / "pyswarm.sock") as client:
        auth = TokenAuth(client, "ann")
        async with TestClient(TestServer(application(auth, SystemClock()))) as http:
            ui = WebClient(manager, http, auth)
            await ui("POST", "/api/session", {"token": auth.token()})
            yield ui


async def cli(ui, *arguments):
    return (await asyncio.to_thread(ui.manager, *arguments)).output


async def change_outside(ui):
    await ui("POST", "/api/services/shop_web/scale", {"replicas": 3})
    await ui("POST", "/api/services/shop_web/image", {"image": NEW_IMAGE})
    await ui("POST", "/api/services/shop_web/domains", {"address": "https://Wiki.test/"})


async def save_variable(ui, text):
    return await ui("POST", "/api/stacks/shop/variables?deploy=true", {"variables": text})


async def outside(ui):
    return [change["text"] for change in (await ui("GET", "/api/stacks/shop/outside-files"))["changes"]]


def web(ui):
    spec = specs(ui.manager)["shop_web"]
    return spec.mode.replicas, spec.task.container.image, [route.host for route in spec.domains]


async def test_saving_variables_undoes_nothing_and_the_next_deploy_says_what_it_undoes(ui):
    await cli(ui, "swarm", "update", "--stack-history-limit", "2")
    await change_outside(ui)
    await cli(ui, "service", "update", "-d", "--env-add", "TOKEN=hunter2", "shop_web")
    await cli(ui, "service", "rm", "shop_db")
    before = await outside(ui)
    for greeting in ("one", "two"):
        assert not [
            text for text in (await save_variable(ui, f"GREETING={greeting}"))["warnings"] if "undoes" in text
        ]
        assert web(ui) == (3, NEW_IMAGE, ["wiki.test"])
        assert set(specs(ui.manager)["shop_web"].task.container.env) == {
            f"GREETING={greeting}",
            "TOKEN=hunter2",
        }
        assert "shop_db" not in specs(ui.manager)
        assert await outside(ui) == before
    undone = (
        "service shop_web was changed outside its files, and this deploy undoes that: change the image from app:2 to "
        "app:latest; remove variable TOKEN; scale from 3 to 2 replicas; remove https://wiki.test"
    )
    for command in (("stack", "plan"), ("deploy",)):
        output = " ".join((await cli(ui, *command)).split())
        assert undone in output
        assert "shop_db was changed outside its files" in output
    assert web(ui) == (2, pinned(1), [])
    assert await outside(ui) == []


async def test_the_files_get_the_changes_and_keep_their_comments(ui):
    await change_outside(ui)
    files = await ui("GET", "/api/stacks/shop/files")
    text = files["files"]["compose.yml"]
    assert [line for line in FILE.splitlines() if line not in text.splitlines()] == [
        f"    image: {pinned(1)}  # keep it current",
        "      replicas: 2  # one for each node",
    ]
    assert "# keep it current" in text and "replicas: 3  # one for each node" in text
    await ui("POST", "/api/services/shop_db/stop")
    exported = await cli(ui, "stack", "export", "shop")
    assert (
        text in exported
        and "the files lack a change that was made outside them: shop_db: stop it" in exported
    )
    await ui("POST", "/api/services/shop_db/start")
    body = {**files, "stack": "shop", "resolve": False}
    plan = await ui("POST", "/api/compose/plan", body)
    assert not [
        change["fields"] for wave in plan["waves"] for change in wave if change["action"] != "unchanged"
    ]
    await ui("POST", "/api/compose/deploy", body)
    assert await outside(ui) == []

    await ui("DELETE", "/api/services/shop_web/domains?address=wiki.test")
    assert await outside(ui) == ["remove https://wiki.test"]
    body = {**await ui("GET", "/api/stacks/shop/files"), "stack": "shop", "resolve": False}
    assert "wiki" not in body["files"]["compose.yml"]
    assert not (await ui("POST", "/api/compose/plan", body))["counts"]["update"]


async def test_a_value_with_a_variable_is_left_alone_and_a_new_value_wins(ui, project):
    (project / "compose.yml").write_text(FILE.replace("replicas: 2", "replicas: ${COUNT:-2}"))
    await cli(ui, "deploy")
    await ui("POST", "/api/services/shop_web/scale", {"replicas": 3})
    found = await ui("GET", "/api/stacks/shop/outside-files")
    assert ([change["is_written"] for change in found["changes"]], found["files"]) == ([False], [])
    await save_variable(ui, "COUNT=4\nSPARE=1")
    assert web(ui)[0] == 4
    found = await ui("GET", "/api/stacks/shop/outside-files")
    assert (found["changes"], found["unused_variables"]) == ([], ["SPARE"])


async def test_a_rollback_keeps_the_changes_apart_and_names_the_variable_that_returns(ui):
    await change_outside(ui)
    await cli(ui, "service", "update", "shop_web")
    before = await outside(ui)
    revision = (await save_variable(ui, "GREETING=hei"))["revision"]
    assert "variable GREETING stays stored" in await cli(ui, "stack", "rollback", "shop", str(revision - 1))
    assert await outside(ui) == before


async def test_an_update_that_rolled_itself_back_is_no_outside_change(ui, project):
    text = FILE.replace('environment: ["', 'environment: ["CRASH=1", "')
    (project / "compose.yml").write_text(
        text.replace("monitor: 1ms", "monitor: 1ms, failure_action: rollback", 1)
    )
    await asyncio.to_thread(ui.manager, "deploy", code=1)
    assert "CRASH=1" not in specs(ui.manager)["shop_web"].task.container.env
    assert await outside(ui) == []


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        ("A=dsfla83hkh$ksdhc", "dsfla83hkh$ksdhc"),
        ("A=pa$$w#rd${X}\\n${", "pa$$w#rd${X}\\n${"),
        ('A="pa$$ \\$word" # note\r\n', "pa$$ $word"),
        ("B=db\nexport A=pg://${B}/$B", "pg://db/$B"),
        ("A='x # y'", "x # y"),
        ("B=1\nA=$${B}", "$${B}"),
        ("A=x #y", None),
        ("A='it's'", None),
        ("A=1\nsecond-line", None),
        ("A=1\n2FA=x", None),
    ],
)
async def test_a_typed_value_is_stored_whole_or_refused(ui, typed, stored):
    await ui(
        "POST", "/api/stacks/shop/variables", {"variables": typed}, status=400 if stored is None else 200
    )
    found = await ui("GET", "/api/stacks/shop/variables/A", status=404 if stored is None else 200)
    assert found.get("value") == stored


async def test_a_domain_leaves_a_written_update_order_alone(ui, project):
    (project / "compose.yml").write_text(FILE.replace("monitor: 1ms", "monitor: 1ms, order: stop-first"))
    await cli(ui, "deploy")
    await ui("POST", "/api/services/shop_web/domains", {"address": "wiki.test"})
    spec = specs(ui.manager)["shop_web"]
    assert (spec.update.order, spec.rollback.order) == ("stop-first", "start-first")


def test_why_names_a_deploy_that_failed_before_it_changed_anything(manager, project):
    (project / "compose.yml").write_text(
        FILE.replace("  db:\n", "  db:\n    x-pyswarm: {pre_deploy: CRASH}\n")
    )
    manager("deploy", code=1)
    assert "exited with code 3" in " ".join(manager("why", "shop").stdout.split())


@pytest.mark.parametrize("by_form", [True, False])
async def test_an_added_domain_gets_the_port_that_the_files_would_give_it(ui, project, by_form):
    (project / ".env").write_text("PORT=8080\n")
    (project / "compose.yml").write_text(
        FILE.replace("  web:\n", "  web:\n    expose: [22, $PORT]\n    profiles: [a]\n")
    )
    await cli(ui, "deploy", "--profile", "a", "--accept", "other-files-read")
    (project / ".env").unlink()
    if by_form:
        await ui("POST", "/api/services/shop_web/domains", {"address": "wiki.test"})
    else:
        await cli(ui, "service", "update", "-d", "--domain-add", "wiki.test", "shop_web")
    assert [route.port for route in specs(ui.manager)["shop_web"].domains] == [8080]


async def test_the_history_names_changes_without_their_values(ui):
    await ui("POST", "/api/services/shop_web/domains", {"address": "wiki.test"})
    await save_variable(ui, "GREETING=hunter2")
    await cli(ui, "service", "update", "-d", "--args", "hunter2", "shop_web")
    await cli(ui, "service", "rm", "shop_db")
    expected = ["Removed db", "Changed command of web", "Set GREETING", "Added wiki.test", "Deploy"]
    assert (
        await cli(ui, "stack", "history", "--format", "{{.Description}}", "shop")
    ).splitlines() == expected
    revisions = (await ui("GET", "/api/stacks/shop/revisions"))["revisions"]
    assert [revision["description"] for revision in revisions] == expected


def test_a_command_without_a_port_is_refused_if_the_service_listens_elsewhere(manager):
    report_ports(manager, "shop_web", (8080,))
    refusal = manager("service", "update", "-d", "--domain-add", "a.test", "shop_web", code=1).stderr
    assert "port-closed" in refusal and "listens on port 8080" in refusal


@pytest.mark.parametrize(
    ("listening", "ports"),
    [((8080,), [8080]), ((22, 8080, 40000), [8080]), ((80, 8080), [0]), ((8080, 9000), [])],
)
async def test_the_form_takes_an_empty_port_from_what_listens_or_asks(ui, listening, ports):
    await asyncio.to_thread(report_ports, ui.manager, "shop_web", listening)
    answer = await ui(
        "POST", "/api/services/shop_web/domains", {"address": "a.test"}, status=200 if ports else 400
    )
    assert [route.port for route in specs(ui.manager)["shop_web"].domains] == ports
    assert ports or "listens on ports 8080, 9000" in str(answer)
