"""Password sign-in to the web UI: users get their role's permissions, and anonymous visitors get none."""

import asyncio
import json
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from manager.users import passwords
from pyswarm.api import SaveUserRequest
from pyswarm.client import Client
from pyswarm.objects import Cluster, Grant, Service
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.users.roles import grants
from pyswarm.specs import STACK_LABEL, ContainerSpec, Mount, Route, ServiceSpec, TaskSpec, VolumeSpec
from tests.unit.cli_manager import CliManager
from tests.unit.timing import DEADLINE
from web.app import application
from web.auth.authenticator import highest
from web.auth.password_auth import PasswordAuth
from web.main import IdleConnections, any_host

PASSWORD = "correct horse battery"


@pytest.fixture(autouse=True)
def cheap_hashing(monkeypatch):
    monkeypatch.setattr(passwords, "COST", 2)


@asynccontextmanager
async def page(directory):
    """Return a function that sends requests as a browser does, and returns (status, JSON)."""
    with CliManager(directory, objects=[Cluster(id="c")]):
        async with Client.local(directory / "pyswarm.sock") as client:
            for name, role in (("eve", "viewer"), ("ann", "operator=shop"), ("boss", "admin")):
                request = SaveUserRequest(name=name, grants=grants([role]), password=PASSWORD, create=True)
                await client.save_user(request)
            for stack in ("shop", "blog"):
                task = TaskSpec(container=ContainerSpec(image="web"))
                spec = ServiceSpec(name=f"{stack}_web", labels={STACK_LABEL: stack}, task=task)
                await client.create(spec, resolve_image="never")
            clock = SystemClock()
            server = TestServer(application(PasswordAuth(client, clock), clock, any_host))
            async with TestClient(server) as http:
                origin = str(http.make_url("/")).rstrip("/")

                async def ask(method, path, body=None, session="", origin=origin):
                    http.session.cookie_jar.clear()
                    headers = {"Origin": origin, "Cookie": f"pyswarm-{server.port}={session}"}
                    async with http.request(method, path, json=body, headers=headers) as answer:
                        cookie = answer.cookies.get(f"pyswarm-{server.port}")
                        return answer.status, cookie.value if cookie else await answer.json()

                def state(session):
                    http.session.cookie_jar.clear()
                    headers = {"Origin": origin, "Cookie": f"pyswarm-{server.port}={session}"}
                    return http.ws_connect("/api/state", headers=headers)

                ask.state = state
                ask.client = client
                yield ask


async def sign_in(ask, name, password=PASSWORD):
    return await ask("POST", "/api/session", {"name": name, "password": password})


async def test_setting_up_releases_needs_a_role_for_the_stack(tmp_path):
    async with page(tmp_path) as ask:
        (_, viewer), (_, operator) = await sign_in(ask, "eve"), await sign_in(ask, "ann")
        body = {"variables": "KEY=1", "url": "no URL", "credentials": "token"}
        assert await ask("POST", "/api/stacks/shop/variables", body, operator) == (200, {})
        assert await ask("GET", "/api/stacks/shop/variables", None, viewer) == (200, ["KEY"])
        status, response = await ask("POST", "/api/stacks/shop/repository", body, operator)
        assert status == 400 and "not the URL of a git server" in response["error"]
        for session, stack in ((viewer, "shop"), (operator, "blog")):
            for method, path in (
                ("POST", f"stacks/{stack}/repository"),
                ("DELETE", f"stacks/{stack}/repository"),
                ("POST", f"stacks/{stack}/variables"),
                ("GET", f"stacks/{stack}/variables/KEY"),
                ("DELETE", f"stacks/{stack}/variables/KEY"),
                ("GET", f"stacks/{stack}/release-log"),
                ("POST", "channels"),
                ("DELETE", "channels/ops"),
            ):
                assert (await ask(method, f"/api/{path}", body, session))[0] == 403, (method, path)
        assert (await ask("POST", "/api/stacks/shop/cancel", {}, viewer))[0] == 403
        assert await ask.client.secrets() == ()


async def test_users_sign_in_and_their_roles_are_enforced(tmp_path):
    async with page(tmp_path) as ask:
        assert (await ask("GET", "/api/session"))[0] == 401, "a guest"
        assert (await ask("GET", "/api/session", session="x" * 43))[0] == 401
        assert (await sign_in(ask, "eve", "guess"))[0] == 403
        sessions = {name: (await sign_in(ask, name))[1] for name in ("eve", "ann", "boss")}
        status, found = await ask("GET", "/api/session", session=sessions["ann"])
        assert (status, found["user"]) == (200, {"name": "ann", "role": "operator", "stacks": ["shop"]})

        async def scale(name, service):
            answer = await ask("POST", f"/api/services/{service}/scale", {"replicas": 2}, sessions[name])
            return answer[0]

        assert await scale("eve", "shop_web") == 403
        assert await scale("ann", "blog_web") in (403, 404)
        assert await scale("ann", "shop_web") == 200
        assert await scale("boss", "blog_web") == 200
        status, _ = await ask(
            "DELETE", "/api/session", session=sessions["boss"], origin="https://evil.example"
        )
        assert status == 403, "a page of another origin"
        assert (await ask("GET", "/api/session", session=sessions["boss"]))[0] == 200
        await ask("DELETE", "/api/session", session=sessions["boss"])
        assert (await ask("GET", "/api/session", session=sessions["boss"]))[0] == 401, "a replayed session"
        assert await scale("boss", "blog_web") == 401


async def seen(socket):
    """Return the service names in the first message that contains any."""
    async with asyncio.timeout(DEADLINE):
        while True:
            message = await socket.receive_json()
            if "blog_web" in (text := json.dumps(message)) or "shop_web" in text:
                return {name for name in ("blog_web", "shop_web") if name in text}


async def test_the_state_stream_follows_each_users_current_permissions(tmp_path):
    async with page(tmp_path) as ask:
        eve, ann, boss = [(await sign_in(ask, name))[1] for name in ("eve", "ann", "boss")]
        async with ask.state(eve) as hers, ask.state(ann) as anns, ask.state(boss) as other:
            assert await seen(hers) == await seen(other) == {"blog_web", "shop_web"}
            assert await seen(anns) == {"shop_web"}
            await ask.client.save_user(SaveUserRequest(name="eve", grants=grants(["viewer=shop"])))
            await ask.client.remove_user("ann")
            spec = replace((await ask.client.get(Service, "blog_web")).spec, stopped=True)
            await ask.client.update(await ask.client.get(Service, "blog_web"), spec, resolve_image="never")
            for socket in (hers, anns):
                async with asyncio.timeout(DEADLINE):
                    messages = [message.data async for message in socket]
                assert "blog_web" not in str(messages) and "changed" in str(messages[-1]), messages
            assert await seen(other) == {"blog_web"}
        async with ask.state(eve) as again:
            assert await seen(again) == {"shop_web"}


async def test_the_state_stream_ends_with_its_session_while_nothing_else_changes(tmp_path):
    async with page(tmp_path) as ask:
        eve = (await sign_in(ask, "eve"))[1]
        async with ask.state(eve) as socket, asyncio.timeout(DEADLINE):
            await seen(socket)
            await ask("DELETE", "/api/session", session=eve)
            assert "changed" in [message.data async for message in socket][-1]


async def test_administrators_manage_users_and_each_user_can_change_their_own_password(tmp_path):
    users = "/api/users"
    async with page(tmp_path) as ask:
        boss, ann = [(await sign_in(ask, name))[1] for name in ("boss", "ann")]
        assert (await ask("GET", users, session=ann))[0] == 403
        new = {"name": "tom", "roles": "viewer operator=blog", "password": PASSWORD, "create": True}
        assert (await ask("POST", users, new, ann))[0] == 403
        assert (await ask("POST", users, {**new, "roles": "boss"}, boss))[0] == 400
        assert await ask("POST", users, new, boss) == (200, {"name": "tom"})
        _, found = await ask("GET", users, session=boss)
        assert [each["roles"] for each in found if each["name"] == "tom"] == ["operator=blog viewer"]
        assert (await ask("DELETE", f"{users}/tom", session=boss))[0] == 200
        assert (await sign_in(ask, "tom"))[0] == 403
        other = "battery staple horse"
        assert (await ask("POST", "/api/password", {"name": "boss", "password": other}, ann))[0] == 403
        assert (await ask("POST", "/api/password", {"password": other}, ann))[0] == 403
        assert (await ask("POST", "/api/password", {"password": other, "current": PASSWORD}, ann))[0] == 200
        assert (await ask("GET", "/api/session", session=ann))[0] == 401
        assert (await sign_in(ask, "ann", other))[0] == 200


def test_the_web_ui_shows_a_users_highest_role():
    assert highest((Grant(), Grant(role="operator", stack="b"), Grant(role="operator", stack="a"))) == (
        "operator",
        ("a", "b"),
    )
    assert highest((Grant(role="admin"), Grant())) == ("admin", ())
    assert highest(()) == ("viewer", ())


async def test_a_connection_that_sends_no_request_is_closed():
    async def hello(request):
        return web.Response(text="hello")

    app = web.Application()
    app.router.add_get("/", hello)
    silent = IdleConnections(app)
    async with TestServer(app) as server, TestClient(server) as http:
        assert server.runner is not None
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
        assert await (await http.get("/")).text() == "hello"
        for _ in range(2):
            assert not reader.at_eof()
            silent.close_idle(server.runner.server)
        assert await reader.read() == b""
        writer.close()
        assert len(server.runner.server.connections) == 1, "who has asked stays"


async def test_a_user_of_one_stack_gets_no_summary_of_another(tmp_path):
    async def state_of(user, stacks):
        """Return the text of the stream, once it has the address and the volume of each of these stacks."""
        text, summaries = "", {}
        async with ask.state((await sign_in(ask, user))[1]) as socket, asyncio.timeout(60):
            while not all(
                f"{s}.test" in summaries.get(s, "") and f"{s}_data" in summaries[s] for s in stacks
            ):
                message = await socket.receive_json()
                text += str(message)
                summaries |= {each["id"]: str(each) for each in message.get("put", {}).get("stack", ())}
        return text

    async with page(tmp_path) as ask:
        for stack in ("blog", "shop"):
            labels, mount = {STACK_LABEL: stack}, Mount(source=f"{stack}_data", target="/data")
            await ask.client.create(VolumeSpec(name=mount.source, labels=labels))
            task = TaskSpec(container=ContainerSpec(image="web", mounts=(mount,)))
            routes = (Route(host=f"{stack}.test", port=80),)
            spec = ServiceSpec(name=f"{stack}_site", labels=labels, task=task, domains=routes)
            await ask.client.create(spec, resolve_image="never")
        assert "blog.test" in await state_of("eve", ("shop", "blog"))
        assert "blog" not in await state_of("ann", ("shop",))
