"""Finds the secrets that the cluster's own settings name, and checks a secret before a setting names it. Does no I/O.

Such a secret is reserved for administrators: that of the state backups, for example, gives control of the cluster. A
setting reserves its secret by being called `secret`, `secrets`, `*_secret` or `*_secrets`, at any depth of
`ClusterSpec`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import cast

from manager.auth import privileges
from manager.planner import Transaction
from manager.query import labels_of
from manager.state import View
from pyswarm.errors import Conflict
from pyswarm.objects import GitSource, Secret
from pyswarm.specs import STACK_LABEL, ClusterSpec, TaskSpec
from pyswarm.transport.message import Message, own_fields


def names_secrets(field_name: str) -> bool:
    return field_name.rpartition("_")[2] in ("secret", "secrets")


def of_settings(settings: ClusterSpec) -> Mapping[str, str]:
    """Return the name of each reserved secret with the setting that names it, such as `backup.secret`."""
    return dict(_named(settings, ()))


def _named(value: object, path: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    if isinstance(value, Message):
        for field in own_fields(value):
            yield from _named(getattr(value, field.name), (*path, field.name))
    elif isinstance(value, tuple):
        for item in cast("tuple[object, ...]", value):
            yield from _named(item, path)
    elif isinstance(value, str) and value and names_secrets(path[-1]):
        yield value, ".".join(path)


def mounted_by(view: View, task: TaskSpec) -> list[str]:
    """Return the names of the reserved secrets that the task mounts."""
    reserved = of_settings(view.settings) if task.container.secrets else ()
    return [file.source_name for file in task.container.secrets if file.source_name in reserved]


def record_operator(tx: Transaction, name: str) -> None:
    """Mark the secrets outside any stack that this operator's transaction has created or taken out of a stack."""
    for before, after in [changed.of(Secret) for changed in tx.changes]:
        if after is not None and not _in_stack(after) and (before is None or _in_stack(before)):
            tx.put(replace(after, operator=name))


def _in_stack(secret: Secret) -> bool:
    return STACK_LABEL in secret.spec.labels


def check_new(view: View, before: ClusterSpec, after: ClusterSpec) -> None:
    """Raise Conflict if the settings newly name a secret whose value an operator may know or have chosen."""
    current = of_settings(before)
    for name, setting in of_settings(after).items():
        secret = view.by_name(Secret, name)
        if name not in current and secret is not None and (cause := next(_exposures(view, secret), "")):
            raise Conflict(
                f"secret {name} cannot be used for the cluster's setting {setting}, because {cause}: create "
                "another secret, with a new value, with `pyswarm secret create`"
            )


def _exposures(view: View, secret: Secret) -> Iterator[str]:
    if secret.operator:
        yield f"the operator {secret.operator} created it or took it out of a stack"
    if _in_stack(secret):
        yield "it belongs to a stack"
    for service in view.services_with_secret(secret.id):
        stack = labels_of(service).get(STACK_LABEL, "")
        if _has_operator(view, stack) and not privileges.of_task(service.spec.task):
            yield f"service {service.spec.name} uses it, and its operators may have read it"
    for source in view.all(GitSource):
        if source.settings.secret == secret.spec.name and _has_operator(view, source.id):
            yield f"the repository of stack {source.id} uses it, and its operators may have read it"


def _has_operator(view: View, stack: str) -> bool:
    users = view.cluster.users if view.cluster is not None else ()
    return any(g.role == "operator" and g.stack in ("", stack) for user in users for g in user.grants)
