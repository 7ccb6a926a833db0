"""Converts the cluster's Raft log settings to etcd flags.

etcd needs them when it starts, before the cluster can be queried, so each manager keeps a copy next to etcd's data."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from manager.raft.versions import Version
from pyswarm.host.nodeconfig import write_private
from pyswarm.plumbing.message import own_fields
from pyswarm.specs import RaftSettings

_FILE = "log-settings.json"
_CATCH_UP_SINCE = (3, 5, 14)
_DEFAULT_SNAPSHOT_COUNT = 1_000


def snapshot_count(settings: RaftSettings) -> int:
    """Return the entries between etcd's snapshots. Swarm's default is lowered, because etcd holds these entries in
    memory, and its snapshots do not copy the database."""
    is_default = settings.snapshot_interval == RaftSettings().snapshot_interval
    return _DEFAULT_SNAPSHOT_COUNT if is_default else settings.snapshot_interval


def flags(settings: RaftSettings, version: Version) -> Mapping[str, str]:
    """Convert the Raft log settings to etcd flags, leaving out flags that this etcd `version` does not support.

    An optional setting that the user has not changed gets no flag, so etcd's own default applies.
    """
    found = {"snapshot-count": str(snapshot_count(settings))}
    if settings.keep_old_snapshots:
        found["max-snapshots"] = str(settings.keep_old_snapshots + 1)
    if settings.slow_follower_entries != RaftSettings().slow_follower_entries and version >= _CATCH_UP_SINCE:
        name = "snapshot-catchup-entries"
        found[name if version >= (3, 6, 0) else f"experimental-{name}"] = str(settings.slow_follower_entries)
    return found


def save(directory: Path, settings: RaftSettings) -> None:
    """Save the Raft log settings for the next start of the etcd in this directory."""
    if settings != load(directory):
        values = {each.name: getattr(settings, each.name) for each in own_fields(RaftSettings)}
        write_private(directory / _FILE, json.dumps(values).encode())


def load(directory: Path) -> RaftSettings:
    """Return the saved settings, or the defaults if they cannot be read."""
    try:
        found = json.loads((directory / _FILE).read_bytes())
        values: dict[str, Any] = {each.name: int(found[each.name]) for each in own_fields(RaftSettings)}
        return RaftSettings(**values)
    except OSError, ValueError, KeyError, TypeError:
        return RaftSettings()
