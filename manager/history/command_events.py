"""Describes users' commands on nodes as events. Does no I/O.

An event names the command's target, but no command line, variable or path, because those can hold secrets."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import cast

from manager.auth.command_permissions import Arguments, arguments_of
from manager.core.state import View
from pyswarm.api import Demand, EventMessage
from pyswarm.api.control import CommandAction
from pyswarm.api.node_commands import DumpDatabase, PruneImages, ReadFiles, RemoveImages, WriteFiles
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Task
from pyswarm.transport.packed_tasks import unpacked

COMMAND_KINDS = ("container", "image")
"""The kinds of these events. No stored object has them."""
_MAX_NAME = 1_000


def _of_task(action: CommandAction, task: Task) -> EventMessage:
    name = task.name if task.id != task.service_id else task.service_name
    return EventMessage(action=action, kind="container", id=task.id, name=name, stack=stack_of(task))


def _of_files(action: CommandAction, view: View, arguments: Arguments) -> EventMessage:
    if container := arguments.get("container"):
        with suppress(Invalid):  # the agent checks the arguments
            return _of_task(action, unpacked(str(container)))
    return _of_task(action, _task(view, str(arguments.get("task", ""))))


def _of_images(action: CommandAction, view: View, arguments: Arguments) -> EventMessage:
    given = arguments.get("references") if action == "rm" else "unused"
    references = cast("list[object]", given) if isinstance(given, list) else [given]
    names = "".join(filter(str.isprintable, " ".join(map(str, references))[:_MAX_NAME]))
    return EventMessage(action=action, kind="image", id=names, name=names)


def _task(view: View, id: str) -> Task:
    """A node may still have the container of a task that the managers have removed."""
    return view.get(Task, id) or Task(id=id, service_id=id)


RECORDED: Mapping[str, tuple[CommandAction, Callable[[CommandAction, View, Arguments], EventMessage]]] = {
    ReadFiles.verb: ("copy-from", _of_files),
    DumpDatabase.verb: ("copy-from", _of_files),
    WriteFiles.verb: ("copy-to", _of_files),
    RemoveImages.verb: ("rm", _of_images),
    PruneImages.verb: ("prune", _of_images),
}
"""The node commands that make an event, each with its action and the function that names its target."""


def event_of_demand(view: View, demand: Demand) -> EventMessage | None:
    """Return the event for a request to an agent, if it has one. Raises Invalid for malformed arguments."""
    if demand.exec is not None:
        return _of_task("attach" if demand.exec.attach else "exec", _task(view, demand.exec.task))
    if demand.command is None or demand.command.verb not in RECORDED:
        return None
    action, describe = RECORDED[demand.command.verb]
    return describe(action, view, arguments_of(demand.command))
