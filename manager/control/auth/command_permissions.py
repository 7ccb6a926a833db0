"""What each command to a node's agent (`pyswarm.api.NodeCommand`) needs of a user. Pure.

A verb without a row is for administrators. So is what makes images: builds run as root on their node, and a name that
is given to an image here may be what somebody else's service starts next.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, cast

from manager.control.auth import privileges
from manager.control.auth.rbac import Access, stack_of
from manager.state import View
from pyswarm.api import NodeCommand, NodeReply
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.objects import PersonRole, Task, Volume

Arguments = Mapping[str, Any]  # `Any`: JSON, checked by the agent
Rule = Callable[[Access, View, Arguments], bool]


def _somewhere(role: PersonRole) -> Rule:
    """For who has the role for any stack: images are everybody's, and figures of a node say little."""
    return lambda access, view, arguments: access.may_somewhere(role)


def _everywhere(role: PersonRole) -> Rule:
    return lambda access, view, arguments: access.may(role)


def _task(role: PersonRole) -> Rule:
    """For who has the role for the task's stack."""

    def rule(access: Access, view: View, arguments: Arguments) -> bool:
        task = _meant(view, arguments)
        return task is not None and access.may(role, stack_of(task))

    return rule


def _inside(access: Access, view: View, arguments: Arguments) -> bool:
    """For who could start a command in the task's container."""
    task = _meant(view, arguments)
    return task is not None and may_enter(access, task)


def _top(access: Access, view: View, arguments: Arguments) -> bool:
    """Its processes, for who sees the task. With free words the node's ps(1) could be made to show others' as its."""
    return arguments.get("args", "") in ("", "-ef", "aux", "-aux", "auxww", "waux") and _task("viewer")(
        access, view, arguments
    )


def may_enter(access: Access, task: Task) -> bool:
    """Whether they may be in a task's container: its operators, unless it has more power than they could give it."""
    return access.everything or (access.may("operator", stack_of(task)) and not privileges.of_task(task.spec))


def _meant(view: View, arguments: Arguments) -> Task | None:
    """The task that a command names. A container by its own description (`container`) is whatever that says."""
    id = arguments.get("task")
    return view.get(Task, id) if isinstance(id, str) and not arguments.get("container") else None


def _volumes(access: Access, view: View, arguments: Arguments) -> bool:
    """For who sees all of the volumes that are named."""
    names = arguments.get("names")
    if not isinstance(names, list) or not names:
        return access.may("viewer")
    found = [view.by_name(Volume, str(name)) for name in cast("list[object]", names)]
    return all(volume is not None and access.sees(volume) for volume in found) or access.may("viewer")


def _volume(access: Access, view: View, arguments: Arguments) -> bool:
    """For operators of the stack that the volume is of, or was: its record goes before its copies."""
    name = str(arguments.get("name") or "")
    volume = view.by_name(Volume, name)
    if volume is not None or access.may("operator"):
        return access.may("operator", stack_of(volume) if volume is not None else "")
    return any(name.startswith(f"{stack}_") for stack in access.stacks("operator"))


RULES: Mapping[str, Rule] = {
    **dict.fromkeys(
        ("image.ls", "image.inspect", "image.history", "system.df", "task.sizes"), _somewhere("viewer")
    ),
    **dict.fromkeys(
        ("image.pull", "image.resolve", "image.describe", "image.tags", "image.search", "image.login"),
        _somewhere("operator"),
    ),
    **dict.fromkeys(
        ("image.push", "image.archive", "image.save", "image.rm", "image.prune"), _everywhere("operator")
    ),
    **dict.fromkeys(("container.forget", "container.prune", "container.update"), _everywhere("operator")),
    "container.connected": _everywhere("operator"),
    "volume.ls": _somewhere("viewer"),  # and of it what is theirs: `shown`
    "volume.copies": _volumes,
    "volume.create": _volume,
    "volume.backups": _volume,
    "volume.verify": _volume,
    "volume.rm": _volume,
    "volume.prune": _everywhere("operator"),
    "trash.ls": _everywhere("viewer"),
    **dict.fromkeys(("trash.restore", "trash.rm"), _everywhere("operator")),
    **dict.fromkeys(("task.stats", "task.health"), _task("viewer")),
    "task.top": _top,
    **dict.fromkeys(
        ("task.kill", "task.restart", "task.pause", "task.resize", "task.stopping"), _task("operator")
    ),
    **dict.fromkeys(("task.stat", "task.read", "task.write", "task.changes", "task.user"), _inside),
}


def judge(access: Access, view: View, command: NodeCommand) -> None:
    """Raises PermissionDenied unless they may have a node do this."""
    if access.everything:
        return
    try:
        arguments = json.loads(command.args or "{}")
    except ValueError:
        arguments = None
    if not isinstance(arguments, dict):
        raise Invalid(f"{command.verb}: the arguments are not a JSON object")
    rule = RULES.get(command.verb)
    if rule is None:
        raise PermissionDenied(f"{access.name} may not use {command.verb}: that needs the role admin")
    if not rule(access, view, cast("Arguments", arguments)):
        raise PermissionDenied(f"{access.name} has no role that allows {command.verb} here")


def _volume_shown(access: Access, view: View, row: Arguments) -> bool:
    """Whether they see a volume that a node has, or a container that was given it without a name."""
    volume = view.by_name(Volume, row["Name"])
    if volume is not None or access.may("viewer"):
        return volume is None or access.sees(volume)
    tasks = [view.get(Task, id) for id in row["Tasks"]]
    return any(task is not None and access.sees(task) for task in tasks)


SHOWN: Mapping[str, Rule] = {"volume.ls": _volume_shown}
"""Verbs that answer with a list, of which people are told what is theirs."""


def shown(access: Access, view: View, verb: str, reply: NodeReply) -> NodeReply:
    """What they are told of the result of a verb in `SHOWN`."""
    if access.everything:
        return reply
    rows = [row for row in json.loads(reply.text) if SHOWN[verb](access, view, row)]
    return replace(reply, text=json.dumps(rows))
