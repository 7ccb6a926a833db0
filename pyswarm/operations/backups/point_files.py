"""Lists, reads and puts back the single files of a volume's restore point, wherever that is."""

import json
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, replace

from pyswarm.api import node_commands as ask
from pyswarm.errors import NoSuchFile, NotFound, PyswarmError
from pyswarm.objects import Volume
from pyswarm.operations.backups.events import OnEvent
from pyswarm.operations.backups.volume_history import History, add_backups, fetch_history, locate_point
from pyswarm.remote import node_client
from pyswarm.rules.backups.reference import BackupReference
from pyswarm.rules.bundles.names import shown_path, stored_path
from pyswarm.rules.volumes.earlier_states import VolumePoint
from pyswarm.rules.volumes.left_data import format_moment
lazy from pyswarm.client import Client


@dataclass(frozen=True, slots=True)
class PointFiles:
    """The files of one restore point. Paths are as the volume's containers see them, relative to their mount.

    For a missing path, each method raises NoSuchFile, which names the last restore point that has it."""

    client: Client
    history: History
    point: VolumePoint | None
    """None for a backup that the node has to look up by `snapshot`."""
    snapshot: str
    node: str
    """The node that reads a backup, or "" for the volume's own."""

    def __str__(self) -> str:
        return _describe(self.point) if self.point else f"backup {self.snapshot}"

    @property
    def id(self) -> str:
        return self.point.id if self.point else self.snapshot

    async def list(self, path: str) -> AsyncGenerator[ask.SavedFile]:
        """Yield `path` and all that is below it."""
        async with self._explaining(path), aclosing(self._batches(path)) as batches:
            async for batch in batches:
                for file in json.loads(batch):
                    file["path"] = shown_path(self._labels, file["path"])
                    yield file

    async def extract(self, path: str, write: Callable[[bytes], object]) -> ask.ExtractedFile:
        """Pass a file's content to `write`, or a directory as a tar archive of `volume/` and its `stored` path."""
        name, stored = self._name, self.stored(path)
        async with self._explaining(path):
            if holder := self._holder:
                request = ask.ExtractKept(name=name, path=stored)
                return await node_client.ask_streaming(self.client, request, write, node=holder)
            request = ask.ExtractBackup(name=name, path=stored, snapshot=self.snapshot)
            return await node_client.ask_streaming(self.client, request, write, node=self.node)

    async def put_back(self, path: str) -> tuple[int, Volume | None]:
        """Copy a file or directory into the volume. Returns the number of changes, and the overwritten files."""
        if self.history.volume is None or self.history.is_removed:
            raise NotFound("the volume was removed: restore it whole, or use `pyswarm volume extract`")
        size = sum([file["size"] async for file in self.list(path)])
        request = ask.PutBackFiles(name=self.history.volume.spec.name, path=self.stored(path), size=size)
        if holder := self._holder:  # it need not be the volume's node
            reading = ask.ExtractKept(name=self._name, path=request.path, to_put_back=True)
            async with aclosing(node_client.pieces(self.client, reading, node=holder)) as archive:
                done = await node_client.ask(self.client, request, data=archive)
        else:
            done = await node_client.ask(self.client, replace(request, snapshot=self.snapshot))
        return done["changed"], done["kept"] and await self.client.get(Volume, done["kept"]["name"])

    def stored(self, path: str) -> str:
        return stored_path(self._labels, path)

    @property
    def _labels(self) -> Mapping[str, str]:
        return self.history.volume.spec.labels if self.history.volume else {}

    @property
    def _holder(self) -> str | None:
        """Return the id of the node that has the data, or None for a backup."""
        return self.point.node_id if self.point else None

    @property
    def _name(self) -> str:
        volume = (
            self.point.source if self.point and isinstance(self.point.source, Volume) else self.history.volume
        )
        assert volume is not None, "only kept data is known without its volume"
        return volume.spec.name

    def _batches(self, path: str) -> AsyncGenerator[bytes]:
        name, stored = self._name, self.stored(path)
        if holder := self._holder:
            return node_client.pieces(self.client, ask.ListKeptFiles(name=name, path=stored), node=holder)
        request = ask.ListBackupFiles(name=name, path=stored, snapshot=self.snapshot)
        return node_client.pieces(self.client, request, node=self.node)

    @asynccontextmanager
    async def _explaining(self, path: str) -> AsyncGenerator[None]:
        try:
            yield
        except NoSuchFile:
            if last := await self._find_last_with(path):
                hint = (
                    f"The last restore point that does is {_describe(last)}: use `--snapshot {last.id[:8]}`"
                )
            else:
                hint = "Nor does any other restore point that can be reached"
            raise NoSuchFile(f"{self} does not contain {path!r}. {hint}") from None

    async def _find_last_with(self, path: str) -> VolumePoint | None:
        history = await add_backups(self.client, self.history, node=self.node)
        backups: Sequence[str] = ()
        if history.volume and any(point.node_id is None for point in history.points):
            request = ask.FindInBackups(name=history.volume.spec.name, path=self.stored(path))
            with suppress(PyswarmError):
                backups = await node_client.ask(self.client, request, node=self.node)
        for point in sorted(history.points, key=lambda point: (point.is_own, point.at), reverse=True):
            if point.id in backups:
                return point
            if point.node_id:
                with suppress(PyswarmError):  # it lacks the path, or its node is down
                    async with aclosing(replace(self, point=point)._batches(path)) as batches:
                        await anext(batches)
                    return point
        return None


async def open_point(
    client: Client, ref: str, wanted: BackupReference, on_event: OnEvent, *, node: str = ""
) -> PointFiles:
    """Choose a restore point as a restore of the whole volume does. Raises NotFound or Conflict."""
    history = await fetch_history(client, ref)
    point = await locate_point(client, history, wanted, node, on_event)
    if point is None and history.volume is None:
        raise NotFound(t"no such restore point: see `pyswarm volume backups {ref}`")
    return PointFiles(client, history, point, point.id if point else str(wanted), node)


def _describe(point: VolumePoint) -> str:
    kind = point.cause if point.cause in ("backup", "checkpoint") else f"{point.cause} data"
    return f"{kind} {point.id[:8]} of {format_moment(point.at)}"
