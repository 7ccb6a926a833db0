"""Coordinates the copy of one volume between two agents, in incremental transfers (passes) over a direct connection
between them.

If the agents cannot reach each other, this manager relays the data in chunks. It buffers only a few, so the slower end
sets the pace."""

import asyncio
import json
import re
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Any

from manager.core.broker import Conversation, LogBroker
from manager.core.state import View
from manager.mounts.backup_series import series_of
from manager.networks.data_path.addressing import transfer_address
from manager.secrets.backup_secrets import backup_secret
from pyswarm.api import AnswerInput, Demand, NodeCommand, NodeReply
from pyswarm.api.node_commands import (
    BackUpVolume,
    DigestVolume,
    DiscardVolume,
    EnsureImage,
    ListBackups,
    MakeSpace,
    MeasureVolume,
    MergeVolume,
    NodeRequest,
    ReceiveVolume,
    RemoveVolume,
    RestoreVolume,
    SendVolume,
    SettleVolume,
    Still,
)
from pyswarm.errors import Conflict, Invalid, Unavailable
from pyswarm.identity.stack_names import has_stack_label, stack_of
from pyswarm.objects import Generation, Secret, Task, Volume
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.restic.repository import Repository
from pyswarm.rules.backups import secret_file
from pyswarm.rules.backups.retention import LogMark
from pyswarm.rules.volumes.backup_rules import (
    OPTED_OUT,
    backup_settings,
    data_location,
    data_secret,
    exclusion,
    in_data_repository,
    is_current_log,
)
from pyswarm.rules.volumes.generations import generation_of, to_json
from pyswarm.specs import BackupSpec, VolumeSpec

CAUSE_WAIT = 2.0
"""Seconds to wait, after a volume transfer broke, for the source node to report the cause."""
BUFFERED_CHUNKS = 16
"""Number of chunks (of 256 KiB) buffered."""
_LOGIN = re.compile(
    r"GO(GC|MEMLIMIT|MAXPROCS)|RESTIC_(COMPRESSION|PACK_SIZE|READ_CONCURRENCY)"
    r"|(?!RCLONE)\w+(PASSWORD|NAME|USER|_KEY|_ID|TOKEN|SECRET|REGION|_SAS)"
)


def freeze_hooks_of(spec: VolumeSpec) -> Still:
    return {"before": spec.before, "after": spec.after}


def data_repository(view: View, unseal: Callable[[bytes], bytes]) -> Repository:
    """Return the repository for volumes and images at the cluster's destination, with a secret that nodes may get.
    Raises Invalid if the cluster has no destination."""
    state = view.settings.backup
    secret = view.by_name(Secret, state.secret) if state is not None and state.to else None
    if state is None or secret is None:
        raise Invalid("the cluster has no backup destination: set one with `pyswarm backup --to`")
    text = secret_file.decode(unseal(secret.spec.data))
    return Repository(to=data_location(state.to), secret=data_secret(text))


def backup_of(view: View, volume: Volume, unseal: Callable[[bytes], bytes]) -> BackUpVolume:
    """Return the command that makes an agent back up the volume. Raises Invalid if the secret with the backup
    repository's credentials is missing."""
    backup = backup_settings(volume, view.settings)
    if backup is None:
        cause = OPTED_OUT if exclusion(volume) == "opted-out" else "it has no `backup` setting"
        raise Invalid(f"cannot use the backups of volume {volume.spec.name}: {cause}")
    shared = in_data_repository(backup, view.settings)
    mark = LogMark(volume.log.history, volume.log.position)
    return BackUpVolume(
        name=volume.spec.name,
        to=backup.to,
        secret=data_repository(view, unseal).secret if shared else _own_secret(view, volume, backup, unseal),
        keep=dict(backup.keep),
        still=freeze_hooks_of(volume.spec),
        series=series_of(volume),
        shared=shared,
        generation=generation_of(volume).id,
        stack=stack_of(volume) if shared else "",
        log_mark=str(mark) if is_current_log(volume, view.settings) else "",
        log_retention=backup.point_in_time,
    )


def list_request(view: View, volume: Volume, unseal: Callable[[bytes], bytes]) -> ListBackups:
    """Return the node command that lists the volume's backups. Raises Invalid if the volume has no backup repository or
    its secret is missing."""
    return ListBackups(name=volume.spec.name).with_repository_of(backup_of(view, volume, unseal))


def _own_secret(view: View, volume: Volume, backup: BackupSpec, unseal: Callable[[bytes], bytes]) -> str:
    secret = backup_secret(view, volume)
    if secret is None:
        raise Invalid(
            f"cannot use the backups of volume {volume.spec.name}: its backup secret {backup.secret} does not exist"
        )
    text = secret_file.decode(unseal(secret.spec.data))
    if has_stack_label(secret.spec.labels) and (name := non_credential_variable(text)):
        raise Invalid(
            f"the variable {name} is not allowed in a backup secret that belongs to a stack, because the "
            "stack's operators can change that secret: use a secret made with `pyswarm secret create`"
        )
    return secret_file.without_exports(text)


def non_credential_variable(secret: str) -> str:
    """Return the name of the first environment variable in a backup secret that is not a known credential variable, or
    "" if there is none. Other variables are unsafe, because they could name a program or file on the node."""
    names = (
        re.match(r"[\s\ufeff]*(\w+)=", line) for line in secret_file.without_exports(secret).splitlines()
    )
    return next((each[1] for each in names if each and not _LOGIN.fullmatch(each[1])), "")


def copy_between(view: View, broker: LogBroker, volume: Volume, target: str) -> Copy:
    """Return a `Copy` that transfers the volume from its home node to the node `target`."""
    address = transfer_address(view, volume.node_id, target)
    return Copy(broker, volume.spec.name, volume.node_id, target, address, moving=volume.move is not None)


@dataclass(frozen=True, slots=True)
class Copy:
    """The transfer of the volume `name` from `source` to `target`, which are node ids."""

    broker: LogBroker
    name: str
    source: str
    target: str
    at: str = ""
    """The address at which the source reaches the target."""
    moving: bool = False
    """Whether the volume is leaving the source."""
    into: str | None = None
    """The volume that the transfers fill instead of `name`. That rules out `at`."""

    async def transfer(self, number: str, since: str = "") -> str:
        """Send the volume's changes to the target node, as one incremental transfer. Returns the transfer's id.

        `number` is the id to use. `since` is the id that an earlier transfer returned; only later changes are sent. If
        either node does not know `since`, the whole volume is sent, and the returned id differs from `number`.

        Raises Unavailable if the connection to a node is lost. An error that a node reports is raised too.
        """
        try:
            await self._transfer(number, since)
        except Conflict:
            if not since:
                raise
            # Use a new id: the source may still be deleting the first attempt's files, which it finds by id.
            number += "full"
            await self._transfer(number, "")
        return number

    async def send_staged(self, number: str, since: str) -> None:
        """Transfer this volume's data from a snapshot that the source node has already taken.

        `send_group` uses this for volumes that must be consistent with each other, and are therefore snapshotted
        together.
        """
        await self._transfer(number, since, staged=True)
        if not await self._digests_match(DigestVolume(name=self.name, of=number), links=False):
            raise Conflict(
                "the copy differs from the volume, because a process outside pyswarm's containers wrote to "
                "the volume during the transfer: stop that process"
            )

    async def _transfer(self, number: str, since: str, *, staged: bool = False) -> None:
        if not since:
            size = await ask_node(self.broker, self.source, MeasureVolume(name=self.name))
            await ask_node(self.broker, self.target, MakeSpace(name=self.into or self.name, size=size))
        send = SendVolume(
            name=self.name,
            number=number,
            since=since,
            to=self.target,
            at=self.at,
            staged=staged,
            moving=self.moving,
        )
        receive = ReceiveVolume(name=self.into or self.name, number=number, since=since, source=self.source)
        async with (
            open_command(self.broker, self.target, receive, eof=False) as receiving,
            open_command(self.broker, self.source, send) as sending,
        ):
            async with run_concurrently(_relay(sending, receiving), result_of(receiving)) as (
                passing,
                receiver,
            ):
                await until_first(passing, receiver)
                if receiver.done() and isinstance(receiver.exception(), Unavailable):
                    # Wait for the cause, in case the source failed
                    await until_first(passing, timeout=CAUSE_WAIT)
                if passing.done():
                    passing.result()
                await receiver

    async def prepare(self, task: Task) -> None:
        """Make the target node fetch the task's image, so that the replacement task need not wait for it."""
        spec = task.spec.container
        request = EnsureImage(
            reference=spec.image, policy=task.spec.pull_policy, auth=task.spec.registry_auth
        )
        await ask_node(self.broker, self.target, request)

    async def complete(self, *, links: bool = True) -> bool:
        """Return whether the source and target nodes have the same files in the volume. `links=False` leaves the files'
        hard link counts out of the comparison. Use it if the target already had a replica: the new copy shares
        unchanged files with that replica through hard links, so its link counts differ from the source's."""
        return await self._digests_match(DigestVolume(name=self.name, links=links), links=links)

    async def _digests_match(self, source_request: DigestVolume, *, links: bool) -> bool:
        arrived = DigestVolume(name=self.into or self.name, arriving=True, links=links)
        source_digest, target_digest = await asyncio.gather(
            ask_node(self.broker, self.source, source_request), ask_node(self.broker, self.target, arrived)
        )
        return source_digest == target_digest

    async def settle(self, labels: Mapping[str, str], generation: Generation) -> str:
        """Make the target node replace its data for the volume with the copy that it has received.

        The target may keep the replaced data as a separate volume. Returns that volume's name, or "" if there is none.
        """
        request = SettleVolume(
            name=self.name, labels=dict(labels), copied=0.0, generation=to_json(generation)
        )
        return (await ask_node(self.broker, self.target, request))["kept"]

    async def keep_as_replica(self, labels: Mapping[str, str], generation: Generation, now: float) -> None:
        """Keep the source's data as a replica, after the volume has moved to another node."""
        await ask_node(
            self.broker,
            self.source,
            SettleVolume(name=self.name, labels=dict(labels), copied=now, generation=to_json(generation)),
        )

    async def clear(self) -> None:
        """Remove the source's data, after the volume has moved to another node."""
        await ask_node(self.broker, self.source, RemoveVolume(name=self.name, force=True, moved=True))

    async def discard(self) -> None:
        """Remove the data that the target node has received so far, and the source node's records of its transfers."""
        for node in (self.target, self.source):
            await ask_node(self.broker, node, DiscardVolume(name=self.name))


async def download_backup(
    broker: LogBroker,
    node_id: str,
    scratch: str,
    backup: BackUpVolume,
    backup_id: str,
    *,
    merges: bool = False,
) -> str:
    """Fill a scratch volume with a backup that the command `backup` made, and return its series.

    The node does not download it again for a repeated request. For `merges`, see `DownloadRequest`."""
    request = RestoreVolume(name=scratch, source=backup.name, snapshot=backup_id, number=backup_id)
    restored = await ask_node(broker, node_id, request.with_repository_of(backup))
    await ask_node(broker, node_id, MergeVolume(name=scratch) if merges else SettleVolume(name=scratch))
    return restored["series"]


async def ask_node[Answer](broker: LogBroker, node: str, request: NodeRequest[Answer]) -> Answer:
    """Run a command on an agent and return its result, or raise its error."""
    async with open_command(broker, node, request) as conversation:
        return await result_of(conversation)


def open_command(
    broker: LogBroker, node: str, request: NodeRequest[Any], *, eof: bool = True
) -> AbstractAsyncContextManager[Conversation]:
    """Start a command on an agent. Leaving the block cancels it."""
    return broker.ask(node, Demand(id="", command=request.command(node, eof=eof)), BUFFERED_CHUNKS)


async def first_data(conversation: Conversation) -> bytes:
    """Return the first piece of data that an agent sends, or raise its error."""
    return (await _next_reply(conversation, "data")).data


async def _relay(sending: Conversation, receiving: Conversation) -> None:
    async for answer in sending.answers():
        match answer.reply:
            case NodeReply(kind="data") as reply:
                await receiving.send(AnswerInput(command=NodeCommand(verb=reply.text, data=reply.data)))
            case NodeReply(kind="result"):
                await receiving.send(AnswerInput(command=NodeCommand(eof=True)))
                return
            case NodeReply(kind="error") as reply:
                raise reply.error()
            case _:
                pass
    raise Unavailable(f"the connection to node {sending.node_name} was lost during the volume transfer")


async def next_report(conversation: Conversation) -> tuple[Any, bool]:  # Any: the command's JSON
    """Return the next JSON that an agent sends as data or as its result, and whether it is the result."""
    reply = await _next_reply(conversation, "data", "result")
    is_result = reply.kind == "result"
    return json.loads(reply.text if is_result else reply.data), is_result


async def result_of(conversation: Conversation) -> Any:
    return json.loads((await _next_reply(conversation, "result")).text)


async def _next_reply(conversation: Conversation, *kinds: str) -> NodeReply:
    """Return an agent's next reply of one of these kinds. Raises its error, or Unavailable if its replies end."""
    async for answer in conversation.answers():
        if answer.reply is not None and answer.reply.kind == "error":
            raise answer.reply.error()
        if answer.reply is not None and answer.reply.kind in kinds:
            return answer.reply
    raise Unavailable(f"the connection to node {conversation.node_name} was lost before its command finished")
