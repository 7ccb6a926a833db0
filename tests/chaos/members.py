"""Changes the cluster's membership during the faults, restores all nodes, and checks that they agree on it.

Changes are asked of whichever manager answers, again and again until one does: as a person would who means it. A
machine that dies for good, or leaves, is removed from the records and joins anew later, with another identity. What
would cost the managers their quorum for ever (two of three that lose their disks) is not a fault that anything
survives: so only one machine at a time is away, or another role than at home.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar

from cli.commands.trust import progress
from cli.machine.lab import Lab, Machine
from manager.keys.identity import node_tls
from manager.raft.membership import Membership
from manager.raft.voting import etcd_config
from manager.store.etcd import EtcdStore
from pyswarm.api import RotateRequest
from pyswarm.client import Client
from pyswarm.errors import Conflict, NotFound, PyswarmError
from pyswarm.host import nodeconfig
from pyswarm.objects import Node, NodeState
from pyswarm.transport import pki
from tests.chaos.plan import Kind
from tests.e2e.machine import processes

T = TypeVar("T")
CALL_TIMEOUT = 5.0
"""Seconds that a manager has to answer; then the next one is asked."""
CHANGE_TIMEOUT = 150.0
"""Seconds until a change must have been accepted, amid whatever faults there are."""


class NoEffect(Exception):
    """A fault that did nothing; says why."""


class Members:
    """The changes, each undone when its context ends; not where a run is broken off, whose machines go anyhow."""

    def __init__(self, lab: Lab, note: Callable[[str], None]) -> None:
        self._lab = lab
        self._note = note
        self._changing = asyncio.Lock()
        self.away: set[str] = set()
        """Names of machines that are on their way out or in."""

    def change(self, kind: Kind, machine: Machine) -> AbstractAsyncContextManager[None] | None:
        """None for kinds that change no membership. Entering raises NoEffect where the managers refuse."""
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

    # ------------------------------------------------------------------------------ asking

    async def call(self, work: Callable[[Client], Awaitable[T]], *, retry_refused: bool = True) -> T:
        """What the first manager says that answers. Where they refuse it is tried again, too, or with `insist` off
        ends in NoEffect. Raises NotFound."""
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
        raise AssertionError(f"no manager did within {CHANGE_TIMEOUT:.0f} s what was asked: {reason}")

    async def _update_node(self, machine: Machine, *, retry_refused: bool, **spec: Any) -> None:
        """Change a node's spec, if it is a node."""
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
        """Until all are managers again who are so at home: until then one more that is lost takes the quorum along."""
        names = {machine.name for machine in self._lab.machines if machine.role == "manager"}
        deadline = asyncio.get_running_loop().time() + CHANGE_TIMEOUT
        while asyncio.get_running_loop().time() < deadline:
            await asyncio.sleep(1.0)  # first, too: a member may just be on its way out
            nodes = await self.call(lambda client: client.nodes())
            voters = {n.description.hostname for n in nodes if n.manager_status and n.manager_status.raft_id}
            if names <= voters:
                return
        raise AssertionError(
            f"not within {CHANGE_TIMEOUT:.0f} s: {', '.join(sorted(names))} are managers again"
        )

    @asynccontextmanager
    async def _with_spec(self, machine: Machine, **spec: Any) -> AsyncGenerator[None]:
        """Another role or availability than at home."""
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
            result = await asyncio.to_thread(machine.exec, "pyswarm", "leave", "--force", "--purge")
            if result.returncode or result.stderr:
                self._note(f"{machine.name} leaves: {result.stderr.strip()}")

    async def _lose(self, machine: Machine) -> None:
        """Its disk is lost with it."""
        await asyncio.to_thread(machine.kill)
        await asyncio.to_thread(_wipe, machine)

    async def _remove(self, id: str) -> None:
        with contextlib.suppress(NotFound):
            await self.call(lambda client: client.remove("node", id, force=True))

    async def _join(self, machine: Machine) -> None:
        """With the token of its role at home, by one manager after the other until one lets it in."""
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

    # ------------------------------------------------------------------------------ the judgement

    async def remove_failed_joins(self) -> None:
        """Remove the records of attempts to join that came to nothing, as `pyswarm join` says."""
        ids = {_node_id(machine) for machine in self._lab.machines}
        for node in await self.call(lambda client: client.nodes()):
            if node.id not in ids:
                assert node.status.state != NodeState.READY, f"node {node.id} is ready, and no machine is it"
                self._note(f"an attempt to join has left the record {node.id}")
                await self._remove(node.id)

    async def disagreement(self) -> str:
        """Where the records, the certificates, Raft's members and the machines do not tell the same; "" if they do."""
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
    """The machine's identity in the cluster; "" while it has none."""
    try:
        return nodeconfig.load(machine.state).node_id
    except PyswarmError:
        return ""


def _wipe(machine: Machine) -> None:
    """Its disk is another one, which is empty."""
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
    """What a node's record and its machine do not agree on."""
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
    """The managers are the voters, there is no other member, and none trusts a root that is no more."""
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
        return f"not well in Raft: {', '.join(wrong)}"
    old = [machine.name for machine in managers if _etcd_started_at(machine) < _roots_written_at(machine)]
    return f"etcd has not been started since its roots changed: {', '.join(old)}" if old else ""


def _roots_written_at(machine: Machine) -> float:
    """When the roots that it trusts were written, in seconds since the epoch."""
    return (nodeconfig.load(machine.state).certs / "ca.pem").stat().st_mtime


def _etcd_started_at(machine: Machine) -> float:
    """When its etcd was started, rounded up to a second; 0 while there is none."""
    pid = next((p for p, a in processes(f"{machine.state}/etcd").items() if a[0].endswith("etcd")), None)
    if pid is None:
        return 0.0
    ticks = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19])
    boot = next(line for line in Path("/proc/stat").read_text().splitlines() if line.startswith("btime"))
    return int(boot.split()[1]) + ticks / os.sysconf("SC_CLK_TCK") + 1
