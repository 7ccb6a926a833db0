"""Computes how well the cluster's state, volumes, writable bind mounts and images are backed up. Does no I/O.

`pyswarm backup --status`, `doctor` and the web UI all show this result."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Literal

from pyswarm.api import StateBackup
from pyswarm.docker.human import natural
from pyswarm.docker.labels import ANONYMOUS, BACKUP_LABEL
from pyswarm.identity.stack_names import stack_of
from pyswarm.images.access import without_password
from pyswarm.next_steps import advised
from pyswarm.objects import Cluster, Reason, Service, Volume
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.backups.image_rules import pending_images, verification_of
from pyswarm.rules.data.contents import contents_of_service
from pyswarm.rules.data.mounts import is_system_path, is_worth_keeping, written_sources
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.rules.volumes.backup_rules import (
    EXCLUSION_CAUSES,
    as_used_by,
    backup_settings,
    data_settings,
    exclusion,
    has_log_base,
    has_postgresql_files,
    is_current_log,
    log_retention,
)
from pyswarm.rules.volumes.changed_files import holds_unchanged_file
from pyswarm.rules.volumes.directories import (
    OPT_OUT,
    has_stand_in,
    is_recorded,
    list_wanted_paths,
    written_path,
)
from pyswarm.rules.volumes.generations import has_current_backup
from pyswarm.rules.volumes.kept_data import without_kept
from pyswarm.rules.volumes.project_volumes import project_volumes
from pyswarm.rules.volumes.volume_groups import users_by_volume
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_state import failures, late, with_settings
from pyswarm.specs import BackupSpec, Driver, ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


class Status(StrEnum):
    PROTECTED = "protected"
    PENDING = "pending"
    """The first backup of the current data to the destination is still to come."""
    ON_REQUEST = "on request"
    """A backup exists, but no schedule."""
    IN_REGISTRY = "in a registry"
    IN_PROJECT = "in the project"
    """A bind-mounted file that no container has changed."""
    LATE = "late"
    FAILED = "failed"
    UNREADABLE = "unreadable"
    UNVERIFIED = "unverified"
    """The verification could not run, for example for lack of disk space."""
    OPTED_OUT = "opted out"
    UNPROTECTED = "not protected"


@dataclass(frozen=True, slots=True, kw_only=True)
class Protection:
    kind: Literal["state", "volume", "log", "bind", "image"]
    name: str
    status: Status
    destination: str = ""
    """The restic repository, without any password in its URL."""
    backed_up_at: float = 0.0
    verified_at: float = 0.0
    detail: str = ""
    remedy: str = ""
    alias: str = ""
    """For an inherited volume: its service and path. For a node's directory: its path."""
    needs_backup: bool = False
    """For the state, a volume or a bind mount: whether it has written data that was not opted out."""

    @property
    def is_problem(self) -> bool:
        """Whether the backups that a user has set up do not work."""
        return self.status in (Status.LATE, Status.FAILED, Status.UNREADABLE, Status.UNVERIFIED)

    @property
    def is_lacking(self) -> bool:
        """Whether this makes the cluster's backups incomplete."""
        return self.is_problem or (self.needs_backup and self.status == Status.UNPROTECTED)


_SET_UP = "`pyswarm backup --to DESTINATION` backs up the state, all volumes and the built images"
_SAVE_BINDS = f"Save such a directory yourself. {OPT_OUT}"
_OF_PROJECT = "it is an anonymous volume of a Compose project, which `pyswarm stack deploy` would include"
_ANONYMOUS_OPT_OUT = (
    'To opt out, mount it as `{{type: volume, target: {}, volume: {{labels: {{pyswarm.backup: "false"}}}}}}`'
)
_LABEL_OPT_OUT = (
    'To opt out, give it `labels: {pyswarm.backup: "false"}` in its Compose file, or '
    "`volume-label=pyswarm.backup=false` in `--mount`"
)
_STOP_PRUNING = (
    "For an append-only destination, repeat `pyswarm backup --to` with `--keep all`, "
    "or give the volume `keep: all`"
)
_REPAIR = (
    "check the destination with `restic check`, then run `pyswarm backup --now`, which verifies it again"
)


def protection(
    cluster: Cluster,
    state: StateBackup | None,
    volumes: Iterable[Volume],
    services: Iterable[Service],
    now: float,
) -> Sequence[Protection]:
    """Return the protection of the state, volumes, bind mounts and images. `state` is the leader's report."""
    if cluster.spec.backup is None and state is not None:  # clients do not get settings with a password
        backup = BackupSpec(to=state.destination, secret="")
        cluster = replace(cluster, spec=replace(cluster.spec, backup=backup))
    volumes, services = list(volumes), list(services)
    specs, directories = [service.spec for service in services], [v for v in volumes if v.node_path]
    shown = [
        volume
        for volume in without_kept(volumes)
        if not (volume.is_unused or has_stand_in(volume, directories))
    ]
    return (
        _of_state(cluster, state, now),
        *_of_volumes(cluster, shown, specs, now),
        *_of_unrecorded_volumes(volumes, services),
        *_of_binds(directories, services),
        *_of_images(cluster, services),
    )


def describe_left_out(entries: Iterable[Protection], saved: Collection[str]) -> list[str]:
    """Return a message for each volume and bind mount that a backup lacks if it has those named in `saved`."""
    return [
        f"{entry.kind} {entry.alias or entry.name} is not backed up: "
        + ". ".join(filter(None, (entry.detail, entry.remedy)))
        for entry in entries
        if entry.needs_backup and entry.kind != "state" and entry.name not in saved
    ]


def _of_state(cluster: Cluster, state: StateBackup | None, now: float) -> Protection:
    settings = cluster.spec.backup
    result = Protection(kind="state", name="cluster", status=Status.PENDING, needs_backup=True)
    if settings is None or not settings.to:
        return replace(result, status=Status.UNPROTECTED, remedy=_SET_UP)
    result = replace(result, destination=without_password(settings.to))
    if state is None:
        return replace(result, detail="the leader has not reported on it")
    result = replace(result, backed_up_at=state.sent_at, verified_at=cluster.state_verification.at)
    remedy = advised(t"check the destination, then run `pyswarm backup --now`")
    if state.prune_error:
        result = _not_pruned(result, reason(Code.PRUNE_FAILED, detail=state.prune_error))
    if state.error:
        return replace(result, status=Status.FAILED, detail=state.error, remedy=remedy)
    if why := cluster.state_verification.reason:
        return _not_verified(result, why, _REPAIR)
    if now > state.late_at:
        return replace(result, status=Status.LATE, detail="its backup is overdue", remedy=remedy)
    return replace(result, status=Status.PROTECTED) if state.sent_at else result


def _of_volumes(
    cluster: Cluster, volumes: Iterable[Volume], services: Sequence[ServiceSpec], now: float
) -> Iterator[Protection]:
    users_of = users_by_volume(services)
    for volume in sorted(volumes, key=lambda volume: natural(display_name(volume))):
        users = users_of.get(volume.spec.name, ())
        needs_backup = _needs_backup(volume, users)
        volume = as_used_by(volume, users)
        per_slot = bool(users) and all(spec.volumes_per_slot for spec in users)
        # The template of per-slot volumes holds no data.
        if volume.node_id or volume.scattered or not per_slot:
            result, backup = (
                _of_volume(with_settings(volume, cluster), now),
                backup_settings(volume, cluster.spec),
            )
            if needs_backup and result.status == Status.UNPROTECTED and not result.remedy:
                result = replace(result, remedy=_advise_opt_out(volume, users))
            yield replace(result, needs_backup=needs_backup)
            if log_retention(volume, cluster.spec):
                yield _of_log(volume, cluster, result)
            elif volume.node_path and has_postgresql_files(volume) and backup and backup.point_in_time:
                yield Protection(
                    kind="log",
                    name=result.name,
                    alias=result.alias,
                    status=Status.UNPROTECTED,
                    detail="PostgreSQL in a node's directory can go back only to a backup",
                    remedy="To restore it to any second, move its data into a volume",
                )


def _needs_backup(volume: Volume, users: Sequence[ServiceSpec]) -> bool:
    excluded, driver = exclusion(as_used_by(volume, users)), volume.spec.driver
    if (excluded == "opted-out" and not volume.spec.own_destination) or holds_unchanged_file(volume):
        return False
    is_written = any(volume.spec.name in written_sources(spec, "volume") for spec in users)
    if excluded == "external":
        return is_written and _holds_lasting_files(driver)
    return bool(volume.node_id) or volume.scattered or (is_written and excluded == "per-node")


def _holds_lasting_files(driver: Driver | None) -> bool:
    device = bound_device(driver)
    return not (driver and driver.options.get("type") == "tmpfs") and not (device and is_system_path(device))


def _advise_opt_out(volume: Volume, users: Sequence[ServiceSpec]) -> str:
    # A deploy replaces the labels of the volumes that its files declare.
    if stack_of(volume) and not volume.owner and any(stack_of(spec) == stack_of(volume) for spec in users):
        return "To opt out, give the volume or bind mount `x-pyswarm: {backup: false}` in its Compose file"
    return advised(
        t"To opt out, run `pyswarm volume update --label-add {BACKUP_LABEL}=false {volume.spec.name}`"
    )


def _of_unrecorded_volumes(volumes: Sequence[Volume], services: Sequence[Service]) -> Iterator[Protection]:
    """Yield the written volumes that the nodes create by themselves, of which the managers have no record."""
    recorded = {volume.spec.name for volume in volumes}
    for service in sorted(services, key=lambda service: service.spec.name):
        spec, contents = service.spec, {content.target: content for content in contents_of_service(service)}
        replicas = (project_volumes(spec, slot) for slot in range(1, service.replicas + 1))
        unowned = {v.owner.path for each in replicas for v in each if v.owner and v.spec.name not in recorded}
        for mount in spec.task.container.mounts:
            content = contents.get(clean_path(mount.target))
            if mount.type != "volume" or content is None or not _holds_lasting_files(mount.volume_driver):
                continue
            if (path := written_path(mount)) and is_recorded(volumes, stack_of(spec), path):
                continue
            result = Protection(
                kind="volume",
                name=f"{spec.name}:{content.target}",
                status=Status.UNPROTECTED,
                needs_backup=True,
            )
            if ANONYMOUS in mount.volume_labels:
                if content.target not in unowned or not is_worth_keeping(content):
                    continue
                result = replace(result, detail=_OF_PROJECT, remedy=_ANONYMOUS_OPT_OUT.format(content.target))
            elif mount.source and mount.source not in recorded and not spec.volumes_per_slot:
                result = replace(result, detail="each node creates it by itself", remedy=_LABEL_OPT_OUT)
            else:
                continue
            is_opted_out = mount.volume_labels.get(BACKUP_LABEL) == "false"
            yield (
                Protection(kind="volume", name=result.name, status=Status.OPTED_OUT)
                if is_opted_out
                else result
            )


def _of_log(volume: Volume, cluster: Cluster, files: Protection) -> Protection:
    log = volume.log
    result = Protection(
        kind="log",
        name=files.name,
        alias=files.alias,
        status=Status.PROTECTED,
        destination=files.destination,
        backed_up_at=0.0 if log.is_flowing else log.at,
    )
    if log.reason is not None:
        return replace(result, status=Status.FAILED, detail=log.reason.text)
    if not is_current_log(volume, cluster.spec):
        return replace(result, status=Status.PENDING)
    if not has_log_base(volume):
        return replace(
            result, status=Status.PENDING, detail="it needs the volume's next backup as its base copy"
        )
    if log.is_flowing:
        return replace(result, detail="the destination lacks at most its last 60 seconds")
    return replace(result, detail="no primary server is running")


def _of_binds(directories: Sequence[Volume], services: Sequence[Service]) -> Iterator[Protection]:
    """Yield the written paths for which no volume stands. The system's own paths hold no data."""
    stacks = group_by((service.spec for service in services), stack_of)
    wanted = {stack: list_wanted_paths(specs) for stack, specs in stacks.items()}
    binds = ((path, service) for service in services for path in written_sources(service.spec, "bind"))
    unsaved = (
        (path, service)
        for path, service in binds
        if not (is_system_path(path) or is_recorded(directories, stack_of(service), path))
    )
    for path, pairs in sorted(group_by(unsaved, lambda bind: bind[0]).items()):
        writers = [service for _, service in pairs if path in wanted[stack_of(service.spec)]]
        if not writers:
            yield Protection(kind="bind", name=path, status=Status.OPTED_OUT)
            continue
        names = ", ".join(sorted(service.spec.name for service in writers))
        yield Protection(
            kind="bind",
            name=path,
            status=Status.UNPROTECTED,
            detail=f"no task of {names} has found it on a node's own disk",
            remedy=_SAVE_BINDS,
            # A scheduled job may not have run yet.
            needs_backup=any(service.spec.cron is None or service.contents for service in writers),
        )


def _of_volume(volume: Volume, now: float) -> Protection:
    name, settings, backups = volume.spec.name, volume.spec.backup, volume.backups
    result = Protection(
        kind="volume",
        name=name,
        alias=display_name(volume) if volume.owner or volume.node_path else "",
        status=Status.UNPROTECTED,
        backed_up_at=backups.at,
        verified_at=volume.verification.at,
    )
    if settings is None:
        if (excluded := exclusion(volume)) == "opted-out":
            return replace(result, status=Status.OPTED_OUT)
        if holds_unchanged_file(volume):
            return replace(result, status=Status.IN_PROJECT)
        return (
            replace(result, detail=EXCLUSION_CAUSES[excluded])
            if excluded
            else replace(result, remedy=_SET_UP)
        )
    result, failed = replace(result, destination=without_password(settings.to)), failures(volume)
    retry = advised(t"fix the cause, then run `pyswarm volume backup {name}`")
    if why := failed.get("backup"):
        if why.code != Code.PRUNE_FAILED:
            return replace(result, status=Status.FAILED, detail=why.text, remedy=retry)
        result = _not_pruned(result, why)
    if why := failed.get("verification"):
        return _not_verified(result, why, advised(t"{retry} and `pyswarm volume verify {name}`"))
    if why := late(volume, now).get("backup"):
        return replace(
            result, status=Status.LATE, detail=why.text, remedy=advised(t"see `pyswarm why {name}`")
        )
    if backups.at and not has_current_backup(volume):
        status = Status.PENDING if settings.every else Status.UNPROTECTED
        detail = "its data was replaced after its last backup"
        return replace(
            result, status=status, detail=detail, remedy=advised(t"run `pyswarm volume backup {name}`")
        )
    if backups.at and without_password(backups.destination) in ("", result.destination):
        return replace(result, status=Status.PROTECTED if settings.every else Status.ON_REQUEST)
    if not settings.every:
        return replace(
            result, detail="it has no schedule", remedy=advised(t"run `pyswarm volume backup {name}`")
        )
    return replace(result, status=Status.PENDING, detail="" if volume.node_id else "it has no data yet")


def _not_pruned(result: Protection, why: Reason) -> Protection:
    return replace(result, detail=why.text, remedy=_STOP_PRUNING)


def _not_verified(result: Protection, why: Reason, remedy: str) -> Protection:
    status = Status.UNREADABLE if why.code == Code.BACKUP_UNREADABLE else Status.UNVERIFIED
    return replace(result, status=status, detail=why.text, remedy=remedy)


def _of_images(cluster: Cluster, services: Iterable[Service]) -> Iterator[Protection]:
    if (settings := data_settings(cluster.spec)) is None:
        return
    blank = Protection(
        kind="image", name="", status=Status.PENDING, destination=without_password(settings.to)
    )
    for image in cluster.image_backups:
        verification = verification_of(cluster, image.snapshot)
        result = replace(blank, name=image.reference, backed_up_at=image.at, verified_at=verification.at)
        if image.reason is not None:
            yield replace(result, status=Status.FAILED, detail=image.reason.text)
        elif verification.reason is not None:
            yield _not_verified(result, verification.reason, _REPAIR)
        elif image.in_registry:
            yield replace(result, status=Status.IN_REGISTRY, destination="")
        else:
            yield replace(result, status=Status.PROTECTED)
    yield from (replace(blank, name=reference) for reference in pending_images(cluster, services))
