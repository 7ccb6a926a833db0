"""Deploying from the web UI: errors by line, the plan, the deploy, and no access to the server's own files."""

from pathlib import Path

import pytest

from pyswarm.client import Client
from pyswarm.objects import Node, NodeState, NodeStatus, TaskState, TaskStatus
from pyswarm.specs import NodeSpec
from tests.sops_files import encrypted_to
from tests.unit.timing import DEADLINE
from tests.unit.web_client import web_client_over
from web.routes import deploying

NODE = Node(id="n1", spec=NodeSpec(), status=NodeStatus(state=NodeState.READY))
SHOP = """
services:
  web:
    image: shop-web:1
    env_file: app.env
    depends_on: [store]
  store:
    image: shop-store:1
    networks: [back]
networks:
  back:
"""


def sent(text: str, **more: object) -> dict:
    return {"stack": "shop", "files": {"compose.yml": text}, **more}


async def test_errors_are_reported_at_their_lines(tmp_path: Path) -> None:
    async with web_client_over(tmp_path) as ui:
        found = await ui(
            "POST",
            "/api/compose/check",
            sent("services:\n  web:\n    image: x\n    enviroment: {}\n    ports: [99999]\n"),
        )
        assert [(each["file"], each["line"], each["column"]) for each in found["problems"]] == [
            ("compose.yml", 4, 5),
            ("compose.yml", 5, 13),
        ]
        assert 'did you mean "environment"' in found["problems"][0]["text"]
        found = await ui("POST", "/api/compose/check", sent("services:\n\tweb: {}"))
        assert (found["problems"][0]["line"], found["problems"][0]["column"]) == (2, 1)


async def test_referenced_files_come_from_the_upload_or_are_reported_missing(tmp_path: Path) -> None:
    secret = tmp_path / "secret.env"
    secret.write_text("A=of this machine")
    async with web_client_over(tmp_path) as ui:
        found = await ui("POST", "/api/compose/check", sent(SHOP))
        assert found["missing"] == ["app.env"]
        assert found["problems"][0]["text"].startswith("env file app.env not found: the file is not among")
        files = {"compose.yml": SHOP, "app.env": {"base64": "QT0x"}}
        found = await ui("POST", "/api/compose/check", {"stack": "shop", "files": files})
        assert (found["problems"], found["missing"], found["services"]) == ([], [], ["store", "web"])
        for text in (
            f"services: {{a: {{image: x, env_file: {secret}}}}}",
            f"include: [{secret}]",
            f"services: {{a: {{image: x, configs: [c]}}}}\nconfigs: {{c: {{file: {secret}}}}}",
        ):
            found = await ui("POST", "/api/compose/check", sent(text))
            assert found["missing"] == [str(secret)]
            assert found["problems"], text


async def test_variables_of_the_servers_process_are_not_filled_in(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TOKEN", "of this process")
    async with web_client_over(tmp_path, NODE) as ui:
        text = "services: {a: {image: 'x:1', environment: ['A=$TOKEN', 'B=$PWD$HOME']}}"
        found = await ui("POST", "/api/compose/plan", sent(text))
        assert "process" not in str(found)
        assert str(Path.cwd()) not in str(found)
        assert any("TOKEN" in each["text"] for each in found["warnings"])


async def test_an_upload_is_decrypted_with_the_stacks_key(tmp_path: Path) -> None:
    async with web_client_over(tmp_path, NODE) as ui, Client.local(tmp_path / "pyswarm.sock") as client:
        key = await client.stack_key("shop", create=True)
        files = {"compose.yml": SHOP, "app.env": encrypted_to(key, "app.env")}
        await ui("POST", "/api/compose/deploy", {"stack": "shop", "files": files, "resolve": False})
        assert any("PASSWORD=opensesame" in s.spec.task.container.env for s in await client.services())


NEEDY = """
services:
  a:
    image: x:1
    environment: {URL: "${USER:?who logs in}:${PASSWORD:?}@$HOST", AGAIN: "$USER", PORT: "${PORT:-80}"}
  b: {image: "x:1", command: "echo $GREETING"}
"""


async def test_all_missing_variables_are_reported_at_once(tmp_path: Path) -> None:
    async with web_client_over(tmp_path) as ui:
        found = await ui("POST", "/api/compose/check", sent(NEEDY, stack=""))
        assert [tuple(each.values()) for each in found["missing_variables"]] == [
            ("USER", True, "who logs in"),
            ("PASSWORD", True, ""),
            ("HOST", False, ""),
            ("GREETING", False, ""),
        ]
        found = await ui(
            "POST", "/api/compose/check", sent(NEEDY, stack="", variables={"USER": "a", "PASSWORD": "b"})
        )
        assert not found["problems"]
        assert [each["name"] for each in found["missing_variables"]] == ["HOST", "GREETING"]


async def test_only_a_deploy_stores_entered_variables_and_they_stay_text(tmp_path: Path) -> None:
    values = {"USER": "007", "PASSWORD": " '$HOST' #\n: x"}
    body = sent(NEEDY, variables={**values, "UNUSED": "1"})
    async with web_client_over(tmp_path, NODE) as ui:
        await ui("POST", "/api/compose/plan", body)
        await ui("POST", "/api/compose/deploy", sent(NEEDY, variables={"USER": "a"}), status=400)
        await ui("POST", "/api/compose/deploy", sent(NEEDY, variables={**values, "USER": 7}), status=400)
        assert await ui("GET", "/api/stacks/shop/variables") == []
        await ui("POST", "/api/compose/deploy", body)
        assert await ui("GET", "/api/stacks/shop/variables") == ["PASSWORD", "USER"]
        assert await ui("GET", "/api/stacks/shop/variables/PASSWORD") == {"value": values["PASSWORD"]}
        env = ui.manager.objects(lambda view: view.service_named("shop_a").spec.task.container.env)
        assert f"URL=007:{values['PASSWORD']}@" in env
        found = await ui("POST", "/api/compose/plan", sent(NEEDY, variables={**values, "USER": "ann"}))
        assert found["replaced_variables"] == ["USER"]


async def test_relative_bind_mounts_use_only_the_uploaded_files(tmp_path: Path) -> None:
    async with web_client_over(tmp_path) as ui:
        body = sent(
            "services: {a: {image: x, volumes: ['/srv:/a', './site:/b:ro', '../etc:/c:ro', './data:/d']}}"
        )
        body["files"]["site/page"] = "text"
        assert (await ui("POST", "/api/compose/check", body))["binds"] == ["site", "../etc", "data"]
        assert (await ui("POST", "/api/compose/plan", body))["notes"][:4] == [
            "./data: data in new volume shop_bind-data",
            "./site: shipped read-only (1 file, 4B)",
            "../etc: shipped read-only (empty)",
            "../etc does not exist, so its services get an empty directory",
        ]
        body["files"]["data/PG_VERSION"] = "15"
        assert "holds a database" in (await ui("POST", "/api/compose/deploy", body, status=400))["error"]


async def test_the_plan_has_waves_and_changes_nothing(tmp_path: Path) -> None:
    async with web_client_over(tmp_path, NODE) as ui:
        files = {"compose.yml": SHOP, "app.env": "A=1"}
        found = await ui("POST", "/api/compose/plan", {"stack": "shop", "files": files})
        names = [[change["name"] for change in wave] for wave in found["waves"]]
        assert names == [["shop_back", "shop_default"], ["shop_store"], ["shop_web"]]
        assert found["counts"]["create"] == 4
        assert ui.manager.objects(lambda view: len(list(view.services()))) == 0
        error = await ui("POST", "/api/compose/plan", sent("services: {a: {}}"), status=400)
        assert error["error"].startswith("compose.yml:1:")


async def test_a_deploy_is_followed_until_it_has_converged(tmp_path: Path) -> None:
    text = "services: {a: {image: 'x:1', deploy: {update_config: {monitor: 0s}, restart_policy: {condition: none}}}}"
    async with web_client_over(tmp_path, NODE, live=True) as ui:
        found = await ui("POST", "/api/compose/deploy", sent(text))
        assert found["actions"][-1] == "Creating service shop_a"
        assert found["services"] == ["shop_a"]
        path, origin = f"/api/progress?stack=shop&revision={found['revision']}", {"Origin": ui.origin}
        async with ui.http.ws_connect(path, headers=origin) as socket:
            first = await socket.receive_json(timeout=DEADLINE)
            assert (first["services"][0]["running"], first["services"][0]["desired"]) == (0, 1)
            task = ui.manager.wait_for(lambda view: next(iter(view.tasks()), None))
            ui.manager.report(task, TaskStatus(state=TaskState.RUNNING))
            while "done" not in (message := await socket.receive_json(timeout=DEADLINE)):
                assert "failed" not in message
        assert message["done"] == []


async def test_input_past_the_limits_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deploying, "MAX_BYTES", 1_000)
    async with web_client_over(tmp_path) as ui:
        for body, words in (
            ({}, "no file"),
            ({"files": {"../x": ""}}, "not a valid file name"),
            ({"files": {"/etc/x": ""}}, "not a valid file name"),
            ({"files": {"x": 5}}, "text or base64"),
            ({"files": {"x": "a" * 1_000, "y": "b"}}, "MiB in total"),
            ({"files": {str(n): "" for n in range(201)}}, "more than 200 files"),
            ({"files": {"x": ""}, "main": "y"}, "not among"),
        ):
            assert words in (await ui("POST", "/api/compose/check", body, status=400))["error"]


async def test_the_virtual_project_directory_is_never_shown(tmp_path) -> None:
    async with web_client_over(tmp_path) as ui:
        answer = await ui(
            "POST", "/api/compose/check", {"stack": "s", "files": {"a/b.yml": "include: [../c.yml]"}}
        )
    assert deploying.UPLOAD_DIR.strip("/") not in str(answer)
    assert answer["missing"] == ["c.yml"]


async def test_only_the_first_deploy_and_plans_show_a_lasting_note(tmp_path: Path) -> None:
    upload = sent("version: '3'\nservices: {web: {image: x, labels: [traefik.http.routers.web.rule=a]}}")
    async with web_client_over(tmp_path) as ui:
        first = await ui("POST", "/api/compose/deploy", upload)
        (note,) = (text for text in first["warnings"] if "Traefik" in text)
        assert note not in (await ui("POST", "/api/compose/deploy", upload))["warnings"]
        plan = await ui("POST", "/api/compose/plan", upload)
        assert note in plan["notes"] and "obsolete" not in str(plan["notes"])
        assert [warning["line"] for warning in plan["warnings"]] == [1]


async def test_a_plan_names_neither_the_virtual_directory_nor_a_flag(tmp_path: Path) -> None:
    async with web_client_over(tmp_path, NODE) as ui:
        await ui("POST", "/api/compose/deploy", sent("services: {old: {image: x}}", resolve=False))
        body = sent("services: {web: {image: x, volumes: ['./data:/data', '~/a:/a']}}", resolve=False)
        for step in ("plan", "deploy"):
            answer = str(await ui("POST", f"/api/compose/{step}", body))
            assert deploying.UPLOAD_DIR.strip("/") not in answer and "--prune" not in answer
