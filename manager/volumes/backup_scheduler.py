"""Runs scheduled volume backups on the leader, and gives clients access to the backups.

A stack's volumes are backed up together (`manager.volumes.backup_runs`). Backups share no lock with the replication or
moving of volumes, so a backup server that hangs delays only the backups of the stacks that use it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, replace

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import View
from manager.mounts.backup_series import destination_of, expects_repository
from manager.volumes.backup_attempts import Attempt
from manager.volumes.backup_dumps import await_dumps, record_dump
from manager.volumes.backup_runs import BackupRun, merge_freezes, plan_runs
from manager.volumes.backup_steps import Part
from manager.volumes.locks import Holder
from manager.volumes.replication import is_untried, next_backup
from manager.volumes.restore_members import group_to_record
from manager.volumes.stored_data import require_data
from manager.volumes.transfer import ask_node, backup_of, list_request
from manager.volumes.work import ScheduledWork
from pyswarm.api import NodeCommand
from pyswarm.api.node_commands import (
    BackUpVolume,
    BackUpVolumes,
    ExtractBackup,
    ListBackups,
    VerifyBackup,
    read,
)
from pyswarm.errors import (
    Conflict,
    NoSpace,
    NoSuchObject,
    NotFound,
    PermissionDenied,
    PyswarmError,
    Unavailable,
)
from pyswarm.objects import Reason, Volume
from pyswarm.plumbing.clock import rfc3339
from pyswarm.previous_release import backs_up_at_once
from pyswarm.rules.backups.reference import LATEST, BackupReference
from pyswarm.rules.volumes.backup_rules import choose_backup
from pyswarm.status.codes import Code
from pyswarm.status.reasons import backup_failure

log = logging.getLogger(__name__)

SLOT_TIMEOUT = 30.0
"""Seconds after which a running backup no longer counts against the limit on concurrent backups."""
LOOKUP_TIMEOUT = 8.0
"""Seconds that a deploy waits to learn whether its new volumes already have backups."""

REPOSITORY_VERBS = (ExtractBackup.verb, ListBackups.verb, VerifyBackup.verb)
Unseal = Callable[[bytes], bytes]


@dataclass(eq=False)
class BackupScheduler(ScheduledWork):
    """Runs due backups while this manager is the leader."""

    async def _start_due(self, group: asyncio.TaskGroup) -> float:
        now = self._clock.now()
        runs, soonest = await self._controller.read(lambda view: plan_runs(view, now))
        for run in runs:
            if self._idle(run.volumes):
                self._start(group, run.volumes, self._back_up(run))
        return soonest - now

    async def _back_up(self, run: BackupRun) -> None:
        volumes, started_at = run.volumes, self._clock.now()
        repositories = await self._controller.read(lambda view: [destination_of(view, v) for v in volumes])
        attempt = Attempt(
            run,
            status={v.id: next_backup(v, started_at, requested=v.id in run.requested) for v in volumes},
            repositories={volume.id: to for volume, to in zip(volumes, repositories, strict=True)},
        )
        # Two processes that create a repository at the same time corrupt it, and pruning needs exclusive access.
        locked = self._locks.hold(repositories, Holder("backup", volumes[0]))
        async with self._queued(volumes, repositories, locked, self._concurrency_slot()):
            async with AsyncExitStack() as commands:
                parts = await self._save(commands, attempt)
                for part in parts:
                    await part.advance()  # find the expired backups
                spared = await self._controller.read(lambda view: attempt.spare(view, parts))
                for part in parts:
                    await part.advance(spared)  # delete them
            failures = {part: await self._explain(part, attempt) for part in parts}
        with suppress(Conflict, Unavailable):  # the next leader does the work again
            await self._controller.submit(lambda tx: attempt.record(tx, failures))

    async def _save(self, commands: AsyncExitStack, attempt: Attempt) -> Sequence[Part]:
        """Have the nodes freeze and upload the volumes. Each then waits for the word to prune."""
        groups = attempt.run.groups
        attempt.dumps = {
            group[0].id: await await_dumps(self._controller, self._clock, group) for group in groups
        }
        attempt.at = self._clock.now()
        homes = await self._controller.read(lambda view: [view.node(group[0].node_id) for group in groups])
        if not any(node and backs_up_at_once(node) for node in homes):
            merged = await self._controller.read(lambda view: merge_freezes(view, groups))
            parts = await self._save_together(commands, attempt, list(map(Part, merged)))
            if len(groups) == 1 or not any(isinstance(part.error, NoSpace) for part in parts):
                return parts
            await commands.aclose()
        # One after another, the order still holds, and a node needs room for only one temporary copy.
        return [
            part for group in groups for part in await self._save_together(commands, attempt, [Part(group)])
        ]

    async def _save_together(
        self, commands: AsyncExitStack, attempt: Attempt, parts: Sequence[Part]
    ) -> Sequence[Part]:
        """Return the parts that were attempted."""
        # The databases come last, so that little changes between their first copy and their freeze. What failed the
        # last time comes first, so that a retry ends early.
        retried = [part for part in parts if any(backup_failure(volume.backups) for volume in part.volumes)]
        for part in (*retried, *(part for part in reversed(parts) if part not in retried)):
            try:
                await part.prepare(commands, self._broker, await self._request(part, attempt))
            except PyswarmError as error:
                part.error = error
            if isinstance(part.error, NoSpace) or attempt.is_pointless(parts):
                return [part for part in parts if part.error]
        if not attempt.moments:
            with suppress(Conflict, Unavailable):  # the backups are then listed without a record
                attempt.moments = await self._controller.submit(attempt.begin_moments)
        for part in parts:
            await part.advance()  # freeze
        for part in (*retried, *(part for part in parts if part not in retried)):
            if attempt.is_pointless(parts):
                return [part for part in parts if part.error or part.is_saved]
            await part.advance()  # upload
        return parts

    async def _request(self, part: Part, attempt: Attempt) -> BackUpVolumes:
        volumes, dumps = part.volumes, attempt.dumps_of(part)
        home = await self._controller.read(lambda view: view.node(volumes[0].node_id))
        await require_data(self._broker, home, volumes)

        def request(view: View, volume: Volume) -> BackUpVolume:
            plain, status = backup_of(view, volume, self._unseal), attempt.status[volume.id]
            # The user may yet want another of the backups, if a restore has brought the wrong one.
            is_new_data = any(map(is_untried, attempt.run.volumes))
            # Pruning needs the repository for itself, so beside an image's upload it is left to the next backup.
            is_shared = self._locks.is_shared(plain.to)
            return replace(
                plain,
                keep={} if is_new_data or is_shared or dumps.obstacles else plain.keep,
                dumps={d.service: d.request.arguments() for d in dumps.dumps if d.volume == volume.spec.name},
                requested=attempt.run.is_requested,
                series=status.series,
                provisional=attempt.at < status.provisional_until,
                expects_repository=expects_repository(view, volume, plain.to),
                group=group_to_record(view, volume, volumes),
            )

        requests = await self._controller.read(lambda view: [request(view, volume) for volume in volumes])
        return BackUpVolumes(volumes=tuple(request.arguments() for request in requests), stepwise=True)

    async def _explain(self, part: Part, attempt: Attempt) -> Reason | None:
        """Return what went wrong with a part, if anything, and record the dumps that were made."""
        volumes, dumps, errors = part.volumes, attempt.dumps_of(part), part.report.get("dump_errors", {})
        if not part.is_saved:
            failure = await self._failure(Code.BACKUP_FAILED, part.error or "the node saved nothing", volumes)
            log.warning(
                "cannot back up volume(s) %s: %s", ", ".join(v.spec.name for v in volumes), failure.text
            )
            return failure
        for dump in dumps.dumps:
            if dump.service not in errors:
                await record_dump(self._controller, dump.request.task)
        if causes := [*dumps.obstacles, *errors.values()]:
            detail = f"{'; '.join(causes)} (only the files were saved)"
            return await self._failure(Code.BACKUP_FAILED, detail, volumes)
        if cause := part.error or part.report["prune_error"]:
            return await self._failure(Code.PRUNE_FAILED, cause, volumes)
        return None

    @asynccontextmanager
    async def _concurrency_slot(self) -> AsyncGenerator[None]:
        await self._turns.acquire()
        held = [self._turns]

        def release() -> None:
            if held:
                held.pop().release()

        timer = asyncio.get_running_loop().call_later(SLOT_TIMEOUT, release)
        try:
            yield
        finally:
            timer.cancel()
            release()


def with_repository(view: View, command: NodeCommand, unseal: Unseal, *, admin: bool = False) -> NodeCommand:
    """Fill in the backup repository and its credentials in a client's command about a volume's backups.

    Both come from the volume's settings, and replace any that the client gave. If the client named no node to run the
    command, the node with the volume's data is chosen if it is ready, because it is known to reach the repository.
    An `admin` reaches backups from outside the volume's stack, but only by asking for them, and never as `latest`.
    """
    all_stacks = read(ListBackups, command.args).all_stacks
    if all_stacks and not admin:
        raise PermissionDenied("listing the backups of all stacks requires the admin role")
    # VerifyBackup's arguments cover those of ListBackups.
    request = (
        read(ExtractBackup, command.args)
        if command.verb == ExtractBackup.verb
        else read(VerifyBackup, command.args)
    )
    volume = view.by_name(Volume, request.name)
    if volume is None:
        raise NoSuchObject("volume", request.name)
    backup = backup_of(view, volume, unseal)
    node = command.node or (volume.node_id if view.is_ready(volume.node_id) else "")
    by_id = BackupReference.parse(request.snapshot).snapshot != LATEST
    stack = "" if admin and (all_stacks or by_id) else backup.stack
    request = replace(request, to=backup.to, secret=backup.secret, series=backup.series, stack=stack)
    return replace(command, node=node, args=request.arguments())


async def notes_on_existing_backups(
    controller: Controller, broker: LogBroker, unseal: Unseal, created: Iterable[str], own_node: str
) -> Sequence[str]:
    """Return a warning for each new volume whose backup repository already has backups of a volume with that name.

    `created` has the ids of the new volumes.
    """

    def request(view: View, volume: Volume) -> tuple[str, ListBackups]:
        home = (view.get(Volume, volume.id) or volume).node_id
        return home or own_node, list_request(view, volume, unseal)

    async def note(volume: Volume) -> str:
        with suppress(PyswarmError, TimeoutError):  # the first backup reports what is wrong
            async with asyncio.timeout(LOOKUP_TIMEOUT):
                backups = await ask_node(broker, *await controller.read(lambda view: request(view, volume)))
            name = volume.spec.name
            try:
                latest = choose_backup(backups, LATEST)
            except NotFound as error:
                return (
                    f"volume {name} is new. `pyswarm volume restore {name}` can fill it, but {error}"
                    if backups
                    else ""
                )
            created_at = f"{rfc3339(latest['time'])[:19]}Z"
            return (
                f"volume {name} is new, but backups of that name exist, the latest from {created_at}. `pyswarm "
                f"volume restore {name}` restores the latest backup; `pyswarm volume backups {name}` lists "
                "them"
            )
        return ""

    if not (ids := list(created)):
        return ()
    backed_up = await controller.read(
        lambda view: [
            volume for id in ids if (volume := view.get(Volume, id)) and destination_of(view, volume)
        ]
    )
    notes = await asyncio.gather(*map(note, backed_up))
    return list(filter(None, notes))
