"""One volume's copy from one agent to another: passes that go over a connection of theirs.

Where they do not reach each other the passes go through this manager, piece by piece. The slower end sets the pace: the
manager holds a few pieces only.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections import defaultdict
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Any

from manager.dispatcher.broker import Conversation, LogBroker
from manager.orchestrator.volume_replication import backup_secret
from manager.state import View
from pyswarm.api import AnswerInput, Demand, NodeCommand, NodeReply
from pyswarm.api.node_commands import (
    Answer,
    BackUpVolume,
    DigestVolume,
    DiscardVolume,
    EnsureImage,
    MakeSpace,
    MeasureVolume,
    NodeRequest,
    ReceiveVolume,
    RemoveVolume,
    RestoreVolume,
    SendVolume,
    SettleVolume,
    Still,
)
from pyswarm.concurrency import run_concurrently, until_first
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, Invalid, Unavailable, named
from pyswarm.objects import Task, Volume
from pyswarm.specs import STACK_LABEL, VolumeSpec

REASON = 2.0
"""Seconds that the source of a broken pass has to say what was wrong."""
DEPTH = 16
"""Pieces (of 256 KiB) that are held."""
_LOGIN = re.compile(
    r"GO(GC|MEMLIMIT|MAXPROCS)|RESTIC_(COMPRESSION|PACK_SIZE|READ_CONCURRENCY)"
    r"|(?!RCLONE)\w+(PASSWORD|NAME|USER|_KEY|_ID|TOKEN|SECRET|REGION|_SAS)"
)


Locks = defaultdict[str, asyncio.Lock]
"""By volume: one copy of it at a time."""


def kept_volume(id: str, volume: Volume, name: str, node_id: str) -> Volume:
    """The record of what a node had of a volume before another copy took its place."""
    stack = {key: value for key, value in volume.spec.labels.items() if key == STACK_LABEL}
    return Volume(
        id=id, spec=VolumeSpec(name=name, labels={**stack, KEPT_OF: volume.spec.name}), node_id=node_id
    )


def still_of(spec: VolumeSpec) -> Still:
    return {"before": spec.before, "after": spec.after}


def backup_of(view: View, volume: Volume, unseal: Callable[[bytes], bytes]) -> BackUpVolume:
    """How an agent backs the volume up. Raises Invalid when the secret is not there."""
    backup = volume.spec.backup
    secret = backup_secret(view, volume)
    if backup is None or secret is None:
        named = f": there is no secret {backup.secret}" if backup is not None else ""
        raise Invalid(f"volume {volume.spec.name} has no backups{named}")
    text = unseal(secret.spec.data).decode(errors="replace")
    if STACK_LABEL in secret.spec.labels and (name := beyond_logins(text)):
        raise Invalid(
            f"{name} belongs in a secret of no stack: the stack's operators may have written this one"
        )
    return BackUpVolume(
        name=volume.spec.name,
        to=backup.to,
        secret=text,
        keep=dict(backup.keep),
        still=still_of(volume.spec),
    )


def beyond_logins(secret: str) -> str:
    """The first variable of a backup's secret that may name a program or a file of the node; "" for none."""
    names = (re.match(r"[\s\ufeff]*(\w+)=", line) for line in secret.splitlines())
    return next((each[1] for each in names if each and not _LOGIN.fullmatch(each[1])), "")


def data_path_of(view: View, node_id: str) -> str:
    """Where another node reaches this one."""
    node, cluster = view.node(node_id), view.cluster
    if node is None or cluster is None or not node.data_path_addr:
        return ""
    address = f"[{node.data_path_addr}]" if ":" in node.data_path_addr else node.data_path_addr
    return f"{address}:{cluster.spec.data_path_port}"


def is_current(view: View, node_id: str) -> bool:
    """Return whether the node's agent can transfer blocks and handle several volumes at once (0.3.0 or later)."""
    node = view.node(node_id)
    return node is not None and bool(node.description.volume_filesystem)


def copy_between(view: View, broker: LogBroker, volume: Volume, target: str) -> Copy:
    """Return the transfer of a volume from its home to another node."""
    blocks = is_current(view, volume.node_id) and is_current(view, target)
    return Copy(broker, volume.spec.name, volume.node_id, target, data_path_of(view, target), blocks=blocks)


class Copy:
    """A volume's way from `source` to `target`, which are node ids."""

    def __init__(
        self, broker: LogBroker, name: str, source: str, target: str, at: str = "", *, blocks: bool = False
    ) -> None:
        """`at` is where the source may reach the target; `blocks` is whether both can transfer changed blocks."""
        self._blocks = blocks
        self.name = name
        self._at = at
        self._broker = broker
        self.source = source
        self._target = target

    async def bring(self, number: str, since: str = "") -> str:
        """Make the pass `number`: of what became different since another one, or of everything where an end does not
        know that one (any more). Returns the number. Raises Unavailable when an end is lost, else its reason."""
        try:
            await self._bring(number, since)
        except Conflict:
            if not since:
                raise
            # The source may still be cleaning up after the first attempt, and deletes its files by their number.
            number += "full"
            await self._bring(number, "")
        return number

    async def finish(self, number: str, since: str, spec: VolumeSpec) -> str:
        """Make the copy one of a moment, while the volume is in use: those who have it stand still for that."""
        await self._bring(number, since, still_of(spec))
        return await self._checked(number)

    async def send_staged(self, number: str, since: str) -> str:
        """Transfer the pass that the source has staged; see `GroupCopy`."""
        await self._bring(number, since, staged=True)
        return await self._checked(number)

    async def _checked(self, number: str) -> str:
        if not await self._alike(DigestVolume(name=self.name, of=number), links=False):
            raise Conflict(
                "the copy is not like the volume: something wrote to it that no container here has"
            )
        return number

    async def _bring(
        self, number: str, since: str, still: Still | None = None, *, staged: bool = False
    ) -> None:
        if self._blocks and not since:
            size = await ask_node(self._broker, self.source, MeasureVolume(name=self.name))
            await ask_node(self._broker, self._target, MakeSpace(name=self.name, size=size))
        send = SendVolume(
            name=self.name,
            number=number,
            since=since,
            still=still,
            to=self._target,
            at=self._at,
            blocks=self._blocks,
            staged=staged,
        )
        receive = ReceiveVolume(
            name=self.name, number=number, since=since, source=self.source, blocks=self._blocks
        )
        async with (
            converse(self._broker, self._target, receive, eof=False) as receiving,
            converse(self._broker, self.source, send) as sending,
        ):
            async with run_concurrently(_pass_on(sending, receiving), result_of(receiving)) as (
                passing,
                taking,
            ):
                await until_first(passing, taking)
                if taking.done() and isinstance(taking.exception(), Unavailable):
                    await until_first(passing, timeout=REASON)  # why it broke off, if its source did that
                if passing.done():
                    passing.result()
                await taking

    async def prepare(self, task: Task) -> None:
        """Have the target fetch the task's image, so that its successor need not wait for it."""
        spec = task.spec.container
        asked = EnsureImage(reference=spec.image, policy=spec.pull_policy, auth=task.spec.registry_auth)
        await ask_node(self._broker, self._target, asked)

    async def complete(self, *, links: bool = True) -> bool:
        """Whether both ends have the same files. A copy that grew out of a former one shares files with that, so that
        the number of their `links` tells nothing."""
        return await self._alike(DigestVolume(name=self.name, links=links), links=links)

    async def _alike(self, of_source: DigestVolume, *, links: bool) -> bool:
        arrived = DigestVolume(name=self.name, arriving=True, links=links)
        ours, theirs = await asyncio.gather(
            ask_node(self._broker, self.source, of_source), ask_node(self._broker, self._target, arrived)
        )
        return ours == theirs

    async def settle(self, labels: Mapping[str, str], copied: float = 0.0) -> str:
        """Make the copy the volume that the target's tasks find; `copied` is the moment that it is of, if it stays a
        copy. Returns the name of the volume that is kept of what the target had, "" for none."""
        asked = SettleVolume(name=self.name, labels=dict(labels), copied=copied)
        return (await ask_node(self._broker, self._target, asked)).get("kept", "")  # older agents say nothing

    async def stay(self, labels: Mapping[str, str], now: float) -> None:
        """Keep what the source has as a copy, now that the volume is at home elsewhere."""
        await ask_node(
            self._broker, self.source, SettleVolume(name=self.name, labels=dict(labels), copied=now)
        )

    async def clear(self) -> None:
        """Remove what the source has, now that it is at home elsewhere."""
        await ask_node(self._broker, self.source, RemoveVolume(name=self.name, force=True, moved=True))

    async def discard(self) -> None:
        """Remove what the target has got so far, and the source's notes on what was sent."""
        for node in (self._target, self.source):
            await ask_node(self._broker, node, DiscardVolume(name=self.name))

    async def discard_incoming(self) -> None:
        """Remove what the target has got since its last complete replica."""
        await ask_node(self._broker, self._target, DiscardVolume(name=self.name))

    async def restore(self, asked: BackUpVolume, snapshot: str, number: str) -> str:
        """Have the target fetch a backup, and return its series."""
        restored = await ask_node(
            self._broker,
            self._target,
            RestoreVolume(
                name=asked.name, to=asked.to, secret=asked.secret, snapshot=snapshot, number=number
            ),
        )
        return restored.get("series", "")  # agents before 0.3.0 report none


async def ask_node(broker: LogBroker, node: str, asked: NodeRequest[Answer]) -> Answer:
    """Return an agent's answer, or raise its error."""
    async with converse(broker, node, asked) as conversation:
        return await result_of(conversation)


@asynccontextmanager
async def converse(
    broker: LogBroker, node: str, asked: NodeRequest[Any], *, eof: bool = True
) -> AsyncGenerator[Conversation]:
    """Start a command on an agent. Leaving the block cancels it."""
    async with broker.ask(node, Demand(id="", command=asked.command(node, eof=eof)), DEPTH) as conversation:
        yield conversation


async def first_data(conversation: Conversation) -> bytes:
    """Return the first piece of data that an agent sends, or raise its error."""
    async for answer in conversation.answers():
        if answer.reply is not None and not _final(answer.reply) and answer.reply.kind == "data":
            return answer.reply.data
    raise Unavailable(f"node {conversation.node_id} broke off")


async def _pass_on(sending: Conversation, receiving: Conversation) -> None:
    async for answer in sending.answers():
        reply = answer.reply
        if reply is not None and reply.kind == "data":
            await receiving.send(AnswerInput(command=NodeCommand(verb=reply.text, data=reply.data)))
        elif reply is not None and _final(reply):
            await receiving.send(AnswerInput(command=NodeCommand(eof=True)))
            return
    raise Unavailable(f"node {sending.node_id} broke off")


async def result_of(conversation: Conversation) -> Any:
    async for answer in conversation.answers():
        if answer.reply is not None and _final(answer.reply):
            return json.loads(answer.reply.text)
    raise Unavailable(f"node {conversation.node_id} broke off")


def _final(reply: NodeReply) -> bool:
    """Whether the agent has done what it was asked for; raises what it did not succeed in."""
    if reply.kind == "error":
        raise named(reply.error_class, reply.text)
    return reply.kind == "result"
