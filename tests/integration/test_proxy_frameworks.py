"""Guards in front of real Express, FastAPI and Tomcat: what fools the app by itself does not pass the proxy."""

import itertools
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.integration.gate_requests import AMBIGUOUS, SPELLINGS, chunked, private, web_ui
from tests.integration.proxy_rig import PORTS, App, plain, running, send_raw, service

pytestmark = [pytest.mark.extended, pytest.mark.needs("haproxy", "npm", "javac")]

APPS = Path(__file__).with_name("frameworks")
COMMANDS = {
    "express": ["node", APPS / "express_app.cjs"],
    "fastapi": [sys.executable, APPS / "fastapi_app.py"],
    "tomcat": ["java", "-cp", "tomcat/usr/share/java/*", APPS / "TomcatApp.java"],
}
PARTS = (
    (
        "/",
        "//",
        "/;/",
        "/%2e;a/",
        "/x/%2e.;/",
        "/x;/..;a/",
        "/\\",
        "/%2f",
        "http://app.test/",
        "x://app.test/",
    ),
    ("admin", "ADMIN", "%61dmin"),
    ("/", "//", ";/", ";%2f/", "%2F", "\\", "/.;/"),
    ("users", "users#"),
)


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    directory = tmp_path_factory.mktemp("frameworks")
    subprocess.run([APPS / "install.sh", sys.executable], cwd=directory, check=True)
    return directory


@pytest.fixture
def app(installed, framework):
    environment = {**os.environ, "NODE_PATH": "node_modules", "PYTHONPATH": "python"}
    with subprocess.Popen(
        COMMANDS[framework], cwd=installed, env=environment, stdout=subprocess.PIPE
    ) as process:
        try:
            yield App(framework, int(process.stdout.readline()))
        finally:
            process.kill()


async def list_revealing(targets, port):
    rest = " HTTP/1.1\r\nHost: app.test\r\nConnection: close\r\n\r\n"
    return [target for target in targets if "payroll" in await send_raw("GET ", target, rest, port=port)]


@pytest.mark.parametrize("framework", COMMANDS)
async def test_no_spelling_that_the_app_accepts_avoids_a_guard(app, tmp_path):
    targets = [*(f"/{path}" for path in SPELLINGS + AMBIGUOUS), *map("".join, itertools.product(*PARTS))]
    assert len(await list_revealing(targets, app.port)) > 1
    address = "app.test/admin"
    async with running(tmp_path) as rig:
        for route in (
            private(address),
            plain(address, allow=("192.0.2.1",)),
            plain(address, basic_auth="none"),
        ):
            await rig.serve(service("app", [plain("app.test"), route], app), web_ui())
            assert await list_revealing(targets, PORTS[0]) == []
        await rig.serve(service("app", [plain("app.test"), plain(address, allow=("127.0.0.1",))], app))
        assert await list_revealing(["/admin/users"], PORTS[0])


@pytest.mark.parametrize("framework", ["fastapi"])
async def test_uvicorn_takes_no_user_from_a_trailer(app, tmp_path):
    forged = chunked("{}", "Remote-User: forged\r\n")
    assert "forged" in await send_raw(forged, port=app.port)
    async with running(tmp_path) as rig:
        await rig.serve(service("app", [plain("app.test"), private("app.test/admin")], app), web_ui())
        assert "forged" not in await send_raw(forged)
        assert '"size":3000000' in await send_raw(chunked("x" * 3_000_000))
