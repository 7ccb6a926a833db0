"""Taking a cluster to another version, node by node; each is looked at before the next one's turn."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from cli.machine import legacy_upgrade as older
from cli.machine.packages import Packages
from node_agent.self_update import packing
from pyswarm.api.node_commands import ConfirmUpgrade, DescribeProgram, TakePackage
from pyswarm.api.node_commands import Upgrade as Install
from pyswarm.clock import Clock
from pyswarm.concurrency import run_concurrently
from pyswarm.errors import Conflict, Invalid, PyswarmError
from pyswarm.objects import Node, NodeState, TaskState
from pyswarm.remote.node_client import CHUNK, Say, ask

if TYPE_CHECKING:
    from pyswarm.client import Client

BACK_WITHIN = 120.0
"""Seconds that a node has to settle on either version."""
_BACK = "has {} again"
_NOW = {"taken back": _BACK, "failed": "may need help"}
"""What has become of a node whose upgrade has ended so."""
SENT_AT_ONCE = 4
"""Nodes that get their packages at the same time: all of it passes through a manager."""
PAUSE = 0.2


class NotUpgraded(PyswarmError):
    """An upgrade has stopped; the text says at which node, and what the cluster has now."""


@dataclass(frozen=True, slots=True)
class Step:
    node: Node
    files: Sequence[Path]
    older: bool = False
    """Whether its version knows nothing of upgrades."""

    @property
    def name(self) -> str:
        return name_of(self.node)


def name_of(node: Node) -> str:
    return node.description.hostname or node.id


def in_order(nodes: Iterable[Node]) -> Sequence[Node]:
    """Managers first, the leader last of all. Pure."""

    def rank(node: Node) -> tuple[int, str]:
        status = node.manager_status
        return (1 if status is None else 2 if status.leader else 0, name_of(node))

    return sorted(nodes, key=rank)


def unwell(node: Node, nodes: Sequence[Node]) -> str:
    """What speaks against going on with the next node; "" when nothing does. Pure."""
    if node.status.state != NodeState.READY:
        return f"it is {node.status.state.name.lower()}"
    lost = [
        name_of(each)
        for each in nodes
        if each.manager_status is not None and each.manager_status.reachability != "reachable"
    ]
    return f"of the managers {', '.join(lost)} cannot be reached" if lost else ""


class Upgrade:
    """One run of `pyswarm upgrade`, over one connection: whatever restarts, it comes back."""

    def __init__(self, client: Client, packages: Packages, clock: Clock, say: Say, patience: float) -> None:
        """`patience`: seconds in which a node has to be well after its upgrade."""
        self._patience = patience
        self._client = client
        self._packages = packages
        self._clock = clock
        self._say = say
        self._turns = asyncio.Semaphore(SENT_AT_ONCE)

    async def plan(self, only: Sequence[str], *, again: bool) -> Sequence[Step]:
        """The nodes to upgrade, in order, each with its packages: all of them are there, and can be installed. Raises
        Invalid with everything that is in the way; until then nothing has changed."""
        nodes = await self._client.nodes()
        chosen = [await self._client.get(Node, name) for name in only] or nodes
        old = [
            node
            for node in in_order(chosen)
            if again or node.description.engine_version != self._packages.version
        ]
        for node in nodes:
            if old and (trouble := unwell(node, nodes)) and (not only or node in old):
                raise Conflict(
                    f"{name_of(node)} is not well: {trouble}: see `pyswarm doctor --all`, then try again"
                )
        steps: list[Step] = []
        refused: list[str] = []
        async with run_concurrently(*map(self._prepared, old)) as preparing:
            for found in asyncio.as_completed(preparing):
                step = await found
                if isinstance(step, Step):
                    steps.append(step)
                else:
                    refused.append(step)
        if refused:
            raise Invalid("nothing was changed, since not every node can take it:\n  " + "\n  ".join(refused))
        return sorted(steps, key=lambda step: old.index(step.node))

    async def _prepared(self, node: Node) -> Step | str:
        try:
            async with self._turns:
                return await self._step(node)
        except PyswarmError as error:
            return f"{name_of(node)}: {error}"

    async def _step(self, node: Node) -> Step:
        """Send a node its packages, and have it look whether it could install them."""
        every = self._packages.files
        try:
            program = await ask(self._client, DescribeProgram(), node=node.id)
        except Invalid:
            await older.prepare(self._client, node, every, self._patience)
            return Step(node, every, older=True)
        here = packing.Installed(*(program[field.name] for field in dataclasses.fields(packing.Installed)))
        try:
            fitting = packing.fitting([str(file) for file in every], here)
        except packing.Unpackable as error:
            raise Invalid(str(error)) from None
        files = [Path(file) for file in fitting]
        for file in files:
            digest = await asyncio.to_thread(_digest, file)
            await ask(
                self._client,
                TakePackage(name=file.name, digest=digest),
                node=node.id,
                data=_pieces(file),
            )
        await ask(
            self._client,
            Install(packages=tuple(file.name for file in files), dry=True),
            node=node.id,
        )
        return Step(node, files)

    async def take(self, step: Step) -> None:
        """Upgrade one node, and see that it is well. Raises NotUpgraded when it went back to what it had."""
        began = self._clock.monotonic()
        working = await self._working(step.node)
        if step.older:
            await older.begin(self._client, step.node, self._patience)
        else:
            names = tuple(file.name for file in step.files)
            await ask(
                self._client,
                Install(packages=names, patience=self._patience),
                node=step.node.id,
            )
        trouble = await self._until(lambda: self._trouble(step, working), self._patience)
        if trouble:
            await self._take_back(step, trouble)
        await ask(self._client, ConfirmUpgrade(good=True), node=step.node.id)
        await self._until(lambda: self._unsettled(step), BACK_WITHIN)
        if step.older:
            await older.clean(self._client, step.node)
        self._say(
            f"{step.name}: {self._packages.version}, and well after {self._clock.monotonic() - began:.0f} s"
        )

    async def _take_back(self, step: Step, trouble: str) -> None:
        """Have the node go back to what it had. It does so by itself, too, where its agent does not answer."""
        with contextlib.suppress(PyswarmError):
            await ask(self._client, ConfirmUpgrade(good=False, text=trouble), node=step.node.id)
        lost = await self._until(lambda: self._unsettled(step), self._patience + BACK_WITHIN)
        if lost:
            raise self._not_upgraded(step, f"does not answer ({lost})", trouble)
        phase, text = await self._phase(step)
        raise self._not_upgraded(step, _NOW.get(phase, _BACK), text or trouble)

    def _not_upgraded(self, step: Step, now: str, trouble: str) -> NotUpgraded:
        former = step.node.description.engine_version
        return NotUpgraded(
            f"{step.name} was not well with {self._packages.version}, and {now.replace('{}', former)}\n{trouble}"
        )

    # ------------------------------------------------------------------------------ how a node is

    async def _until(self, trouble: Callable[[], Awaitable[str]], seconds: float) -> str:
        """Wait until there is no trouble; returns what is left of it."""
        end = self._clock.monotonic() + seconds
        while True:
            try:
                found = await trouble()
            except NotUpgraded:
                raise
            except PyswarmError as error:  # a manager or an agent that restarts
                found = str(error)
            if not found or self._clock.monotonic() > end:
                return found
            await asyncio.sleep(PAUSE)

    async def _working(self, node: Node) -> Collection[str]:
        """Ids of the tasks that run on it."""
        tasks = await self._client.tasks([("node", node.id)])
        return {
            task.id
            for task in tasks
            if task.status.state == TaskState.RUNNING and task.desired_state == TaskState.RUNNING
        }

    async def _trouble(self, step: Step, working: Collection[str]) -> str:
        """What is missing until the node is well: the new version runs there, the managers are content with it, and its
        containers are those of before. Raises NotUpgraded when the node has given up."""
        phase, text = await self._phase(step)
        if phase in _NOW:
            raise self._not_upgraded(step, _NOW[phase], text)
        if phase != "trying":
            return "the new version does not start"
        nodes = await self._client.nodes()
        node = next(each for each in nodes if each.id == step.node.id)
        if node.description.engine_version != self._packages.version:
            return f"it still says that it has {node.description.engine_version}"
        if found := unwell(node, nodes):
            return found
        tasks = await self._client.tasks([("node", node.id)])
        ended = [
            task.id
            for task in tasks
            if task.id in working
            and task.desired_state == TaskState.RUNNING
            and task.status.state != TaskState.RUNNING
        ]
        return f"{len(ended)} of its containers do not run any more" if ended else ""

    async def _unsettled(self, step: Step) -> str:
        phase, text = await self._phase(step)
        return text or phase if phase in ("installing", "trying") else ""

    async def _phase(self, step: Step) -> tuple[str, str]:
        try:
            program = await ask(self._client, DescribeProgram(), node=step.node.id)
        except Invalid:  # the former version still answers, which knows nothing of upgrades
            return "none", ""
        return program["upgrade"]["phase"], program["upgrade"]["text"]


def _digest(file: Path) -> str:
    with file.open("rb") as data:
        return hashlib.file_digest(data, "sha256").hexdigest()


async def _pieces(file: Path) -> AsyncIterator[bytes]:
    with file.open("rb") as data:
        while piece := await asyncio.to_thread(data.read, CHUNK):
            yield piece
