"""Gives build steps network namespaces of their own, which reach what a task without networks reaches."""

import shutil
import socket
from collections.abc import AsyncGenerator, Collection
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import NamedTuple

from node_agent.interfaces import NetworkPort, Paths
from node_agent.network import namespaces
from node_agent.network.tcp_proxy import Target, TcpProxy
from node_agent.threads import in_thread
from pyswarm.errors import Invalid, reworded
from pyswarm.objects import Task
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.specs import ContainerSpec, TaskSpec

LOCALHOST_HINT = (
    "A connection to localhost was refused. A step has its own localhost: to reach the node's, set `network: host` "
    "under `build`, or pass `--network host`"
)
_NO_TIME_WAIT = {"net/ipv4/tcp_max_tw_buckets": "0"}
"""A closed connection must not keep the next step from listening on its port."""


@asynccontextmanager
async def build_network(network: NetworkPort, paths: Paths, *, connected: bool = True) -> AsyncGenerator[str]:
    """Create a network namespace for a build, and yield its id.

    It reaches the internet, but not the node's loopback, the managers' ports or any overlay network."""
    container = ContainerSpec(image="", network_mode="" if connected else "none")
    task = Task(id=RandomIds().new_id(), service_name="build", spec=TaskSpec(container=container))
    try:
        await network.attach(task)
        yield task.id
    finally:
        await unbroken(network.detach(task.id))
        shutil.rmtree(paths.task_run(task.id), ignore_errors=True)


class StepNetworks:
    """The namespaces of one build. Concurrent steps get different ones, and a later step reuses one that is free."""

    def __init__(self, network: NetworkPort, paths: Paths, resources: AsyncExitStack) -> None:
        """The namespaces last until `resources` is closed."""
        self._network, self._paths, self._resources = network, paths, resources
        self._free: list[Path] = []

    def of_task(self, task_id: str) -> Path:
        return self._paths.netns(task_id)

    @asynccontextmanager
    async def lease(self, proxies: Collection[Target], *, privileged: bool) -> AsyncGenerator[Path]:
        """Yield a namespace in which the `proxies` on the node's loopback answer too.

        If the block raises Invalid after a refused connection to localhost, the error gets a hint."""
        async with AsyncExitStack() as own:
            if privileged:  # the step may change the namespace's links and rules
                netns = await self._create(proxies, own)
            else:
                netns = self._free.pop() if self._free else await self._create(proxies, self._resources)
            before = await in_thread(_read_refusals, netns)
            try:
                yield netns
            except Invalid as error:
                after = await in_thread(_read_refusals, netns)
                if after.received > before.received and after.sent > before.sent:
                    raise reworded(error, f"{error}\n{LOCALHOST_HINT}") from error
                raise
            if not privileged:
                self._free.append(netns)

    async def _create(self, proxies: Collection[Target], resources: AsyncExitStack) -> Path:
        netns = self._paths.netns(
            await resources.enter_async_context(build_network(self._network, self._paths))
        )
        forwarder = TcpProxy(lambda: None)
        resources.push_async_callback(forwarder.close)
        for proxy, listener in (await in_thread(namespaces.run_in, netns, lambda: _prepare(proxies))).items():
            forwarder.add(proxy, listener, proxy)
        return netns


def _prepare(proxies: Collection[Target]) -> dict[Target, socket.socket]:
    """Configure the calling thread's namespace, and listen there on the proxies' addresses."""
    namespaces.write_sysctls(_NO_TIME_WAIT)
    listeners = {proxy: socket.create_server(proxy) for proxy in proxies}
    for listener in listeners.values():
        listener.setblocking(False)
    return listeners


class _Refusals(NamedTuple):
    """A namespace's TCP counters. Both rise when it refuses a connection to itself."""

    received: int
    sent: int


def _read_refusals(netns: Path) -> _Refusals:
    text = namespaces.run_in(netns, Path("/proc/thread-self/net/snmp").read_text)
    names, values = (line.split() for line in text.splitlines() if line.startswith("Tcp:"))
    counters = dict(zip(names, values, strict=True))
    return _Refusals(int(counters["AttemptFails"]), int(counters["OutRsts"]))
