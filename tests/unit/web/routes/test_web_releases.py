"""The web UI's server and a stack's revisions. `tests/integration/test_web_ui_history.py` has the browser's side."""

import asyncio

from pyswarm.objects import GitSource
from tests.unit.stack_releases import NODES, pinned, service, specs, write
from tests.unit.timing import DEADLINE
from tests.unit.web_client import web_client_over


async def test_the_files_of_a_revision_load_as_they_did_on_the_command_line(tmp_path, project, monkeypatch):
    (tmp_path / "prod.env").write_text("COLOUR=red\n")
    (project / "more.yml").write_text("services: {web: {environment: ['COLOUR=$COLOUR', SIZE]}}")
    (project / "logo.png").write_bytes(b"\x89PNG\xff")
    (project / "static").mkdir()
    (project / "static/page").write_text("shipped")
    web = service(image="app", volumes=["./static:/static"], configs=["logo"])
    write(project, {"web": web, "tool": service(profiles=["tools"])}, configs={"logo": {"file": "logo.png"}})
    monkeypatch.setenv("SIZE", "large")
    async with web_client_over(tmp_path, *NODES, live=True) as ui:
        ui.manager.played.answers["image.resolve"] = {"pinned": pinned(1), "created": 1.0}
        options = ("-c", "compose.yml", "-c", "more.yml", "--env-file", "../prod.env", "--profile", "tools")
        await asyncio.to_thread(ui.manager, "stack", "deploy", "-d", *options, "shop")
        before = specs(ui.manager)
        ui.manager.played.answers["image.resolve"] = {"pinned": pinned(2), "created": 2.0}
        monkeypatch.delenv("SIZE")
        body = {
            **await ui("GET", "/api/stacks/shop/files"),
            "stack": "shop",
            "resolve": False,
            "prune": True,
        }
        assert (await ui("POST", "/api/compose/deploy", body))["actions"] == []
        assert specs(ui.manager) == before
        assert len((await ui("GET", "/api/stacks/shop/revisions"))["revisions"]) == 1

        del body["files"]["project/logo.png"]  # still on this machine, where it must not be read
        assert (await ui("POST", "/api/compose/check", body))["missing"] == ["project/logo.png"]
        body["files"]["project/more.yml"] = "services: {web: {colour: red}}"
        assert (await ui("POST", "/api/compose/check", body))["problems"][0]["file"] == "project/more.yml"
        for origin in (
            5,
            {"root": "/"},
            {**body["origin"], "compose_files": ["../x"]},
            {**body["origin"], "variables": []},
        ):
            await ui("POST", "/api/compose/check", {**body, "origin": origin}, status=400)


async def test_a_revision_deploys_again_without_its_build_secrets(tmp_path, project, monkeypatch):
    (project / "npmrc").write_text("confidential")
    web = service(build={"context": ".", "secrets": ["token", "npmrc", "key"]})
    secrets = {"token": {"environment": "TOKEN"}, "npmrc": {"file": "npmrc"}, "key": {"environment": "KEY"}}
    write(project, {"web": web}, secrets=secrets)
    (project / ".env").write_text("KEY=confidential\n")
    monkeypatch.setenv("TOKEN", "confidential")
    async with web_client_over(tmp_path, *NODES, live=True) as ui:
        await asyncio.to_thread(ui.manager, "stack", "deploy", "-d", "--no-build", "shop")
        monkeypatch.delenv("TOKEN")
        files = await ui("GET", "/api/stacks/shop/files")
        assert "confidential" not in str(files)
        body = {**files, "stack": "shop", "resolve": False, "prune": True}
        assert (await ui("POST", "/api/compose/deploy", body))["actions"] == []


async def test_revisions_that_do_not_exist_are_refused(tmp_path):
    async with web_client_over(tmp_path, *NODES, live=True) as ui:
        assert (await ui("GET", "/api/stacks/shop/revisions"))["revisions"] == []
        await ui("GET", "/api/stacks/shop/files", status=404)
        await ui("POST", "/api/stacks/shop/revisions/1/rollback", {}, status=404)
        for number in ("0", "x", "9" * 30):
            await ui("GET", f"/api/stacks/shop/revisions/{number}/diff", status=400)


async def test_a_repository_shows_what_became_of_its_last_commit(tmp_path, project):
    async with web_client_over(tmp_path, *NODES, GitSource(id="shop", revision=2), live=True) as ui:

        async def after(*command: str) -> str:
            await asyncio.to_thread(ui.manager, "stack", *command)
            return (await ui("GET", "/api/repositories"))[0]["outcome"]

        for version in (1, 2):
            write(project, {"web": service(version)})
            outcome = await after("deploy", "-d", "shop")
        assert outcome == "deploying"
        write(project, {"web": service(3)})
        assert await after("deploy", "-d", "shop") == "superseded"
        await ui("POST", "/api/stacks/shop/cancel", {"number": 2}, status=409)
        await ui("POST", "/api/stacks/shop/repository", {}, status=409)
        for settings in ({"url": 1}, {"files": "a"}, {"poll": "-1s"}, {"follow": "no"}, {"variables": "A='"}):
            await ui("PUT", "/api/stacks/shop/repository", settings, status=400)
        await ui("POST", "/api/stacks/shop/repository/disconnect", {}, status=404)


async def test_edited_files_use_the_variables_that_are_stored_now(tmp_path, project):
    write(project, {"web": service(environment=["A=${A:?}", "B=${B:-default}"])})
    async with web_client_over(tmp_path, *NODES, live=True) as ui:
        for command in ("env set shop A=1 B=1", "deploy -d shop", "env set shop A=2", "env unset shop B"):
            await asyncio.to_thread(ui.manager, "stack", *command.split())
        await ui(
            "POST", "/api/compose/deploy", {**await ui("GET", "/api/stacks/shop/files"), "stack": "shop"}
        )
        assert specs(ui.manager)["shop_web"].task.container.env == ("A=2", "B=default")


async def test_progress_ends_with_the_outcome_of_the_revision(tmp_path, project):
    async with web_client_over(tmp_path, *NODES, live=True) as ui:
        write(project, {"web": service()})
        await asyncio.to_thread(ui.manager, "stack", "deploy", "-d", "shop")
        path = "/api/progress?stack=shop&revision=1"
        async with ui.http.ws_connect(path, headers={"Origin": ui.origin}) as socket:
            await ui("POST", "/api/stacks/shop/cancel", {"number": 1})
            while "failed" not in (message := await socket.receive_json(timeout=DEADLINE)):
                assert "done" not in message
        assert "cancelled" in message["failed"]


async def test_a_write_is_refused_unless_its_subject_is_as_it_was_shown(tmp_path, project):
    async with web_client_over(tmp_path, *NODES, live=True) as ui:
        for version in (1, 2):
            write(project, {"web": service(version)})
            await asyncio.to_thread(ui.manager, "stack", "deploy", "-d", "shop")
        path = "/api/stacks/shop/revisions/1/rollback"
        path += f"?seen={(await ui('GET', path))['current']}"
        responses = await asyncio.gather(
            *(ui.http.post(path, json={}, headers={"Origin": ui.origin}) for _ in "12")
        )
        done, refused = sorted(responses, key=lambda response: response.status)
        assert done.ok and (await refused.json())["changed"]
        assert len((await ui("GET", "/api/stacks/shop/revisions"))["revisions"]) == 3

        path = "/api/stacks/shop/variables/A"
        await ui("POST", path, {"value": "theirs"})
        assert (await ui("POST", path, {"value": "mine", "seen": "old"}, status=409))["version"] == "theirs"
        await ui("POST", path, {"value": " mine\r\n", "seen": "theirs"})
        assert await ui("GET", path) == {"value": " mine\r\n"}


async def test_no_variable_is_unused_if_a_service_reads_them_all(tmp_path, project):
    async with web_client_over(tmp_path, *NODES, live=True) as ui:
        await ui("POST", "/api/stacks/shop/variables", {"variables": "EXTRA=1"})
        for env_file, unused in (("web.env", ["EXTRA"]), (".env", [])):
            (project / "web.env").write_text("")
            write(project, {"web": service(env_file=[env_file])})
            await asyncio.to_thread(ui.manager, "stack", "deploy", "-d", "shop")
            assert (await ui("GET", "/api/stacks/shop/outside-files"))["unused_variables"] == unused
