"""Node commands for service containers and standalone containers."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from typing import Any

from node_agent.archive.container_rootfs import target
from node_agent.archive.files import Files
from node_agent.commands.exchange import Exchange, Handlers, on
from node_agent.storage.task_storage import Storage
from node_agent.task.containers import Containers
from node_agent.task.lifecycle import Stopping
from pyswarm.api import node_commands as ask


class ContainerCommands:
    def __init__(
        self,
        storage: Storage,
        files: Files,
        containers: Containers,
        kill: Callable[[str, str], Awaitable[None]],
        restart: Callable[[str, Stopping], Awaitable[None]],
        stopping: Callable[[str, Stopping], None],
    ) -> None:
        """Create the handlers. `kill` sends a signal, by name, to a task's main process.

        `restart` restarts that process in its container. `stopping` sets the signal and grace period for the
        task's next stop.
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
            **on(ask.Stats, self._stats),
            **on(ask.Health, self._health),
            **on(ask.CheckUser, self._user),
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

    async def _kill(self, asked: ask.Kill, exchange: Exchange) -> ask.Nothing:
        await self._signal(asked.task, asked.signal or "SIGKILL")
        return {}

    async def _restart(self, asked: ask.Restart, exchange: Exchange) -> ask.Nothing:
        await self._restart_task(asked.task, Stopping(signal=asked.signal, grace=asked.timeout))
        return {}

    async def _stop_like(self, asked: ask.StopLike, exchange: Exchange) -> ask.Nothing:
        self._set_stop_options(asked.task, Stopping(signal=asked.signal, grace=asked.timeout))
        return {}

    async def _pause(self, asked: ask.Pause, exchange: Exchange) -> ask.Nothing:
        await self._containers.pause(asked.task, asked.paused)
        return {}

    async def _resize(self, asked: ask.Resize, exchange: Exchange) -> ask.Nothing:
        self._containers.resize(asked.task, asked.rows, asked.cols)
        return {}

    async def _stats(self, asked: ask.Stats, exchange: Exchange) -> ask.Struct:
        return dict(await self._containers.stats(asked.task))

    async def _health(self, asked: ask.Health, exchange: Exchange) -> ask.Struct:
        return dict(self._containers.health(asked.task))

    async def _user(self, asked: ask.CheckUser, exchange: Exchange) -> str:
        return self._containers.user_problem(asked.task, asked.user)

    async def _top(self, asked: ask.Top, exchange: Exchange) -> Any:
        if asked.args:
            return await self._containers.top(asked.task, asked.args)
        return await self._files.processes(target(asked))

    # ------------------------------------------------------------------------------ files

    async def _sizes(self, asked: ask.Sizes, exchange: Exchange) -> dict[str, int]:
        layers = await asyncio.to_thread(self._storage.layers)
        return {task: size for task, (size, _) in layers.items()}

    async def _stat(self, asked: ask.StatFile, exchange: Exchange) -> ask.Struct:
        return await self._files.stat(target(asked), asked.path)

    async def _read(self, asked: ask.ReadFiles, exchange: Exchange) -> ask.Nothing:
        if asked.socket:
            await self._files.read_to(asked.socket, target(asked), asked.path, bare=asked.bare)
            return {}
        async with aclosing(self._files.read(target(asked), asked.path, bare=asked.bare)) as pieces:
            async for piece in pieces:
                await exchange.send(piece)
        return {}

    async def _write(self, asked: ask.WriteFiles, exchange: Exchange) -> ask.Nothing:
        how = [word for word, said in (("keep", asked.keep), ("any-kind", asked.any_kind)) if said]
        if asked.socket:
            await self._files.write_from(asked.socket, target(asked), asked.path, how=how, owner=asked.owner)
        else:
            await self._files.write(
                target(asked), asked.path, exchange.received(), how=how, owner=asked.owner
            )
        return {}

    async def _changes(self, asked: ask.Changes, exchange: Exchange) -> list[ask.Struct]:
        return [dict(each) for each in await self._containers.changes(target(asked))]

    async def _commit(self, asked: ask.Commit, exchange: Exchange) -> ask.Identified:
        return {"id": await self._containers.commit(target(asked), asked)}

    # ------------------------------------------------------------------------------ standalone containers

    async def _update(self, asked: ask.UpdateContainer, exchange: Exchange) -> ask.Nothing:
        await self._containers.update(target(asked))
        return {}

    async def _connected(self, asked: ask.AwaitNetworks, exchange: Exchange) -> ask.Nothing:
        await self._containers.connected(asked.container, asked.networks)
        return {}

    async def _removal(self, asked: ask.AwaitRemoval, exchange: Exchange) -> ask.Nothing:
        await self._containers.removal(asked.tasks)
        return {}

    async def _forget(self, asked: ask.ForgetContainer, exchange: Exchange) -> ask.Nothing:
        await self._storage.forget_unused([asked.container])
        return {}

    async def _prune(self, asked: ask.PruneContainers, exchange: Exchange) -> ask.Nothing:
        await self._storage.forget_strays(asked.keep)
        return {}
