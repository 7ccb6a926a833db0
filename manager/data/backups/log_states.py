"""Decides whose log is saved, and what a volume's record says about it. Does no I/O.

A history belongs to one generation of the data, one home node and one destination. When one of them changes, a new
history begins. If one has to begin for any other cause, log was lost, which is a gap."""

import posixpath
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from manager.core.state import View
from manager.data.transfers.transfer import backup_of
from manager.data.volumes.copies import writing_tasks
from pyswarm.api.node_commands import LogRequest, ShipLog, Shipped
from pyswarm.errors import Invalid
from pyswarm.objects import DatabaseFiles, LogState, Reason, Task, Volume, volume_name
from pyswarm.objects.anonymous_volumes import clean_path, mounts_of
from pyswarm.plumbing.clock import rfc3339
from pyswarm.rules.data.engines import POSTGRESQL
from pyswarm.rules.databases.database_versions import find_opening_image
from pyswarm.rules.databases.log_scripts import OLDEST_VERSION
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes.backup_rules import (
    backup_settings,
    has_log_base,
    is_current_log,
    log_location,
    log_retention,
)
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, same

RECORD_PERIOD = 3600.0
"""Seconds between two records of a log that flows. Each change of the state causes a backup of it."""
GAP_NOTICE = 900.0
"""The least seconds for which a gap is a problem, so that it is notified even if the new base copy is quick."""

Unseal = Callable[[bytes], bytes]


@dataclass(frozen=True, slots=True)
class Server:
    """A running task that has a PostgreSQL's files in a volume."""

    task: Task
    files: DatabaseFiles
    is_recognized: bool
    path: str
    """The data directory in the container."""
    directory: str
    """The same directory in the volume."""


def find_server(view: View, volume: Volume) -> Server | None:
    """Other tasks may mount the files too, so one with the database's image and settings comes first."""
    servers = [
        Server(
            task,
            files,
            bool(find_opening_image(task.spec, content)),
            clean_path(posixpath.join(content.target, files.path)),
            clean_path(posixpath.join(content.subpath, files.path)),
        )
        for task in filter(running, writing_tasks(view, volume))
        for content in task.status.contents
        if (files := content.database) and files.engine == POSTGRESQL.name
        if volume.spec.name in _volumes_at(task, content.target)
    ]
    return min(servers, key=lambda s: (not s.is_recognized, s.task.id, s.path), default=None)


def _volumes_at(task: Task, target: str) -> list[str]:
    return [volume_name(task, mount) for mount in mounts_of(task) if clean_path(mount.target) == target]


def with_repositories[RequestT: LogRequest[Any]](
    request: RequestT, view: View, volume: Volume, unseal: Unseal
) -> RequestT:
    """Fill in where the volume's backups and log are. Raises Invalid if it has no backup settings."""
    backup = backup_of(view, volume, unseal)
    settings = backup_settings(volume, view.settings)
    assert settings is not None, "`backup_of` has raised otherwise"
    log_to = log_location(volume.spec.name, settings, view.settings)
    return replace(request.with_repository_of(backup), log_to=log_to)


def ship_request(view: View, volume: Volume, server: Server, unseal: Unseal, new_history: str) -> ShipLog:
    """Raises Invalid if the log cannot be saved."""
    major = server.files.version.partition(".")[0]
    if major.isdecimal() and int(major) < OLDEST_VERSION:
        raise Invalid(
            f"PostgreSQL {server.files.version} cannot limit the log that it keeps, which could fill the disk: "
            f"upgrade it to {OLDEST_VERSION} or later with `pyswarm database upgrade`"
        )
    request = ShipLog(
        name=volume.spec.name,
        task=server.task.id,
        path=server.path,
        directory=server.directory,
        generation=generation_of(volume).id,
        history=volume.log.history if is_current_log(volume, view.settings) else "",
        new_history=new_history,
        retention=log_retention(volume, view.settings) if new_history else 0.0,
    )
    return with_repositories(request, view, volume, unseal)


def after_upload(
    volume: Volume, request: ShipLog, shipped: Shipped, previous: Shipped | None, now: float
) -> LogState:
    """Return the state after an upload from this volume. `previous` is this leader's upload before it."""
    state = volume.log
    if shipped["history"] != state.history:
        state = LogState(
            history=shipped["history"],
            since=now,
            generation=request.generation,
            epoch=generation_of(volume).epoch,
            destination=request.to,
            gap_from=with_progress(state, previous).at if request.history else 0.0,
        )
    if not state.is_flowing or shipped["at"] > state.at + RECORD_PERIOD:
        state = replace(with_progress(state, shipped), is_flowing=True)
    return _with_reason(state, _describe_gap(replace(volume, log=state), now), now)


def after_stop(volume: Volume, previous: Shipped | None, failure: Reason | None, now: float) -> LogState:
    """Return the state of a log that is not being saved. Without a `failure`, no server is writing one."""
    state = replace(with_progress(volume.log, previous), is_flowing=False)
    return _with_reason(state, failure or _describe_gap(volume, now), now)


def with_progress(state: LogState, shipped: Shipped | None) -> LogState:
    if shipped is None or shipped["history"] != state.history:
        return state
    return replace(state, position=shipped["position"], at=shipped["at"])


def _describe_gap(volume: Volume, now: float) -> Reason | None:
    state = volume.log
    if not state.gap_from or (has_log_base(volume) and now > state.since + GAP_NOTICE):
        return None
    return reason(Code.LOG_GAP, time=f"{rfc3339(state.gap_from)[:19]}Z")


def _with_reason(state: LogState, new: Reason | None, now: float) -> LogState:
    if same(new, state.reason):
        return state
    if new and state.reason and new.code == state.reason.code and now < state.reason.since + RECORD_PERIOD:
        return state  # restic's messages differ from one attempt to the next
    return replace(state, reason=new and replace(new, since=now))
