"""The node command for sandboxed builds. Each user, git repository or preview has a sandbox with its own cache."""

import asyncio
import contextlib
import json
import os
import sys
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.images.builds.build_memory import MEMORY_ADVICE, NODE_RAN_OUT, explaining_oom_kills
from node_agent.images.builds.build_node import BuildNode
from node_agent.images.builds.run.networks import build_network
from node_agent.images.builds.run.options import with_host_gateway
from node_agent.images.collection.cache_directories import CacheDirectories
from node_agent.images.collection.disk_budget import BUILD, DiskBudget
from node_agent.images.store.library import Library
from node_agent.images.transfer.archive import Archives
from node_agent.interfaces import NetworkPort, Paths
from node_agent.sandbox import bases, event_pipe, jail, result
from node_agent.sandbox.build_process import BASES, CONTEXT, RESULT
from node_agent.sandbox.limits import BuildCgroups, Limits
from node_agent.threads import in_thread
from node_agent.volumes.store import remove_tree
from pyswarm.api import BuildEvent
from pyswarm.api.node_commands import BuildInSandbox, Built
from pyswarm.docker import human
from pyswarm.errors import Invalid
from pyswarm.host import durable
from pyswarm.host.boot import boot_id
from pyswarm.host.subprocesses import DIE_WITH_PARENT, spawn
from pyswarm.images.access import read_authorities
from pyswarm.images.build_network import BuildNetwork
from pyswarm.images.stack_images import find_owner
from pyswarm.images.visibility import describe_lending
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import both, run_concurrently, unbroken, until_first

LIFETIME = 7 * 24 * 3600.0
"""Seconds after which a build sandbox and its cache expire. Expired sandboxes are deleted at the next
sandboxed build of any user.
"""
_COPIED = "copied.json"
"""A file next to each sandbox, which lists the node's images that the sandbox has a copy of."""
_BUILT = "built.json"
"""A file next to each sandbox, which maps the node's id of each image built there to its id in the sandbox."""
_MAX_TEXT = 64 * 1024
_ENVIRONMENT = {
    "PATH": "/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/bin",
    "HOME": "/root",
    "XDG_RUNTIME_DIR": "/run",
    "PYTHONPATH": str(Path(__file__).resolve().parents[2]),
    "PYSWARM_BOOT_ID": boot_id(),
    # These tell buildah that it is already in a user namespace, and has no privileges outside of it.
    "_CONTAINERS_USERNS_CONFIGURED": "done",
    "_CONTAINERS_ROOTLESS_UID": str(jail.FIRST_ID),
    "_CONTAINERS_ROOTLESS_GID": str(jail.FIRST_ID),
}


@dataclass(eq=False, repr=False)
class SandboxedBuilds:
    _paths: Paths
    _library: Library
    _archives: Archives
    _budget: DiskBudget
    _caches: CacheDirectories
    _network: NetworkPort
    _cgroups: BuildCgroups
    _limits: Limits
    _node: BuildNode
    _clock: Clock

    @property
    def _directory(self) -> Path:
        return self._paths.state / "sandboxes"

    def handlers(self) -> Handlers:
        return on(BuildInSandbox, self._build)

    async def _build(self, request: BuildInSandbox, exchange: Exchange) -> Built:
        if not request.owner.isalnum():
            raise Invalid(f"the build's owner {request.owner!r} is not a valid user id")
        await self._delete_old()
        directory = self._directory / request.owner
        build = partial(
            self._library.ownership.record_build,
            request,
            partial(self._attempt, request, directory, exchange),
        )

        async def receive_and_build() -> str:
            if request.context == "-":
                async with self._budget.receiving(BUILD):
                    await exchange.save(directory / CONTEXT)
            return await self._budget.run(BUILD, build, exchange.note, partial(_delete_cache, directory))

        if self._caches.lock(directory).locked():
            text = "Waiting for another build that uses the same build cache"
            exchange.report(BuildEvent(kind="output", text=text, explains_wait=True))
        async with self._caches.lock(directory):
            try:
                await asyncio.to_thread(_open_sandbox, directory)
                image = await self._supervise(receive_and_build(), directory)
            finally:
                await asyncio.to_thread(remove_tree, directory / CONTEXT)
        return {"id": image, "digests": self._library.digests_of(image, request.tags)}

    async def _attempt(self, request: BuildInSandbox, directory: Path, exchange: Exchange) -> str:
        """Run the build, load its image into the node's store, and return the image's id."""
        try:
            await unbroken(asyncio.to_thread(_prepare, directory))
            copied = await self._run(request, directory, exchange)
            image_id = await unbroken(self._load_result(request, directory))
            await self._library.cache_use.record(request, [image_id, *copied.values()])
            copied |= bases.local(self._library.store, request.tags)
            await asyncio.to_thread(bases.note_copied, directory / _COPIED, copied)
            return image_id
        finally:
            await unbroken(asyncio.to_thread(_clean, directory))

    async def _load_result(self, request: BuildInSandbox, directory: Path) -> str:
        """Move the built image into the node's store. Only its names tie it to the build."""
        inner_id = await asyncio.to_thread(_take_result, directory)
        (image,) = await self._archives.load(directory / RESULT)
        image_id = image.removeprefix("sha256:")
        await asyncio.to_thread(bases.note_copied, directory / _BUILT, {image_id: inner_id})
        for tag in request.tags:
            await self._library.tag(image, tag)
        return image_id

    async def _copy_bases(self, request: BuildInSandbox, directory: Path) -> dict[str, str]:
        """Export base images from the node's image store into an archive, which the build sandbox loads later. The
        archive has only the images that the build needs and the sandbox does not have yet.

        Returns the ids, by name, of all of the node's images that the build needs, including those that the sandbox
        already has.
        """
        work, known = directory / "work", await in_thread(bases.copied, directory / _COPIED)
        needed = bases.local(
            self._library.store, await asyncio.to_thread(bases.referenced_images, request, work / CONTEXT)
        )
        if request.own_stacks:
            stacks = (*request.own_stacks, *request.nested_stacks)
            needed = {
                name: id for name, id in needed.items() if find_owner(name, stacks) in request.own_stacks
            }
        bases.refuse_hidden(self._library.store, needed, request.own_stacks or (request.stack,))
        if request.supplied_bases:
            withheld = {
                name
                for name, id in needed.items()
                if self._library.ownership.was_built_by_deploy(id)
                and not bases.is_lent(self._library.store, name, request.stack)
            }
            replaced = bases.local(self._library.store, request.additional_contexts)
            if refused := withheld.difference(known, replaced):  # `known` has the sandbox's own builds
                raise Invalid(
                    f"stack {request.stack} cannot build on {min(refused)}, which another deploy built: "
                    + describe_lending(request.stack)
                )
            needed = {name: id for name, id in needed.items() if name not in withheld}
        if missing := [name for name, id in needed.items() if known.get(name) != id]:
            await self._archives.save(missing, work / BASES)
            await in_thread(os.chown, work / BASES, jail.FIRST_ID, jail.FIRST_ID)
        return needed

    async def _delete_old(self) -> None:
        """Delete the idle sandboxes that are older than `LIFETIME`."""

        def delete_if_old(mark: Path) -> None:
            if mark.exists() and self._clock.now() - mark.stat().st_mtime > LIFETIME:
                remove_tree(mark.parent)

        for mark in await in_thread(lambda: list(self._directory.glob("*/root"))):
            lock = self._caches.lock(mark.parent)
            if not lock.locked():
                async with lock:
                    await in_thread(delete_if_old, mark)

    async def _supervise[T](self, work: Awaitable[T], directory: Path) -> T:
        """Run a build until it ends or runs out of time. Raises Invalid."""
        async with run_concurrently(work) as (build,):
            await until_first(build, timeout=self._limits.seconds)
        if build.cancelled():
            await asyncio.to_thread(remove_tree, directory)
            raise Invalid(
                "the build was stopped and its cache deleted, because it took longer than "
                f"{self._limits.seconds / 60:g} minutes"
            )
        return build.result()

    async def _run(self, request: BuildInSandbox, directory: Path, exchange: Exchange) -> dict[str, str]:
        """Run the build. Returns the ids, by name, of the node's images that the
        build used as base images. No process of the sandbox is left afterwards. Raises Invalid.
        """
        if request.context == "-":
            await asyncio.to_thread(os.link, directory / CONTEXT, directory / "work" / CONTEXT)
            await in_thread(os.chown, directory / "work" / CONTEXT, jail.FIRST_ID, jail.FIRST_ID)
        has_bases = request.supplied_bases or request.own_stacks
        copied = await self._copy_bases(request, directory) if has_bases else {}
        request = with_host_gateway(request, self._network.host_address())
        inner_ids = await in_thread(bases.copied, directory / _BUILT)
        pins = {name: inner_ids.get(id, id) for name, id in request.pinned_images.items()}
        request = replace(request, pinned_images=pins)
        for controller, limit in (("memory", "memory"), ("pids", "process")):
            if controller in self._node.missing_controllers:
                exchange.note(
                    f"Warning: this node has no {controller} cgroup controller: the build has no {limit} limit"
                )
        job = json.dumps(
            {
                "request": request.arguments(),
                "access": asdict(self._library.access),
                "authorities": await in_thread(read_authorities),
                "apparmor_profile": self._node.apparmor_profile,
            }
        )
        connected = BuildNetwork.parse(request.network) is not BuildNetwork.NONE
        async with (
            build_network(self._network, self._paths, connected=connected) as build_id,
            self._cgroups.create(build_id, self._limits) as in_cgroup,
            # Without the memory controller, the kernel's log does not name the cgroup of a killed process.
            contextlib.nullcontext() if self._cgroups.layout.has("memory") else explaining_oom_kills(),
        ):
            command = (
                *in_cgroup,
                *DIE_WITH_PARENT,  # only the agent enforces the limits of time and disk space
                *("nsenter", f"--net={self._paths.netns(build_id)}"),
                *("unshare", "--mount", "--pid", "--ipc", "--uts", "--cgroup", "--kill-child"),
                *(sys.executable, "-m", jail.__name__, str(directory), str(self._paths.task_run(build_id))),
            )
            if not (error := await _execute(command, job, exchange)):
                return copied
            if self._cgroups.node_ran_out_of_memory(build_id):
                error += f"\n{NODE_RAN_OUT}"
            elif self._cgroups.ran_out_of_memory(build_id):
                error += (
                    f"\nThe build ran out of memory: in a sandbox, it may use half of the node's "
                    f"({human.binary_size(self._limits.memory)}) and up to "
                    f"{human.binary_size(self._limits.swap)} of swap. {MEMORY_ADVICE}"
                )
            raise Invalid(error)


async def _execute(command: Sequence[str], job: str, exchange: Exchange) -> str:
    """Run the build sandbox's `command`, and write `job`, the build request as JSON, to its standard input.

    Returns the command's error output if it fails, or "" if it succeeds.
    """
    errors: deque[str] = deque(maxlen=10)
    # Kill the whole group: a child that `unshare` has only just forked would not die with its parent.
    async with spawn(
        *command,
        stdin=asyncio.subprocess.PIPE,
        env=_ENVIRONMENT,
        cwd="/",
        limit=event_pipe.MAX_LINE,
        group=True,
    ) as process:
        assert process.stdin is not None and process.stdout is not None and process.stderr is not None
        process.stdin.write(job.encode())
        process.stdin.close()
        await both(_forward_events(process.stdout, exchange), _lines(process.stderr, errors.append))
        code = await process.wait()
    return ("\n".join(errors) or "the build was killed") if code else ""


async def _forward_events(stream: asyncio.StreamReader, exchange: Exchange) -> None:
    async for event in event_pipe.read_events(stream):
        exchange.report(event)
        await exchange.drain()


async def _lines(stream: asyncio.StreamReader, on_line: Callable[[str], None]) -> None:
    rest = b""
    while chunk := await stream.read(_MAX_TEXT):
        *lines, rest = (rest[-_MAX_TEXT:] + chunk).split(b"\n")
        for line in lines:
            on_line(line.decode(errors="replace"))


def _open_sandbox(directory: Path) -> None:
    _remove_if_interrupted(directory)
    directory.parent.mkdir(mode=0o700, exist_ok=True)
    (directory / "root").mkdir(parents=True, exist_ok=True)


def _remove_if_interrupted(directory: Path) -> None:
    """Delete a sandbox whose last build a crash interrupted, because its layers may be incomplete."""
    if (directory / "work").exists() or (directory / CONTEXT).exists():
        remove_tree(directory)


def _prepare(directory: Path) -> None:
    _clean(directory)
    for name in ("store", "work"):
        (directory / name).mkdir(exist_ok=True)
        os.chown(directory / name, jail.FIRST_ID, jail.FIRST_ID)
    durable.sync(directory)


def _clean(directory: Path) -> None:
    """Delete the files of one build."""
    remove_tree(directory / "work")
    for path in (directory / RESULT, directory / "store" / RESULT):
        with contextlib.suppress(OSError):
            path.unlink()


def clean_sandboxes(paths: Paths) -> None:
    """Delete the sandboxes of the builds that the previous agent did not finish. Blocking."""
    for directory in paths.state.glob("sandboxes/*"):
        _remove_if_interrupted(directory)


def _take_result(directory: Path) -> str:
    """Move the image's archive out of the sandbox's reach, and return the id that the image has in the sandbox."""
    remove_tree(directory / "work")
    inner_id = result.copy_image(directory / "store" / RESULT, directory / RESULT)
    remove_tree(directory / "store" / RESULT)
    return inner_id


async def _delete_cache(directory: Path) -> None:
    for name in (_COPIED, _BUILT, "store"):
        await unbroken(asyncio.to_thread(remove_tree, directory / name))
