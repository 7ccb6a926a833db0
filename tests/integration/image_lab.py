"""For tests with real images: scratch paths on a private tmpfs, an image store, and a local registry."""

import asyncio
import shutil
import socket
import subprocess
import time
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from deployer.builds.submit import build_on
from node_agent.commands.images.handlers import image_handlers
from node_agent.images.assembly import Images
from node_agent.images.builds.build_node import BuildNode
from node_agent.images.collection.collector import ImageUsers
from node_agent.images.transfer.pull import Fetch
from node_agent.interfaces import Paths
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Unavailable
from pyswarm.images.access import RegistryAccess
from pyswarm.plumbing.clock import SystemClock
from tests.integration.empty_network import EmptyNetwork
from tests.lane import free_port
from tests.unit.build_events import as_lines
from tests.unit.node_link import NodeLink
from tests.unit.timing import DEADLINE

BUSYBOX = Path("/bin/busybox")

DOCKERFILE = """\
FROM scratch
ARG GREETING=hello
COPY busybox /bin/busybox
COPY busybox /bin/sh
RUN /bin/busybox --install -s /bin && mkdir -p /data/sub /etc /tmp && echo "$GREETING" > /data/greeting \\
    && ln /data/greeting /data/hard && ln -s greeting /data/soft && chmod 4711 /data/sub \\
    && chown -R 1000:1001 /data && chmod 1777 /tmp \\
    && printf 'root:x:0:0:root:/root:/bin/sh\\napp:x:1000:1001:app:/home/app:/bin/sh\\n' > /etc/passwd \\
    && printf 'root:x:0:\\napp:x:1001:\\nextra:x:2000:app\\n' > /etc/group
VOLUME /data
ENV PATH=/bin
EXPOSE 80/tcp
STOPSIGNAL SIGINT
LABEL made.by=test
HEALTHCHECK --interval=3s --retries=2 CMD true
CMD ["/bin/sleep", "1000"]
"""


@dataclass(frozen=True)
class Lab:
    """Scratch directories of one test module."""

    directory: Path
    paths: Paths

    @property
    def context(self) -> Path:
        return self.directory / "context"


def _no_manager(reference, have):
    raise Unavailable("this node is not connected to a manager")


def open_images(paths: Paths, *, access=None, clock=None, in_use=(), fetch=None) -> Images:
    """Open a node's image store. By default the node has no tasks and no manager."""
    return Images(
        paths,
        access=access or RegistryAccess(),
        clock=clock or SystemClock(),
        users=ImageUsers(lambda: in_use, lambda: asyncio.sleep(0)),
        fetch=fetch or _no_manager,
        build_node=BuildNode(memory_limit=0, apparmor_profile=""),
    )


def link_to(images: Images, paths: Paths, direct=None) -> NodeLink:
    """Connect a client to all image commands of a store."""
    return NodeLink(image_handlers(images, paths, direct, EmptyNetwork(paths), dict))


async def built(lab: Lab, images: Images, tag: str = "demo:1") -> str:
    """Build the test image; returns its id."""
    return await images.builds.builder.build(
        BuildImage(context=str(lab.context), tags=(tag,)), lambda line: None
    )


async def build_from_client(
    lab: Lab, images: Images, request: BuildImage, say: Callable[[str], None] = print
) -> str:
    """Build as the command line does, which synchronises the context; returns the image's id."""
    return (await build_on(link_to(images, lab.paths).client, request, "", as_lines(say)))["id"]


@dataclass(frozen=True)
class LocalRegistry:
    address: str
    """host:port on the loopback interface."""


PASSWORD_FILE = "alice:$2b$04$MbVXoHjWd/o/JQq7tuUwIeR49yLnsvAaeRYBrD6TqMWmyf4TwIhIK\n"
"""bcrypt of `wonderland`."""


def serve_registry(directory: Path, auth: str, host: str = "127.0.0.1") -> Generator[LocalRegistry]:
    program = shutil.which("docker-registry")
    if program is None:
        pytest.fail("docker-registry is not installed: apt-get install docker-registry")
    port = free_port()
    config = directory / "registry.yml"
    config.write_text(
        f"version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {directory}/registry\n"
        f"http:\n  addr: {host}:{port}\n{auth}"
    )
    with (directory / "registry.log").open("wb") as log:
        process = subprocess.Popen([program, "serve", str(config)], stdout=log, stderr=log)
    try:
        _wait_for(host, port, process)
        yield LocalRegistry(f"{host}:{port}")
    finally:
        process.terminate()
        process.wait(DEADLINE)


def _wait_for(host: str, port: int, process: subprocess.Popen[bytes]) -> None:
    deadline = time.monotonic() + DEADLINE
    while time.monotonic() < deadline and process.poll() is None:
        try:
            socket.create_connection((host, port), timeout=1).close()
            return
        except OSError:
            time.sleep(0.02)
    pytest.fail("the registry does not answer")


@asynccontextmanager
async def another(lab: Lab, number: int, fetch: Fetch | None, clock=None) -> AsyncGenerator[Images]:
    """The empty image store of another node."""
    paths = type(lab.paths)(state=lab.directory / f"state{number}", run=lab.paths.run / f"node{number}")
    store = open_images(paths, fetch=fetch, clock=clock)
    try:
        yield store
    finally:
        await store.stop(remove=True)


class AdvancedClock(SystemClock):
    """The machine's clock, advanced by some hours."""

    hours = 0

    def now(self) -> float:
        return super().now() + 3600 * self.hours
