"""This node's volumes and the tasks and standalone containers that use them."""

import json
import os
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice

from node_agent.interfaces import Paths
from node_agent.volumes.copies import RECEIVED, stored_data
from node_agent.volumes.store import LocalVolume, VolumeStore
from node_agent.volumes.trash import Trash
from pyswarm.docker.labels import ANONYMOUS, KEPT_OF
from pyswarm.errors import Conflict, NotFound, PyswarmError
from pyswarm.host import durable, json_records, presence

MAX_REPORTED = 2_000
"""Maximum number of volumes that the agent reports to the managers when it connects."""
_LEFT_BY = "left-by"
"""File next to a volume's data that holds the node id which this machine had when it left its cluster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeUse:
    """A volume on this node, with the tasks that use it."""

    volume: LocalVolume
    mountpoint: str
    tasks: tuple[str, ...]
    """Ids of the local tasks that have the volume mounted."""


class VolumeUses:
    """Lists, creates and removes the node's volumes, protecting those that tasks use."""

    def __init__(self, paths: Paths, volumes: VolumeStore, trash: Trash) -> None:
        self._paths = paths
        self._volumes = volumes
        self._trash = trash

    def list(self) -> Sequence[VolumeUse]:
        """Return all volumes of this node, sorted by name, with the tasks that use them."""
        users_of = self.by_volume()
        return [self._use(volume, users_of) for volume in self._volumes.list()]

    def held(self) -> tuple[str, ...]:
        """Return the names of up to MAX_REPORTED named volumes that hold data on this node.

        Volumes mounted from an external source are left out.
        """
        with suppress(OSError, PyswarmError):  # a damaged volume must not prevent connecting
            found = (
                v for v in self._volumes.list() if not (v.anonymous or v.options or ANONYMOUS in v.labels)
            )
            return tuple(
                islice((v.name for v in found if not self._volumes.needs_filling(v.name)), MAX_REPORTED)
            )
        return ()

    def mark_left(self, node_id: str) -> None:
        """Record this node's id in each named volume when the node leaves, so that the cluster recognises the
        volumes if the machine joins again.
        """
        with suppress(OSError, PyswarmError):  # a full or damaged disk must not keep the node from leaving
            for volume in self._volumes.list():
                if not (volume.anonymous or ANONYMOUS in volume.labels):
                    durable.write(self._volumes.data(volume.name).with_name(_LEFT_BY), node_id.encode())

    def inherited(self, node_id: str) -> dict[str, str]:
        """Return the volumes left from this machine's earlier membership in a cluster, each mapped to the node id that
        the machine had then. `node_id` is its current id.
        """
        found: dict[str, str] = {}
        for mark in sorted((self._paths.state / "volumes").glob(f"[!.]*/{_LEFT_BY}"))[:MAX_REPORTED]:
            with suppress(OSError, ValueError):
                if (previous := mark.read_text()) not in ("", node_id):
                    found[mark.parent.name] = previous
        return found

    def inspect(self, name: str) -> VolumeUse:
        """Return one volume. Raises NotFound if it is not on this node."""
        return self._use(self._volumes.describe(name), self.by_volume())

    def size(self, name: str) -> int:
        """Return the size of a volume in bytes. Walks its whole tree."""
        return self._volumes.size(name)

    def create(self, volume: LocalVolume) -> VolumeUse:
        """Create a volume before any task uses it."""
        return self._use(self._volumes.create(volume), self.by_volume())

    def remove(self, name: str) -> None:
        """Permanently delete a volume on a user's request.

        Raises Conflict while a task on this node uses it.
        """
        self._volumes.remove(name, self.users_of(name))

    def discard(
        self, name: str, reason: str, *, stopped: Collection[str] = (), redundant: bool = False
    ) -> None:
        """Remove a volume as part of automatic cleanup. If the volume holds data, it goes to the trash.

        Set `redundant` if another node has the same data; the trash then deletes this volume before others. Raises
        Conflict if the volume has a user other than the `stopped` ones.
        """
        if users := sorted(set(self.users_of(name)) - set(stopped)):
            raise Conflict(f"volume {name} is in use by {', '.join(users)}")
        if self._volumes.holds_data(name):
            self._trash.put(name, reason, redundant=redundant)
        else:
            self._volumes.remove(name)

    def discard_moved(self, name: str, readers: Collection[str]) -> None:
        """Discard the data that a move has left. The stopped `readers` get an empty volume, as on any other node."""
        volume = self._volumes.describe(name)
        self.discard(name, "moved to another node", stopped=readers, redundant=True)
        if readers:
            self._volumes.create(volume)

    def discard_removed(
        self, name: str, volume_id: str, removed_at: float, *, skips_trash: bool = False
    ) -> None:
        """Discard the data of a volume that the cluster has removed, unless the name has another volume's data by now.

        Raises Conflict while a task uses the removed volume."""
        with suppress(NotFound):
            volume = self._volumes.describe(name)
            directory = self._volumes.data(name).parent
            stored = stored_data(directory)
            if stored is not None and stored.generation is not None:
                is_removed = stored.generation.volume_id == volume_id
            else:  # per-node data, and data that a client has just loaded, have no generation
                received = directory / RECEIVED
                loaded_at = received.stat().st_mtime if presence.exists(received) else 0.0
                is_removed = max(volume.created, loaded_at) <= removed_at
            if is_removed and skips_trash:
                self.remove(name)
                self._trash.delete_moved(name)
            elif is_removed:
                self._volumes.create(volume)  # rebuilds a damaged record, which the trash needs
                self.discard(name, "the volume was removed")

    def prune(
        self, *, all_volumes: bool = False, keep: Collection[str] = (), only: Collection[str] = ()
    ) -> tuple[Sequence[str], int]:
        """Delete the anonymous volumes that no task on this node uses, and with `all_volumes` the unused
        named ones too. Volumes in `keep` are skipped; if `only` is given, only those are considered. Returns
        the names and the bytes freed.

        A `.kept-DATE` volume, which holds data that a move replaced, goes to the trash instead, because the
        user may not know that it exists.
        """
        freed, gone = 0, list[str]()
        users_of = self.by_volume()
        for volume in self._volumes.list():
            if volume.name in users_of or volume.name in keep or (only and volume.name not in only):
                continue
            if not (volume.anonymous or ANONYMOUS in volume.labels or all_volumes):
                continue
            if self._volumes.is_damaged(volume.name):  # its lost labels might have protected it
                continue
            with suppress(NotFound):  # during a long prune, the leader may complete a removal first
                if KEPT_OF in volume.labels:
                    self.discard(volume.name, "pruned")
                else:
                    freed += self._volumes.size(volume.name)
                    self._volumes.remove(volume.name)
            gone.append(volume.name)
        return gone, freed

    def _use(self, volume: LocalVolume, users_of: Mapping[str, Sequence[str]]) -> VolumeUse:
        return VolumeUse(
            volume=volume,
            mountpoint=str(self._volumes.data(volume.name)),
            tasks=tuple(users_of.get(volume.name, ())),
        )

    def users_of(self, name: str) -> Sequence[str]:
        """Return the local tasks and standalone containers that use a volume."""
        return self.by_volume().get(name, ())

    def by_volume(self) -> Mapping[str, Sequence[str]]:
        """Return the tasks and standalone containers that use each volume. Unused volumes are left out."""
        found: dict[str, list[str]] = {}
        with suppress(FileNotFoundError):
            for entry in sorted(os.scandir(self._paths.state / "tasks"), key=lambda entry: entry.name):
                for name in self.names_of(entry.name):
                    found.setdefault(name, []).append(entry.name)
        return found

    def note(self, owner: str, names: Sequence[str]) -> None:
        """Record the volumes that a task or standalone container now uses."""
        base = self._paths.task_state(owner)
        base.mkdir(parents=True, exist_ok=True)
        durable.write(base / "volumes", json.dumps(names).encode())

    def names_of(self, task_id: str) -> Sequence[str]:
        """Return the names of the volumes that a task or standalone container uses."""
        return json_records.read(self._paths.task_state(task_id) / "volumes", list[str]) or []
