"""The Control methods that the leader relays to agents: logs, exec and node commands."""

import json
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import AbstractContextManager, aclosing, nullcontext
from dataclasses import dataclass, field, replace
from functools import partial

from manager.auth import images, visibility
from manager.auth.permissions import Permissions
from manager.auth.readers import Reader
from manager.core.broker import Conversation, LogBroker
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.state import View
from manager.data.backups.dumps import record_dump
from manager.data.backups.log_ranges import with_log_source
from manager.data.backups.scheduler import REPOSITORY_VERBS, with_repository
from manager.data.backups.verifier import record_manual_verification
from manager.data.restore_points.inventory import record_reported
from manager.data.transfers.directories import attach_directories
from manager.data.transfers.locks import Waiting
from manager.history.command_events import RECORDED, event_of_demand
from manager.history.event_stream import Events
from manager.history.handlers import HistoryService
from manager.images.builds import BuildTracker
from manager.images.distribution import ImageRelay
from manager.images.holds import ImageHolds
from manager.images.lookup import RESOLVE_TIMEOUT, Images
from manager.logs.masking import MaskedLog, mask_health_log
from manager.logs.query import LogQuery
from manager.releases.git import builds as git_builds
from manager.secrets.stack_maskers import StackMaskers
from pyswarm.api import (
    AnswerInput,
    Demand,
    ExecInputMessage,
    ExecOutputMessage,
    LogMessage,
    LogsRequest,
    NodeCommand,
    NodeReply,
)
from pyswarm.api.node_commands import (
    BuildImage,
    DiskUse,
    DumpDatabase,
    FetchLog,
    Health,
    ImageHistory,
    InspectImage,
    LoadImages,
    PrefetchLayers,
    PruneImages,
    PutBack,
    PutBackFiles,
    RemoveImages,
    ResolveImage,
    SeedVolume,
    Transfer,
    TransferProgress,
    VerifyBackup,
    read,
)
from pyswarm.errors import Conflict, Invalid, NoSuchObject, Outage, PyswarmError, Unavailable
from pyswarm.identity.stack_names import stack_of
from pyswarm.logs.batches import unpacked
from pyswarm.logs.search import searched
from pyswarm.objects import Task, TaskState, Volume
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import quote, task_error
from pyswarm.transport.rpc import Peer

COMMAND_DEPTH = 32
"""The number of messages of a node command that are buffered per direction. An archive is sent in messages of 256
KiB."""


@dataclass(frozen=True)
class AgentStreams:
    """The leader's workers reach the agents through these methods too."""

    controller: Controller
    permissions: Permissions
    factory: ObjectFactory
    maskers: StackMaskers
    broker: LogBroker
    history: HistoryService
    events: Events
    builds: BuildTracker
    relay: ImageRelay
    node_id: str
    on_images_changed: Callable[[], None]
    waiting_volumes: Waiting = field(default_factory=Waiting)
    """The volumes whose backup or restore the workers hold back, so that no node knows of it yet."""
    image_holds: ImageHolds = field(default_factory=ImageHolds)

    async def logs(self, request: LogsRequest, peer: Peer) -> AsyncIterator[LogMessage]:
        access = partial(self.permissions.access, peer=peer)
        stored = await self.history.stored_logs(request, peer)
        query = LogQuery(self.controller, self.broker, request, access, stored)
        masked = MaskedLog(self.controller, self.maskers, request, access, query.stack_of)
        # The search comes after the masking, or its matches would reveal the masked values.
        async with (
            aclosing(query.messages()) as log,
            aclosing(searched(request.search, masked.of(log))) as messages,
        ):
            async for message in messages if request.batches else unpacked(messages):
                yield message

    async def exec(
        self, messages: AsyncIterator[ExecInputMessage], peer: Peer
    ) -> AsyncIterator[ExecOutputMessage]:
        first = await anext(messages, None)
        if first is None or first.start is None:
            raise Invalid("an exec must start with a message that specifies the command")
        task = await self.permissions.find("task", first.start.task, peer)
        assert isinstance(task, Task)
        if task.status.state != TaskState.RUNNING and task.status.state != TaskState.STARTING:
            error, state = task_error(task.status), task.status.state.name.lower()
            why = phrase(": {}", quote(error)) if error else ""
            raise Conflict(phrase("task {} is not running (it is {}{})", task.name, state, why))
        demand = Demand(id="", exec=replace(first.start, task=task.id))
        await self._record(demand, task.node_id, peer)
        async with (
            self.broker.ask(task.node_id, demand) as conversation,
            run_concurrently(_feed_exec(conversation, messages)),
        ):
            async for answer in conversation.answers():
                if answer.reply is not None:
                    raise answer.reply.error()
                if answer.exec is not None:
                    yield answer.exec
                    if answer.exec.kind == "exit":
                        return
            raise Unavailable(f"the connection to node {conversation.node_name} was lost")

    async def _report_queued(self, command: NodeCommand, peer: Peer) -> Transfer | None:
        """Answer a `TransferProgress` if the volume's work has not reached its node yet."""
        find_holder = self.waiting_volumes.get(read(TransferProgress, command.args).name)
        if find_holder is None:
            return None
        transfer = Transfer(phase="waiting", done=0, total=0)
        if holder := find_holder():
            access = await self.controller.read(partial(self.permissions.access, peer=peer))
            transfer["waits_for"] = Reader(self.controller.state.view, access.sees).render(holder.describe())
        return transfer

    async def command(self, messages: AsyncIterator[NodeCommand], peer: Peer) -> AsyncGenerator[NodeReply]:
        first = await anext(messages, None)
        if first is None or not first.verb:
            raise Invalid("a node command must start with a message that names the command")
        if first.verb == TransferProgress.verb and (queued := await self._report_queued(first, peer)):
            yield NodeReply(kind="result", text=json.dumps(queued))
            return
        if first.verb == TransferProgress.verb:
            first = await self.controller.read(partial(_about_scratch, command=first))
        if first.verb in REPOSITORY_VERBS:
            access = await self.controller.read(partial(self.permissions.access, peer=peer))
            first = await self.controller.read(
                partial(with_repository, command=first, unseal=self.factory.unseal, admin=access.everything)
            )
        if first.verb == PutBackFiles.verb:
            await self._check_directory(read(PutBackFiles, first.args).name)
        if first.verb == SeedVolume.verb:
            await self._check_directory(read(SeedVolume, first.args).source)
        if first.verb == FetchLog.verb:
            first = await self.controller.read(
                partial(with_log_source, command=first, unseal=self.factory.unseal)
            )
        if first.verb in (PruneImages.verb, DiskUse.verb):
            first = await self.image_holds.add_to(first, self.controller, self.factory.unseal)
        node_id = (await self.permissions.find("node", first.node, peer)).id if first.node else self.node_id
        first = replace(first, node=node_id)
        await self._refuse_hidden_image(first, peer)
        if first.verb == BuildImage.verb:
            first = await self.controller.read(
                partial(git_builds.confined, factory=self.factory, command=first)
            )
        demand = Demand(id="", command=first)
        await self._record(demand, node_id, peer)
        async with (
            self.broker.ask(node_id, demand, COMMAND_DEPTH) as conversation,
            run_concurrently(_feed_command(conversation, messages)),
        ):
            with self.builds.tracking(first, peer) as note, self._allowing_fetch(first):
                async for answer in conversation.answers():
                    if (reply := answer.reply) is not None:
                        note(reply)
                        if first.verb in (RemoveImages.verb, LoadImages.verb):
                            self.on_images_changed()
                        if first.verb == VerifyBackup.verb:
                            await record_manual_verification(self.controller, first, reply)
                        if first.verb == DumpDatabase.verb and reply.kind == "result":
                            await record_dump(self.controller, read(DumpDatabase, first.args).task)
                        if first.verb == PutBackFiles.verb and reply.kind == "result":
                            await self._record_overwritten(json.loads(reply.text), node_id)
                        if first.verb == Health.verb and reply.kind == "result":
                            reply = await self._mask_health_log(first, reply, peer)
                        yield await self._filter_reply(first, reply, peer)
                        if reply.kind in ("result", "error"):
                            return
            raise Outage(f"the connection to node {conversation.node_name} was lost")

    async def _check_directory(self, name: str) -> None:
        """If the volume stands for a node's directory, tell its node so, and raise the node's refusal."""
        volume, cluster = await self.controller.read(lambda view: (view.by_name(Volume, name), view.settings))
        if refusal := (await attach_directories(self.broker, cluster, [volume] if volume else [])).get(name):
            raise refusal

    async def _record_overwritten(self, done: PutBack, node_id: str) -> None:
        """The node would report the restore point later, but the client needs its id for the undo."""
        if kept := done["kept"]:
            await self.controller.submit(partial(record_reported, kept=kept, node_id=node_id))

    async def _refuse_hidden_image(self, command: NodeCommand, peer: Peer) -> None:
        """Raise NotFound if the command would describe an image that the user may not view."""
        if command.verb in (InspectImage.verb, ImageHistory.verb):
            name = read(InspectImage, command.args).name
        elif command.verb == ResolveImage.verb:
            name = read(ResolveImage, command.args).reference
        else:
            return
        access = await self.controller.read(partial(self.permissions.access, peer=peer))
        if access.may("viewer"):
            return
        lookup = Images(self.controller, self.command)
        image = await lookup.ask_node(command.node, InspectImage(name=name), RESOLVE_TIMEOUT)
        if isinstance(image, Unavailable):
            raise image
        if not isinstance(image, PyswarmError) and not images.sees(access, image):
            raise NoSuchObject("image", name)

    def _allowing_fetch(self, command: NodeCommand) -> AbstractContextManager[None]:
        if command.verb != PrefetchLayers.verb:
            return nullcontext()
        request = read(PrefetchLayers, command.args)
        return self.relay.allowing(request.image, command.node, request.source)

    async def _record(self, demand: Demand, node_id: str, peer: Peer) -> None:
        """Make the event before the node acts, so that neither a failure nor a disconnection hides a command."""

        def record(view: View) -> None:
            if event := event_of_demand(view, demand):
                self.events.record(replace(event, node=node_id, by=self.permissions.access(view, peer).name))

        if demand.command is None or demand.command.verb in RECORDED:
            await self.controller.read(record)

    async def _mask_health_log(self, command: NodeCommand, reply: NodeReply, peer: Peer) -> NodeReply:
        task = await self.permissions.find("task", read(Health, command.args).task, peer)

        def mask(view: View) -> NodeReply:
            if self.permissions.access(view, peer).may("operator", stack := stack_of(task)):
                return reply
            return mask_health_log(reply, self.maskers.get(view, stack))

        return await self.controller.read(mask)

    async def _filter_reply(self, command: NodeCommand, reply: NodeReply, peer: Peer) -> NodeReply:
        verb = command.verb
        if reply.kind == "error" and verb.startswith("volume."):
            return await self.controller.read(
                lambda view: visibility.filter_volume_error(
                    self.permissions.access(view, peer), view, command, reply
                )
            )
        if verb not in visibility.RESULT_FILTERS or reply.kind != "result":
            return reply
        return await self.controller.read(
            lambda view: visibility.filter_reply(self.permissions.access(view, peer), view, verb, reply)
        )


async def _feed_exec(conversation: Conversation, messages: AsyncIterator[ExecInputMessage]) -> None:
    async for message in messages:
        await conversation.send(AnswerInput(exec=message))
    await conversation.finish_input()


async def _feed_command(conversation: Conversation, messages: AsyncIterator[NodeCommand]) -> None:
    async for message in messages:
        await conversation.send(AnswerInput(command=message))
    await conversation.finish_input()


def _about_scratch(view: View, command: NodeCommand) -> NodeCommand:
    """Redirect a `TransferProgress` to the scratch volume in which the volume's new data arrives, if it has one."""
    volume = view.by_name(Volume, read(TransferProgress, command.args).name)
    scratch = volume and volume.move and volume.move.scratch
    return TransferProgress(name=scratch).command(command.node) if scratch else command
