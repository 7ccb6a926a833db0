"""Runs scheduled volume backups on the leader, and gives clients access to the backups.

A stack's volumes are backed up together (`backup_runs`), and stacks share a round (`backup_rounds`). Backups share no
lock with the replication or moving of volumes, so a server that hangs delays only the backups that use it.
"""

import asyncio
import logging
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import partial

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.backups.attempts import Attempt
from manager.data.backups.dumps import await_dumps, record_dump
from manager.data.backups.pruning import Pruning, is_current
from manager.data.backups.rounds import ADMISSION_TIME, Round, in_turn, list_repositories
from manager.data.backups.runs import BackupRun, Group, merge_freezes, plan_runs
from manager.data.backups.steps import Part, on_all_nodes
from manager.data.replicas.replication import is_untried, next_backup
from manager.data.requests.restore_members import group_to_record
from manager.data.transfers.directories import attach_directories
from manager.data.transfers.locks import Holder, Waiting
from manager.data.transfers.stored_data import require_data
from manager.data.transfers.transfer import ask_node, backup_of, list_request
from manager.data.transfers.work import ScheduledWork
from manager.mounts.backup_series import destination_of, expects_repository
from pyswarm.api import NodeCommand
from pyswarm.api.node_commands import (
    BackUpVolume,
    BackUpVolumes,
    ExtractBackup,
    FindInBackups,
    ListBackupFiles,
    ListBackups,
    PutBackFiles,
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
from pyswarm.plumbing.concurrency import run_all, until_first
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.backups.reference import LATEST, BackupReference
from pyswarm.rules.data.contents import holds_database
from pyswarm.rules.volumes.backup_rules import choose_backup
from pyswarm.rules.volumes.kept_data import find_removed, is_kept, select_kept
from pyswarm.status.codes import Code
from pyswarm.status.reasons import backup_failure

log = logging.getLogger(__name__)

SLOT_TIMEOUT = 30.0
"""Seconds after which a running backup no longer counts against the limit on concurrent backups."""
LOOKUP_TIMEOUT = 8.0
"""Seconds that a deploy waits to learn whether its new volumes already have backups."""

_REPOSITORY_REQUESTS = (
    ExtractBackup,
    FindInBackups,
    ListBackupFiles,
    ListBackups,
    PutBackFiles,
    VerifyBackup,
)
REPOSITORY_VERBS = {request.verb: request for request in _REPOSITORY_REQUESTS}
Unseal = Callable[[bytes], bytes]


@dataclass(eq=False)
class BackupScheduler(ScheduledWork):
    """Runs due backups while this manager is the leader."""

    _rounds: dict[frozenset[str], Round] = field(init=False, default_factory=dict[frozenset[str], Round])
    _queue: Waiting = field(init=False, default_factory=Waiting)
    """This scheduler's entries in `_waiting`."""

    async def _start_due(self, group: asyncio.TaskGroup) -> float:
        """A run is planned anew until it starts, so that it also serves the requests that arrive while it waits."""

        def plan(view: View) -> tuple[list[tuple[BackupRun, frozenset[str]]], float]:
            runs, soonest = plan_runs(view, self._clock.now())
            return [(run, list_repositories(view, run)) for run in in_turn(runs)], soonest

        runs, soonest = await self._controller.read(plan)
        now, queue = self._clock.monotonic(), Waiting()
        for round in self._rounds.values():
            round.has_queue = False
        for run, repositories in runs:
            if not self._idle(run.volumes):
                continue
            holder = Holder("backup", run.volumes[0])
            if (round := self._rounds.get(repositories)) is None:
                round = self._rounds[repositories] = Round(self._ids.new_id(), repositories)
                group.create_task(self._hold_round(group, round, holder))
            if round.admits(run, now) and round.has_room(run):
                self._locks.pass_on(repositories, holder)
                round.add(run, self._start(group, run.volumes, self._back_up(run, round, self._clock.now())))
            else:
                round.has_queue |= round.admits(run, now)
                find_holder = partial(self._find_holder, run.volumes, repositories)
                queue |= {volume.spec.name: find_holder for volume in run.volumes}
        for round in self._rounds.values():
            if round.admits_until is not None and not round.runs:
                round.closed.set()
        self._show_queue(queue)
        return soonest - self._clock.now()

    def _show_queue(self, queue: Waiting) -> None:
        for name, entry in self._queue.items():
            if self._waiting.get(name) is entry:  # a restore may have replaced it
                del self._waiting[name]
        self._queue = queue
        self._waiting.update(queue)

    async def run(self) -> None:
        try:
            await super().run()
        finally:
            self._rounds.clear()
            self._show_queue({})

    async def _hold_round(self, group: asyncio.TaskGroup, round: Round, holder: Holder) -> None:
        """Hold the repositories while the round's runs use them, and then prune, which needs exclusive access."""
        async with self._locks.hold(round.repositories, holder), self._concurrency_slot():
            round.admits_until = self._clock.monotonic() + ADMISSION_TIME
            self._wakeup.set()
            await round.closed.wait()
            if round.runs:
                await until_first(*round.runs)  # the one that has closed it
            parts = await self._controller.read(
                lambda view: [p for p in round.to_prune if is_current(view, p)]
            )
            pruning = Pruning([part for part in parts if self._idle(part.volumes)])
            if pruning.parts:  # as work on the volumes, it ends if one of them is to be restored
                await until_first(
                    self._start(group, pruning.volumes, pruning.run(self._controller, self._broker))
                )

            def record(tx: Transaction) -> None:
                if round.record_last:
                    round.record_last(tx)
                pruning.record(tx)

            await self._submit(record)
        del self._rounds[round.repositories]
        self._wakeup.set()

    async def _submit(self, record: Callable[[Transaction], None]) -> None:
        with suppress(Conflict, Unavailable):  # the next leader does the work again
            await self._controller.submit(record)

    async def _back_up(self, run: BackupRun, round: Round, started_at: float) -> None:
        volumes = run.volumes
        attempt = Attempt(
            run,
            status={v.id: next_backup(v, started_at) for v in volumes},
            repositories=await self._controller.read(
                lambda view: {v.id: destination_of(view, v) for v in volumes}
            ),
        )
        cluster = await self._controller.read(lambda view: view.settings)
        refusals = await attach_directories(self._broker, cluster, volumes)
        # A directory that cannot be saved must not take the rest of its group along.
        parts = [Part([v], error=refusals[v.spec.name]) for v in volumes if v.spec.name in refusals]
        groups = [[volume for volume in group if volume.spec.name not in refusals] for group in run.groups]
        if any(groups) and not (attempt.is_pointless(parts) and run.due <= {p.volumes[0].id for p in parts}):
            async with AsyncExitStack() as commands:
                parts += await self._save(commands, attempt, round, list(filter(None, groups)))
        failures = {part: await self._explain(part, attempt) for part in parts}
        for part in parts:
            # After a failed dump, the older backups have the last good ones.
            if not failures[part] and any(request.keep for request in part.requests):
                round.to_prune.append(part)
                failures[part] = _find_prune_failure(part)  # it stands until the pruning succeeds
        record = partial(attempt.record, failures=failures)
        if len(round.runs) > 1 or (round.has_queue and round.is_open(self._clock.monotonic())):
            await self._submit(record)
        else:
            round.record_last = record
            round.closed.set()

    async def _save(
        self, commands: AsyncExitStack, attempt: Attempt, round: Round, groups: Sequence[Group]
    ) -> Sequence[Part]:
        """Have the nodes freeze and upload the volumes."""
        attempt.dumps = {
            group[0].id: await await_dumps(self._controller, self._clock, group) for group in groups
        }
        attempt.at = self._clock.now()
        merged = await self._controller.read(lambda view: merge_freezes(view, groups))
        parts = await self._save_together(commands, attempt, round, list(map(Part, merged)))
        if len(groups) == 1 or not any(isinstance(part.error, NoSpace) for part in parts):
            return parts
        await commands.aclose()
        # One after another, the order still holds, and a node needs room for only one temporary copy.
        return [
            part
            for group in groups
            for part in await self._save_together(commands, attempt, round, [Part(group)])
        ]

    async def _save_together(
        self, commands: AsyncExitStack, attempt: Attempt, round: Round, parts: Sequence[Part]
    ) -> Sequence[Part]:
        """Return the parts that were attempted."""
        # The databases come last, so that little changes between their first copy and their freeze. What failed the
        # last time comes first, so that a retry ends early.
        retried = [part for part in parts if any(backup_failure(volume.backups) for volume in part.volumes)]
        others = [part for part in parts if part not in retried]

        def is_given_up() -> bool:
            return any(isinstance(part.error, NoSpace) for part in parts) or attempt.is_pointless(parts)

        async def prepare(part: Part) -> None:
            try:
                if not is_given_up():
                    await self._prepare(commands, part, attempt, round)
            except PyswarmError as error:
                part.error = error

        async def upload(part: Part) -> None:
            if not attempt.is_pointless(parts):
                await part.advance()

        kinds = group_by(reversed(others), lambda part: any(holds_database(v.contents) for v in part.volumes))
        for stage in retried, kinds.get(False, ()), kinds.get(True, ()):
            await on_all_nodes(stage, prepare)
        if is_given_up():
            return [part for part in parts if part.error]
        if not attempt.restore_points:
            with suppress(Conflict, Unavailable):  # the backups are then listed without a record
                attempt.restore_points = await self._controller.submit(attempt.begin_points)
        for part in parts:
            await part.advance()  # freeze
        for stage in retried, others:
            await run_all(map(upload, stage))  # each node limits how many run at once
        return [part for part in parts if part.error or part.is_saved or not attempt.is_pointless(parts)]

    async def _prepare(self, commands: AsyncExitStack, part: Part, attempt: Attempt, round: Round) -> None:
        part.requests = await self._make_requests(part, attempt)
        volumes = tuple(request.arguments() for request in part.requests)
        needed = {(part.volumes[0].node_id, request.to) for request in part.requests}
        async with nullcontext() if needed <= round.opened else round.opening:
            await part.prepare(
                commands, self._broker, BackUpVolumes(volumes=volumes, stepwise=True, round=round.id)
            )
        if not part.error:
            round.opened |= needed

    async def _make_requests(self, part: Part, attempt: Attempt) -> Sequence[BackUpVolume]:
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
                provisional=status.is_provisional,
                is_new=status.is_provisional,
                expects_repository=expects_repository(view, volume, plain.to),
                group=group_to_record(view, volume, volumes),
            )

        return await self._controller.read(lambda view: [request(view, volume) for volume in volumes])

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
        if causes := [*dumps.obstacles, *errors.values(), *part.report.get("unsaved", ())]:
            detail = f"{'; '.join(causes)} (only the files were saved)"
            return await self._failure(Code.BACKUP_FAILED, detail, volumes)
        if part.error:
            return await self._failure(Code.PRUNE_FAILED, part.error, volumes)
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


def _find_prune_failure(part: Part) -> Reason | None:
    failures = (backup_failure(volume.backups) for volume in part.volumes)
    return next((failure for failure in failures if failure and failure.code == Code.PRUNE_FAILED), None)


def with_repository(view: View, command: NodeCommand, unseal: Unseal, *, admin: bool = False) -> NodeCommand:
    """Fill in the backup repository and its credentials in a client's command about a volume's backups.

    Both come from the volume's settings, and replace any that the client gave. If the client named no node to run the
    command, the node with the volume's data is chosen if it is ready, because it is known to reach the repository.
    An `admin` reaches backups from outside the volume's stack, but only by asking for them, and never as `latest`.
    """
    all_stacks = read(ListBackups, command.args).all_stacks
    if all_stacks and not admin:
        raise PermissionDenied("listing the backups of all stacks requires the admin role")
    request = read(REPOSITORY_VERBS[command.verb], command.args)
    volume = view.by_name(Volume, request.name)
    if volume is None and not isinstance(request, VerifyBackup | PutBackFiles):
        volume = find_removed(select_kept(view.volumes(), request.name))
    if volume is None:
        raise NoSuchObject("volume", request.name)
    if isinstance(request, PutBackFiles):
        command = replace(command, node=_require_home(view, volume))
        if not request.snapshot:
            return command
    backup = backup_of(view, volume, unseal)
    node = command.node or (volume.node_id if view.is_ready(volume.node_id) else "")
    snapshot = LATEST if isinstance(request, ListBackups | FindInBackups) else request.snapshot
    by_id = BackupReference.parse(snapshot).snapshot != LATEST
    stack = "" if admin and (all_stacks or by_id) else backup.stack
    request = replace(request.with_repository_of(backup), stack=stack)
    return replace(command, node=node, args=request.arguments())


def _require_home(view: View, volume: Volume) -> str:
    """Return the id of the node whose data is the volume's, and stays so. Raises Conflict."""
    if volume.move is not None:
        raise Conflict(
            f"volume {volume.spec.name} is being moved, restored or copied: wait for that to finish"
        )
    if is_kept(volume) or not view.is_ready(volume.node_id):
        raise Conflict(f"volume {volume.spec.name} has no home node that is ready: restore the whole volume")
    return volume.node_id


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
