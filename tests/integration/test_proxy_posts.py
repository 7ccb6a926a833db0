"""No POST is executed twice, with or without `reuse_connections`. Which ones fail is counted with real servers.

`make test-posts` sends 100,000 to each server, and prints the counts."""

import asyncio
import os
import subprocess
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection

import pytest

from pyswarm.specs import Route
from tests.integration.post_traffic import APPS, Shop
from tests.integration.proxy_rig import PORTS, certificate, curl, plain, service

POSTS = int(os.environ.get("PYSWARM_POSTS", "10000"))
GUNICORN = (
    f"{sys.executable} -m gunicorn --log-level critical --workers 2 --bind 127.0.0.1:{{port}} orders:wsgi"
)
UVICORN = (
    f"{sys.executable} -m uvicorn --log-level critical --lifespan off --timeout-keep-alive 2 --port {{port}}"
)
SERVERS = {
    "gunicorn-sync": GUNICORN,
    "gunicorn-sync-max-requests": f"{GUNICORN} --max-requests 1000",
    "gunicorn-gthread": f"{GUNICORN} --threads 4",
    "gunicorn-gthread-max-requests": f"{GUNICORN} --threads 4 --max-requests 1000",
    "gunicorn23-gthread-max-requests": f"{GUNICORN} --threads 4 --max-requests 1000",
    "uvicorn": f"{UVICORN} orders:asgi",
    "uvicorn-max-requests": f"{UVICORN} --workers 2 --limit-max-requests 5000 orders:asgi",
    "uvicorn-fastapi-exceptions": f"{UVICORN} --factory orders:create_faulty_fastapi",
    "node": "node orders.cjs {port}",
}
CLOSE_REUSED = {"uvicorn-fastapi-exceptions"}
"""These close a connection that they have just announced to keep. That is why reuse is not the default."""
CLOSE_ANY = {"gunicorn23-gthread-max-requests", "uvicorn-max-requests"}
"""As a worker ends, these also close connections that it has only just accepted, which no proxy can make up for."""


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    """A directory with uvicorn, FastAPI and the gunicorn of Debian 13."""
    directory = tmp_path_factory.mktemp("packages")
    install = (sys.executable, "-m", "pip", "install", "--quiet", "--target", directory)
    subprocess.run([*install, "-r", APPS / "requirements.txt", "gunicorn==23.0.0"], check=True)
    return directory


async def serve_both_kinds(rig):
    app = await rig.app("web")
    routes = [Route(host="reusing.test", reuse_connections=True), Route(host="plain.test")]
    await rig.serve(service("web", routes, app), certificates=(certificate("reusing.test", "plain.test"),))
    return app


@pytest.mark.parametrize("version", ["1.1", "2"])
async def test_posts_share_connections_only_on_a_route_that_asks_for_it(rig, version):
    app, connections = await serve_both_kinds(rig), {}
    for host in ("plain.test", "reusing.test"):
        app.connections.clear()
        assert await curl(rig, f"{host}/[1-50]", f"--http{version}", "-d", "order") == f"{version} 200" * 50
        connections[host] = len(set(app.connections))
    assert connections["reusing.test"] < connections["plain.test"] == 50


@pytest.mark.parametrize("version", ["1.1", "2"])
@pytest.mark.parametrize("size", [10, 100_000])
async def test_a_post_that_is_dropped_on_a_reused_connection_gets_502_and_arrives_once(rig, version, size):
    app = await serve_both_kinds(rig)
    post = (f"--http{version}", "-d", "x" * size)
    # Another client leaves idle connections, which even the first request of the next one gets.
    for _ in range(5):
        await curl(rig, "reusing.test/[1-8]", "--parallel", "--no-progress-meter", *post)
        app.seen.clear()
        output = await curl(rig, "reusing.test/{drop,order,drop}", *post)
        assert (output, len(app.seen)) == (f"{version} 502{version} 200{version} 502", 3)


@pytest.mark.parametrize(
    "headers",
    [{}, {"Expect": "100-continue"}, {f"X-{n}": "x" * 5000 for n in range(4)}],
    ids=["plain", "expect", "large-headers"],
)
async def test_a_post_that_is_dropped_while_its_small_body_arrives_gets_502(rig, headers):
    """Without a response, a client sends the request again."""
    app = await rig.app("web")
    await rig.serve(service("web", [plain("shop.test")], app))

    def post(reused):
        with closing(HTTPConnection("127.0.0.1", PORTS[0], timeout=60)) as connection:
            if reused:
                connection.request("GET", "/", headers={"Host": "shop.test"})
                connection.getresponse().read()
            connection.request(
                "POST", "/drop", headers={"Host": "shop.test", "Content-Length": 16_000, **headers}
            )
            with suppress(ConnectionError):
                for _ in range(100):
                    connection.send(bytes(160))
                    time.sleep(0.00001)
            return connection.getresponse().status

    assert [await asyncio.to_thread(post, reused) for reused in (False, True) * 10] == [502] * 20
    assert app.seen.count("POST") == 20


@pytest.mark.needs("node")
@pytest.mark.parametrize("server", ["gunicorn-gthread", "node"])
async def test_an_update_loses_and_repeats_no_post_on_reused_connections(rig, server):
    outcome = await Shop(rig, SERVERS[server], reuse=True).send(3000)
    assert (outcome.repeated, outcome.failed) == ([], {})


@pytest.mark.extended
@pytest.mark.needs("node")
@pytest.mark.timeout(1500)
@pytest.mark.parametrize("server", SERVERS)
@pytest.mark.parametrize("reuse", [False, True], ids=["default", "reuse"])
async def test_bursts_pauses_and_updates_repeat_no_post(rig, packages, server, reuse):
    # Without the packages, gunicorn is the one of constraints.txt.
    found_in = None if server.startswith("gunicorn-") else packages
    outcome = await Shop(rig, SERVERS[server], reuse=reuse, packages=found_in).send(POSTS)
    print(
        f"\n{server}, {reuse=}: {POSTS} sent, {len(outcome.repeated)} repeated, {outcome.failed.total()} failed"
    )
    assert outcome.repeated == []
    may_fail = server in CLOSE_ANY or (reuse and server in CLOSE_REUSED)
    assert set(outcome.failed) <= ({502} if may_fail else set()), outcome.failed
