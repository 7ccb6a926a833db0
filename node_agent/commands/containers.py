"""Node commands for service containers and standalone containers."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from functools import partial
from typing import Any

from node_agent.archive.container_rootfs import target
from node_agent.archive.files import Files
from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.commands import port_forward
from node_agent.container_operations import Containers
from node_agent.task.lifecycle import StopOverrides
from node_agent.task_storage.storage import Storage
from pyswarm.api import node_commands as ask
from pyswarm.errors import NotFound


class ContainerCommands:
    def __init__(
        self,
        storage: Storage,
        files: Files,
        containers: Containers,
        kill: Callable[[str, str], Awaitable[None]],
        restart: Callable[[str, StopOverrides], Awaitable[None]],
        stopping: Callable[[str, StopOverrides], None],
    ) -> None:
        """Create the handlers of the node's container commands. The callbacks act on one task:

        - `kill` sends a signal, given by name, to the task's main process.
        - `restart` restarts that process in its container.
        - `stopping` sets the signal and grace period for the task's next stop.
        """
        self._storage = storage
        self._files = files
        self._containers = containers
        self._signal = kill
        self._restart_task = restart
        self._set_stop_options = stopping

    def handlers(self) -> Handlers:
        return {
            **on(ask.Kill, self._kill),
            **on(ask.Restart, self._restart),
            **on(ask.StopLike, self._stop_like),
            **on(ask.Pause, self._pause),
            **on(ask.Resize, self._resize),
            **on(ask.ForwardPort, self._forward_port),
            **on(ask.StatsOfTasks, self._stats_of_tasks),
            **on(ask.Health, self._health),
            **on(ask.CheckUser, self._user),
            **on(ask.ReplacedBinds, lambda request, _: self._containers.replaced_binds(request.task)),
            **on(ask.Sizes, self._sizes),
            **on(ask.Top, self._top),
            **on(ask.StatFile, self._stat),
            **on(ask.ReadFiles, self._read),
            **on(ask.WriteFiles, self._write),
            **on(ask.Changes, self._changes),
            **on(ask.Commit, self._commit),
            **on(ask.UpdateContainer, self._update),
            **on(ask.AwaitNetworks, self._connected),
            **on(ask.AwaitRemoval, self._removal),
            **on(ask.ForgetContainer, self._forget),
            **on(ask.PruneContainers, self._prune),
        }

    # ------------------------------------------------------------------------------ processes

    async def _kill(self, request: ask.Kill, exchange: Exchange) -> ask.Nothing:
        await self._signal(request.task, request.signal or "SIGKILL")
        return {}

    async def _restart(self, request: ask.Restart, exchange: Exchange) -> ask.Nothing:
        await self._restart_task(request.task, StopOverrides(signal=request.signal, grace=request.timeout))
        return {}

    async def _stop_like(self, request: ask.StopLike, exchange: Exchange) -> ask.Nothing:
        self._set_stop_options(request.task, StopOverrides(signal=request.signal, grace=request.timeout))
        return {}

    async def _pause(self, request: ask.Pause, exchange: Exchange) -> ask.Nothing:
        await self._containers.pause(request.task, request.paused)
        return {}

    async def _resize(self, request: ask.Resize, exchange: Exchange) -> ask.Nothing:
        self._containers.resize(request.task, request.rows, request.cols)
        return {}

    async def _forward_port(self, request: ask.ForwardPort, exchange: Exchange) -> ask.Nothing:
        if request.port:
            open_socket = partial(self._containers.open_socket, request.task)
            with await port_forward.connect(open_socket, request.port) as connection:
                await port_forward.relay(connection, exchange)
        return {}

    async def _stats_of_tasks(self, request: ask.StatsOfTasks, exchange: Exchange) -> dict[str, ask.Struct]:
        stats: dict[str, ask.Struct] = {}
        for task in dict.fromkeys(request.tasks):
            with suppress(NotFound):
                stats[task] = dict(await self._containers.stats(task))
            await asyncio.sleep(0)  # reading a cgroup does not let other work run
        return stats

    async def _health(self, request: ask.Health, exchange: Exchange) -> ask.Struct:
        return dict(self._containers.health(request.task))

    async def _user(self, request: ask.CheckUser, exchange: Exchange) -> str:
        return self._containers.user_problem(request.task, request.user)

    async def _top(self, request: ask.Top, exchange: Exchange) -> Any:
        if request.args:
            return await self._containers.top(request.task, request.args)
        return await self._containers.processes(request.task)

    # ------------------------------------------------------------------------------ files

    async def _sizes(self, request: ask.Sizes, exchange: Exchange) -> dict[str, int]:
        layers = await asyncio.to_thread(self._storage.layers)
        return {task: size for task, (size, _) in layers.items()}

    async def _stat(self, request: ask.StatFile, exchange: Exchange) -> ask.Struct:
        return await self._files.stat(target(request), request.path)

    async def _read(self, request: ask.ReadFiles, exchange: Exchange) -> ask.Nothing:
        if request.socket:
            await self._files.read_to(request.socket, target(request), request.path, bare=request.bare)
            return {}
        async with aclosing(self._files.read(target(request), request.path, bare=request.bare)) as pieces:
            async for piece in pieces:
                await exchange.send(piece)
        return {}

    async def _write(self, request: ask.WriteFiles, exchange: Exchange) -> ask.Nothing:
        options = [
            option for option, enabled in (("keep", request.keep), ("any-kind", request.any_kind)) if enabled
        ]
        if request.socket:
            await self._files.write_from(
                request.socket, target(request), request.path, options=options, owner=request.owner
            )
        else:
            await self._files.write(
                target(request), request.path, exchange.received(), options=options, owner=request.owner
            )
        return {}

    async def _changes(self, request: ask.Changes, exchange: Exchange) -> list[ask.Struct]:
        return [dict(each) for each in await self._containers.changes(target(request))]

    async def _commit(self, request: ask.Commit, exchange: Exchange) -> ask.Identified:
        return {"id": await self._containers.commit(target(request), request)}

    # ------------------------------------------------------------------------------ standalone containers

    async def _update(self, request: ask.UpdateContainer, exchange: Exchange) -> ask.Nothing:
        await self._containers.update(target(request))
        return {}

    async def _connected(self, request: ask.AwaitNetworks, exchange: Exchange) -> ask.Nothing:
        await self._containers.connected(request.container, request.networks)
        return {}

    async def _removal(self, request: ask.AwaitRemoval, exchange: Exchange) -> ask.Nothing:
        await self._containers.removal(request.tasks)
        return {}

    async def _forget(self, request: ask.ForgetContainer, exchange: Exchange) -> ask.Nothing:
        await self._storage.forget_unused([request.container])
        return {}

    async def _prune(self, request: ask.PruneContainers, exchange: Exchange) -> ask.Nothing:
        await self._storage.forget_strays(request.keep)
        return {}
