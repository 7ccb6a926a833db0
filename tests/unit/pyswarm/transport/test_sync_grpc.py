"""gRPC calls made without the gRPC library give the same results as the library."""

import asyncio
import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cli.app import App
from pyswarm.api import ListResponse, methods
from pyswarm.api.node_commands import DiskUse
from pyswarm.client import Client
from pyswarm.errors import Conflict, NoSuchObject, PyswarmError, Unavailable
from pyswarm.objects import Config, Meta, Service
from pyswarm.remote import node_client
from pyswarm.specs import ConfigSpec, ServiceSpec
from pyswarm.transport.sync_grpc import LARGEST_REQUEST, LocalStub, NotUnderstood
from tests.unit.cli_manager import CliManager
from tests.unit.timing import DEADLINE

MANY = [
    Service(
        id=f"{number:025}",
        meta=Meta(version=1),
        spec=ServiceSpec(name=f"s{number}", labels={"text": "ä" * 90}),
    )
    for number in range(3000)
]


@pytest.fixture(scope="module")
def manager(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CliManager]:
    with CliManager(tmp_path_factory.mktemp("run"), objects=MANY) as manager:
        yield manager


def both(manager: CliManager, work: Any) -> Any:
    """Run the work with both kinds of client, check that the results are equal, and return the result."""

    async def go(at_once: bool) -> Any:
        async with Client.local(manager.run_dir / "pyswarm.sock", at_once=at_once) as client:
            try:
                return await work(client)
            except PyswarmError as error:
                return type(error), str(error)

    try:
        go(True).send(None)
    except StopIteration as done:
        assert done.value == asyncio.run(go(False))
        return done.value
    raise AssertionError("the call needed an event loop")


def test_an_answer_of_many_frames_arrives_whole(manager: CliManager) -> None:
    assert len(both(manager, lambda client: client.services())) == len(MANY)


def test_errors_keep_their_class_and_message(manager: CliManager) -> None:
    assert both(manager, lambda client: client.get(Service, "größe %41 nicht da")) == (
        NoSuchObject,
        "no such service: größe %41 nicht da",
    )


def test_node_commands_work(manager: CliManager) -> None:
    manager.played.answers["system.df"] = {"images": {"total": 7}}
    assert both(manager, lambda client: node_client.ask(client, DiskUse())) == {"images": {"total": 7}}
    manager.played.answers["system.df"] = Conflict("not now")
    assert both(manager, lambda client: node_client.ask(client, DiskUse())) == (Conflict, "not now")


def test_a_request_that_is_too_large_goes_through_grpc(manager: CliManager) -> None:
    async def work(client: Client) -> ListResponse:
        return await client.list("config", [("name", "x" * LARGEST_REQUEST)])

    with pytest.raises(NotUnderstood):
        both(manager, work)
    assert App(run_dir=manager.run_dir).run_sync(work).configs == ()


@pytest.mark.parametrize(
    ("answer", "error"),
    [
        (b"", Unavailable),
        (b"\0\0\x04\x07\0\0\0\0\0" + bytes(4), Unavailable),  # GOAWAY
        (b"\0\0\x03\x01\x05\0\0\0\x01" + b"\x00\x81\xff", NotUnderstood),  # Huffman coded
        (b"\0\0\x01\x01\x05\0\0\0\x01" + b"\xff", NotUnderstood),  # truncated
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", Unavailable),
    ],
)
def test_unexpected_responses_raise_the_matching_error(
    tmp_path: Path, answer: bytes, error: type[Exception]
) -> None:
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(tmp_path / "s"))
        listening.listen()

        def serve() -> None:
            connection, _ = listening.accept()
            with connection:
                connection.recv(65536)
                connection.sendall(answer)

        thread = threading.Thread(target=serve)
        thread.start()
        with pytest.raises(error):
            LocalStub(tmp_path / "s", DEADLINE).unary(
                methods.INFO, Config(id="", spec=ConfigSpec(name=""))
            ).send(None)
        thread.join()
