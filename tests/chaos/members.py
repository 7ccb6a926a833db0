"""Changes the cluster's membership during the faults, restores all nodes, and checks that they agree on it.

Each change is retried on the managers in turn until one responds, as a persistent user would do. A machine that dies
permanently or leaves is removed from the cluster, and later joins again with a new identity. No cluster survives a
permanent loss of quorum (two of three managers losing their disks), so only one machine at a time is absent or demoted.
"""

import asyncio
import contextlib
import os
import shutil
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from cli.commands.trust import progress
from cli.machine.lab import Lab, Machine
from manager.keys.identity import node_tls
from manager.raft.membership import Membership
from manager.startup.voting import etcd_config
from manager.store.etcd import EtcdStore
from pyswarm.api import RotateRequest
from pyswarm.client import Client
from pyswarm.errors import Conflict, NotFound, PyswarmError
from pyswarm.host import nodeconfig
from pyswarm.objects import Node, NodeState
from pyswarm.transport import pki
from tests.chaos.plan import Kind
from tests.e2e.machine import processes

CALL_TIMEOUT = 5.0
"""The seconds that a manager has to respond before the next one is tried."""
CHANGE_TIMEOUT = 150.0
"""The seconds within which a change must be accepted, whatever faults are active."""


class NoEffect(Exception):
    """A fault had no effect. The message gives the reason."""


class Members:
    """Membership changes as context managers that undo them on exit. An aborted run skips the undo, because its
    machines are removed anyway."""

    def __init__(self, lab: Lab, note: Callable[[str], None]) -> None:
        self._lab = lab
        self._note = note
        self._changing = asyncio.Lock()
        self.away: set[str] = set()
        """The names of the machines that are leaving or joining."""

    def change(self, kind: Kind, machine: Machine) -> AbstractAsyncContextManager[None] | None:
        """Return the change for this kind of fault, or None if it is not a membership change. Entering it raises
        NoEffect if the managers refuse."""
        match kind:
            case "demote":
                return self._exclusively(self._with_spec(machine, role="worker"))
            case "promote":
                return self._with_spec(machine, role="manager")
            case "drain":
                return self._with_spec(machine, availability="drain")
            case "leave":
                return self._exclusively(self._replaced(machine, self._leave))
            case "lose":
                return self._exclusively(self._replaced(machine, self._lose))
            case "rotate tokens":
                return self._rotate_tokens()
            case "rotate root":
                return self._rotate_root()
            case _:
                return None

    # ------------------------------------------------------------------------------ requests

    async def call[T](self, work: Callable[[Client], Awaitable[T]], *, retry_refused: bool = True) -> T:
        """Return the result from the first manager that responds. A refused request is retried too, or raises NoEffect
        if `retry_refused` is off. NotFound is passed on."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + CHANGE_TIMEOUT
        reason = "there is no manager"
        while loop.time() < deadline:
            for machine in self._lab.machines:
                try:
                    async with (
                        asyncio.timeout(CALL_TIMEOUT),
                        Client.local(machine.run / "pyswarm.sock", CALL_TIMEOUT) as client,
                    ):
                        return await work(client)
                except NotFound:
                    raise
                except (PyswarmError, TimeoutError) as error:
                    reason = f"{type(error).__name__}: {error}"
                    if (
                        isinstance(error, Conflict)
                        and "changed meanwhile" not in reason
                        and not retry_refused
                    ):
                        raise NoEffect(reason) from error
            await asyncio.sleep(0.2)
        raise AssertionError(f"no manager accepted the request within {CHANGE_TIMEOUT:.0f} s: {reason}")

    async def _update_node(self, machine: Machine, *, retry_refused: bool, **spec: Any) -> None:
        """Change the spec of the machine's node, if the machine is in the cluster."""
        id = _node_id(machine)

        async def work(client: Client) -> None:
            node = await client.get(Node, id)
            if (changed := replace(node.spec, **spec)) != node.spec:
                await client.update(node, changed)

        if id:
            with contextlib.suppress(NotFound):
                await self.call(work, retry_refused=retry_refused)

    # ------------------------------------------------------------------------------ changes

    @asynccontextmanager
    async def _exclusively(self, change: AbstractAsyncContextManager[None]) -> AsyncGenerator[None]:
        if self._changing.locked():
            raise NoEffect("another machine is away")
        async with self._changing:
            async with change:
                yield
            await self._wait_for_voters()

    async def _wait_for_voters(self) -> None:
        """Wait until all original managers are voters again. Until then, losing another would lose the quorum."""
        names = {machine.name for machine in self._lab.machines if machine.role == "manager"}
        deadline = asyncio.get_running_loop().time() + CHANGE_TIMEOUT
        while asyncio.get_running_loop().time() < deadline:
            await asyncio.sleep(1.0)  # also before the first check: a member may be about to leave
            nodes = await self.call(lambda client: client.nodes())
            voters = {n.description.hostname for n in nodes if n.manager_status and n.manager_status.raft_id}
            if names <= voters:
                return
        raise AssertionError(
            f"not within {CHANGE_TIMEOUT:.0f} s: {', '.join(sorted(names))} are managers again"
        )

    @asynccontextmanager
    async def _with_spec(self, machine: Machine, **spec: Any) -> AsyncGenerator[None]:
        """Change the node's role or availability for the duration of the block."""
        original = {"role": machine.role, "availability": "active"}
        await self._update_node(machine, retry_refused=False, **spec)
        yield
        await self._update_node(machine, retry_refused=True, **{key: original[key] for key in spec})

    @asynccontextmanager
    async def _replaced(
        self, machine: Machine, go: Callable[[Machine], Awaitable[None]]
    ) -> AsyncGenerator[None]:
        """The machine leaves or dies; its record is removed, and another machine joins in its place."""
        id = _node_id(machine)
        self.away.add(machine.name)
        await go(machine)
        await self._remove(id)
        yield
        await self._join(machine)
        self.away.discard(machine.name)

    async def _leave(self, machine: Machine) -> None:
        while (machine.state / "node.json").exists():
            flags = ("--force", "--purge", "--abandon-volumes")
            result = await asyncio.to_thread(machine.exec, "pyswarm", "leave", *flags)
            if result.returncode or result.stderr:
                self._note(f"{machine.name} leaves: {result.stderr.strip()}")

    async def _lose(self, machine: Machine) -> None:
        """Kill the machine and wipe its disk."""
        await asyncio.to_thread(machine.kill)
        await asyncio.to_thread(_wipe, machine)

    async def _remove(self, id: str) -> None:
        with contextlib.suppress(NotFound):
            await self.call(lambda client: client.remove("node", id, force=True))

    async def _join(self, machine: Machine) -> None:
        """Join with the token of the machine's original role, trying the managers in turn until one admits it."""
        deadline = asyncio.get_running_loop().time() + CHANGE_TIMEOUT
        number = 0
        while asyncio.get_running_loop().time() < deadline:
            await asyncio.to_thread(_boot, machine)
            tokens = await self.call(lambda client: client.join_tokens())
            token = tokens.manager if machine.role == "manager" else tokens.worker
            *arguments, _ = self._lab.join_arguments(machine, token)
            remote = tokens.addresses[number % len(tokens.addresses)]
            result = await asyncio.to_thread(machine.exec, "pyswarm", "join", *arguments, remote)
            if result.returncode == 0:
                return
            self._note(f"{machine.name} could not join by {remote}: {result.stderr.strip()}")
            await self._leave(machine)
            number += 1
        raise AssertionError(f"{machine.name} could not join within {CHANGE_TIMEOUT:.0f} s")

    @asynccontextmanager
    async def _rotate_tokens(self) -> AsyncGenerator[None]:
        before = await self.call(lambda client: client.join_tokens())
        request = RotateRequest(worker_token=True, manager_token=True)
        after = await self.call(lambda client: client.join_tokens(request))
        assert {before.worker, before.manager}.isdisjoint((after.worker, after.manager))
        yield

    @asynccontextmanager
    async def _rotate_root(self) -> AsyncGenerator[None]:
        await self.call(lambda client: client.rotate_ca(), retry_refused=False)
        yield

    # ------------------------------------------------------------------------------ checks

    async def remove_failed_joins(self) -> None:
        """Remove the node records of failed attempts to join, as `pyswarm join` advises."""
        ids = {_node_id(machine) for machine in self._lab.machines}
        for node in await self.call(lambda client: client.nodes()):
            if node.id not in ids:
                assert node.status.state != NodeState.READY, (
                    f"node {node.id} is ready, but belongs to no machine"
                )
                self._note(f"an attempt to join has left the record {node.id}")
                await self._remove(node.id)

    async def disagreement(self) -> str:
        """Describe how the node records, certificates, Raft members and machines disagree, or return "" if they
        agree."""
        managers = [machine for machine in self._lab.machines if machine.role == "manager"]
        async with Client.local(managers[0].run / "pyswarm.sock", CALL_TIMEOUT) as client:
            info, nodes = await client.info(), await client.nodes()
        assert info.cluster is not None
        by_id = {node.id: node for node in nodes}
        if by_id.keys() != {_node_id(machine) for machine in self._lab.machines}:
            return f"the records are of {', '.join(sorted(n.description.hostname for n in nodes))}"
        rotation = progress(info.cluster, nodes)
        if not rotation.done:
            return f"the root CA is being replaced: {rotation}"
        root = info.cluster.root_ca.cert
        wrong = [_node_mismatches(machine, by_id[_node_id(machine)], root) for machine in self._lab.machines]
        return "; ".join(filter(None, wrong)) or await _raft_mismatches(managers)


def _node_id(machine: Machine) -> str:
    """Return the machine's node id, or "" if it has none."""
    try:
        return nodeconfig.load(machine.state).node_id
    except PyswarmError:
        return ""


def _wipe(machine: Machine) -> None:
    """Empty the machine's disk, as if it had been replaced."""
    machine.clear()
    for path in machine.state.iterdir() if machine.state.exists() else ():
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()


def _boot(machine: Machine) -> None:
    if not machine.connected:
        machine.start()


def _node_mismatches(machine: Machine, node: Node, root: str) -> str:
    """Describe how a node's record differs from its machine, or return "" if they agree."""
    config = nodeconfig.load(machine.state)
    identity = pki.identity(config.cert("node.pem"))
    expected = {
        "role": (machine.role, node.spec.role, node.role, config.role, identity.role),
        "name": (machine.name, node.description.hostname),
        "identity": (node.id, identity.node_id),
        "certificate": (node.certificate_serial, identity.serial),
        "roots": (root, config.cert("ca.pem").decode()),
        "issuer": (pki.key_id(root), pki.issuer_id(config.cert("node.pem"), root)),
        "availability": ("active", node.spec.availability),
        "state": (NodeState.READY, node.status.state),
    }
    wrong = [f"{what} {values}" for what, values in expected.items() if len(set(values)) > 1]
    return f"{machine.name}: {', '.join(wrong)}" if wrong else ""


async def _raft_mismatches(managers: Sequence[Machine]) -> str:
    """Check that exactly the managers are Raft voters, and that none trusts a removed root CA. Return the problem, or
    ""."""
    config = nodeconfig.load(managers[0].state)
    store = EtcdStore.connect([etcd_config(config).client_endpoint], node_tls(config))
    try:
        members = await Membership(store.client).status()
    finally:
        await store.close()
    names = {_node_id(machine): machine.name for machine in managers}
    if sorted(member.name for member in members) != sorted(names):
        return f"Raft's members are {[names.get(m.name, m.name) for m in members]}"
    wrong = [names[m.name] for m in members if m.learner or not m.reachable]
    if wrong:
        return f"not healthy Raft voters: {', '.join(wrong)}"
    old = [machine.name for machine in managers if _etcd_started_at(machine) < _roots_written_at(machine)]
    return f"etcd has not been started since its roots changed: {', '.join(old)}" if old else ""


def _roots_written_at(machine: Machine) -> float:
    """Return the Unix time at which the machine's trusted roots were written."""
    return (nodeconfig.load(machine.state).certs / "ca.pem").stat().st_mtime


def _etcd_started_at(machine: Machine) -> float:
    """Return the Unix time at which the machine's etcd started, rounded up by a second; 0 if it is not running."""
    pid = next((p for p, a in processes(f"{machine.state}/etcd").items() if a[0].endswith("etcd")), None)
    if pid is None:
        return 0.0
    ticks = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19])
    boot = next(line for line in Path("/proc/stat").read_text().splitlines() if line.startswith("btime"))
    return int(boot.split()[1]) + ticks / os.sysconf("SC_CLK_TCK") + 1
