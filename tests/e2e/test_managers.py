"""Three managers and a worker on separate machines: joining, failures, stalls, demotion, promotion and leaving."""

import asyncio
import contextlib
import itertools
import os
import signal
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from cli.machine.lab import Machine
from pyswarm.api import Empty, methods
from pyswarm.client import Client
from pyswarm.errors import PermissionDenied, PyswarmError, Unavailable
from pyswarm.host import nodeconfig, supervisor
from pyswarm.objects import NodeState
from pyswarm.specs import ConfigSpec
from pyswarm.transport import pki
from pyswarm.transport.rpc import TLS, Stub, channel
from tests.e2e.cluster import DEADLINE, until
from tests.e2e.lab_cluster import LabCluster
from tests.e2e.manager_roles import leader, manager_status
from tests.unit.answers import check_output

pytestmark = [pytest.mark.e2e, pytest.mark.root]

KNOWN = "from-the-start"
"""A config that every manager must have."""


@pytest.fixture(scope="module")
def early_context(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The file of a CLI context that `swarm` exports while m1 is the only manager."""
    return tmp_path_factory.mktemp("context") / "early"


@pytest.fixture(scope="module")
def swarm(early_context: Path) -> Iterator[LabCluster]:
    assert os.geteuid() == 0, "the end-to-end tests need root"
    with LabCluster("m", 3, 1) as cluster:
        cluster.init()
        write(cluster.first, KNOWN)
        cluster.first.pyswarm("context", "export", "early", str(early_context), "--admin")
        cluster.lab.join_all()
        yield cluster
    assert cluster.traces() == []


def ask[T](machine: Machine, work: Callable[[Client], Awaitable[T]], timeout: float = 60.0) -> T:
    """Send a request to one machine's manager."""

    async def go() -> T:
        async with Client.local(machine.run / "pyswarm.sock", timeout) as client:
            return await work(client)

    return asyncio.run(go())


def write(machine: Machine, name: str, timeout: float = 60.0) -> None:
    """Make a write, and return once it is acknowledged."""

    async def go(client: Client) -> None:
        await asyncio.wait_for(client.create(ConfigSpec(name=name, data=b"x")), timeout)

    ask(machine, go, timeout)


def configs(machine: Machine) -> set[str]:
    return {c.spec.name for c in ask(machine, lambda client: client.configs())}


def others(swarm: LabCluster, *but: Machine) -> list[Machine]:
    """Return all managers except these."""
    return [m for m in swarm.lab.machines[:3] if m not in but and "manager" in m.daemons()]


def healthy(swarm: LabCluster, *names: str) -> None:
    """Wait until exactly these nodes are managers, one of them leads, and all are reachable."""

    def settled() -> bool:
        try:
            statuses = manager_status(others(swarm)[0])
        except PyswarmError:
            return False  # a demoted manager is still shutting down
        managers = {name: status for name, status in statuses.items() if status}
        return set(managers) == set(names) and sorted(managers.values()) == ["Leader"] + ["Reachable"] * (
            len(names) - 1
        )

    until(settled, f"{', '.join(names)} are the managers and are healthy")


def no_quorum_refusal(machine: Machine, *command: str) -> str:
    result = machine.exec("pyswarm", *command)
    assert result.returncode == (4 if command[0] == "leave" else 1), result.stdout
    return result.stderr


# ---------------------------------------------------------------------------------------------- tests


def test_any_manager_answers(swarm: LabCluster, tmp_path: Path) -> None:
    healthy(swarm, "m1", "m2", "m3")
    for machine in swarm.lab.machines[:3]:
        assert manager_status(machine)["m1"] == "Leader"
        output = machine.pyswarm("info")
        assert f"Is Leader: {'true' if machine.name == 'm1' else 'false'}" in output
        assert all(f"{m.address}:2378" in output for m in swarm.lab.machines[:3])
        write(machine, f"by-{machine.name}")
    for machine in swarm.lab.machines[:3]:
        assert configs(machine) >= {"by-m1", "by-m2", "by-m3"}
    # A user's role is enforced whichever manager forwards the call.
    m2, m3, remote = (swarm.lab.machine(name) for name in ("m2", "m3", "w1"))
    m2.pyswarm("user", "create", "eve")
    m2.pyswarm("context", "export", "eve", f"{tmp_path}/eve", "--user", "eve")
    eve = ("env", f"PYSWARM_CONFIG={tmp_path}/home", sys.executable, "-m", "cli.main")
    remote.exec(*eve, "context", "import", "eve", f"{tmp_path}/eve")
    eve = (*eve, "-c", "eve", "-H", f"tcp://{m3.address}:2378")
    assert remote.exec(*eve, "node", "ls", "-q").stdout.count("\n") == len(swarm.lab.machines)
    assert "eve may not" in remote.exec(*eve, "node", "update", "--availability", "drain", "w1").stderr
    worker = nodeconfig.load(swarm.lab.machine("w1").state)
    assert set(worker.managers) == {f"{m.address}:2378" for m in swarm.lab.machines[:3]}


def unused_address(machine: Machine) -> str:
    """An address that no machine of the lab has."""
    return machine.address.rpartition(".")[0] + ".77"


def give_address(machine: Machine, old: str, new: str) -> None:
    for change in (("del", f"{old}/24"), ("add", f"{new}/24")):
        assert machine.exec("ip", "addr", *change, "dev", "eth0").returncode == 0


@pytest.mark.extended
def test_a_sole_managers_address_may_change() -> None:
    """Machines can join at the new address."""
    with LabCluster("c", 1, 1) as alone:
        alone.init()
        manager, joining = alone.lab.machines
        new = unused_address(manager)
        give_address(manager, manager.address, new)
        until(
            lambda: f"{new}:2377" in alone.run_cli("join-token", "worker").stdout,
            "the join command shows the new address",
        )
        token = alone.cli("join-token", "-q", "worker").strip()
        joining.pyswarm("join", *alone.lab.join_arguments(joining, token)[:-1], f"{new}:2377")
        alone.wait_node(joining.name, NodeState.READY)


@pytest.mark.extended
def test_a_managers_address_may_change(swarm: LabCluster) -> None:
    """As with DHCP. All nodes find it at the new address, including the other etcd members when the quorum depends on
    it."""
    healthy(swarm, "m1", "m2", "m3")
    first, second, moved, worker = swarm.lab.machines
    other, written = unused_address(moved), itertools.count()
    for old, new in ((moved.address, other), (other, moved.address)):
        give_address(moved, old, new)
        wanted = {f"{address}:2378" for address in (first.address, second.address, new)}
        for machine in (first, moved, worker):
            until(
                lambda machine=machine, wanted=wanted: set(nodeconfig.load(machine.state).managers) == wanted,
                f"{machine.name} knows where the managers are",
            )
        until(
            lambda new=new: new in pki.names_in(nodeconfig.load(moved.state).cert("node.pem")),
            "the moved manager's certificate lists the new address",
        )
        healthy(swarm, "m1", "m2", "m3")
        second.kill()
        until(lambda: write(first, f"moved-{next(written)}") is None, "two of three managers form a quorum")
        second.start()
        healthy(swarm, "m1", "m2", "m3")


def test_the_leaders_machine_dies(swarm: LabCluster) -> None:
    dead = leader(swarm)
    witness = others(swarm, dead)[0]
    write(witness, "before")
    dead.kill()
    tries = itertools.count(1)
    after = until(lambda: _written(witness, f"after-{next(tries)}"), "a write is accepted again")
    assert {"before", after} <= configs(witness)
    until(
        lambda: manager_status(witness)[dead.name] == "Unreachable", "the dead manager is marked unreachable"
    )
    until(lambda: _state(witness, dead.name) == NodeState.DOWN, "the dead node is down")
    assert _state(witness, "w1") == NodeState.READY, "the worker has connected to the new leader"
    dead.start()
    healthy(swarm, "m1", "m2", "m3")
    assert {"before", after} <= configs(dead)
    until(lambda: _state(witness, dead.name) == NodeState.READY, "the restarted node is ready")


@pytest.mark.extended
def test_a_context_learns_of_managers_that_joined_after_its_export(
    swarm: LabCluster, early_context: Path, tmp_path: Path
) -> None:
    laptop, first = swarm.lab.machine("w1"), swarm.first
    cli = ("env", f"PYSWARM_CONFIG={tmp_path}", sys.executable, "-m", "cli.main")
    assert laptop.exec(*cli, "context", "import", "early", str(early_context)).returncode == 0
    assert laptop.exec(*cli, "-c", "early", "node", "ls").returncode == 0
    first.kill()
    try:
        until(lambda: leader(swarm) != first, "another manager is the leader")
        listed = laptop.exec(*cli, "-c", "early", "node", "ls")
        assert listed.returncode == 0 and "m2" in listed.stdout, listed.stderr
    finally:
        first.start()
        healthy(swarm, "m1", "m2", "m3")
    until(lambda: _state(first, first.name) == NodeState.READY, "m1 is ready again")


def _written(machine: Machine, name: str) -> str:
    """Try a write, and return its name if it is acknowledged quickly."""
    with contextlib.suppress(PyswarmError, TimeoutError):
        write(machine, name, timeout=1.0)
        return name
    return ""


def _state(machine: Machine, name: str) -> NodeState:
    nodes = ask(machine, lambda client: client.nodes())
    return next(n.status.state for n in nodes if n.description.hostname == name)


def test_a_leader_paused_past_its_lease_writes_nothing_and_serves_no_stale_reads(swarm: LabCluster) -> None:
    asleep = leader(swarm)
    witness = others(swarm, asleep)[0]
    pid = supervisor.holder(asleep.run / "manager.lock")
    outcome: list[BaseException | None] = []
    read: list[set[str] | BaseException] = []

    def late() -> None:
        try:
            write(asleep, "late")
            outcome.append(None)
        except BaseException as error:
            outcome.append(error)

    def early() -> None:
        """Send a read while the leader is paused. It is answered after the leader resumes."""
        try:
            read.append({c.spec.name for c in ask(asleep, lambda client: client.configs())})
        except BaseException as error:
            read.append(error)

    os.kill(pid, signal.SIGSTOP)
    try:
        writer, reader = threading.Thread(target=late), threading.Thread(target=early)
        writer.start()
        reader.start()
        until(lambda: _leads_elsewhere(witness, asleep), "another manager becomes the leader")
        write(witness, "meanwhile")
    finally:
        os.kill(pid, signal.SIGCONT)
    writer.join(DEADLINE)
    reader.join(DEADLINE)
    assert outcome, "the late write was answered"
    # The client may have timed out meanwhile. Any response must not come from the paused leader's old state.
    assert isinstance(read[0], Unavailable) or (isinstance(read[0], set) and "meanwhile" in read[0]), read
    for machine in others(swarm):
        seen = until(lambda machine=machine: configs(machine), "the managers answer")
        assert "meanwhile" in seen
        # The write was either refused, or forwarded to the current leader. It is never partly applied.
        assert ("late" in seen) == (outcome[0] is None), outcome
    assert leader(swarm) != asleep
    healthy(swarm, "m1", "m2", "m3")


def _leads_elsewhere(witness: Machine, asleep: Machine) -> bool:
    with contextlib.suppress(PyswarmError):
        return [name for name, status in manager_status(witness).items() if status == "Leader"] != [
            asleep.name
        ]
    return False


@pytest.mark.extended
def test_a_manager_is_demoted_and_promoted(swarm: LabCluster) -> None:
    first = leader(swarm)
    machine = others(swarm, first)[0]
    rest = sorted(m.name for m in others(swarm, machine))
    config = nodeconfig.load(machine.state)
    old_tls = TLS(config.cert("ca.pem"), config.cert("node.pem"), config.cert("node.key"))
    first.pyswarm("node", "demote", machine.name)
    until(lambda: machine.daemons() == ["supervisor", "agent"], "the demoted node's manager has exited")
    healthy(swarm, *rest)
    until(lambda: not (machine.state / "etcd").exists(), "the demoted node's etcd data is deleted")
    assert not (machine.state / "manager").exists()
    assert pki.identity(nodeconfig.load(machine.state).cert("node.pem")).role == "worker"
    until(lambda: _refused(first, old_tls), "the node's old manager certificate is refused")
    until(lambda: _state(first, machine.name) == NodeState.READY, "the node is ready as a worker")
    first.pyswarm("node", "promote", machine.name)
    healthy(swarm, "m1", "m2", "m3")
    until(lambda: KNOWN in configs(machine), "the promoted manager responds")
    assert pki.identity(nodeconfig.load(machine.state).cert("node.pem")).role == "manager"


def _refused(machine: Machine, tls: TLS) -> bool:
    async def go() -> bool:
        stub = Stub(channel(f"ipv4:{machine.address}:2378", tls=tls))
        try:
            await stub.unary(methods.INFO, Empty())
        except PermissionDenied:
            return True
        finally:
            await stub.close()
        return False

    return asyncio.run(go())


@pytest.mark.extended
def test_the_leader_itself_is_demoted(swarm: LabCluster) -> None:
    machine = leader(swarm)
    rest = sorted(m.name for m in others(swarm, machine))
    machine.pyswarm("node", "demote", machine.name)
    until(lambda: machine.daemons() == ["supervisor", "agent"], "the demoted node's manager has exited")
    healthy(swarm, *rest)
    others(swarm)[0].pyswarm("node", "promote", machine.name)
    healthy(swarm, "m1", "m2", "m3")


@pytest.mark.extended
def test_a_worker_finds_a_leader_that_it_has_never_heard_of(swarm: LabCluster) -> None:
    """This happens if the leader became a manager while the worker was offline."""
    healthy(swarm, "m1", "m2", "m3")
    first, worker = leader(swarm), swarm.lab.machine("w1")
    worker.kill()
    until(lambda: _state(first, "w1") == NodeState.DOWN, "w1 is marked down")
    known = (f"{others(swarm, first)[0].address}:2378",)
    nodeconfig.save(replace(nodeconfig.load(worker.state), managers=known))
    worker.start()
    until(lambda: _state(first, "w1") == NodeState.READY, "w1 has found the leader")


def test_a_worker_becomes_a_manager_and_a_worker_again(swarm: LabCluster) -> None:
    worker = swarm.lab.machine("w1")
    others(swarm)[0].pyswarm("node", "promote", "w1")
    healthy(swarm, "m1", "m2", "m3", "w1")
    until(lambda: KNOWN in configs(worker), "the promoted manager responds")
    worker.pyswarm("node", "demote", "w1")
    until(lambda: worker.daemons() == ["supervisor", "agent"], "the demoted node's manager has exited")
    healthy(swarm, "m1", "m2", "m3")


@pytest.mark.extended
def test_a_manager_leaves_and_joins_again(swarm: LabCluster) -> None:
    first = leader(swarm)
    machine = others(swarm, first)[0]
    rest = sorted(m.name for m in others(swarm, machine))
    refused = machine.exec("pyswarm", "leave", "--format=json")
    assert check_output("leave", refused.stdout, refused.returncode)["outcome"] == "needs-person"
    assert "Removing it leaves 2 managers out of 3" in refused.stderr
    machine.pyswarm("leave", "--force")
    assert machine.processes() == []
    assert _state(first, machine.name) == NodeState.DOWN, "the manager reported that it left"
    assert list(machine.state.rglob("*.pem")) == []
    healthy(swarm, *rest)
    first.pyswarm("node", "rm", machine.name)
    token = first.pyswarm("join-token", "-q", "manager").strip()
    *arguments, _ = swarm.lab.join_arguments(machine, token)
    machine.pyswarm("join", *arguments, f"{first.address}:2377")
    healthy(swarm, "m1", "m2", "m3")
    assert KNOWN in configs(machine)


@pytest.mark.extended
def test_a_dead_manager_that_was_removed_is_notified_and_joins_again(swarm: LabCluster) -> None:
    first = leader(swarm)
    machine = others(swarm, first)[0]
    machine.kill()
    until(
        lambda: manager_status(first)[machine.name] == "Unreachable",
        "the killed manager is marked unreachable",
    )
    first.pyswarm("node", "rm", "--force", machine.name)
    machine.start()
    refused = machine.exec("pyswarm", "start", "--format=json")
    assert check_output("start", refused.stdout, refused.returncode)["outcome"] == "not-allowed"
    assert "this node was removed from its cluster: run `pyswarm leave --force`" in refused.stderr
    assert machine.exec("pyswarm", "node", "ls").stderr == refused.stderr
    machine.pyswarm("leave", "--force")
    token = first.pyswarm("join-token", "-q", "manager").strip()
    *arguments, _ = swarm.lab.join_arguments(machine, token)
    machine.pyswarm("join", *arguments, f"{first.address}:2377")
    healthy(swarm, "m1", "m2", "m3")


@pytest.mark.extended
def test_roles_may_change_faster_than_the_managers_can_apply_them(swarm: LabCluster) -> None:
    """A node is demoted and promoted repeatedly. Whatever state each change is in when the next arrives, and whichever
    manager dies meanwhile, the last requested role wins."""
    healthy(swarm, "m1", "m2", "m3")
    first = leader(swarm)
    machine, witness = others(swarm, first)
    for number in range(3):
        first.pyswarm("node", "demote", machine.name)
        if number == 1:
            os.kill(supervisor.holder(machine.run / "agent.lock"), signal.SIGKILL)
        first.pyswarm("node", "promote", machine.name)
        if number == 2:
            with contextlib.suppress(ProcessLookupError):
                if pid := supervisor.holder(machine.run / "manager.lock"):
                    os.kill(pid, signal.SIGKILL)
    healthy(swarm, "m1", "m2", "m3")
    until(lambda: KNOWN in configs(machine), "the promoted manager responds")
    first.pyswarm("node", "demote", machine.name)
    until(lambda: machine.daemons() == ["supervisor", "agent"], "the demoted node's manager has exited")
    first.pyswarm("node", "promote", machine.name)
    first.pyswarm("node", "demote", machine.name)
    first.pyswarm("node", "promote", machine.name)
    healthy(swarm, "m1", "m2", "m3")
    assert KNOWN in configs(witness)


@pytest.mark.extended
def test_the_survivor_of_a_lost_quorum_starts_a_new_cluster(swarm: LabCluster) -> None:
    """Uses `init --force-new-cluster`. The other managers return, find that they are no longer members, and join
    again."""
    survivor, *lost = swarm.lab.machines[:3]
    write(survivor, "before-the-loss")
    for machine in lost:
        machine.kill()
    until(lambda: "no leader" in survivor.exec("pyswarm", "node", "ls").stderr, "there is no quorum")
    listed = survivor.exec("pyswarm", "ps")
    assert listed.returncode == 0 and "this node only" in listed.stderr
    survivor.pyswarm("init", "--force-new-cluster")
    assert "before-the-loss" in configs(survivor)
    write(survivor, "after-the-loss")
    until(
        lambda: manager_status(survivor)["m2"] == manager_status(survivor)["m3"] == "Unreachable",
        "the lost managers are marked unreachable",
    )
    for machine in lost:
        machine.start()
    healthy(swarm, "m1", "m2", "m3")
    for machine in lost:
        until(
            lambda machine=machine: {"before-the-loss", "after-the-loss"} <= configs(machine),
            f"{machine.name} has rejoined and has both configs",
        )


@pytest.mark.extended
def test_a_step_that_would_lose_the_quorum_is_refused(swarm: LabCluster) -> None:
    first = leader(swarm)
    second, third = others(swarm, first)
    third.kill()
    until(
        lambda: manager_status(first)[third.name] == "Unreachable", "the killed manager is marked unreachable"
    )
    for refusal in (
        no_quorum_refusal(first, "node", "demote", second.name),
        no_quorum_refusal(second, "leave"),
        no_quorum_refusal(first, "leave"),
    ):
        assert "would have no quorum" in refusal
        assert third.name in refusal, "the refusal names the unreachable manager"
    # The dead manager may be removed, and then the second, but not the last.
    first.pyswarm("node", "demote", third.name)
    healthy(swarm, *sorted((first.name, second.name)))
    until(lambda: _state(first, third.name) == NodeState.DOWN, "the dead node is marked down")
    first.pyswarm("node", "rm", third.name)
    first.pyswarm("node", "demote", second.name)
    healthy(swarm, first.name)
    assert "last manager" in no_quorum_refusal(first, "node", "demote", first.name)
    assert "last manager" in no_quorum_refusal(first, "leave")
    write(first, "alone")
