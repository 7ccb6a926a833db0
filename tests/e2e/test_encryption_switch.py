"""A cluster on public addresses is switched to encryption and back under load."""

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.echo_stack import DOMAIN_URL, PORT_URL, SECRET, SERVICE, EchoStack
from tests.e2e.internet import Uplink
from tests.e2e.routed_cluster import RoutedCluster

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(1200)]

BODY = "order," * 5000
"""Needs packets of the largest size, which the switch lowers."""


class Load:
    """Posts to each node's domain and published port, and between all tasks. No client repeats a failed request."""

    def __init__(self, stack: EchoStack) -> None:
        self._requests: dict[str, Callable[[], object]] = {
            f"{url} on {entry}": partial(stack.visit, entry, url, BODY)
            for entry in stack.names
            for url in (DOMAIN_URL, PORT_URL)
        } | {" to ".join(pair): partial(stack.reaches, *pair, BODY) for pair in stack.pairs}
        self._answers: Counter[str] = Counter(dict.fromkeys(self._requests, 0))
        self._failures: list[str] = []
        self._durations: list[float] = []
        self._stopping = threading.Event()
        self._threads = [threading.Thread(target=self._repeat, args=(client,)) for client in self._requests]

    def __enter__(self) -> Load:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()

    def _repeat(self, client: str) -> None:
        while not self._stopping.wait(0.5):
            start = time.monotonic()
            if self._requests[client]():
                self._answers[client] += 1
            else:
                self._failures.append(f"{client} at {time.strftime('%X')}")
            self._durations.append(time.monotonic() - start)

    def check(self, step: str) -> None:
        """Wait for more answers to every client, and fail if any request has failed so far."""
        before = self._answers.copy()
        until(
            lambda: self._failures or all(self._answers[client] > before[client] + 3 for client in before),
            f"traffic after {step}",
        )
        assert not self._failures, step
        print(f"{step}: {len(self._durations)} requests, the slowest in {max(self._durations):.1f} s")
        self._durations.clear()


@pytest.fixture
def swarm(tmp_path: Path) -> Iterator[RoutedCluster]:
    cluster = RoutedCluster("j", Uplink.PUBLIC, Uplink.PUBLIC, Uplink.PUBLIC)
    yield cluster
    cluster.keep_logs(tmp_path / "logs")
    cluster.leave()


def serving_stack(swarm: RoutedCluster) -> EchoStack:
    stack = EchoStack(swarm)
    stack.wait_for_tasks()
    for entry in stack.names:
        for url in (DOMAIN_URL, PORT_URL):
            stack.wait_for_visits(entry, url, BODY)
    return stack


def is_readable(stack: EchoStack) -> bool:
    with stack.swarm.internet.capture() as packets:
        stack.send_datagram("w1", "w2")
        assert stack.reaches("w1", "w2", BODY)
    return SECRET.encode() in packets


def check_switch_and_back(stack: EchoStack, load: Load) -> None:
    swarm = stack.swarm
    with stack.open_request("w1", "w2"):
        swarm.cli("swarm", "update", "--data-path-encryption", "auto")
    stack.check_no_payload_is_readable()
    stack.wait_for_paths()
    load.check("the switch to encryption")

    with stack.open_request("w1", "w2"):
        swarm.cli("swarm", "update", "--data-path-encryption", "off")
    assert is_readable(stack)
    load.check("the switch back")
    assert {task.id for task in swarm.running(SERVICE)} == {task.id for task in stack.tasks.values()}


@pytest.mark.extended
def test_no_request_fails_and_no_task_restarts(swarm: RoutedCluster) -> None:
    swarm.init()
    swarm.cli("swarm", "update", "--data-path-encryption", "off")
    stack = serving_stack(swarm)
    assert is_readable(stack)
    with Load(stack) as load:
        check_switch_and_back(stack, load)
