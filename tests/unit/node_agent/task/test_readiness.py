"""Readiness: when a new task starts to get traffic, tested with real sockets."""

from __future__ import annotations

import asyncio
import os
import socket

import pytest

from node_agent.task import readiness as opening
from node_agent.task.readiness import ReadinessProbe
from pyswarm.objects import NetworkAttachment, Task
from pyswarm.specs import EndpointSpec, PortConfig

NETWORKS = (NetworkAttachment(network_id="n"),)
PUBLISHED = EndpointSpec(
    ports=(PortConfig(target_port=80), PortConfig(target_port=53, protocol="udp"), PortConfig(target_port=81))
)


@pytest.mark.parametrize(
    ("task", "exposed", "ports"),
    [
        (Task(id="t", service_id="s", networks=NETWORKS, endpoint=PUBLISHED), ["99/tcp"], {80, 81}),
        (Task(id="t", service_id="s", networks=NETWORKS), ["99/tcp", "98", "53/udp"], {98, 99}),
        (Task(id="t", service_id="s", networks=NETWORKS), ["53/udp"], None),
        (Task(id="t", service_id="s", endpoint=PUBLISHED), [], None),
        (Task(id="t", networks=NETWORKS), ["99/tcp"], None),
        (Task(id="t", service_id="s", networks=NETWORKS, job_iteration=1), ["99/tcp"], None),
    ],
    ids=["published", "exposed", "no TCP", "not on a network", "made by hand", "a job"],
)
def test_the_ports_that_a_task_is_expected_to_open(
    task: Task, exposed: list[str], ports: set[int] | None
) -> None:
    readiness = opening.readiness(task, exposed)
    assert (set(readiness.ports) if readiness else None) == ports


@pytest.mark.parametrize(("family", "address"), [(socket.AF_INET, "0.0.0.0"), (socket.AF_INET6, "::")])
async def test_a_task_is_ready_once_it_listens(family: socket.AddressFamily, address: str) -> None:
    with socket.socket(family) as server:
        server.bind((address, 0))
        readiness = ReadinessProbe(frozenset({server.getsockname()[1]}), 30)
        waiting = asyncio.create_task(opening.opened(os.getpid(), readiness))
        await asyncio.sleep(0)
        assert not waiting.done()
        server.listen()
        await waiting


@pytest.mark.virtual_time
async def test_the_wait_is_bounded_and_ignores_loopback_listeners() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        ports = {server.getsockname()[1]}
        assert not opening.listens(os.getpid(), ports), "a loopback listener is unreachable from outside"
        async with asyncio.timeout(10):
            await opening.opened(os.getpid(), ReadinessProbe(frozenset(ports), 0.01))


@pytest.mark.virtual_time
async def test_a_process_that_has_ended_is_not_waited_for() -> None:
    async with asyncio.timeout(10):
        await opening.opened(1 << 30, ReadinessProbe(frozenset({80}), 60))
