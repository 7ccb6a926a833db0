"""Defines the role that a user needs for each command to a node's agent (`pyswarm.api.NodeCommand`). Does no I/O.

A command without a rule is for administrators only. That includes every command that creates images, because a tag can
replace the image that another user's service starts next. Builds are the only exception: see the `builds` module."""

import json
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, cast

from manager.auth import builds, directories, reserved_hosts
from manager.auth.rbac import Access, is_privileged
from manager.auth.redaction import without_auth
from manager.core.state import View
from pyswarm.api import NodeCommand
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.identity.stack_kinds import IS_ALWAYS_CONFINED
from pyswarm.identity.stack_names import is_member_name, read_stack_label, stack_of
from pyswarm.identity.workloads import RUN, describe_container, workload_of
from pyswarm.objects import PersonRole, Service, Task, Volume
from pyswarm.rules.volumes.kept_data import find_removed, select_kept
from pyswarm.transport.packed_tasks import packed, unpacked

Arguments = Mapping[str, Any]  # `Any`: JSON, checked by the agent
Rule = Callable[[Access, View, Arguments], bool]


def _role_in_any_stack(role: PersonRole) -> Rule:
    """Return a rule that allows users who have the role for at least one stack. This is enough for images, which all
    stacks share, and for the results that `manager.auth.visibility` filters."""
    return lambda access, view, arguments: access.may_in_any_stack(role)


def _role_in_cluster(role: PersonRole) -> Rule:
    return lambda access, view, arguments: access.may(role)


def _role_for_task(role: PersonRole) -> Rule:
    """Return a rule that allows users who have the role for the stack of the command's task."""

    def rule(access: Access, view: View, arguments: Arguments) -> bool:
        task = _target_task(view, arguments)
        return task is not None and access.may(role, stack_of(task))

    return rule


def _may_exec(access: Access, view: View, arguments: Arguments) -> bool:
    """Allow users who may exec into the task's container."""
    task = _target_task(view, arguments)
    return task is not None and may_enter(access, view, task)


def _top(access: Access, view: View, arguments: Arguments) -> bool:
    """Allow `top` if the user can view the task and passes only common ps(1) options. With arbitrary options, ps could
    show other containers' processes."""
    return arguments.get("args", "") in ("", "-ef", "aux", "-aux", "auxww", "waux") and _role_for_task(
        "viewer"
    )(access, view, arguments)


def may_enter(access: Access, view: View, task: Task) -> bool:
    """Return whether the user may exec into a task's container. Operators of the task's stack may, unless the container
    has privileges that only an administrator can grant."""
    return access.everything or (
        access.may("operator", stack_of(task))
        and stack_of(task) not in access.withheld
        and not is_privileged(view, task.spec)
        and not reserved_hosts.served_by(view, view.get(Service, task.service_id))
    )


def _target_task(view: View, arguments: Arguments) -> Task | None:
    """Return the task that a node command targets, as given in the command's `task` argument.

    Returns None if the command also has a `container` argument. That argument is a description that the client wrote.
    It could point to any container, so access cannot be authorized."""
    id = arguments.get("task")
    return view.get(Task, id) if isinstance(id, str) and not arguments.get("container") else None


def _volumes(access: Access, view: View, arguments: Arguments) -> bool:
    """Allow users who can view all of the named volumes."""
    names = arguments.get("names")
    if not isinstance(names, list) or not names:
        return access.may("viewer")
    found = [view.by_name(Volume, str(name)) for name in cast("list[object]", names)]
    return all(volume is not None and access.sees(volume) for volume in found) or access.may("viewer")


def _volume(access: Access, view: View, arguments: Arguments) -> bool:
    """Allow a node command on a volume if the user is an operator of the volume's stack.

    When a volume is removed, its record in the cluster state is deleted before its data on the node. If there is no
    record, the stack is therefore taken from the volume's name (`STACK_...`)."""
    name = str(arguments.get("name") or "")
    volume = view.by_name(Volume, name)
    if volume is not None or access.may("operator"):
        return access.may("operator", stack_of(volume) if volume is not None else "")
    return any(is_member_name(stack, name) for stack in access.stacks("operator"))


def _list_backups(access: Access, view: View, arguments: Arguments) -> bool:
    """A removed volume's name does not prove its stack, but its restore point does."""
    name = str(arguments.get("name") or "")
    volume = view.by_name(Volume, name) or find_removed(select_kept(view.volumes(), name))
    return access.may("operator", stack_of(volume)) if volume else _volume(access, view, arguments)


def _put_back(access: Access, view: View, arguments: Arguments) -> bool:
    """Without a backup, the client supplies the files, which must not reach a node's directory or a share."""
    volume = view.by_name(Volume, str(arguments.get("name") or ""))
    is_external = volume is not None and bool(volume.spec.driver.options)
    return _volume(access, view, arguments) and (bool(arguments.get("snapshot")) or not is_external)


def _new_volume(access: Access, view: View, arguments: Arguments) -> bool:
    """Allow what `_volume` allows, with the labels that the user may set."""
    given = arguments.get("labels", {})
    if not isinstance(given, dict) or not _volume(access, view, arguments):
        return False
    labels = {key: str(value) for key, value in cast("Arguments", given).items()}
    stack = read_stack_label(labels)
    access.claim_check(view).authorize_local_volume(labels, stack)
    return not stack or access.may("operator", stack)


def _seed(access: Access, view: View, arguments: Arguments) -> bool:
    """Allow a copy into a volume if the user is an operator of both."""
    source = view.by_name(Volume, str(arguments.get("source") or ""))
    return (
        source is not None and access.may("operator", stack_of(source)) and _volume(access, view, arguments)
    )


def _merge(access: Access, view: View, arguments: Arguments) -> bool:
    """Like `_seed`, but this overwrites files, so only those of a scratch volume."""
    target = view.by_name(Volume, str(arguments.get("name") or ""))
    return target is not None and target.is_scratch and _seed(access, view, arguments)


def _fetch_log(access: Access, view: View, arguments: Arguments) -> bool:
    """Allow a log into a scratch volume if the user is an operator of both that and the log's volume."""
    scratch = view.by_name(Volume, str(arguments.get("scratch") or ""))
    if scratch is None or not access.may("operator", stack_of(scratch)):
        return False
    source = view.by_name(Volume, str(arguments.get("name") or ""))
    return source is None or access.may(
        "operator", stack_of(source)
    )  # a removed one is in the scratch's stack


def _routes(access: Access, view: View, arguments: Arguments) -> bool:
    """Allow users who can view the services of all the named routes."""
    routes = arguments.get("routes", [])
    if not isinstance(routes, list):
        return False
    services = (view.get(Service, str(route).partition("@")[0]) for route in cast("list[object]", routes))
    return access.may_in_any_stack("viewer") and all(
        each is not None and access.sees_output(each) for each in services
    )


_FILE_VERBS = ("task.stat", "task.read", "task.write", "task.changes")
RULES: Mapping[str, Rule] = {
    "proxy.logs": _routes,
    **dict.fromkeys(
        ("image.ls", "image.identify", "image.inspect", "image.history", "system.df", "task.sizes"),
        _role_in_any_stack("viewer"),
    ),
    **dict.fromkeys(
        ("image.pull", "image.resolve", "image.describe", "image.tags", "image.search", "image.login"),
        _role_in_any_stack("operator"),
    ),
    **dict.fromkeys(
        ("image.push", "image.archive", "image.save", "image.rm", "image.prune"), _role_in_cluster("operator")
    ),
    **dict.fromkeys(
        ("container.forget", "container.prune", "container.update"), _role_in_cluster("operator")
    ),
    "container.connected": _role_in_cluster("operator"),
    "volume.ls": _role_in_any_stack("viewer"),
    "volume.copies": _volumes,
    **dict.fromkeys(("volume.create", "volume.fill"), _new_volume),
    **dict.fromkeys(
        ("volume.verify", "volume.progress", "volume.kept-files", "volume.kept-extract"), _volume
    ),
    **dict.fromkeys(
        ("volume.backups", "volume.extract", "volume.backup-files", "volume.backup-find"), _list_backups
    ),
    "volume.put-back": _put_back,
    "volume.rm": _volume,
    "volume.room": _volume,
    "volume.seed": _seed,
    "volume.merge": _merge,
    "volume.swap-obstacle": _volume,
    "log.fetch": _fetch_log,
    "volume.prune": _role_in_cluster("operator"),
    **dict.fromkeys(("task.health", "task.replaced-binds"), _role_for_task("viewer")),
    "task.stats-of": _role_in_any_stack("viewer"),
    "task.top": _top,
    **dict.fromkeys(
        ("task.kill", "task.restart", "task.pause", "task.resize", "task.stopping"),
        _role_for_task("operator"),
    ),
    **dict.fromkeys((*_FILE_VERBS, "task.forward", "task.user", "database.dump"), _may_exec),
}


_DATA_VERBS = (
    *_FILE_VERBS,
    *("task.forward", "task.health", "task.top", "database.dump", "log.fetch", "volume.seed", "volume.merge"),
    *(
        "volume.kept-files",
        "volume.kept-extract",
        "volume.extract",
        "volume.backup-files",
        "volume.backup-find",
    ),
)
"""The commands that show or pass on a stack's data."""


def _authorize_data(access: Access, view: View, arguments: Arguments) -> None:
    if task := _target_task(view, arguments):
        access.authorize_data(stack_of(task))
    for name in (str(arguments.get(key) or "") for key in ("name", "source")):
        volume = view.by_name(Volume, name) or find_removed(select_kept(view.volumes(), name))
        for stack in access.withheld:
            if stack_of(volume) == stack if volume else is_member_name(stack, name):
                access.authorize_data(stack)


def arguments_of(command: NodeCommand) -> Arguments:
    try:
        arguments = json.loads(command.args or "{}")
    except ValueError:
        arguments = None
    if not isinstance(arguments, dict):
        raise Invalid(f"{command.verb}: the arguments are not a JSON object")
    return cast("Arguments", arguments)


def authorize(access: Access, view: View, command: NodeCommand) -> NodeCommand:
    """Return the command to send to the node. Raises PermissionDenied unless the user may run it."""
    if access.everything:
        return command
    arguments = arguments_of(command)
    directories.authorize_command(access.name, command.verb, arguments)
    if command.verb in _DATA_VERBS:
        _authorize_data(access, view, arguments)
    if command.verb == BuildImage.verb:
        stack = str(arguments.get("stack", ""))
        if IS_ALWAYS_CONFINED.holds(view.stack(stack).kind) and access.may("operator", stack):
            return command  # `manager.releases.git.builds` confines it, whoever asks
        return builds.sandboxed(access, view, command, arguments)
    if command.verb in _FILE_VERBS and isinstance(described := arguments.get("container"), str):
        service = view.get(Service, unpacked(described).id)
        if service is not None and workload_of(service.spec) is RUN:
            # The node mounts what is described, so it gets the stored spec. A task may still run an earlier one.
            stored = describe_container(replace(service, spec=without_auth(service.spec)))
            if all(may_enter(access, view, task) for task in (stored, *view.tasks_of_service(service.id))):
                return replace(command, args=json.dumps({**arguments, "container": packed(stored)}))
    rule = RULES.get(command.verb)
    if rule is None:
        raise PermissionDenied(f"{access.name} may not do this on a node: this requires the admin role")
    if not rule(access, view, arguments):
        raise PermissionDenied(
            f"{access.name} has no role that allows this on the requested object: ask an "
            "administrator for access"
        )
    return command
