"""Swarm's Go templates, such as `{{.Service.Name}}` or `{{.Task.Slot}}`, in hostnames, environments, mounts, secrets
and configs."""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from pyswarm.docker.gotemplate import Struct
from pyswarm.errors import FieldPath, FieldProblem, Invalid, InvalidFields, invalid_field
from pyswarm.identity.stack_names import has_stack_label
from pyswarm.identity.workloads import EXPANDS_TEMPLATES, RUN, workload_of
from pyswarm.objects import Config, Node, NodeDescription, Secret, Task, volume_name
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.objects.volumes import is_directory_data
from pyswarm.specs import (
    PROJECT_LABEL,
    ContainerSpec,
    FileReference,
    Mount,
    Platform,
    ServiceSpec,
)
lazy from pyswarm.docker.gotemplate.executor import Allowance, Template
lazy from pyswarm.docker.gotemplate.values import TemplateSyntaxError

Functions = Mapping[str, Callable[..., str]]
Expand = Callable[[FieldPath, str], str]
"""A function that expands one template. It takes the path of the spec field, for error messages, and the template's
text."""
_NAMES_TASK = re.compile(r"[\s({$]\.(Service|Node|Task)\b")
_ESCAPED_BRACES = re.compile(r'\{\{-?\s*["`]\{\{')
"""Matches `{{"{{"}}`, the escape for literal double braces, which stacks of earlier releases had to use."""


def task_context(task: Task, node: Node) -> Struct:
    """Return the data about a task and its node that Swarm's templates can use."""
    platform = node.description.platform
    return Struct(
        {
            "Service": Struct(
                {"ID": task.service_id, "Name": task.service_name, "Labels": dict(task.service_labels)}
            ),
            "Node": Struct(
                {
                    "ID": node.id,
                    "Hostname": node.description.hostname,
                    "Platform": Struct({"OS": platform.os, "Architecture": platform.architecture}),
                }
            ),
            "Task": Struct(
                {"ID": task.id, "Name": task.name, "Slot": str(task.slot) if task.slot else task.node_id}
            ),
        }
    )


def _expander(task: Task, node: Node, functions: Functions | None = None) -> Expand:
    """Return a function that expands Go templates such as `{{.Task.Slot}}` for this task. All calls of that function
    share one budget of evaluation steps and characters (`Allowance`)."""
    context = task_context(task, node)
    allowance: Allowance | None = None

    def expand(where: FieldPath, text: str) -> str:
        nonlocal allowance
        if "{{" not in text:
            return text
        allowance = allowance or Allowance()
        try:
            return Template(text, functions=functions).execute(context, allowance)
        except TemplateSyntaxError as error:  # the text may be a password that happens to contain braces
            raise invalid_field(
                where, f"template: invalid syntax or unknown function in line {error.line}"
            ) from None
        except Invalid as error:
            raise invalid_field(where, str(error)) from error

    return expand


def named_mounts(task: Task) -> tuple[Mount, ...]:
    """Return the task's mounts, with the real names of per-slot and inherited volumes."""
    return tuple(replace(mount, source=volume_name(task, mount) or mount.source) for mount in mounts_of(task))


def expand_container(task: Task, node: Node) -> ContainerSpec:
    """Return the task's container spec with the templates in `hostname`, `env` and `mounts` expanded as in Swarm.
    Per-slot volumes get the names for this task's slot, such as `data.2`, and inherited volumes get theirs.
    Raises Invalid, naming the field.

    Double braces are often meant for the program in the container, so they are left as plain text in two cases:
    anywhere in a standalone container, and in an environment variable from a Compose file that does not refer to
    `.Service`, `.Node` or `.Task`."""
    spec = task.spec.container
    if task.slot_volumes or task.inherited_volumes or task.shared_mounts:
        spec = replace(spec, mounts=named_mounts(task))
    if not EXPANDS_TEMPLATES.holds(task) or not any("{{" in text for text in _templates(spec)):
        return spec
    expand = _expander(task, node)

    def variable(number: int, text: str) -> str:
        return expand(("env", number), text) if _is_template(text, spec.labels) else text

    return replace(
        spec,
        hostname=expand(("hostname",), spec.hostname),
        env=tuple(variable(n, text) for n, text in enumerate(spec.env)),
        mounts=tuple(_expand_mount(n, mount, expand) for n, mount in enumerate(spec.mounts)),
    )


def _is_template(variable: str, labels: Mapping[str, str]) -> bool:
    if PROJECT_LABEL in labels:
        return bool(_NAMES_TASK.search(variable))
    return not has_stack_label(labels) or bool(
        _NAMES_TASK.search(variable) or _ESCAPED_BRACES.search(variable)
    )


def invalid_fields(spec: ServiceSpec) -> Sequence[FieldProblem]:
    """Check the Go templates in a service spec, and return the problem with the first invalid one, if any.

    The check expands them for a placeholder task and node, so it finds the templates that would fail on every node.
    """
    placeholder = "x" * 64
    task = Task(
        id=placeholder,
        service_id=placeholder,
        service_name=spec.name,
        service_labels=spec.labels,
        node_id=placeholder,
        spec=spec.task,
        layer=placeholder if workload_of(spec) is RUN else "",
    )
    description = NodeDescription(
        hostname=placeholder, platform=Platform(os=placeholder, architecture=placeholder)
    )
    try:
        expand_container(task, Node(id=placeholder, description=description))
    except InvalidFields as error:
        hint = '; write literal braces as {{"{{"}}'
        return [
            FieldProblem(each.path, each.text.replace(placeholder, "x") + hint) for each in error.problems
        ]
    return []


def _templates(spec: ContainerSpec) -> Sequence[str]:
    texts = [spec.hostname, *spec.env]
    for mount in spec.mounts:
        texts += (mount.source, mount.target, *mount.volume_labels.values())
        texts += mount.volume_driver.options.values() if mount.volume_driver else ()
    return texts


def _expand_mount(number: int, mount: Mount, expand: Expand) -> Mount:
    def all_of(entries: Mapping[str, str]) -> Mapping[str, str]:
        return {key: expand(("mounts", number), value) for key, value in entries.items()}

    driver, where = mount.volume_driver, ("mounts", number, "source")
    source = expand(where, mount.source)
    # The check of the user's role sees only the template.
    if source != mount.source and is_directory_data(source):
        raise invalid_field(where, "a template cannot name the files of a node's directory")
    return replace(
        mount,
        source=source,
        target=expand(("mounts", number, "target"), mount.target),
        volume_labels=all_of(mount.volume_labels),
        volume_driver=replace(driver, options=all_of(driver.options)) if driver else None,
    )


def render_payload(
    item: Secret | Config,
    task: Task,
    node: Node,
    secrets: Mapping[str, Secret],
    configs: Mapping[str, Config],
) -> bytes:
    """Return the content of the secret or config `item` for this task.

    If `item.spec.templating` is set, the content is expanded as a Go template. The template can read the task's
    environment with `env "NAME"`, and its other secrets and configs with `secret "TARGET"` and `config "TARGET"`.
    """
    if item.spec.templating is None:
        return item.spec.data
    where = f"{'secret' if isinstance(item, Secret) else 'config'} {item.spec.name}"
    if item.spec.templating.name != "golang":
        raise Invalid(f"{where}: unknown template driver {item.spec.templating.name!r}: use golang")
    spec = task.spec.container
    environment = {name: value for name, _, value in (entry.partition("=") for entry in spec.env)}
    functions: Functions = {
        "env": partial(_variable, environment),
        "secret": _look_up("secret", spec.secrets, secrets),
        "config": _look_up("config", spec.configs, configs),
    }
    try:
        return _expander(task, node, functions)((where,), item.spec.data.decode()).encode()
    except UnicodeDecodeError as error:
        raise Invalid(f"{where}: a template must be UTF-8 text") from error


def _variable(environment: Mapping[str, str], name: str) -> str:
    return environment.get(name, "")


def _look_up(
    kind: str, files: Sequence[FileReference], items: Mapping[str, Secret] | Mapping[str, Config]
) -> Callable[..., str]:
    by_target = {file.target or file.source_name: file.source_id for file in files}

    def content(target: str) -> str:
        found = items.get(by_target.get(target, ""))
        if found is None:
            raise Invalid(
                f"the template uses the {kind} {target!r}, but this task has no {kind} with that target name"
            )
        return found.spec.data.decode()

    return content
