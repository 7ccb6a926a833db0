"""Fills new volumes with the data of bind sources, once (`--bind PATH=copy`). The sources are only read.

Until the stack is submitted, such a volume has `UNFINISHED_LABEL` in place of its own labels. So if the client is
killed, the next deploy does not find a converted path, and either copies again or refuses the volume."""

import asyncio
import os
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from compose.convert import StackSpecs
from deployer.binds.archive import archive
from deployer.binds.colocation import best_node, connected
from deployer.binds.nodes import Presence, probe
from deployer.binds.placement import is_within, node_binds
from deployer.events import Listener, Notice
from pyswarm.api.node_commands import CopyPaths, DigestPath, FillVolume
from pyswarm.errors import Conflict, Invalid, PyswarmError
from pyswarm.identity.stack_names import stack_filter, stack_labels
from pyswarm.objects import Node, Service, Volume
from pyswarm.operations.volumes.copies import copies_of
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.remote import node_client
from pyswarm.remote.changes import changes
from pyswarm.rules.tasks.states import holds_resources, wanted
from pyswarm.rules.tasks.stopping import stop_time
from pyswarm.specs import VolumeSpec
lazy from pyswarm.client import Client

UNFINISHED_LABEL = "pyswarm.bind.unfinished"
_STOP_TIMEOUT = 600.0


@dataclass(frozen=True, slots=True)
class Copy:
    path: str
    """The project path, such as `./data`."""
    source: str
    """The absolute path of the data, on a node or on the client."""
    volume: str
    subpath: str


@asynccontextmanager
async def copied(
    client: Client, specs: StackSpecs, copies: Sequence[Copy], on_event: Listener
) -> AsyncGenerator[None]:
    """Fill the volumes before the block, which submits the stack. If either fails, the stack runs on as it was."""
    await _refuse_unfinished(client, specs, copies)
    if not copies:
        yield
        return
    copier = _Copier(client, specs, copies, on_event)
    try:
        await copier.run()
        yield
    except BaseException:
        await unbroken(copier.clean_up())
        raise
    await copier.start_services()


async def _refuse_unfinished(client: Client, specs: StackSpecs, copies: Sequence[Copy]) -> None:
    """Raise Conflict if the stack would start on a volume that an interrupted copy has left."""
    mounts = (
        mount for spec in specs.services for mount in spec.task.container.mounts if mount.type == "volume"
    )
    paths = {mount.source: mount.project_path for mount in mounts if mount.project_path}
    names = paths.keys() - {copy.volume for copy in copies}
    for volume in await client.volumes() if names else ():
        if (name := volume.spec.name) in names and UNFINISHED_LABEL in volume.spec.labels:
            raise Conflict(
                t"the copy into volume {name} did not finish: repeat it with `--bind {paths[name]}=copy`, or run "
                t"`pyswarm volume rm {name}`"
            )


class _Copier:
    def __init__(self, client: Client, specs: StackSpecs, copies: Sequence[Copy], on_event: Listener) -> None:
        self._client = client
        self._specs = specs
        self._on_event = on_event
        self._sources: dict[str, dict[str, str]] = {}
        """For each volume, the source of each subpath."""
        for copy in sorted(copies, key=lambda copy: copy.subpath):
            sources = self._sources.setdefault(copy.volume, {})
            if not is_within(copy.subpath, *sources):
                sources[copy.subpath] = copy.source
        self._stack_filter = [stack_filter(specs.stack)]
        self._stopped: list[Service] = []

    async def run(self) -> None:
        services = await self._client.services(self._stack_filter)
        paths = sorted({source for sources in self._sources.values() for source in sources.values()})
        users = {path: [service for service in services if _binds(service, path)] for path in paths}
        presences = await probe(self._client, paths, self._on_event)
        holders = {path: await self._holders(path, presences[path], users[path]) for path in paths}
        await self._remove_unfinished()
        targets = await self._targets(holders)
        await self._stop([service for service in services if any(service in users[path] for path in paths)])
        for path in paths:
            await self._require_equal(path, holders[path])
        for name, node in targets.items():
            await self._fill(
                name, node, from_node=any(holders[path] for path in self._sources[name].values())
            )

    async def clean_up(self) -> None:
        for step in (self.start_services, self._remove_unfinished):
            try:
                await step()
            except PyswarmError as error:
                self._on_event(
                    Notice(f"cannot undo the copy, so services may be stopped: {error}. Deploy again")
                )

    async def start_services(self) -> None:
        """Start the services that were stopped for the copy, unless the deploy has done so."""
        stopped = {service.id for service in self._stopped}
        for service in await self._client.services(self._stack_filter):
            if service.id in stopped and service.spec.stopped and not service.pending_delete:
                await self._client.amend(service, lambda spec: replace(spec, stopped=False))

    async def _holders(
        self, path: str, presences: Sequence[Presence], users: Sequence[Service]
    ) -> list[Presence]:
        """Return the nodes from which the path can be copied; none if it comes from the client."""
        user_ids = {service.id for service in users}
        tasks = [task for task in await self._client.tasks(self._stack_filter) if task.service_id in user_ids]
        started = [task for task in tasks if task.status.started_at]
        latest = sorted(started, key=lambda task: task.status.started_at)[-1:]
        used_on = {task.node_id for task in list(filter(wanted, started)) or latest}
        if not used_on <= {presence.node_id for presence in presences}:
            raise Invalid(
                f"cannot read {path} on the node where {users[0].spec.name} uses it: the node must be ready, and "
                "copying from it requires the admin role"
            )
        holders = [presence for presence in presences if presence.has_content]
        holders = holders or [presence for presence in presences if presence.node_id in used_on]
        if not holders and not await asyncio.to_thread(Path(path).exists):
            raise Invalid(f"cannot copy {path}: neither this machine nor a node has data there")
        return holders

    async def _require_equal(self, path: str, holders: Sequence[Presence]) -> None:
        if len(holders) < 2:
            return
        digests = {
            await node_client.ask(self._client, DigestPath(path=path), node=h.node_id) for h in holders
        }
        if len(digests) > 1:
            hosts = ", ".join(holder.hostname for holder in holders)
            raise Conflict(
                f"{path} differs between {hosts}: rename it on the nodes whose data you do not want"
            )

    async def _targets(self, holders: Mapping[str, Sequence[Presence]]) -> dict[str, Node]:
        """Choose each volume's home node. Data that is on a node stays there."""
        specs, nodes = self._specs, await self._client.nodes()
        homes = {
            volume.spec.name: volume.node_id for volume in await self._client.volumes() if volume.node_id
        }
        limits = {
            name: [{holder.node_id for holder in holders[path]} for path in sources.values() if holders[path]]
            for name, sources in self._sources.items()
        }
        targets: dict[str, Node] = {}
        for name in sorted(limits, key=lambda name: not limits[name]):
            users = [s for s in specs.services if any(m.source == name for m in s.task.container.mounts)]
            group = connected(users, specs.services, specs.volumes)
            if any(spec not in group for spec in users) or any(
                v.per_node for v in specs.volumes if v.name == name
            ):
                raise Invalid(f"volume {name} cannot start from a copy, because it is used on several nodes")
            node = best_node(group, (n for n in nodes if all(n.id in ids for ids in limits[name])), homes)
            if node is None:
                raise Invalid(
                    f"volume {name}: no node {'with the data ' * bool(limits[name])}suits the constraints and other "
                    f"volumes of {', '.join(spec.name for spec in group)}"
                )
            targets[name], homes[name] = node, node.id
        return targets

    async def _stop(self, services: Sequence[Service]) -> None:
        # The managers apply the new specs only after `pre_deploy`, which may need the stopped services.
        if services and (hooked := [spec.name for spec in self._specs.services if spec.pre_deploy]):
            raise Invalid(
                f"the copy stops {services[0].spec.name}: leave out `pre_deploy` of {hooked[0]} this once"
            )
        replicated = [service for service in services if service.spec.mode.kind == "replicated"]
        for service in replicated:
            if not service.spec.stopped:
                self._on_event(Notice(f"stopping {service.spec.name} for the copy", "note"))
                self._stopped.append(service)
                await self._client.amend(service, lambda spec: replace(spec, stopped=True))
        ids = {service.id for service in services if service.spec.mode.kind != "global"}
        read = partial(self._client.tasks, self._stack_filter)
        tasks = [task for task in await read() if task.service_id in ids]
        try:
            async with asyncio.timeout(_STOP_TIMEOUT + max(map(stop_time, tasks), default=0.0)):
                async for tasks in changes(self._client, read, ("type", "task")):
                    if not any(task.service_id in ids and holds_resources(task) for task in tasks):
                        break
        except TimeoutError:
            raise Conflict("the services did not stop for the copy: see `pyswarm stack ps`") from None

    async def _fill(self, name: str, node: Node, *, from_node: bool) -> None:
        client, sources, labels = self._client, self._sources[name], stack_labels(self._specs.stack)
        volume = await client.create(VolumeSpec(name=name, labels={**labels, UNFINISHED_LABEL: "true"}))
        # After a failed copy, the volume is deleted from `node`, so silence must not pass for having none.
        if existing := await copies_of(client, [name], must_answer=node.id):
            host = existing[0].node.description.hostname
            raise Conflict(
                t"node {host} already has a volume {name}: remove it with `pyswarm volume rm {name}`"
            )
        await client.bind(await client.get(Volume, volume.id), node.id)
        host = node.description.hostname
        origin = f"{', '.join(sources.values())} from {host if from_node else 'this machine'}"
        self._on_event(Notice(f"copying {origin} into volume {name} on {host}", "note"))
        if from_node:
            await node_client.ask(client, CopyPaths(name=name, labels=labels, sources=sources), node=node.id)
        else:
            request = FillVolume(name=name, labels=labels, uid=os.getuid(), gid=os.getgid())
            await node_client.converse(client, request, lambda _: _upload(sources), node=node.id)

    async def _remove_unfinished(self) -> None:
        """A submit that the managers accepted has removed the label, even if its reply was lost."""
        for volume in await self._client.volumes():
            name = volume.spec.name
            if name in self._sources and UNFINISHED_LABEL in volume.spec.labels:
                await self._client.remove("volume", volume.id, for_good=True)


def _binds(service: Service, path: str) -> bool:
    """Return whether the service binds the path or a part of it, or can write to it through a parent."""
    return any(
        is_within(source, path) or (is_within(path, source) and not mount.read_only)
        for source, mount in node_binds(service.spec)
        if source != "/"
    )


async def _upload(sources: Mapping[str, str]) -> AsyncGenerator[bytes]:
    chunks = archive(sources)
    while chunk := await asyncio.to_thread(next, chunks, b""):
        yield chunk
