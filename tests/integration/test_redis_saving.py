"""A real Redis saves before a snapshot, however it is configured."""

import os
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from node_agent.interfaces import ImageConfig
from node_agent.redis.logins import list_logins
from node_agent.redis.saving import save_servers
from pyswarm.errors import Invalid
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ContainerSpec
from tests.e2e.cluster import until
from tests.lane import free_port

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="enters the server's network namespace")


class Server:
    """A Redis that saves to a mount, and to which `ask` has written the key `waiting-job`."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack, self.port = stack, free_port()
        self.data = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm")))

    def start(self, options: str, *login: str, env: str = "UNUSED=") -> None:
        script = f"exec redis-server {options} --bind 127.0.0.1"
        if "--port" not in options:
            script += f" --port {self.port}"
        self.spec = ContainerSpec(command=("sh", "-c", script), env=(env,), dir=str(self.data))
        variables = os.environ | dict([env.split("=")])
        self.process = self._stack.enter_context(
            subprocess.Popen(self.spec.command, cwd=self.data, env=variables, stdout=subprocess.DEVNULL)
        )
        self._stack.callback(self.process.kill)
        self._client = ["redis-cli", "-p", str(self.port), *login]
        until(lambda: self.ask("SET", "waiting-job", "1") == "OK", "Redis takes a write")

    def ask(self, *words: str) -> str:
        return subprocess.run([*self._client, *words], capture_output=True, text=True).stdout.strip()

    async def save(self) -> float | None:
        image = ImageConfig(id="", digest="")
        return await save_servers(
            [self.process.pid], lambda root: list_logins(root, self.spec, image), SystemClock()
        )

    def has_saved(self, key: bytes = b"waiting-job") -> bool:
        return any(
            key in file.read_bytes() for file in self.data.rglob("*") if file.suffix in (".rdb", ".aof")
        )


@pytest.fixture
def server():
    with ExitStack() as stack:
        yield Server(stack)


@pytest.mark.parametrize(
    ("options", "login"),
    [
        ("", ()),
        ("--requirepass 'two words'", ("-a", "two words")),
        ('--requirepass "$KEY"', ("-a", "from-variable")),
        ('--requirepass "$(cat ./secret)"', ("-a", "from-file")),
        ("redis.conf", ("-a", "from include")),
        ("--aclfile users.acl", ("--user", "app", "-a", "from-acl")),
        ("--rename-command CONFIG ''", ()),
    ],
)
async def test_the_file_has_every_earlier_write(server, options, login):
    (server.data / "secret").write_text("from-file\n")
    (server.data / "redis.conf").write_text("# don't use requirepass foobared\ninclude more.conf\n")
    (server.data / "more.conf").write_text('timeout 0\nrequirepass "from include"\n')
    (server.data / "users.acl").write_text("user default off\nuser app on >from-acl ~* +@all\n")
    server.start(options, *login, env="KEY=from-variable")
    before = time.time()
    assert before <= await server.save() <= time.time()
    assert server.has_saved()
    assert await server.save() is None, "an unchanged server is not asked again"


async def test_a_server_with_only_a_unix_socket_saves(server):
    server.start(f"--port 0 --unixsocket {server.data}/socket", "-s", f"{server.data}/socket")
    assert await server.save() and server.has_saved()


@pytest.mark.parametrize(("options", "has_saved"), [("--appendonly yes", True), ("--save ''", False)])
async def test_no_save_is_needed_with_a_log_or_without_persistence(server, options, has_saved):
    server.start(options)
    assert await server.save() is None
    assert server.has_saved() == has_saved and not (server.data / "dump.rdb").exists()


async def test_a_running_save_is_too_old(server):
    server.start("--rdb-key-save-delay 150000")
    server.ask("BGSAVE")
    server.ask("SET", "later-job", "1")
    saved_at = await server.save()
    assert server.has_saved(b"later-job")
    assert saved_at <= time.time() - 0.3, "the time is that of the save's start"


async def test_a_failed_save_is_an_error(server):
    server.start("")
    (server.data / "dump.rdb").mkdir()
    with pytest.raises(Invalid, match="its log says why"):
        await server.save()


async def test_an_unknown_password_is_an_error(server):
    server.start("")
    server.ask("CONFIG", "SET", "requirepass", "set at run time")
    with pytest.raises(Invalid, match="its password"):
        await server.save()
