"""Base classes for the leader's work on volumes: moves, replicas and backups."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.heartbeats import registration_time
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.data.transfers.locks import Holder, Locks, Waiting
from manager.data.transfers.transfer import ask_node
from manager.data.volumes.users import about_work
from manager.mounts.volume_generations import (
    is_superseded,
    is_swapping,
    kept_volume,
    time_of_data,
    with_kept_data,
)
from pyswarm.api.node_commands import SettleVolumes
from pyswarm.errors import Conflict, PyswarmError, Unavailable
from pyswarm.objects import Cluster, Generation, Node, NodeState, Reason, Volume
from pyswarm.plumbing.clock import Clock, IdSource
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.volumes.generations import to_json
from pyswarm.rules.volumes.kept_data import lifetime
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

POLL = 60.0
"""Seconds between checks of what is due when nothing changes."""
_MIN_PAUSE = 0.1
"""Seconds that keep overdue work which cannot start from spinning the loop."""
MAX_CONCURRENT = 2
"""Maximum number of volumes copied concurrently."""


@dataclass(eq=False)
class VolumeWork:
    """Base class for the background work on volumes (moves, replication, backups) that runs while this manager is the
    leader."""

    _controller: Controller
    _broker: LogBroker
    _clock: Clock
    _ids: IdSource
    _locks: Locks
    _unseal: Callable[[bytes], bytes]
    _waiting: Waiting = field(default_factory=Waiting)
    """What each queued volume waits for. Clients see this as their progress."""
    _turns: asyncio.Semaphore = field(init=False, default_factory=lambda: asyncio.Semaphore(MAX_CONCURRENT))
    """Limits how many volumes are copied at once."""
    _wakeup: asyncio.Event = field(init=False, default_factory=asyncio.Event)
    _working: dict[str, asyncio.Task[None]] = field(
        init=False, default_factory=dict[str, "asyncio.Task[None]"]
    )
    """The running work, by the id of each of its volumes."""

    def _start(
        self, group: asyncio.TaskGroup, volumes: Sequence[Volume], work: Coroutine[None, None, None]
    ) -> asyncio.Task[None]:
        """Start `work` and mark the volumes as busy until it ends, even if it is cancelled before it begins."""

        def ended(_: object) -> None:
            for volume in volumes:
                del self._working[volume.id]
            self._wakeup.set()

        task = group.create_task(work)
        self._working.update((volume.id, task) for volume in volumes)
        task.add_done_callback(ended)
        return task

    def _idle(self, volumes: Sequence[Volume]) -> bool:
        return not any(volume.id in self._working for volume in volumes)

    def _find_holder(self, volumes: Sequence[Volume], repositories: Iterable[str]) -> Holder | None:
        """Return the work that keeps these volumes from their repositories."""
        # With a free repository, a backup waits for its turn. The oldest of the others has one.
        holders = (*self._locks.list_holders(repositories), *self._locks.list_backups())
        return next((holder for holder in holders if holder.volume not in volumes), None)

    async def _settle(
        self,
        volumes: Sequence[Volume],
        node_id: str,
        generations: Mapping[str, Generation],
        *,
        copied: float = 0.0,
    ) -> None:
        """Have a node switch to the data that has arrived for these volumes, and record what it has kept instead of
        overwriting it. `generations` are by name. With `copied`, the data is a replica of that time."""
        labels = {volume.spec.name: dict(volume.spec.labels) for volume in volumes}
        marks = {name: to_json(generation) for name, generation in generations.items()}
        request = SettleVolumes(labels=labels, copied=copied, generations=marks)
        kept = await ask_node(self._broker, node_id, request)

        def record(tx: Transaction) -> None:
            for volume in volumes:  # the node has that data, whatever became of the volume
                if name := kept.get(volume.spec.name):
                    record_kept(tx, volume, name, node_id)

        if any(kept.values()):
            await self._controller.submit(record)


@dataclass(eq=False)
class ScheduledWork(VolumeWork, ABC):
    """Base class for periodic work on volumes (replication and backups). The work on a volume is cancelled when the
    volume begins to move; `VolumeMover` then takes over."""

    async def run(self) -> None:
        """Find the volume operations that are due, and run them."""
        self._controller.observe(self._observe)
        async with asyncio.TaskGroup() as group:
            while True:
                self._wakeup.clear()
                seconds = await self._start_due(group)
                await within(min(POLL, max(seconds, _MIN_PAUSE)), self._wakeup.wait())

    @abstractmethod
    async def _start_due(self, group: asyncio.TaskGroup) -> float:
        """Start the work that is due, and return the seconds until more is due."""

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        for change in changes:
            if isinstance(change.obj, Node) and _is_ready_node(change.after) != _is_ready_node(change.before):
                self._wakeup.set()
            if isinstance(change.obj, Cluster):  # it has the default backup settings
                self._wakeup.set()
            if isinstance(change.obj, Volume):
                self._wakeup.set()
                work = self._working.get(change.obj.id)
                if work is not None and _outdates_work(*change.of(Volume)):
                    work.cancel()

    async def _record(self, volumes: Sequence[Volume], change: Callable[[Volume], Volume]) -> None:
        """Apply `change` to the store record of each volume, in one transaction. A volume is skipped if it has moved to
        another node or got other data since `volumes` was read."""

        def write(tx: Transaction) -> None:
            for volume in volumes:
                current = tx.view.get(Volume, volume.id)
                if current is not None and same_data(current, volume):
                    changed = change(current)
                    if changed != current:
                        tx.put(changed)

        with suppress(Conflict, Unavailable):  # the next leader does the work again
            await self._controller.submit(write)

    async def _failure(self, code: Code, error: PyswarmError | str, volumes: Sequence[Volume]) -> Reason:
        """Return the reason for a failure of work on these volumes."""
        text = str(error) or type(error).__name__
        return reason(code, detail=await self._controller.read(lambda view: about_work(view, text, volumes)))


async def wait_for_reconnects(controller: Controller, broker: LogBroker) -> None:
    """Wait until the nodes that an earlier leader saw Ready have connected, or have had their time to."""

    def is_node_missing(view: View) -> bool:
        return any(view.is_ready(node.id) and not broker.connected(node.id) for node in view.nodes())

    seconds = await controller.read(lambda view: registration_time(view.settings, len(list(view.nodes()))))
    for _ in range(round(seconds)):
        if not await controller.read(is_node_missing):
            return
        await asyncio.sleep(1)


def record_kept(tx: Transaction, volume: Volume, name: str, node_id: str) -> None:
    """Record that the node has kept replaced data of `volume` as the volume `name`."""
    if (kept := tx.view.by_name(Volume, name)) is None:  # the node may have reported it first
        cause = "replaced" if is_superseded(volume, node_id) else "failover"
        kept = kept_volume(tx.view.new_id(), volume, name, node_id, cause)
        if volume.scrub and node_id == volume.node_id and is_swapping(volume):
            kept = replace(kept, is_scratch=True)  # it is deleted, so that no restore brings it back
        tx.put(
            replace(
                kept, kept_at=time_of_data(volume, node_id) or tx.now, expires_at=tx.now + lifetime(cause)
            )
        )
    if (current := tx.view.get(Volume, volume.id)) and current.other_data:
        tx.put(with_kept_data(current, kept, node_id))


def _outdates_work(before: Volume | None, after: Volume | None) -> bool:
    """Return whether a running copy or backup no longer reads the volume's live data, or is in the way of its move."""
    if after is None or after.move is not None:
        return True
    return before is not None and not same_data(before, after)


def same_data(first: Volume, second: Volume) -> bool:
    return (first.node_id, first.generation) == (second.node_id, second.generation)


def _is_ready_node(node: object) -> bool:
    return isinstance(node, Node) and node.status.state == NodeState.READY
