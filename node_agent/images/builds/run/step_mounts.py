"""Prepares the sources of a step's mounts on the node."""

import json
import os
import shutil
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path, PurePosixPath

from node_agent.images.builds.copy.digests import mount_digest
from node_agent.images.builds.copy.source_tree import SourceTree
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.snapshot import Snapshot
from node_agent.images.builds.plan.steps import (
    SCRIPT_DIRECTORY,
    BindMount,
    CacheMount,
    Origin,
    Run,
    SecretMount,
    SshMount,
    TmpfsMount,
)
from node_agent.images.builds.run.network_files import network_files
from node_agent.images.builds.run.options import RunOptions
from node_agent.images.builds.run.ssh import forwarding_agent
from node_agent.images.store.program import Progress
from node_agent.interfaces import BindMount as OciMount
from node_agent.storage.confined import set_owner_and_mode
from node_agent.storage.tree_copy import copy_tree
from node_agent.threads import in_thread
from pyswarm.errors import Invalid
from pyswarm.plumbing.clock import RandomIds


@dataclass(frozen=True, slots=True)
class StepMounts:
    """The mounts of one execution of a step."""

    _cache: LayerCache
    _options: RunOptions
    _sources: Mapping[Origin, SourceTree]
    _resources: AsyncExitStack
    """Holds locks, overlays and sockets until the step ends."""
    _private: Path
    """A temporary directory in memory, for secrets and sockets."""
    _scratch: Path
    """A temporary directory on the disk."""
    _progress: Progress

    async def prepare(self, step: Run) -> Sequence[OciMount]:
        """Return the mounts for the step's container, parents first. Raises Invalid."""
        mounts = await self._take_caches([mount for mount in step.mounts if isinstance(mount, CacheMount)])
        for mount in step.mounts:
            if isinstance(mount, BindMount):
                mounts.append(await self._bind_files(mount, step))
            elif isinstance(mount, TmpfsMount):
                mounts.append(_tmpfs(mount))
            elif isinstance(mount, SecretMount):
                mounts += await in_thread(self._write_secret, mount)
            elif isinstance(mount, SshMount):
                mounts += await self._forward_agent(mount)
        mounts.sort(key=lambda mount: PurePosixPath(mount.target))
        return [*await in_thread(self._write_files, step), *mounts]

    def _write_files(self, step: Run) -> list[OciMount]:
        """Write the network files and the script. A step may edit them, but they are not part of its layer."""
        mounts = [
            self._write_file(target, text, 0o644)
            for target, text in network_files(step, self._options).items()
        ]
        if step.script is not None:
            mounts.append(self._write_file(f"{SCRIPT_DIRECTORY}/{step.script.name}", step.script.text, 0o755))
        return mounts

    def _write_file(self, target: str, text: str, mode: int) -> OciMount:
        path = _new_name(self._scratch)
        path.write_text(text, "utf-8", "surrogateescape")
        path.chmod(mode)
        return _bind(path, target, read_only=False)

    def _write_secret(self, mount: SecretMount) -> list[OciMount]:
        content = self._options.secret_for(mount)
        if content is None or mount.target is None:
            return []
        path = _new_name(self._private)
        path.write_bytes(content)
        set_owner_and_mode(path, mount.uid, mount.gid, mount.mode)
        return [_bind(path, mount.target, read_only=True)]

    async def _forward_agent(self, mount: SshMount) -> list[OciMount]:
        paths = self._options.ssh.get(mount.id)
        if paths is None:
            if mount.required:
                raise Invalid(f"the SSH key {mount.id} is required: pass it with --ssh, or in build.ssh")
            return []
        socket = await self._resources.enter_async_context(forwarding_agent(paths, _new_name(self._private)))
        set_owner_and_mode(socket, mount.uid, mount.gid, mount.mode)
        return [_bind(socket, mount.target, read_only=False)]

    async def _bind_files(self, mount: BindMount, step: Run) -> OciMount:
        source = await in_thread(self._find_source, mount.origin, mount.source)
        # crun creates missing mount points even inside a read-only mount, which would change the context for good.
        if not mount.read_only or _has_mount_below(step, mount.target):
            source = await self._writable_view(source)
        return _bind(source, mount.target, read_only=mount.read_only)

    def _find_source(self, origin: Origin, name: str) -> Path:
        source = self._sources[origin].get(name)
        if not source.is_dir() and not source.is_file():
            raise Invalid(f"cannot mount {name}: it is neither a regular file nor a directory")
        return source

    async def _writable_view(self, source: Path) -> Path:
        """Return a path with the content of `source`, whose changes are discarded."""
        changes = _new_name(self._scratch)
        await in_thread(_copy_without_children, source, changes)
        if await in_thread(source.is_file):
            return changes
        return await self._resources.enter_async_context(
            self._cache.mounted(Snapshot(base=(source,)), changes)
        )

    async def _take_caches(self, caches: Sequence[CacheMount]) -> list[OciMount]:
        names = {mount: await in_thread(self._cache_name, mount) for mount in caches}
        directories: dict[str, Path] = {}
        # All steps take their locks in the same order, and each lock once, so they cannot deadlock.
        for mount in sorted(caches, key=lambda mount: names[mount]):
            if names[mount] not in directories:
                initialize = partial(in_thread, partial(self._initialize_cache, mount))
                on_wait = partial(
                    self._progress, f"Waiting for another step to release the cache mount {mount.id}"
                )
                use = self._cache.cache_mounts.use(
                    mount.id, mount.sharing, initialize, on_wait, variant=names[mount]
                )
                directories[names[mount]] = await self._resources.enter_async_context(use)
        return [_bind(directories[names[mount]], mount.target, read_only=mount.read_only) for mount in caches]

    def _cache_name(self, mount: CacheMount) -> str:
        if mount.origin is None:
            return json.dumps([mount.id, mount.uid, mount.gid, mount.mode])
        # As in BuildKit, a cache starts anew whenever the stage that fills it is rebuilt.
        tree = self._sources[mount.origin]
        return json.dumps([mount.id, mount.source, tree.identity or mount_digest(tree, mount.source)])

    def _initialize_cache(self, mount: CacheMount, directory: Path) -> None:
        if mount.origin is None:
            set_owner_and_mode(directory, mount.uid, mount.gid, mount.mode)
            return
        source = self._find_source(mount.origin, mount.source)
        if not source.is_dir():
            raise Invalid(f"cannot fill the cache {mount.target} from {mount.source}: it is not a directory")
        copy_tree(source, directory)


def _has_mount_below(step: Run, directory: str) -> bool:
    return any(mount.target and mount.target.startswith(f"{directory}/") for mount in step.mounts)


def _new_name(directory: Path) -> Path:
    return directory / RandomIds().new_id()


def _copy_without_children(source: Path, target: Path) -> None:
    if source.is_dir():
        target.mkdir()
    else:
        shutil.copyfile(source, target)
    status = source.stat()
    set_owner_and_mode(target, status.st_uid, status.st_gid, status.st_mode)
    os.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns))


def _bind(source: Path, target: str, *, read_only: bool) -> OciMount:
    # A sandbox may not drop nosuid and nodev, which the mounts of its context and its secrets have.
    options = ("bind", "rprivate", "nosuid", "nodev", "ro" if read_only else "rw")
    return OciMount(source=str(source), target=target, options=options)


def _tmpfs(mount: TmpfsMount) -> OciMount:
    options = ["nosuid", "ro" if mount.read_only else "rw"]
    if mount.size:
        options.append(f"size={mount.size}")
    return OciMount(source="tmpfs", target=mount.target, type="tmpfs", options=tuple(options))
