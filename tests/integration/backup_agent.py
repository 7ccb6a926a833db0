"""An agent in this process that runs the real restic for a manager's backup scheduler."""

import asyncio
from contextlib import aclosing, contextmanager, nullcontext, suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

from node_agent.commands.run import Commands
from node_agent.commands.volumes import VolumeCommands
from node_agent.volumes.backup import VolumeBackups
from pyswarm.api import AnswerMessage
from pyswarm.errors import PyswarmError
from pyswarm.plumbing.concurrency import run_concurrently
from tests.unit.cli_manager import CliManager


class Agent:
    """A node's volume commands. `mounts` maps a directory to the one that this node has at that path."""

    def __init__(self, root: Path) -> None:
        self.root, self.mounts, self.received = root, {}, []
        moves = SimpleNamespace(
            backups=VolumeBackups(root), data=lambda name: root / name, hold=lambda *_: nullcontext
        )
        self.commands = VolumeCommands(None, moves, None, dict, None)

    async def serve(self, broker, node: str) -> None:
        async def answer(demand) -> None:
            inputs, arguments = asyncio.Queue(), demand.command.args
            self.received.append(arguments)
            for path, own in self.mounts.items():
                arguments = arguments.replace(path, own)

            async def rest():
                while True:
                    yield await inputs.get()

            async def messages():
                yield AnswerMessage(demand_id=demand.id)
                command = replace(demand.command, args=arguments)
                async with aclosing(Commands(self.commands.handlers()).run(command, rest())) as replies:
                    async for reply in replies:
                        yield AnswerMessage(reply=reply)

            with suppress(PyswarmError):  # the client no longer waits
                async for message in broker.answer(node, messages()):
                    inputs.put_nowait(message.command)

        async with asyncio.TaskGroup() as group:
            async for demand in broker.listen(node):
                group.create_task(answer(demand))


@contextmanager
def backing_up(swarm: CliManager, agent: Agent, *nodes: str):
    """Run the backup scheduler, with `agent` answering for these nodes."""
    done = asyncio.Event()

    async def work() -> None:
        serving = (agent.serve(swarm.parts.dispatcher.broker, node) for node in nodes)
        async with run_concurrently(*serving, swarm.workers["volume backups"]()):
            await done.wait()

    running = asyncio.run_coroutine_threadsafe(work(), swarm._loop)
    try:
        yield
    finally:
        swarm._loop.call_soon_threadsafe(done.set)
        running.result(60)
