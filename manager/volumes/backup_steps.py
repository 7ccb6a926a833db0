"""Leads the nodes through the steps of one backup run, so that their snapshots are close together and in order.

A node reports after each step, and waits: it copies most of the data, freezes, uploads, finds the expired backups,
and deletes them."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field

from manager.core.broker import Conversation, LogBroker
from manager.volumes.transfer import next_report, open_command
from pyswarm.api import AnswerInput, NodeCommand
from pyswarm.api.node_commands import BackUpVolumes, GroupBackedUp
from pyswarm.errors import PyswarmError
from pyswarm.objects import Volume


@dataclass(eq=False)
class Part:
    """The volumes of one freeze, and what has become of them."""

    volumes: Sequence[Volume]
    report: GroupBackedUp = field(default_factory=lambda: {"snapshots": (), "freeze": 0.0, "prune_error": ""})
    error: PyswarmError | None = None
    _conversation: Conversation | None = None
    """Set while the node waits for the next step."""

    @property
    def is_saved(self) -> bool:
        return len(self.report["snapshots"]) == len(self.volumes)

    async def prepare(self, commands: AsyncExitStack, broker: LogBroker, request: BackUpVolumes) -> None:
        """Start the backup, and wait until the node is ready to freeze. Closing `commands` ends the node's work."""
        command = open_command(broker, self.volumes[0].node_id, request, eof=False)
        self._conversation = await commands.enter_async_context(command)
        await self._await_report(self._conversation)

    async def advance(self, argument: Sequence[str] = ()) -> None:
        """Let the node take its next step, if it has one, and wait for the end of that."""
        if conversation := self._conversation:
            await conversation.send(AnswerInput(command=NodeCommand(data=json.dumps(argument).encode())))
            await self._await_report(conversation)

    async def _await_report(self, conversation: Conversation) -> None:
        try:
            report, is_final = await next_report(conversation)
            self.report.update(report)
        except PyswarmError as error:
            self.error, is_final = error, True
        if is_final:
            self._conversation = None
            conversation.close()
