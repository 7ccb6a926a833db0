"""Reads one node's part of a logs request from its agent."""

from collections.abc import Collection
from dataclasses import replace

from manager.core.broker import LogBroker
from manager.logs import gaps
from manager.logs.selection import NodePart
from pyswarm.api import Demand, LogMessage, LogsRequest
from pyswarm.errors import Outage, Unavailable
from pyswarm.logs.following import LIVE, MAX_QUEUED_BATCHES, Log
from pyswarm.objects import Task
from pyswarm.plumbing.clock import Clock


class NodeAway(Exception):
    """A node that was to be followed has not begun to answer, so it can be asked again."""

    def __init__(self, warning: LogMessage) -> None:
        self.warning = warning


async def read_node(
    broker: LogBroker, clock: Clock, part: NodePart, request: LogsRequest, recorded: Collection[str] = ()
) -> Log:
    """Yield a node's messages with their tasks' names. If the node does not answer, a warning says what is missing.

    `recorded` is as in `Selection`. With `request.kept`, losing a followed node raises Outage instead,
    so that the client resumes the request. Raises NodeAway if a node that is to be followed does not answer at all."""
    names = _Names(part, recorded)
    request = replace(request, services=tuple(names.services), tasks=tuple(names.tasks), nodes=(), stacks=())
    awaits_end, has_answered = request.kept, False
    try:
        async with broker.ask(part.node_id, Demand(id="", logs=request), MAX_QUEUED_BATCHES) as conversation:
            async for answer in conversation.answers():
                has_answered = True
                if answer.log is not None and answer.log.mark == "end":
                    awaits_end = False
                elif answer.log is not None and answer.log.mark == "live":
                    yield LIVE
                elif answer.log is not None:
                    message = names.add_to(answer.log)
                    if message.service_id or not request.kept:
                        yield message
                elif answer.reply is not None and answer.reply.kind == "error":
                    awaits_end = False
                    yield LogMessage(warning=answer.reply.text)
        if conversation.lost or awaits_end:
            raise Outage(f"the connection to node {conversation.node_name} was lost")
    except Unavailable as error:
        if request.follow and not has_answered:
            raise NodeAway(gaps.unreachable(part, error, clock.now())) from error
        if request.kept and request.follow and isinstance(error, Outage):
            raise
        yield gaps.unreachable(part, error, clock.now())


class _Names:
    """Knows the tasks and services for which a node may answer. It cannot attribute a line to any other."""

    def __init__(self, part: NodePart, recorded: Collection[str]) -> None:
        self._node_id, self._recorded = part.node_id, recorded
        self.tasks = {task.id: task for task in part.tasks}
        self.services = {service.id: service.spec.name for service in part.services}

    def add_to(self, message: LogMessage) -> LogMessage:
        """Return the message with its node, and with its task's service and slot, which the agent leaves out."""
        message = replace(message, node_id=self._node_id)
        name = self.services.get(message.service_id)
        if name and message.mark == "cut" and not message.task_id:
            return replace(message, service_name=name)
        if name and message.mark == "task" and message.task_id not in self._recorded:
            deleted = Task(
                id=message.task_id,
                service_id=message.service_id,
                service_name=name,
                slot=message.slot,
                node_id=self._node_id,
            )
            self.tasks.setdefault(deleted.id, deleted)
        if task := self.tasks.get(message.task_id):
            return labelled(message, task)
        return replace(message, task_id="", service_id="", service_name="", slot=0)


def labelled(message: LogMessage, task: Task) -> LogMessage:
    return replace(
        message,
        task_id=task.id,
        service_id=task.service_id,
        service_name=task.service_name,
        slot=task.slot,
        node_id=task.node_id,
    )
