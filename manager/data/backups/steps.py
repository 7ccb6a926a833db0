"""Leads the nodes through the steps of one backup run, so that their snapshots are close together and in order.

A node reports after each step, and waits: it copies most of the data, freezes, and uploads. To prune, it finds the
expired backups, and deletes them."""

import json
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from typing import cast

from manager.core.broker import Conversation, LogBroker
from manager.data.transfers.transfer import next_report, open_command
from pyswarm.api import AnswerInput, NodeCommand
from pyswarm.api.node_commands import BackUpVolume, GroupBackedUp, NodeRequest
from pyswarm.errors import PyswarmError
from pyswarm.objects import Volume
from pyswarm.plumbing.concurrency import run_all
from pyswarm.plumbing.grouping import group_by


@dataclass(eq=False)
class Steps[Report: Mapping[str, object]]:
    """A node's work on some of its volumes, and what has become of it."""

    volumes: Sequence[Volume]
    report: Report
    error: PyswarmError | None = None
    _conversation: Conversation | None = None
    """Set while the node waits for the next step."""

    async def prepare(
        self, commands: AsyncExitStack, broker: LogBroker, request: NodeRequest[Report]
    ) -> None:
        """Start the work, and wait for the end of its first step. Closing `commands` ends the node's work."""
        command = open_command(broker, self.volumes[0].node_id, request, eof=False)
        try:
            self._conversation = await commands.enter_async_context(command)
        except PyswarmError as error:
            self.error = error
        else:
            await self._await_report(self._conversation)

    async def advance(self, argument: Sequence[str] = ()) -> None:
        """Let the node take its next step, if it has one, and wait for the end of that."""
        if conversation := self._conversation:
            await conversation.send(AnswerInput(command=NodeCommand(data=json.dumps(argument).encode())))
            await self._await_report(conversation)

    async def _await_report(self, conversation: Conversation) -> None:
        try:
            report, is_final = await next_report(conversation)
            self.report = cast("Report", {**self.report, **report})
        except PyswarmError as error:
            self.error, is_final = error, True
        if is_final:
            self._conversation = None
            conversation.close()


@dataclass(eq=False)
class Part(Steps[GroupBackedUp]):
    """The backup of the volumes of one freeze."""

    report: GroupBackedUp = field(default_factory=lambda: {"snapshots": (), "freeze": 0.0})
    requests: Sequence[BackUpVolume] = ()
    """What the node was asked for each volume."""

    @property
    def is_saved(self) -> bool:
        return len(self.report["snapshots"]) == len(self.volumes)


async def on_all_nodes(parts: Iterable[Part], step: Callable[[Part], Awaitable[None]]) -> None:
    """Let the nodes take a step at the same time, each for one of its parts after another."""

    async def in_turn(own: Iterable[Part]) -> None:
        for part in own:
            await step(part)

    await run_all(map(in_turn, group_by(parts, lambda part: part.volumes[0].node_id).values()))
