"""This node's volumes and the tasks and standalone containers that use them."""

import json
import os
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

from node_agent.interfaces import Paths
from node_agent.volumes.copies import RECEIVED, stored_data
from node_agent.volumes.kept import KeptVolumes
from node_agent.volumes.store import LocalVolume, VolumeStore
from pyswarm.api.node_commands import GiveUpVolume
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError
from pyswarm.host import durable, json_records, presence
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.volumes.kept_data import KeptCause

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

    def __init__(self, paths: Paths, volumes: VolumeStore, clock: Clock) -> None:
        self._paths = paths
        self._volumes = volumes
        self.kept = KeptVolumes(paths.state / "volumes", clock, self.by_volume)

    def list(self) -> Sequence[VolumeUse]:
        """Return all volumes of this node, sorted by name, with the tasks that use them."""
        users_of = self.by_volume()
        return [self._use(volume, users_of) for volume in self._volumes.list()]

    def held(self) -> tuple[str, ...]:
        """Return the names of up to MAX_REPORTED named volumes that hold data on this node.

        Volumes mounted from an external source are left out.
        """
        with suppress(OSError, PyswarmError):  # a damaged volume must not prevent connecting
            found = (v for v in self._volumes.list() if not (v.is_anonymous or v.options))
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
                if not volume.is_anonymous:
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

    def list_arriving(self) -> Sequence[Path]:
        """Return the directories of the data that a move, a replica or a restore has yet to put into place."""
        return sorted((self._paths.state / "volumes").glob("[!.]*/arriving"))

    def inspect(self, name: str) -> VolumeUse:
        """Return one volume. Raises NotFound if it is not on this node."""
        return self._use(self._volumes.describe(name), self.by_volume())

    def size(self, name: str) -> int:
        """Return the size of a volume in bytes. Walks its whole tree."""
        return self._volumes.size(name)

    def create(self, volume: LocalVolume) -> VolumeUse:
        """Create a volume before any task uses it."""
        return self._use(self._volumes.create(volume), self.by_volume())

    def delete(self, name: str) -> None:
        """Delete a volume for good. Raises Conflict while a task on this node uses it."""
        self._refuse_users(name)
        self._volumes.remove(name)

    def remove(self, name: str) -> None:
        """Remove a volume at a user's request. Raises NotFound, Conflict, or Invalid for a restore point."""
        if self.kept.find(name):
            raise Invalid(f"{name} is a restore point: `pyswarm volume purge` deletes it for good")
        self.discard(name, "removed")

    def discard(self, name: str, cause: KeptCause, *, stopped: Collection[str] = ()) -> None:
        """Remove a volume, which leaves a restore point if it holds data. Raises NotFound, or Conflict if the volume
        has a user other than the `stopped` ones."""
        if self._is_worth_keeping(name, stopped):
            self.kept.keep(name, cause)
        else:
            self._volumes.remove(name)

    def _is_worth_keeping(self, name: str, stopped: Collection[str] = ()) -> bool:
        self._refuse_users(name, stopped)
        volume = self._volumes.create(self._volumes.describe(name))  # rebuilds a damaged record
        return not volume.is_kept and self._volumes.holds_data(name)

    def _refuse_users(self, name: str, stopped: Collection[str] = ()) -> None:
        if users := sorted(set(self.users_of(name)) - set(stopped)):
            raise Conflict(f"volume {name} is in use by {', '.join(users)}: remove the service first")

    def discard_moved(self, name: str, readers: Collection[str]) -> None:
        """Discard the data that a move has left. The stopped `readers` get an empty volume, as on any other node."""
        volume = self._volumes.describe(name)
        self.discard(name, "moved", stopped=readers)
        if readers:
            self._volumes.create(volume)

    def give_up(self, request: GiveUpVolume, removed_at: float) -> None:
        """Give up a volume that the cluster has removed, unless the name has another volume's data by now.

        Raises Conflict while a task uses the removed volume."""
        name = request.name
        with suppress(NotFound):
            if not self._is_removed_data(name, request.volume_id, removed_at):
                return
            if request.skips_trash or not presence.exists(self._volumes.data(name)):
                self.delete(name)
            elif request.kept_as and self.kept.find(name):  # it returns to its former name
                with suppress(NotFound):
                    self.discard(request.kept_as, "removed")
                self.kept.keep_as(name, request.kept_as, request.labels, 0.0)
            elif request.kept_as and self._is_worth_keeping(name):
                self.kept.keep_as(name, request.kept_as, request.labels, request.removed_at)
            else:
                self.discard(name, "removed")

    def _is_removed_data(self, name: str, volume_id: str, removed_at: float) -> bool:
        directory = self._volumes.data(name).parent
        stored = stored_data(directory)
        if stored is None or self.kept.find(name):  # unfinished data, or a name that is never used again
            return True
        if stored.generation is not None:
            return stored.generation.volume_id == volume_id
        # Per-node data, and data that a client has just loaded, have no generation.
        received = directory / RECEIVED
        loaded_at = received.stat().st_mtime if presence.exists(received) else 0.0
        return max(self._volumes.describe(name).created, loaded_at) <= removed_at

    def prune(
        self, *, all_volumes: bool = False, keep: Collection[str] = (), only: Collection[str] = ()
    ) -> Sequence[str]:
        """Remove the anonymous volumes that no task on this node uses, and with `all_volumes` the unused named ones
        too. Volumes in `keep` are skipped; if `only` is given, only those are considered. Returns their names."""
        gone: list[str] = []
        for use in self.list():
            volume = use.volume
            if use.tasks or volume.name in keep or (only and volume.name not in only):
                continue
            if volume.is_kept or volume.node_path or not (volume.is_anonymous or all_volumes):
                continue
            with suppress(NotFound):  # during a long prune, the leader may complete a removal first
                if not self._volumes.is_damaged(volume.name):  # its lost labels might have protected it
                    self.discard(volume.name, "removed")
                    gone.append(volume.name)
        return gone

    def _use(self, volume: LocalVolume, users_of: Mapping[str, Sequence[str]]) -> VolumeUse:
        return VolumeUse(
            volume=volume,
            mountpoint=str(self._volumes.data(volume.name)),
            tasks=tuple(users_of.get(volume.name, ())),
        )

    def node_path(self, name: str) -> str:
        """Return the node's directory that a volume stands for, or ""."""
        with suppress(NotFound):
            return self._volumes.describe(name).node_path
        return ""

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
