"""The shaper of lab links. Times on real links are only checked from below, which a busy machine cannot break."""

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from cli.machine.lab import Lab
from tests import lane
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import inside
from tests.shaper import Direction, Shape, read_counters, shape_link
from tests.unit.timing import DEADLINE

FRAME = bytes(10 + 1250)
"""It takes 10 ms at 1 Mbit/s."""


def test_frames_wait_for_their_turn_until_the_queue_is_full() -> None:
    direction = Direction()
    for _ in range(5):
        direction.admit(FRAME, Shape(delay=100, queue=25), rate=1, now=0)
    assert [due for due, _ in direction.frames] == pytest.approx([0.11, 0.12, 0.13])
    assert direction.counters.overflowed == 2


def test_loss_and_jitter_have_the_given_size() -> None:
    direction = Direction()
    for second in range(10_000):
        direction.admit(FRAME, Shape(delay=100, jitter=20, loss=10), rate=1, now=second)
    delays = [due % 1 for due, _ in direction.frames]
    assert (min(delays), max(delays)) == pytest.approx((0.09, 0.13), abs=0.001)
    assert 750 < direction.counters.lost < 1250


def time_transfer(sender: socket.socket, receiver: socket.socket, size: int) -> float:
    start = time.monotonic()
    with ThreadPoolExecutor() as pool, receiver.makefile("rb") as stream:
        pool.submit(sender.sendall, b"x" * size)
        assert stream.read(size) == b"x" * size
    return time.monotonic() - start


@pytest.mark.root
def test_an_open_connection_follows_each_shape_and_the_shaper_ends_with_the_lab(tmp_path: Path) -> None:
    name, subnet = lane.lab("n")
    with ExitStack() as stack:
        lab = Lab.up(name=name, directory=tmp_path / "lab", subnet=subnet, managers=1, workers=0, join=False)
        stack.callback(lab.down)
        (machine,) = lab.machines
        shape_link(lab, machine, Shape(delay=50))
        bridge = Path(f"/sys/class/net/{machine.link}/master").resolve(strict=True)
        server = stack.enter_context(socket.create_server((lab.gateway, 0)))
        with inside(machine):
            near = stack.enter_context(socket.create_connection(server.getsockname(), DEADLINE))
        far = stack.enter_context(server.accept()[0])
        far.settimeout(DEADLINE)
        assert near.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 5) == b"cubic"
        assert min(time_transfer(near, far, 1), time_transfer(far, near, 1)) > 0.045

        shape_link(lab, machine, Shape(up=4, down=16))
        assert time_transfer(near, far, 100_000) > 0.2
        assert time_transfer(far, near, 400_000) > 0.2
        assert read_counters(machine)["down"].bytes > 400_000

        shape_link(lab, machine, Shape(loss=100))
        near.sendall(b"!")
        until(lambda: read_counters(machine)["up"].lost, "a packet is lost")
        shape_link(lab, machine, Shape())
        assert far.recv(1) == b"!"
    until(lambda: not bridge.exists(), "the shaper removes its bridge")
