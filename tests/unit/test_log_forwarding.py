"""Lines of containers on their way to log servers: what each protocol makes of them, and that none is left behind."""

from __future__ import annotations

import asyncio
import json
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.interfaces import LogLine, Paths
from node_agent.logs.forwarding import Forwarder, origin
from node_agent.logs.log_files import Logs
from node_agent.logs.sinks import fluentd_message, gelf_chunks, gelf_message, journal_message, syslog_message
from pyswarm.objects import Node, NodeDescription, Task
from pyswarm.specs import ContainerSpec, Driver, TaskSpec
from pyswarm.validation.log_drivers import problem

NODE = Node(id="n", description=NodeDescription(hostname="host1"))
LINE = LogLine(task_id="t1", nanos=1_700_000_000_123_456_789, stream="stderr", data="grüße\n".encode())


def _task(driver: str = "syslog", **options: str) -> Task:
    container = ContainerSpec(image="x:1", env=("A=1", "B=2"), labels={"l": "m"})
    options = {key.replace("_", "-"): value for key, value in options.items()}
    return Task(
        id="t1",
        service_name="shop_web",
        slot=2,
        spec=TaskSpec(container=container, log_driver=Driver(name=driver, options=options)),
    )


def test_each_protocols_message() -> None:
    who = origin(_task(tag="{{.Name}}/{{.ID}}", env="A, C", labels="l"), NODE)
    assert (who.tag, who.extra) == ("shop_web.2.t1/t1", {"l": "m", "A": "1"})
    assert syslog_message(LINE, who, 3, "").startswith("<27>Nov 14 22:13:20 host1 shop_web.2.t1/t1[")
    assert syslog_message(LINE, who, 16, "rfc5424").startswith(
        "<131>1 2023-11-14T22:13:20+00:00 host1 shop_web"
    )
    assert json.loads(gelf_message(LINE, who)) | {"timestamp": 0} == {
        "version": "1.1",
        "host": "host1",
        "short_message": "grüße",
        "timestamp": 0,
        "level": 3,
        "_container_id": "t1",
        "_container_name": "shop_web.2.t1",
        "_image_name": "x:1",
        "_tag": "shop_web.2.t1/t1",
        "_l": "m",
        "_A": "1",
    }
    journal = journal_message(replace(LINE, data=b"a\nb"), who)
    assert journal.startswith(b"MESSAGE\n\x03\0\0\0\0\0\0\0a\nb\nPRIORITY=3\n")
    assert b"L=m\nA=1\n" in journal
    packed = fluentd_message(LINE, who)
    assert packed[:1] == b"\x93"
    assert b"\xce\x65\x53\xf1\x00\xde\x00\x06" in packed


def test_large_messages_are_datagrams_with_numbers() -> None:
    first, second = gelf_chunks(bytes(2000), b"12345678")
    assert (first[:12], second[:12]) == (b"\x1e\x0f12345678\0\x02", b"\x1e\x0f12345678\x01\x02")
    assert len(first) + len(second) == 2000 + 24


@pytest.mark.parametrize(
    ("driver", "expected"),
    [
        (Driver(name="awslogs"), "there is no log driver 'awslogs'"),
        (Driver(name="syslog", options={"syslog-address": "host:514"}), "begins with none of udp://"),
        (Driver(name="syslog", options={"syslog-facility": "sun"}), "none called 'sun'"),
        (Driver(name="gelf"), "needs the option gelf-address"),
        (Driver(name="journald", options={"gelf-address": "x"}), "has no option 'gelf-address'"),
        (Driver(name="fluentd", options={"fluentd-address": "host:24224", "tag": "x"}), ""),
        (Driver(name="json-file", options={"anything": "x"}), ""),
    ],
)
def test_what_cannot_be_logged_to_is_named(driver: Driver, expected: str) -> None:
    assert expected in problem(driver)
    assert bool(expected) == bool(problem(driver))


async def test_lines_reach_the_server_once(tmp_path: Path) -> None:
    paths = Paths(state=tmp_path / "state", run=tmp_path / "run")
    paths.log("t1").parent.mkdir(parents=True)
    paths.log("t1").write_text(
        "2023-11-14T22:13:20.000000001+00:00 stdout F one\n2023-11-14T22:13:20.000000002+00:00 stderr F two\n"
    )
    (paths.run / "exits").mkdir(parents=True)
    (paths.run / "exits" / "t1").write_text("0")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        server.setblocking(False)
        task = _task(syslog_address=f"udp://127.0.0.1:{server.getsockname()[1]}")
        for _ in range(2):
            async with asyncio.timeout(5), asyncio.TaskGroup() as group:
                Forwarder(paths, Logs(paths), NODE).keep({"t1": task}, group)
            with paths.log("t1").open("a") as log:
                log.write("2023-11-14T22:13:20.000000002+00:00 stderr F as old\n")
        assert [server.recv(1000).rpartition(b": ")[2] for _ in range(3)] == [b"one", b"two", b"as old"]
        with pytest.raises(BlockingIOError):
            server.recv(1000)
