"""Node commands for the paths that bind mounts name, and for copying such a path or a volume into a volume."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.storage import confined
from node_agent.storage.tree_copy import add_missing, copy_into, copy_tree, update_tree
from node_agent.storage.tree_survey import survey_tree
from node_agent.task.disks import ANSWER_TIME
from node_agent.task_storage.disks.guard import DiskGuard
from node_agent.task_storage.disks.inspection import is_on_own_disk
from node_agent.task_storage.project import record
from node_agent.threads import in_thread
from node_agent.volumes import directories, disk
from node_agent.volumes.copy import TAR, clone_links, digest, flush
from node_agent.volumes.kept import KeptVolumes
from node_agent.volumes.moves import VolumeMoves
from node_agent.volumes.programs import output, shell
from pyswarm.api import node_commands as ask
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.host.path_status import path_status
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.objects.volumes import is_directory_data
from pyswarm.plumbing.concurrency import unbroken, within
from pyswarm.rules.bundles.names import CONTENT

_MEASURE = r"""
timeout 2 find "$1" -xdev -printf '%b\n' 2> /dev/null | awk '{ blocks += $1 } END { printf "%.0f ", blocks * 512 }'
echo "${PIPESTATUS[0]}"
"""
"""A script that prints the bytes which it could count in time, and the exit code of `timeout`."""
_TIMED_OUT = b"124"


class PathCommands:
    def __init__(self, moves: VolumeMoves, disks: DiskGuard, kept: KeptVolumes) -> None:
        self._moves, self._disks, self._kept = moves, disks, kept

    def handlers(self) -> Handlers:
        return {
            **on(ask.ProbePaths, self._probe),
            **on(ask.DigestPath, lambda request, _: digest(Path(request.path).resolve())),
            **on(ask.MeasurePath, self._measure),
            **on(ask.AttachPath, self._attach),
            **on(ask.CopyPaths, self._copy),
            **on(ask.CloneVolume, partial(self._sparing_source, self._clone)),
            **on(ask.FindSwapObstacle, lambda r, _: in_thread(self._find_swap_obstacle, r.name, r.scratch)),
            **on(ask.SeedVolume, partial(self._sparing_source, self._seed)),
            **on(ask.MergeVolume, partial(self._sparing_source, self._merge)),
            **on(ask.SurveyFiles, self._survey_files),
            **on(ask.FillVolume, self._fill),
            **on(ask.WaiveDisk, self._waive_disk),
        }

    async def _probe(self, request: ask.ProbePaths, exchange: Exchange) -> Mapping[str, ask.PathStatus]:
        """Data on a missing disk still counts as this node's, or a deploy would start its service empty elsewhere."""
        statuses = await asyncio.to_thread(_read_statuses, request)
        for path in request.paths:
            seems_empty = path not in statuses or not statuses[path]["has_content"]
            if seems_empty and await self._disks.has_data_on_missing_disk(Path(clean_path(path))):
                statuses[path] = ask.PathStatus(is_directory=True, has_content=True, identity="missing disk")
        return statuses

    async def _measure(self, request: ask.MeasurePath, exchange: Exchange) -> ask.PathSize | None:
        path = await asyncio.to_thread(Path(clean_path(request.path)).resolve)
        if not await asyncio.to_thread(lambda: is_on_own_disk(path) and path.exists()):
            return None
        size, status = (await shell(_MEASURE, path)).split()
        return ask.PathSize(size=int(size), is_whole=status != _TIMED_OUT)

    async def _attach(self, request: ask.AttachPath, exchange: Exchange) -> ask.Nothing:
        path = Path(clean_path(request.path))
        # The empty mount point would pass for the data, or take it in place of the disk.
        if await self._disks.has_data_on_missing_disk(path):
            raise Invalid(f"the disk that holds {path} is not mounted")
        if request.must_exist and not await asyncio.to_thread(path.exists):
            raise Invalid(f"{path} does not exist on its node")
        await asyncio.to_thread(self._moves.attach, request.name, str(path), request.destination)
        return {}

    async def _waive_disk(self, request: ask.WaiveDisk, exchange: Exchange) -> ask.Nothing:
        if not all(path.startswith("/") and "\0" not in path for path in request.paths):
            raise Invalid(f"{request.verb}: each path must be absolute")
        paths = [Path(clean_path(path)) for path in request.paths]
        if not await within(ANSWER_TIME, self._disks.waive(paths, request.disk)):
            raise Conflict(f"the file system at {request.disk} does not answer: unmount it first")
        return {}

    async def _copy(self, request: ask.CopyPaths, exchange: Exchange) -> ask.Nothing:
        await in_thread(self._require_new, request.name)
        sources = {Path(subpath): Path(source).resolve() for subpath, source in request.sources.items()}
        if any(subpath.is_absolute() or ".." in subpath.parts for subpath in sources):
            raise Invalid(f"volume {request.name}: a subpath must be relative, without `..`")
        await self._moves.make_space(
            request.name, sum([await disk.usage(source) for source in sources.values()])
        )
        async with self._moves.receive_locally(request.name) as directory:
            for subpath, source in sources.items():
                before = await digest(source)
                await unbroken(asyncio.to_thread(_copy_path, source, directory, subpath))
                if await digest(source) != before:
                    raise Conflict(f"{source} changed during the copy: stop the program that writes to it")
        await self._moves.settle(request.name, request.labels)
        return {}

    async def _sparing_source[R: (ask.CloneVolume, ask.SeedVolume, ask.MergeVolume)](
        self, copy: Callable[[R, Exchange], Awaitable[ask.Nothing]], request: R, exchange: Exchange
    ) -> ask.Nothing:
        with self._kept.reading(request.source):
            return await copy(request, exchange)

    async def _clone(self, request: ask.CloneVolume, exchange: Exchange) -> ask.Nothing:
        data = await in_thread(lambda: self._moves.data(request.source).resolve())
        if request.link:
            async with self._moves.receive_locally(request.name) as directory:
                await clone_links(data, directory)
            return {}
        source, subpath = data / clean_path(request.source_subpath)[1:], Path(clean_path(request.subpath)[1:])
        await self._moves.make_space(request.name, await disk.usage(data))
        async with self._moves.receive_locally(request.name) as directory:
            before = await digest(data)
            await unbroken(asyncio.to_thread(_copy_path, source, directory, subpath))
            if await digest(data) != before:
                raise Conflict(
                    f"volume {request.source} changed during the copy: stop the program that writes to it"
                )
        return {}

    async def _seed(self, request: ask.SeedVolume, exchange: Exchange) -> ask.Nothing:
        await in_thread(self._require_new, request.name)
        if obstacle := await in_thread(self._find_swap_obstacle, request.source):
            raise Invalid(obstacle)
        data = await in_thread(lambda: self._moves.data(request.source).resolve())
        await self._moves.make_space(request.name, request.size)
        async with self._moves.receive_locally(request.name) as directory:
            await unbroken(asyncio.to_thread(_copy_without, data, directory, request.emptied))
        await self._moves.settle(request.name, {})
        return {}

    async def _merge(self, request: ask.MergeVolume, exchange: Exchange) -> ask.Nothing:
        target = await in_thread(self._moves.data, request.name)
        if request.source:
            source = await in_thread(lambda: self._moves.data(request.source).resolve())
            merge = partial(update_tree if request.updates else add_missing, source, target)
        else:
            merge = partial(add_missing, self._moves.root / request.name / "arriving", target, link=True)
        try:
            await unbroken(asyncio.to_thread(merge))
        except OSError as error:
            raise Invalid(
                f"cannot copy {error.filename} to volume {request.name}: {error.strerror}"
            ) from None
        await self._moves.discard(request.name)
        await flush(target)
        return {}

    async def _survey_files(self, request: ask.SurveyFiles, exchange: Exchange) -> ask.SurveyedFiles:
        path = await in_thread(self._moves.real_path, request.name)
        if path and not await asyncio.to_thread(path.is_dir):
            if not await asyncio.to_thread(path.exists):
                raise NotFound(f"{path} does not exist")
            return ask.SurveyedFiles(has_database=False, changed_at=0.0, is_bound_file=True)
        return await asyncio.to_thread(lambda: survey_tree(self._moves.data(request.name).resolve()))

    async def _fill(self, request: ask.FillVolume, exchange: Exchange) -> ask.Nothing:
        await in_thread(self._require_new, request.name)
        pieces = ((TAR, data) async for _, data in exchange.parts())
        await self._moves.receive(request.name, "filled", "", pieces, blocks=False)
        await self._moves.settle(request.name, request.labels)
        await _record_uploader(await in_thread(self._moves.data, request.name), request.uid, request.gid)
        return {}

    def _find_swap_obstacle(self, name: str, scratch: str = "") -> str:
        """New data is made among the node's volumes. It is copied into a node's directory, and otherwise renamed into
        place, which cannot reach another disk."""
        if is_directory_data(name):
            path = self._moves.real_path(name)
            if not scratch or path is None or not path.exists():
                return ""
            return directories.find_shortage(path, self._moves.data(scratch)) or ""
        data = self._moves.data(name)
        if any(path.is_symlink() or path.is_mount() for path in (data, data.parent)):
            return (
                f"the data of volume {name} cannot be replaced, because {data} is mounted or linked from another "
                "place: give the service a bind mount of that place instead, and run this command again"
            )
        return ""

    def _require_new(self, name: str) -> None:
        try:
            self._moves.data(name)
        except NotFound:
            return
        raise Conflict(f"volume {name} already exists on this node")


def _copy_path(source: Path, volume: Path, subpath: Path) -> None:
    """Copy the resolved path `source`, which a container may mount and be changing, to a subpath of a new volume."""
    try:
        with confined.path_in_root("/", str(source), symlinks=False) as pinned:
            copy_into(pinned, volume, str(subpath))
    except OSError as error:
        raise Invalid(f"cannot copy {source}: {error.strerror} ({error.filename or subpath})") from None


def _copy_without(source: Path, volume: Path, emptied: Sequence[str]) -> None:
    """Copy a volume's data into a new volume, except what is in the `emptied` directories."""
    prefixes = tuple(clean_path(directory).rstrip("/") + "/" for directory in emptied)
    try:
        names = {name for name, _ in confined.walk(source) if not clean_path(name).startswith(prefixes)}
        copy_tree(source, volume, overlay_attributes=True, only=names)
    except OSError as error:
        raise Invalid(f"cannot copy {source}: {error.strerror} ({error.filename})") from None


async def _record_uploader(root: Path, uid: int, gid: int) -> None:
    """Record the user's files under the weakest claim, so that a container's user takes them over."""
    listing = await output("find", str(root), "-uid", str(uid), "!", "-type", "l", "-printf", r"%P\0")
    names = sorted(filter(record.is_content, os.fsdecode(listing).split("\0")))
    summary = record.Summary(
        claims={CONTENT: record.Claim(uid, gid, service="", writes=False)}, created=names
    )
    await asyncio.to_thread(record.write_summary, root, summary)


def _read_statuses(request: ask.ProbePaths) -> dict[str, ask.PathStatus]:
    try:
        return {path: status for path in request.paths if (status := path_status(path))}
    except (OSError, ValueError) as error:
        raise Invalid(str(error)) from None
