"""Restores a cluster on a machine that is in none: its state, then its images and volumes, then its services.

Each step does only what is still missing, so an interrupted restore continues when it is repeated. No task starts
before the last step, because the restored state holds all services back (`Cluster.unrestored_services`)."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from manager.data.state_backups import destination
from manager.store.backup import Backup, is_encrypted
from manager.store.backup_images import archives
from node_admin import initializing, state_backups
from node_admin.backups import images, recovery, services, survivors, volumes
from node_admin.backups.journal import START_AGAIN, Journal, existing_node, read_journal, workspace
from node_admin.backups.log_replay import replay_logs
from node_admin.backups.recovery import VolumeRecovery
from node_admin.backups.restore_events import Loading, LoadingEnded, ManagerReady, OnEvent, Step
from node_admin.backups.survivors import Survey
from pyswarm.client import Client
from pyswarm.diagnosis import explanations
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.host import daemons, manager_findings, nodeconfig, tmpfs
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Cluster, Node, Service, Volume
from pyswarm.operations.backups.events import Notice
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import both
from pyswarm.restic.repository import Repository
from pyswarm.rules.backups.series import copy_of
from pyswarm.status.risks import RiskCode
from pyswarm.transport.started_work import StartedWork

INHERENT_RISKS = (
    # The survey has settled which nodes are lost, and `recovery.plan` which source each volume gets.
    RiskCode.HOME_MAY_STILL_WRITE,
    RiskCode.REPLICA_PASSED_OVER,
    RiskCode.LIVE_DATA_PASSED_OVER,
    RiskCode.GROUP_SPLIT,
    RiskCode.OTHER_DATA_RESTORED,
    # A service that cannot open its backup is reported, and needs no second download once its image is corrected.
    RiskCode.DATABASE_VERSION_MISMATCH,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Restore:
    """`pyswarm restore`'s arguments."""

    source: Path | Repository
    passphrase: str = field(default="", repr=False)
    snapshot: str = ""
    at: int | None = None
    """The Unix time after which backups are ignored."""
    at_text: str = ""
    """`at` as the user wrote it. A repeated `36h` means the same time."""
    take_over: bool = False
    lost: tuple[str, ...] = ()
    alive: tuple[str, ...] = ()
    stacks: tuple[str, ...] = ()
    """The stacks to restore; none means all."""
    timeout: float = 300.0
    """Seconds to wait for the services."""

    @property
    def location(self) -> str:
        return str(self.source.resolve()) if isinstance(self.source, Path) else self.source.to.rstrip("/")

    def selects(self, journal: Journal) -> bool:
        """Return whether --snapshot and --at allow the backup that the journal has chosen."""
        return journal.snapshot.startswith(self.snapshot) and self.at_text in ("", journal.at_text)


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """The outcome of a restore, as read back from the cluster."""

    cluster: Cluster
    local: Node
    status: explanations.Snapshot
    """Without the `skipped` services."""
    skipped: Sequence[Service]
    """The services of the stacks that were not selected."""
    survey: Survey
    volumes: VolumeRecovery
    images: images.RestoredImages
    took_over: bool
    file_error: Invalid | None
    """Why the rest of the backup file could not be loaded."""


def is_repeated(config: NodeConfig, request: Restore, *, force: bool) -> bool:
    """Return whether the request continues the restore that created this node, instead of replacing its state."""
    if manager_findings.read(config.run, "etcd-data") or (journal := read_journal(config.state)) is None:
        return False
    same = journal.source == request.location and request.selects(journal)
    return (same and not force) if journal.finished else (same or not force)


async def fetch_state(request: Restore, directory: Path) -> tuple[Path, str]:
    """Return the backup file, and the snapshot from which it was downloaded into `directory`, if any."""
    if isinstance(request.source, Path):
        return request.source, ""
    snapshot = request.snapshot or await destination.newest_snapshot(request.source, request.at)
    return await destination.fetch(request.source, snapshot, directory), snapshot


def restore_cluster(
    request: Restore, options: initializing.InitOptions, on_event: OnEvent, work: StartedWork
) -> Report:
    """Restore a cluster on this machine, or continue doing so."""
    initializing.check_machine()
    with workspace(options.state_dir) as directory:
        config = existing_node(options.state_dir)
        journal = _journal_for(request, options.state_dir)
        on_event(Step.READING_STATE)
        chosen = replace(request, snapshot=journal.snapshot or request.snapshot)
        file, journal.snapshot = asyncio.run(fetch_state(chosen, directory))
        backup = state_backups.read(file, request.passphrase)
        if config is not None and (backup.created_at != journal.saved_at or not request.selects(journal)):
            raise Conflict(
                f"this node is already part of a swarm, which was restored from another backup ({journal.source}): "
                f"repeat that command to continue, or {START_AGAIN}"
            )
        _check_stacks(request.stacks, backup)
        if warning := state_backups.missing_files(file, backup):
            on_event(Notice(warning))
        on_event(Step.PROBING_NODES)
        survey = _survey(request, journal, backup)
        journal.source, journal.saved_at = request.location, backup.created_at

        on_event(Step.STARTING_MANAGER)
        _start_manager(replace(options, restore=file, passphrase=request.passphrase), journal)
        on_event(
            ManagerReady(
                node_id=journal.node_id,
                saved_at=backup.created_at,
                continued=config is not None,
                original_runs=survey.original_runs,
            )
        )
        config = nodeconfig.load(options.state_dir)
        return asyncio.run(_DataRestore(request, journal, backup, config, on_event).run(survey, work))


def _journal_for(request: Restore, state_dir: Path) -> Journal:
    journal = read_journal(state_dir)
    if journal is not None and (
        existing_node(state_dir) or (journal.source == request.location and request.selects(journal))
    ):
        return journal
    initializing.check_unused(state_dir)
    return Journal(source=request.location, at=request.at, at_text=request.at_text)


def _check_stacks(stacks: Sequence[str], backup: Backup) -> None:
    known = {stack_of(o) for o in backup.objects if isinstance(o, Service | Volume)} - {""}
    if unknown := sorted(set(stacks) - known):
        raise NotFound(
            f"the backup has no stack {unknown[0]!r}. Its stacks: {', '.join(sorted(known)) or 'none'}"
        )


def _survey(request: Restore, journal: Journal, backup: Backup) -> Survey:
    """Return the recorded survey. The nodes are probed again only for a new --lost, --alive or --take-over."""
    verdicts, flags = journal.verdicts, (request.lost, request.alive)
    if verdicts is not None and not any(flags):
        flags = verdicts.flags
    if verdicts is None or flags != verdicts.flags or (request.take_over and not journal.take_over):
        verdicts = survivors.Verdicts.of(asyncio.run(survivors.survey(backup.objects, *flags)), flags)
    journal.verdicts, journal.take_over = verdicts, journal.take_over or request.take_over
    if verdicts.original_runs and journal.take_over:
        raise Conflict(
            "the original cluster is still running: omit --take-over to restore a copy, or add `--lost all` to "
            "replace it"
        )
    return verdicts.survey(backup.objects)


def _start_manager(options: initializing.InitOptions, journal: Journal) -> None:
    def record(config: NodeConfig) -> None:
        journal.node_id = config.node_id
        journal.save(config.state)

    if (config := existing_node(options.state_dir)) is None:
        initializing.create_cluster(options, before_writing=record)
        return
    record(config)
    tmpfs.ensure(config.run)
    daemons.start(config)
    initializing.wait_ready(config)


@dataclass(frozen=True)
class _DataRestore:
    """The steps after the manager has started."""

    request: Restore
    journal: Journal
    backup: Backup
    config: NodeConfig
    on_event: OnEvent

    async def run(self, survey: Survey, work: StartedWork) -> Report:
        async with Client.local(self.config.socket) as client:
            return await self._restore(client.recording(work).accepting(*INHERENT_RISKS), survey)

    async def _restore(self, client: Client, survey: Survey) -> Report:
        source, stacks = self.request.source, self.request.stacks
        self.on_event(Step.LOADING_DATA)
        if not self.journal.finished:
            await recovery.restore_labels(client)
            await recovery.remove_previews(client, self.on_event)
        if isinstance(source, Repository) and not self.journal.complete:
            await recovery.use_destination(client, source, self.backup, self.on_event)
        selected = [s for s in await client.services() if recovery.in_stacks(s, stacks)]
        survey = survivors.with_returned(survey, self.backup.objects, await client.nodes())
        (plan, file_error), fetched = await both(
            self._volumes(client, survey), self._images(client, selected)
        )
        await replay_logs(client, plan, self.journal.at, self.on_event)

        if isinstance(source, Path):  # the other services show a missing image when they start
            jobs = [service for service in selected if service.spec.cron is not None]
            fetched = replace(fetched, lost=await images.find_missing(client, jobs))

        cluster = await client.cluster()
        if self.journal.take_over and self._is_own_copy(cluster):
            await client.back_up_state(cluster.id, take_over=True)
        await client.end_restore(cluster.id, [service.id for service in selected])
        self.on_event(Step.STARTING_SERVICES)
        cluster, local = await client.cluster(), await client.get(Node, "self")
        status = await services.wait(client, SystemClock(), local, self.request.timeout)
        self.journal.finished = True
        self.journal.complete = not (plan.failed or cluster.unrestored_services)
        self.journal.save(self.config.state)
        return Report(
            cluster=cluster,
            local=local,
            status=status,
            skipped=[s for s in await client.services() if s.id in cluster.unrestored_services],
            survey=survey,
            volumes=plan,
            images=images.RestoredImages(
                [*(self.journal.file_images or ()), *fetched.loaded],
                {**services.missing_images(status, local.id), **fetched.lost},
            ),
            took_over=not self._is_own_copy(cluster),
            file_error=file_error,
        )

    def _is_own_copy(self, cluster: Cluster) -> bool:
        """Return whether this restore has yet to take over. A second takeover would succeed a further ancestor."""
        return cluster.series.endswith(copy_of("", self.config.node_id))

    async def _images(self, client: Client, selected: Sequence[Service]) -> images.RestoredImages:
        if isinstance(self.request.source, Path):
            return images.RestoredImages((), {})
        return await images.fetch(client, self.request.source, selected, self.on_event)

    async def _volumes(self, client: Client, survey: Survey) -> tuple[VolumeRecovery, Invalid | None]:
        downloads = recovery.Downloads(client, self.journal.at, self._record_times, self.on_event)
        await downloads.wait_for_earlier()
        groups, used = await recovery.remaining_groups(client, self.backup, self.request.stacks)
        plan = recovery.plan(groups, await client.get(Node, "self"), survey, self.journal.backup_times, used)
        await recovery.spare_present_files(client, plan, self.on_event)
        file_error = None
        if isinstance(self.request.source, Path) and (plan.needed or self.journal.file_images is None):
            try:
                await self._load_file(client, self.request.source, plan)
            except Invalid as error:  # the services that have their data can still run
                file_error = error
        await downloads.fetch(plan, groups)
        for name in plan.lost:
            self.journal.backup_times.pop(name, None)
        self.journal.save(self.config.state)
        return plan, file_error

    def _record_times(self, times: Mapping[str, float]) -> None:
        self.journal.backup_times.update(times)
        self.journal.save(self.config.state)

    async def _load_file(self, client: Client, file: Path, plan: VolumeRecovery) -> None:
        """Load the file's needed volumes. Its images are loaded only once, because their tags may have moved on."""
        loaded: list[str] = []
        done, size = 0, (await asyncio.to_thread(file.stat)).st_size

        def counted(pieces: Iterator[bytes]) -> Iterator[bytes]:
            nonlocal done
            for piece in pieces:
                done += len(piece)
                self.on_event(Loading(file.name, done, size))
                yield piece

        for archive in archives(file, self.request.passphrase if is_encrypted(file) else ""):
            pieces = counted(archive.pieces)
            if not archive.volume and self.journal.file_images is None:
                loaded += await images.load(client, pieces)
            elif archive.volume in plan.needed:
                self._record_times({archive.volume: self.backup.created_at})
                await volumes.load(client, archive.volume, pieces)
                plan.restored[archive.volume] = self.backup.created_at
            for _ in pieces:  # the next archive follows it in the file
                pass
        self.journal.file_images = self.journal.file_images or loaded
        self.on_event(LoadingEnded(file.name))
