"""Sends automatic backups to a restic repository, and fetches them from it.

A snapshot holds one backup file, the chunks and the store's key. The repository's password protects them."""

import asyncio
import json
import os
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from manager.data.state_backups import files
from manager.keys.sealer import Sealer
from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import Fatal, Invalid, NotFound
from pyswarm.host import durable
from pyswarm.host.nodeconfig import SEAL_KEY
from pyswarm.plumbing.clock import rfc3339
from pyswarm.restic.repository import (
    Repository,
    forget_arguments,
    prepare_repository,
    read_snapshot,
    run_restic,
)
from pyswarm.rules.backups.retention import STATE_KEEP, Snapshot, select_kept_times
from pyswarm.rules.backups.series import is_copy, latest_series, own_ids, series_at, times_by_series

_HOST = "--host=pyswarm-state"
"""Separates these snapshots from those of volumes in the same repository. Their first tag is their series."""


def stage(file: Path, staging: Path) -> None:
    """Link a backup and the chunks into `staging`, so that rotation can continue during an upload."""
    shutil.rmtree(staging, ignore_errors=True)
    shutil.copytree(file.with_name(files.CHUNKS), staging / files.CHUNKS, copy_function=os.link)
    os.link(file, staging / file.name)


async def send(
    repository: Repository, staging: Path, key: Path, *, create: bool, tags: Sequence[str] = ()
) -> None:
    """Add a snapshot to `repository.series`, with `tags` after that of the series.

    Raises Invalid if the repository is missing, unless `create` is set."""
    await prepare_repository(repository, expected=not create, command="pyswarm backup --new-repository")
    options = (f"--tag={tag}" for tag in (repository.series, *tags))
    # With --force, restic does not read the previous snapshot, which may have lost data.
    await _restic(repository, staging, "backup", "--force", _HOST, *options, ".", str(key))


async def retained_tags(repository: Repository) -> set[str] | None:
    """Return the tags of all snapshots that the writer of `repository.series` has; None if it has no snapshot."""
    return {tag for snapshot in await _own_snapshots(repository) for tag in snapshot["tags"]} or None


async def _own_snapshots(repository: Repository) -> Sequence[Mapping[str, Any]]:  # Any: restic's JSON
    chosen = (_HOST, *(f"--tag={id}" for id in own_ids(repository.series)))
    output = await _restic(repository, Path("/"), "snapshots", "--no-lock", "--json", *chosen)
    return json.loads(output or "[]") or ()


async def verify(repository: Repository, scratch: Path) -> None:
    """Read the newest snapshot of `repository.series`, and open its state with its own key. Raises Invalid or NotFound.

    `scratch` is an empty directory. It gets the key and the state, but not the chunks, so a tmpfs is large enough."""
    if not (snapshots := await _own_snapshots(repository)):
        raise NotFound("the destination has no backup of this cluster's state")
    newest = max(snapshots, key=lambda snapshot: parse_rfc3339(snapshot["time"]))["id"]
    await read_snapshot(repository, newest)
    file = await _download(repository, newest, scratch, f"--exclude=/{files.CHUNKS}")
    try:
        await asyncio.to_thread(lambda: files.load(file, Sealer.load(scratch / SEAL_KEY.name)))
    except (Fatal, Invalid) as error:
        raise Invalid(f"the state in snapshot {newest[:8]} cannot be opened: {error}") from None


async def prune(repository: Repository, keep: Mapping[str, str], now: float) -> None:
    snapshots = [Snapshot.parse(entry) for entry in await _own_snapshots(repository)]
    kept = select_kept_times(snapshots, keep or STATE_KEEP, now)
    if expired := [snapshot.id for snapshot in snapshots if snapshot.time not in kept]:
        await _restic(repository, Path("/"), *forget_arguments(expired))


async def fetch(repository: Repository, snapshot: str, target: Path, at: int | None = None) -> Path:
    """Download a snapshot and return its backup file. "" selects the newest, up to the Unix time `at` if it is given.
    `target` is an empty directory, which gets the layout of a manager's directory."""
    return await _download(repository, snapshot or await newest_snapshot(repository, at), target)


async def newest_snapshot(repository: Repository, at: int | None) -> str:
    """Return the id of the snapshot that a recovery uses, ignoring those after the Unix time `at`."""
    output = await _restic(repository, Path("/"), "snapshots", "--no-lock", "--json", _HOST)
    return _newest(json.loads(output or "[]") or (), repository.to, at)


async def _download(repository: Repository, snapshot: str, target: Path, *options: str) -> Path:
    directory = target / files.DIRECTORY.name
    await _restic(
        repository, target, "restore", "--no-lock", f"--target={directory}", *options, "--", snapshot
    )
    backups, key = files.listed(directory), next(directory.rglob(SEAL_KEY.name), None)
    if not backups or key is None:
        raise NotFound(f"snapshot {snapshot} is not a backup of a cluster's state")
    await asyncio.to_thread(durable.rename, key, target / SEAL_KEY.name)
    return backups[0].path


def _newest(snapshots: Sequence[Mapping[str, Any]], to: str, at: int | None) -> str:  # Any: restic's JSON
    newest = {s["tags"][0]: s for s in sorted(snapshots, key=lambda s: parse_rfc3339(s["time"]))}
    times = times_by_series((s["tags"][0], parse_rfc3339(s["time"])) for s in snapshots)
    chosen = latest_series(times)
    if not chosen:
        raise NotFound(f"{to} has no backup of a cluster's state")
    if len(chosen) > 1:
        choices = ", ".join(
            f"{newest[id]['id'][:8]} ({'restored copy' if is_copy(id) else 'cluster'} {id}, {newest[id]['time'][:19]})"
            for id in chosen
        )
        raise Invalid(f"{to} has backups of several clusters: choose one with --snapshot: {choices}")
    if at is None:
        return newest[chosen[0]]["id"]
    ids = series_at(times, chosen[0], at)
    made = ((parse_rfc3339(s["time"]), s["id"]) for s in snapshots if s["tags"][0] in ids)
    if not (earlier := [(time, id) for time, id in made if time < at + 1]):
        raise NotFound(f"{to} has no backup of the cluster's state from {rfc3339(at)[:19]}Z or earlier")
    return max(earlier)[1]


async def _restic(repository: Repository, directory: Path, *arguments: str) -> str:
    return await run_restic(repository, directory, directory, "--no-cache", *arguments)
