"""Removes values from what nodes report about processes, images, volumes and builds. Does no I/O.

These results are JSON in Docker's form. A command that is not listed here gives no result to a viewer.
See `manager.auth.withholding`."""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from manager.auth import deployers, images
from manager.auth.command_permissions import arguments_of
from manager.auth.rbac import Access
from manager.core.state import View
from pyswarm.api import NodeCommand, RunningBuild
from pyswarm.api import node_commands as ask
from pyswarm.api.node_commands import Struct
from pyswarm.errors import PermissionDenied
from pyswarm.identity.stack_names import read_stack_label, stack_of
from pyswarm.images.build_lines import format_heading
from pyswarm.images.references import familiar, tagged
from pyswarm.objects import Task, Volume
from pyswarm.rules.secrets.values import (
    HIDDEN,
    hide_command,
    hide_command_line,
    hide_labels,
    hide_options,
    hide_test,
    hide_variables,
)

Mask = Callable[[Any, str], Any]  # `Any`: JSON
"""Masks a stack's known secrets, unless the reader is an operator of it."""

_IMAGE_KEYS = (
    *("Id", "RepoTags", "RepoDigests", "Created", "Author", "Comment", "Architecture", "Variant", "Os"),
    *("Size", "Container", "Parent", "RootFS"),
)
_CONFIG_KEYS = ("User", "ExposedPorts", "Volumes", "WorkingDir", "StopSignal", "ArgsEscaped")
_WITHOUT_VALUES = frozenset(
    request.verb
    for request in (
        ask.Health,  # its output is masked like a log
        *(ask.StatsOfTasks, ask.Sizes, ask.DiskUse, ask.ReplacedBinds),
        *(ask.ListImages, ask.IdentifyImages, ask.VolumeCopies, ask.ReadAccessLog),
    )
)


def filter_result(access: Access, view: View, command: NodeCommand, text: str, mask: Mask) -> object:
    """Return a command's result for a user who is no operator of the whole cluster, or None if she may read it all."""
    arguments = arguments_of(command)
    task = view.get(Task, str(arguments.get("task")))
    stack = stack_of(task) if task else ""
    if command.verb in _WITHOUT_VALUES or (task and access.may("operator", stack)):
        return None
    if command.verb in deployers.VERBS:  # no viewer may send them
        return None
    if hide := _RESULTS.get(command.verb):
        return hide(_Result(access, view, arguments, stack, mask), json.loads(text))
    if task or not access.may_in_any_stack("operator"):
        raise PermissionDenied(f"{access.name} may not read this result: this requires the operator role")
    return None


def without_arguments(build: RunningBuild) -> RunningBuild:
    """Return a build without its step's arguments and output, which may quote build arguments."""
    step = build.current and replace(build.current, instruction=f"{build.current.keyword} {HIDDEN}")
    return replace(build, current=step, step=format_heading(step) if step else "", last_line="")


@dataclass(frozen=True)
class _Result:
    access: Access
    view: View
    arguments: Struct
    stack: str
    """That of the command's task."""
    mask: Mask

    def processes(self, result: Any) -> object:  # `Any`: see `ask.Top`
        """In each format that a viewer may ask for, the command is the last column."""
        rows = result["rows"] if isinstance(result, dict) else result
        shown = [[*row[:-1], self.mask(hide_command_line(row[-1]), self.stack)] for row in rows]
        return {"titles": result["titles"], "rows": shown} if isinstance(result, dict) else shown

    def image(self, image: Struct) -> Struct:
        if images.may_run(self.access, image):  # she could read all this in a container
            return image
        shown = {key: image[key] for key in _IMAGE_KEYS if key in image}
        return shown | {"Config": _hide_config(image.get("Config") or {}), "ContainerConfig": {}}

    def history(self, steps: Sequence[Struct]) -> Sequence[Struct]:
        """A step's text has the build's arguments, which not even a container gets."""
        names = [self.arguments.get("name"), *(tag for step in steps[:1] for tag in step["Tags"] or ())]
        own = (service for service in self.view.services() if self.access.may("operator", stack_of(service)))
        used = {_tag(image) for service in own for image in service.spec.task.container.images}
        if any(_tag(str(name)) in used for name in names):
            return steps
        return [{**step, "CreatedBy": step["CreatedBy"] and HIDDEN} for step in steps]

    def volumes(self, rows: Sequence[Struct]) -> list[Struct]:
        return [self._volume(row) for row in rows]

    def _volume(self, row: Struct) -> Struct:
        record = self.view.by_name(Volume, row["Name"])
        stack = stack_of(record) if record else read_stack_label(row["Labels"])
        if self.access.may("operator", stack):
            return row
        shown = {"Labels": hide_labels(row["Labels"]), "Options": hide_options(row.get("Options") or {})}
        return {**row, **self.mask(shown, stack)}


def _tag(reference: str) -> str:
    return familiar(tagged(reference.partition("@")[0]))


def _hide_config(config: Struct) -> Struct:
    shown = {key: config[key] for key in _CONFIG_KEYS if key in config}
    entrypoint, arguments = (tuple(config.get(key) or ()) for key in ("Entrypoint", "Cmd"))
    shown["Entrypoint"] = hide_command(entrypoint) or None
    shown["Cmd"] = ((HIDDEN,) if entrypoint else hide_command(arguments)) if arguments else None
    shown["Env"] = hide_variables(tuple(config.get("Env") or ()))
    shown["Labels"] = hide_labels(config.get("Labels") or {})
    if check := config.get("Healthcheck"):
        shown["Healthcheck"] = {**check, "Test": hide_test(tuple(check.get("Test") or ()))}
    return shown


_RESULTS: Mapping[str, Callable[[_Result, Any], object]] = {  # `Any`: the command's JSON result
    ask.Top.verb: _Result.processes,
    ask.InspectImage.verb: _Result.image,
    ask.ImageHistory.verb: _Result.history,
    ask.ListVolumes.verb: _Result.volumes,
}
