"""Forwarding container logs to log servers: each protocol's format, and that no line is lost."""

import asyncio
import json
import socket
import ssl
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.interfaces import LogLine, Paths
from node_agent.logs import forwarding
from node_agent.logs.forwarding import Forwarder, origin
from node_agent.logs.joining import MAX_LINE, LineJoiner
from node_agent.logs.log_files import Logs
from node_agent.logs.sinks import (
    Sink,
    fluentd_message,
    gelf_chunks,
    gelf_message,
    journal_message,
    open_sink,
    syslog_message,
)
from pyswarm.objects import Node, NodeDescription, Task, TaskStatus
from pyswarm.rules.containers.log_drivers import problem
from pyswarm.specs import ContainerSpec, Driver, TaskSpec
from tests.unit.timing import DEADLINE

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
    assert syslog_message(LINE, who, 3, "").startswith("<27>Nov 14 22:13:20 shop_web.2.t1/t1[")
    assert syslog_message(LINE, who, 3, "rfc3164").startswith("<27>Nov 14 22:13:20 host1 shop_web.2.t1/t1[")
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


def test_large_messages_are_split_into_numbered_datagrams() -> None:
    first, second = gelf_chunks(bytes(2000), b"12345678")
    assert (first[:12], second[:12]) == (b"\x1e\x0f12345678\0\x02", b"\x1e\x0f12345678\x01\x02")
    assert len(first) + len(second) == 2000 + 24


@pytest.mark.parametrize(
    ("driver", "expected"),
    [
        (Driver(name="awslogs"), "there is no log driver 'awslogs'"),
        (Driver(name="syslog", options={"syslog-address": "host:514"}), "must begin with one of udp://"),
        (Driver(name="syslog", options={"syslog-facility": "sun"}), "syslog-facility is not a facility"),
        (Driver(name="gelf"), "needs the option gelf-address"),
        (Driver(name="journald", options={"gelf-address": "x"}), "has no option 'gelf-address'"),
        (Driver(name="fluentd", options={"fluentd-address": "host:24224", "tag": "x"}), ""),
        (Driver(name="fluentd", options={"fluentd-address": "tls://host:24224"}), ""),
        (
            Driver(name="journald", options={"tag": "{{.Nmae}}"}),
            "tag: there is no field .Nmae: use one of .ID",
        ),
        (Driver(name="journald", options={"tag": "{{.Name"}), "tag: template"),
        (Driver(name="journald", options={"tag": "{{index .ContainerEnv 3}}"}), ""),
        (Driver(name="json-file", options={"anything": "x"}), ""),
    ],
)
def test_invalid_log_driver_settings_are_reported(driver: Driver, expected: str) -> None:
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
            async with asyncio.timeout(DEADLINE), asyncio.TaskGroup() as group:
                await Forwarder(paths, Logs(paths), NODE).start_readers({"t1": task}, group)
            with paths.log("t1").open("a") as log:
                log.write("2023-11-14T22:13:20.000000002+00:00 stderr F as old\n")
        assert [server.recv(1000).rpartition(b": ")[2] for _ in range(3)] == [b"one", b"two", b"as old"]
        with pytest.raises(BlockingIOError):
            server.recv(1000)


def test_tags_and_extra_fields_match_dockers() -> None:
    tag = '{{index .ContainerLabels "com.docker.swarm.service.name"}}@{{.Hostname}}/{{.ImageID}}'
    task = _task(tag=tag, labels="com.docker.swarm.task.id", labels_regex="^l$", env_regex="^(B|C)")
    who = origin(replace(task, status=TaskStatus(image_id="sha256:" + "a" * 64)), NODE)
    assert who.tag == "shop_web@host1/" + "a" * 12
    assert who.extra == {"com.docker.swarm.task.id": "t1", "l": "m", "B": "2"}
    assert origin(_task(tag="{{index .ContainerEnv 9}}"), NODE).tag == "t1", "the lines are still sent"


def test_only_very_long_lines_are_split_and_their_parts_are_marked() -> None:
    joiner = LineJoiner()
    pieces = [b"x" * (MAX_LINE // 2)] * 3 + [b"y\n", b"next\n"]
    (head, first), (tail, second), (_, whole) = filter(
        None, (joiner.add(replace(LINE, data=d)) for d in pieces)
    )
    assert head.data + tail.data == b"".join(pieces[:4])
    assert first and second and first.line_id == second.line_id and whole is None
    assert [(first.ordinal, first.last), (second.ordinal, second.last)] == [(1, False), (2, True)]
    assert b"CONTAINER_PARTIAL_MESSAGE=true" in journal_message(head, origin(_task(), NODE), first)


@pytest.mark.parametrize("failing_at", range(5))
async def test_pieces_are_joined_and_sent_once_whenever_the_server_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failing_at: int
) -> None:
    paths = Paths(state=tmp_path / "state", run=tmp_path / "run")
    paths.log("t1").parent.mkdir(parents=True)
    records = ['stdout P {"a":', "stderr F one", "stderr F two", "stdout F 1}", "stdout P no newline"]
    paths.log("t1").write_text(
        "".join(f"2023-11-14T22:13:20.00000000{n}+00:00 {r}\n" for n, r in enumerate(records))
    )
    (paths.run / "exits").mkdir(parents=True)
    (paths.run / "exits" / "t1").write_text("0")
    received: list[bytes] = []
    failures = [failing_at]

    def take(line: LogLine, part: object) -> tuple[()]:
        if len(received) in failures:
            failures.clear()
            raise ConnectionResetError
        received.append(line.data)
        return ()

    monkeypatch.setattr(forwarding, "open_sink", lambda *_: Sink(socket.socket(), take))
    monkeypatch.setattr(forwarding, "RETRY", 0)
    for _ in range(2):
        async with asyncio.timeout(DEADLINE), asyncio.TaskGroup() as group:
            await Forwarder(paths, Logs(paths), NODE).start_readers({"t1": _task()}, group)
    assert received == [b"one\n", b"two\n", b'{"a":1}\n', b"no newline"]


def test_fluentd_gets_nanoseconds_and_must_acknowledge() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor(1) as pool:
        options = {"fluentd-address": f"127.0.0.1:{server.getsockname()[1]}"}
        options |= {"fluentd-sub-second-precision": "true", "fluentd-request-ack": "true"}
        sink = open_sink("fluentd", options, origin(_task(), NODE))
        with server.accept()[0] as client:
            sending = pool.submit(sink.send, LINE)
            message = client.recv(4096)
            assert message[:1] == b"\x94"
            assert b"\xd7\x00" + struct.pack(">II", 1_700_000_000, 123_456_789) in message
            client.sendall(b"\x81\xa3ack\xb8" + message[-24:])
            sending.result()
        with pytest.raises(ConnectionError):
            sink.send(LINE)
        sink.close()


@pytest.mark.needs("openssl")
def test_syslog_over_tls_counts_octets_and_skips_empty_lines(tmp_path: Path) -> None:
    pem = tmp_path / "server.pem"
    request = [
        "req",
        "-x509",
        "-newkey",
        "ed25519",
        "-nodes",
        "-subj",
        "/CN=logs",
        "-keyout",
        pem,
        "-out",
        pem,
    ]
    subprocess.run(["openssl", *request], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor(1) as pool:
        options = {"syslog-address": f"tcp+tls://127.0.0.1:{server.getsockname()[1]}"}
        options |= {"syslog-format": "rfc5424", "syslog-tls-skip-verify": "true"}
        opening = pool.submit(open_sink, "syslog", options, origin(_task(), NODE))
        with context.wrap_socket(server.accept()[0], server_side=True) as client:
            sink = opening.result()
            sink.send(replace(LINE, data=b"\n"))
            sink.send(LINE)
            length, _, message = client.recv(4096).partition(b" ")
            sink.close()
    assert int(length) == len(message)
    assert message.endswith("grüße".encode())
