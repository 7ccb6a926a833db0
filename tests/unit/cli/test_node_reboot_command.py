"""`pyswarm node reboot` asks the leader, and reports how the reboots end."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from pyswarm import __version__
from pyswarm.errors import Conflict
from pyswarm.objects import Cluster, Node, NodeDescription, NodeReboot, NodeState, NodeStatus
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.unit.answers import ask
from tests.unit.cli_manager import CliManager

A, B, C = (
    Node(
        id=name * 25,
        description=NodeDescription(hostname=name, engine_version=__version__, reboot_required=name == "b"),
        status=NodeStatus(state=NodeState.READY),
    )
    for name in "abc"
)


@pytest.fixture
def manager(tmp_path_factory, monkeypatch):
    monkeypatch.setattr("pyswarm.operations.rebooting.POLL_INTERVAL", 0.01)
    with CliManager(tmp_path_factory.mktemp("m"), objects=(Cluster(id="c"), A, B, C)) as manager:
        manager.played.answers["node.reboot"] = {}
        yield manager


def list_pending(view):
    return sorted(node.hostname_or_id for node in view.nodes() if node.has_reboot_pending) or None


def test_status_names_the_nodes_that_if_required_selects(manager):
    assert "node b: Asks for a reboot." in manager("status").stdout
    assert manager("node", "reboot", "a", "--if-required").stdout == "No node asks for a reboot.\n"
    assert ask(manager, "node reboot a --if-required")["nodes"] == []
    with ThreadPoolExecutor() as pool:
        command = pool.submit(manager, "node", "reboot", "--all", "--if-required")
        pending = manager.wait_for(list_pending)
        manager.note(B, reboot=NodeReboot(phase="done"))
    assert (pending, command.result().stdout) == (["b"], "Rebooted b\n")


def test_a_failure_names_the_node_and_those_that_remain(manager):
    with ThreadPoolExecutor() as pool:
        command = pool.submit(manager, "node", "reboot", "--all", code=1)
        manager.wait_for(list_pending)
        manager.note(A, reboot=NodeReboot(phase="done"))
        manager.note(B, reboot=NodeReboot(phase="failed", reason=reason(Code.REBOOT_AWAITS_NODE)))
        manager.note(C, reboot=NodeReboot(phase="cancelled"))
    assert "the reboot of b has failed: the node has not come back" in command.result().stderr
    assert "`pyswarm node reboot c`" in command.result().stderr
    assert "node b: Its reboot has failed" in manager("status").stdout


def test_cancel_spares_only_the_nodes_that_still_wait(manager):
    manager.note(A, reboot=NodeReboot(phase="rebooting"))
    manager.note(B, reboot=NodeReboot())
    assert (
        manager("node", "reboot", "--all", "--cancel").stdout == "a: Rebooting\nb: Its reboot was cancelled\n"
    )


def test_a_refusal_queues_no_node(manager):
    manager.played.answers["node.reboot"] = Conflict("pyswarm would not start")
    assert "cannot reboot a: pyswarm would not start" in manager("node", "reboot", "--all", code=1).stderr
    assert manager.objects(list_pending) is None
