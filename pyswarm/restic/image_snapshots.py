"""Writes, lists and deletes the snapshots of images in a restic repository.

A snapshot holds one image under one name. Each further name is an alias: a snapshot of its own, which has only tags
that matter. Adding a tag to the first would replace it, which an append-only destination refuses."""

import json
import tempfile
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import Invalid
from pyswarm.restic.meter import Meter
from pyswarm.restic.repository import Repository, repair_index, run_restic
from pyswarm.rules.backups.image_rules import ImageSnapshot

_HOST = "--host=pyswarm-images"
_SERIES, _REFERENCE, _IMAGE_ID = "pyswarm:series=", "pyswarm:reference=", "pyswarm:id="
"""The prefixes of a snapshot's tags."""
_ALIAS = "pyswarm:alias="
"""An alias has this in place of `_REFERENCE`."""


async def upload(repository: Repository, cache: Path, directory: Path, reference: str, image_id: str) -> str:
    """Add the image's files in `directory` to `repository.series`, and return the snapshot's id."""
    tags = (
        f"--tag={tag}" for tag in (_SERIES + repository.series, _REFERENCE + reference, _IMAGE_ID + image_id)
    )
    await run_restic(repository, cache, directory, "unlock")
    await repair_index(repository, cache)
    output = await run_restic(repository, cache, directory, "backup", "--json", _HOST, *tags, ".")
    return str(json.loads(output.strip().splitlines()[-1])["snapshot_id"])


async def add_alias(repository: Repository, reference: str, image_id: str) -> None:
    """Record another name for an image that `repository.series` already has."""
    tags = (f"--tag={tag}" for tag in (_SERIES + repository.series, _ALIAS + reference, _IMAGE_ID + image_id))
    await _restic(repository, "unlock")
    with tempfile.TemporaryDirectory(prefix="pyswarm-alias-") as directory:
        Path(directory, "alias").write_text(reference)  # restic refuses an empty snapshot
        await run_restic(
            repository, Path("/"), Path(directory), "--no-cache", "backup", _HOST, *tags, "alias"
        )


async def download(repository: Repository, cache: Path, directory: Path, snapshot: str, meter: Meter) -> None:
    await run_restic(
        repository, cache, directory, "restore", "--no-lock", "--target=.", "--", snapshot, meter=meter
    )


async def listed(repository: Repository) -> Sequence[ImageSnapshot]:
    """Return the snapshots of all series, oldest first."""
    output = await _restic(repository, "snapshots", "--no-lock", "--json", _HOST)
    return sorted(map(_snapshot, json.loads(output or "[]") or ()), key=lambda snapshot: snapshot.time)


async def are_complete(repository: Repository, snapshots: Collection[str]) -> bool:
    """Return whether the destination is known to have all files that the snapshots need. No layer is downloaded."""
    try:
        await repair_index(repository)
        await _restic(repository, "stats", "--no-lock", "--mode=raw-data", "--", *snapshots)
    except Invalid:
        return False
    return True


async def delete(repository: Repository, snapshots: Collection[str]) -> None:
    """Delete the snapshots, and the layers that only they hold. This locks the repository exclusively."""
    await _restic(repository, "unlock")
    await _restic(repository, "forget", "--prune", "--", *snapshots)


def _snapshot(entry: Mapping[str, Any]) -> ImageSnapshot:  # Any: restic's JSON
    tags: Sequence[str] = entry.get("tags") or ()

    def tag(prefix: str) -> str:
        return next((tag.removeprefix(prefix) for tag in tags if tag.startswith(prefix)), "")

    return ImageSnapshot(
        id=entry["id"],
        time=parse_rfc3339(entry["time"]),
        series=tag(_SERIES),
        reference=tag(_REFERENCE) or tag(_ALIAS),
        image_id=tag(_IMAGE_ID),
        is_alias=bool(tag(_ALIAS)),
    )


async def _restic(repository: Repository, *arguments: str) -> str:
    return await run_restic(repository, Path("/"), Path("/"), "--no-cache", *arguments)
