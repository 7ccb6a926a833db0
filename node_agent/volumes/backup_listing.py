"""Reads restic's list of snapshots as volumes' backups, by the tags that each backup gets."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from pyswarm.api.node_commands import Backup
from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.restic.repository import Repository
from pyswarm.rules.backups.retention import LOG_TAG, Snapshot
from pyswarm.rules.backups.series import descends_from, own_ids, same_writer

HOST = ("--host", "pyswarm")
SERIES = "pyswarm:series="
"""Prefix of the restic tag that holds a backup's series. The series identifies the volume that was backed up, which
distinguishes its backups from those of an earlier volume with the same name. The colon in the tag prevents confusion
with a volume name, which never contains one.
"""
CHECKSUM = "pyswarm:checksum="
"""Prefix of the tag that holds the checksum of the content passed to restic."""
SIZE = "pyswarm:size="
"""Prefix of the tag that holds the bytes which a restore writes. Backups of 0.10.0 lack it."""
STACK = "pyswarm:stack="
"""Prefix of the tag that holds the volume's stack, in a repository that all stacks share."""
MEMBER = "pyswarm:member="
"""Prefix of the tags that each name one volume of `Backup.group`."""
PROVISIONAL = "pyswarm:provisional"
"""The restic tag that makes a restore of the `latest` backup skip the tagged backup.

When a volume is created with the name of an earlier volume that still has backups in the repository, the new volume's
backups get this tag. Otherwise they would become `latest`, although the user may still want to restore the earlier
volume's data.
"""

Entry = Mapping[str, Any]  # Any: restic's JSON
Listing = Mapping[str, Sequence[Entry]]
"""A repository's snapshots of volumes, under each of their tags."""


def draft_tag(repository: Repository) -> str:
    """Return the tag of a volume's drafts (see `LiveUpload`). No listing of its backups has them."""
    return f"pyswarm:draft={repository.volume}/{repository.series}"


def _is_visible(snapshot: Mapping[str, Any], repository: Repository) -> bool:
    """A stack's volume reaches that stack's backups, and its own from before it joined a stack."""
    if not repository.stack:
        return True
    if stacks := [tag for tag in snapshot["tags"] if tag.startswith(STACK)]:
        return stacks == [STACK + repository.stack]
    own, series = repository.series, _backup(snapshot)["series"]
    return bool(series) and (same_writer(own, series) or descends_from(own, series))


def select_visible(listing: Listing, repository: Repository) -> Sequence[Backup]:
    visible = (entry for entry in listing.get(repository.volume, ()) if _is_visible(entry, repository))
    return sorted(map(_backup, visible), key=lambda backup: backup["time"])


def select_own(listing: Listing, repository: Repository) -> Sequence[Snapshot]:
    tags = {SERIES + id for id in own_ids(repository.series)}
    return [Snapshot.parse(e) for e in listing.get(repository.volume, ()) if not tags.isdisjoint(e["tags"])]


def find_size(listing: Listing, volume: str, id: str) -> int | None:
    (tags,) = (entry["tags"] for entry in listing[volume] if entry["id"] == id)
    return next((int(tag.removeprefix(SIZE)) for tag in tags if re.fullmatch(f"{SIZE}[0-9]+", tag)), None)


def has_predecessor(backups: Sequence[Backup], series: str) -> bool:
    """Return whether another volume of this name came first. One that came later does not make `series` provisional."""
    own = [each for each in backups if each["series"] == series]
    return len(own) < len(backups) and all(each["provisional"] for each in own)


def _backup(snapshot: Mapping[str, Any]) -> Backup:
    def tag(prefix: str) -> str:
        return next((each.removeprefix(prefix) for each in snapshot["tags"] if each.startswith(prefix)), "")

    return {
        "id": snapshot["id"],
        "time": parse_rfc3339(snapshot["time"]),
        "series": tag(SERIES),
        "checksum": tag(CHECKSUM),
        "log_mark": tag(LOG_TAG),
        "provisional": PROVISIONAL in snapshot["tags"],
        "group": [text.removeprefix(MEMBER) for text in snapshot["tags"] if text.startswith(MEMBER)],
    }
