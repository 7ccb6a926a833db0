"""Serves root the part of the control API that one node can answer alone, so that the usual commands work unchanged."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace
from typing import Any, cast

import grpc.aio

from node_agent.command_exchange import Exchange, on
from node_agent.commands.run import Commands
from node_agent.disk_reserve import KEPT_FROM_MANAGER, Reserve
from node_agent.local import objects
from node_agent.local.peer_paths import PathReports, describe_paths
from node_agent.stream_handlers import StreamHandlers
from node_agent.task.lifecycle import StopOverrides
from node_agent.task_storage.storage import Storage
from node_agent.worker import Worker
from pyswarm import __version__, api
from pyswarm.api import methods
from pyswarm.api import node_commands as ask
from pyswarm.api.local_agent import (
    BorrowReserve,
    DescribePaths,
    PathsDescription,
    RemoveContainer,
    StopContainer,
)
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.errors import Conflict, Invalid, Unavailable
from pyswarm.host.nodeconfig import AGENT_SOCKET, NodeConfig
from pyswarm.objects import Node, NodeState, NodeStatus, Task, Volume, alive
from pyswarm.specs import VolumeSpec
from pyswarm.transport.handlers import Handlers, bind
from pyswarm.transport.rpc import SERVER_OPTIONS, Peer, add_servicer

LONGEST_LOAN = 60.0
"""Seconds for which a client may keep the reserve, and with it the containers frozen."""
_NODE_COMMANDS = frozenset(
    request.verb
    for request in (
        *(ask.DiskUse, ask.Sizes, ask.Top, ask.Kill, ask.Pause),
        *(ask.ListImages, ask.InspectImage, ask.RemoveImages, ask.PruneImages),
        *(ask.ListVolumes, ask.VolumeCopies),
    )
)
"""The node commands that are safe without the managers."""


def _needs_manager() -> Unavailable:
    return Unavailable("this request needs a manager, and none answers on this node")


@dataclass(frozen=True, kw_only=True)
class LocalControl:
    """The `Control` service of an agent."""

    config: NodeConfig
    node: Node
    worker: Worker
    storage: Storage
    reserve: Reserve
    streams: StreamHandlers
    commands: Commands
    path_reports: PathReports

    def _handlers(self) -> Handlers:
        return Handlers(
            "Control",
            bind(methods.INFO, self.info),
            bind(methods.LIST, self.list),
            bind(methods.GET, self.get),
            bind(methods.REMOVE, self.remove),
            bind(methods.LOGS, self.logs),
            bind(methods.EXEC, self.exec),
            bind(methods.COMMAND, self.command),
            refusal=_needs_manager,
        )

    async def serve(self) -> None:
        """Listen, until cancelled, in a directory that only root can enter."""
        socket = self.config.run / AGENT_SOCKET
        socket.parent.mkdir(mode=0o700, exist_ok=True)
        server = grpc.aio.server(options=SERVER_OPTIONS)
        server.add_insecure_port(f"unix:{socket}")
        add_servicer(server, "Control", self._handlers(), lambda context: Peer("admin"))
        try:
            await server.start()
            await asyncio.Event().wait()
        finally:
            await server.stop(None)

    # ------------------------------------------------------------------------------ objects

    async def _tasks(self) -> Sequence[Task]:
        leftovers = [objects.leftover(id, self.node.id) for id in await self.worker.leftovers.unassigned()]
        return [*self.worker.tasks().values(), *leftovers]

    async def _objects(self, kind: str) -> Sequence[objects.LocalObject]:
        match kind:
            case "task":
                return await self._tasks()
            case "service":
                return objects.services(self.worker.tasks().values())
            case "node":
                return [replace(self.node, status=NodeStatus(state=NodeState.READY))]
            case "network":
                return self.worker.network_sync.networks()
            case "volume":
                volumes = (use.volume for use in await asyncio.to_thread(self.storage.uses.list))
                specs = (VolumeSpec(name=volume.name, labels=volume.labels) for volume in volumes)
                return [Volume(id=spec.name, spec=spec) for spec in specs]
            case "secret" | "config":
                return ()
            case _:
                raise _needs_manager()

    async def info(self, request: api.Empty, peer: Peer) -> api.InfoResponse:
        return api.InfoResponse(node_id=self.node.id, version=__version__, state_dir=self.config.state_dir)

    async def list(self, request: api.ListRequest, peer: Peer) -> api.ListResponse:
        candidates = await self._objects(request.kind)
        selected = tuple(obj for obj in candidates if objects.matches(obj, request.filters, self.node))
        fields: dict[str, Any] = {f"{request.kind}s": selected}  # Any: the kind decides the type
        return api.ListResponse(**fields)

    async def get(self, request: api.GetRequest, peer: Peer) -> api.ObjectBox:
        ref = self.node.id if (request.kind, request.ref) == ("node", "self") else request.ref
        obj = objects.find(await self._objects(request.kind), request.kind, ref)
        fields: dict[str, Any] = {request.kind: obj}  # Any: the kind decides the type
        return api.ObjectBox(**fields)

    async def remove(self, request: api.RemoveRequest, peer: Peer) -> api.RisksResponse:
        """Remove this node's copy of a volume. The managers keep their record."""
        if request.kind != "volume":
            raise _needs_manager()
        await self._check_emergency()
        if not (request.force or await self.reserve.disk_is_full()):
            raise Conflict(
                f"only the managers know whether a service needs volume {request.ref}: use --force to remove it"
            )
        if users := await asyncio.to_thread(self.storage.uses.users_of, request.ref):
            raise Conflict(f"volume {request.ref} is in use: first run `pyswarm rm -f {' '.join(users)}`")
        remove = self.storage.uses.delete if request.for_good else self.storage.uses.remove
        async with self.reserve.lent():
            await asyncio.to_thread(remove, request.ref)
        return api.RisksResponse()

    async def _check_emergency(self) -> None:
        """Refuse to delete data without the managers' checks while nothing is wrong."""
        if self.config.session_file.exists() and not await self.reserve.disk_is_full():
            raise Conflict("this node is connected to the managers: run this command on one of them")

    # ------------------------------------------------------------------------------ streams

    async def logs(self, request: api.LogsRequest, peer: Peer) -> AsyncIterator[api.LogMessage]:
        everything = not (request.services or request.tasks)
        tasks = {
            task.id: task
            for task in await self._tasks()
            if everything or task.id in request.tasks or task.service_id in request.services
        }
        async with aclosing(self.streams.log(replace(request, tasks=tuple(tasks), kept=False))) as messages:
            async for message in messages:
                task = tasks[message.task_id]
                yield replace(
                    message,
                    service_id=task.service_id,
                    service_name=task.service_name,
                    slot=task.slot,
                    node_id=task.node_id,
                )

    async def exec(
        self, inputs: AsyncIterator[api.ExecInputMessage], peer: Peer
    ) -> AsyncIterator[api.ExecOutputMessage]:
        inputs = aiter(inputs)
        start = (await anext(inputs)).start
        if start is None:
            raise Invalid("the first message of an exec must name the task and the command")
        rest = (api.AnswerInput(exec=message) async for message in inputs)
        answers = self.streams.answer(api.Demand(id="", exec=start), rest)
        async with aclosing(cast("AsyncGenerator[api.AnswerMessage]", answers)):
            async for answer in answers:
                if answer.reply is not None:
                    raise answer.reply.error()
                if answer.exec is not None:
                    yield answer.exec

    async def command(
        self, inputs: AsyncIterator[api.NodeCommand], peer: Peer
    ) -> AsyncIterator[api.NodeReply]:
        inputs = aiter(inputs)
        command = await anext(inputs)
        own = {
            **on(StopContainer, self._stop),
            **on(RemoveContainer, self._delete),
            **on(DescribePaths, self._describe_paths),
            **on(BorrowReserve, self._lend),
        }
        if command.verb not in _NODE_COMMANDS.union(request.verb for request in own):
            raise _needs_manager()
        if command.verb == ask.PruneImages.verb:  # only the managers know which images the services need
            prune = ask.read(ask.PruneImages, command.args)
            command = replace(prune, all=False, steps="all" if prune.all else "old").command()
        if command.verb == ask.RemoveImages.verb:
            removal = ask.read(ask.RemoveImages, command.args)
            command = replace(removal, keep_needed=not removal.force).command()
        replies = (self.commands if command.verb in _NODE_COMMANDS else Commands(own)).run(command, inputs)
        async with aclosing(cast("AsyncGenerator[api.NodeReply]", replies)):
            async for reply in replies:
                yield reply

    async def _describe_paths(self, request: DescribePaths, exchange: Exchange) -> PathsDescription:
        return describe_paths(
            self.node.id, self.worker.network_sync.peers(), await anext(self.path_reports())
        )

    async def _stop(self, request: StopContainer, exchange: Exchange) -> ask.Nothing:
        task = objects.find(await self._tasks(), "container", request.name)
        await self.worker.stop_and_wait(task.id, StopOverrides(signal=request.signal, grace=request.timeout))
        return {}

    async def _delete(self, request: RemoveContainer, exchange: Exchange) -> ask.Nothing:
        task = objects.find(await self._tasks(), "container", request.name)
        if alive(task.status.state) and not request.force:
            raise Conflict(f"container {request.name} is running: stop it first, or use --force")
        await self._check_emergency()
        await self.worker.stop_and_wait(task.id, StopOverrides(signal="SIGKILL", grace=0))
        for owner in filter(None, (task.id, task.kept_container)):
            await self.storage.forget(owner)
        anonymous = {mount.source for mount in task.spec.container.mounts if ANONYMOUS in mount.volume_labels}
        if request.volumes and anonymous:
            async with self.reserve.lent():
                await asyncio.to_thread(self.storage.uses.prune, only=anonymous)
        return {}

    async def _lend(self, request: BorrowReserve, exchange: Exchange) -> ask.Nothing:
        async with self.reserve.lent(KEPT_FROM_MANAGER):
            await exchange.send(b"lent")
            await asyncio.sleep(LONGEST_LOAN)
        return {}
