"""Peers that are more than one release apart refuse each other, and name the release to go through."""

import asyncio
from contextlib import asynccontextmanager

import grpc.aio
import pytest

from manager.dispatcher.registration import release_finding
from manager.networks.data_path.claims import with_finding
from manager.nodes.changes import update_node
from pyswarm import __version__, protocol
from pyswarm.api import (
    AssignmentsRequest,
    ListRequest,
    ListResponse,
    SessionRequest,
    methods,
)
from pyswarm.client import Client
from pyswarm.errors import Conflict, NotAdmitted, NotFound
from pyswarm.objects import Cluster, Node, NodeDescription, NodeState, NodeStatus
from pyswarm.operations.upgrades.rolling import check_releases
from pyswarm.protocol import PROTOCOL, release_of
from pyswarm.specs import NodeSpec
from pyswarm.transport import rpc
from pyswarm.transport.handlers import Handlers, bind
from pyswarm.transport.sync_grpc import without_loop
from tests.unit.cli_manager import CliManager
from tests.unit.leader import leading, node, peer

TOO_OLD, PREVIOUS, NEXT, TOO_NEW = (release_of(PROTOCOL + step) for step in (-2, -1, 1, 2))


def running(version, state=NodeState.READY):
    description = NodeDescription(hostname="w", engine_version=version)
    return Node(id="w", description=description, status=NodeStatus(state=state))


@pytest.mark.parametrize("version", [PREVIOUS, __version__, f"{__version__}.1", f"{NEXT}rc1", ""])
def test_a_neighboring_release_is_accepted(version):
    assert protocol.mismatch("node w", version) is None


@pytest.mark.parametrize(
    ("version", "step"), [(TOO_OLD, PREVIOUS), ("0.1.0", PREVIOUS), (TOO_NEW, NEXT), ("7.0", NEXT)]
)
def test_a_refusal_names_the_release_to_go_through(version, step):
    assert protocol.mismatch("node w", version).endswith(f"go through {step}")


# ------------------------------------------------------------------------------ nodes


def session(leader, version):
    request = SessionRequest(description=NodeDescription(hostname="w", engine_version=version))
    return leader.dispatcher.session(request, peer("w"))


@pytest.mark.parametrize("version", [TOO_OLD, TOO_NEW])
async def test_a_refused_agent_gets_nothing_and_its_node_says_why_until_it_is_upgraded(version):
    async with leading(objects=[node("w")]) as leader:
        with pytest.raises(NotAdmitted, match="go through"):
            await anext(session(leader, version))
        with pytest.raises(NotFound):
            await anext(leader.dispatcher.watch_assignments(AssignmentsRequest(session_id=""), peer("w")))
        refused = await leader.node("w")
        (finding,) = refused.leader_findings
        assert finding.severe and "go through" in finding.text
        assert refused.description.engine_version == version

        admitted = (await anext(session(leader, PREVIOUS))).node
        assert (admitted.status.state, admitted.leader_findings) == (NodeState.READY, ())


@pytest.mark.parametrize("command", ["status", "node ls", "why w"])
def test_a_user_sees_why_a_node_is_refused(command, tmp_path):
    refused = with_finding(running(TOO_OLD, NodeState.DOWN), release_finding("w", TOO_OLD))
    with CliManager(tmp_path, objects=[Cluster(id="c"), refused]) as manager:
        output = " ".join(manager(*command.split(), code=None).output.split())
    assert f"go through {PREVIOUS}" in output and "node rm --force w" in output


async def test_a_node_that_is_too_old_is_not_promoted():
    async with leading(objects=[running(TOO_OLD)]) as leader:
        with pytest.raises(NotAdmitted, match=f"go through {PREVIOUS}"):
            await leader.controller.submit(
                lambda tx: update_node(tx, tx.view.node("w"), NodeSpec(role="manager"))
            )


# ------------------------------------------------------------------------------ upgrades


def test_an_upgrade_goes_one_release_at_a_time():
    check_releases([running(PREVIOUS), running(__version__)], __version__)
    check_releases([running(__version__)], PREVIOUS)
    check_releases([running(TOO_OLD), running(PREVIOUS)], PREVIOUS)
    with pytest.raises(Conflict, match=f"node w .* go through {__version__}"):
        check_releases([running(PREVIOUS)], NEXT)
    with pytest.raises(Conflict, match=f"this command .* go through {NEXT}"):
        check_releases([running(NEXT)], TOO_NEW)


def test_an_upgrade_is_refused_for_a_forgotten_node():
    with pytest.raises(Conflict, match=f"go through {PREVIOUS} .*node rm w"):
        check_releases([running(PREVIOUS), running(TOO_OLD, NodeState.DOWN)], __version__)


# ------------------------------------------------------------------------------ clients


@asynccontextmanager
async def serving(socket, add_service):
    server = grpc.aio.server()
    server.add_insecure_port(f"unix:{socket}")
    add_service(server)
    await server.start()
    try:
        yield
    finally:
        await server.stop(0)


def current_manager(callers):
    async def list_objects(request, caller):
        callers.append(caller.protocol)
        return ListResponse()

    handlers = Handlers(
        "Control", bind(methods.LIST, list_objects), refusal=lambda: pytest.fail("a second call")
    )
    return lambda server: rpc.add_servicer(server, "Control", handlers, lambda context: rpc.Peer("admin"))


@pytest.fixture(params=["grpc", "blocking"])
def list_twice(request):
    async def work(socket):
        async with Client.local(socket, at_once=request.param == "blocking") as client:
            await client.list("config")
            await client.list("config")

    if request.param == "grpc":
        return work
    return lambda socket: asyncio.to_thread(without_loop, work(socket))


async def test_a_client_states_its_protocol_without_another_call(tmp_path, list_twice):
    callers = []
    async with serving(tmp_path / "s", current_manager(callers)):
        await list_twice(tmp_path / "s")
    assert callers == [PROTOCOL, PROTOCOL]


async def test_a_manager_judges_the_original_caller_of_a_forwarded_call(tmp_path):
    callers = []
    async with (
        serving(tmp_path / "s", current_manager(callers)),
        rpc.channel(f"unix:{tmp_path}/s") as channel,
    ):

        def forward(number):
            caller = rpc.Peer("admin", protocol=number)
            return rpc.Stub(channel, forwards=True).unary(
                methods.LIST, ListRequest(kind="config"), origin=caller
            )

        for number in (None, PROTOCOL - 1, PROTOCOL + 1):
            await forward(number)
        with pytest.raises(NotAdmitted, match=f"runs pyswarm {TOO_NEW}.* go through {NEXT}"):
            await forward(PROTOCOL + 2)
    assert callers == [None, PROTOCOL - 1, PROTOCOL + 1]
