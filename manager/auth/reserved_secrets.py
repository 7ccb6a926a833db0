"""Finds the secrets that the cluster's own settings name, and checks a secret before a setting names it. Does no I/O.

Such a secret is reserved for administrators: that of the state backups, for example, gives control of the cluster. A
setting reserves its secret by being called `secret`, `secrets`, `*_secret` or `*_secrets`, at any depth of
`ClusterSpec`. Credentials outlive their setting, so the reservation is recorded in the secret, and never ends."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import cast

from manager.auth import privileges
from manager.core.planner import Transaction
from manager.core.state import View
from manager.secrets.setting_secrets import BACKUP_SECRET, DNS_SECRET_LABEL
from pyswarm.errors import Conflict, Fatal
from pyswarm.identity.stack_names import has_stack_label, stack_of
from pyswarm.objects import Cluster, GitSource, Secret, Service
from pyswarm.plumbing.message import Message, own_fields
from pyswarm.specs import ClusterSpec, TaskSpec

Unseal = Callable[[bytes], bytes]
_BACKUP, _DNS = "backup.secret", "dns.secret"
_GENERATED_NAME = re.compile(rf"{BACKUP_SECRET}(-\d+)?|backup-[0-9a-z]{{12}}")
"""The names that `backup --to` and `restore --from` give to the secrets that they create."""


def names_secrets(field_name: str) -> bool:
    return field_name.rpartition("_")[2] in ("secret", "secrets")


def of_settings(settings: ClusterSpec) -> Mapping[str, str]:
    """Return the name of each secret that a setting names now, with that setting, such as `backup.secret`."""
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


def setting_of(view: View, name: str) -> str:
    """Return the setting for which the secret of this name is reserved, or ""."""
    secret = view.by_name(Secret, name)
    return of_settings(view.settings).get(name) or (secret.reserved_for if secret is not None else "")


def mounted_by(view: View, task: TaskSpec) -> list[str]:
    """Return the names of the reserved secrets that the task mounts."""
    return [file.source_name for file in task.container.secrets if setting_of(view, file.source_name)]


def record_changed(tx: Transaction, unseal: Unseal) -> None:
    """Record the reservations that follow from an administrator's transaction."""
    if any(isinstance(changed.after, Cluster) for changed in tx.changes):
        secrets = list(tx.view.secrets())
    else:
        secrets = [changed.after for changed in tx.changes if isinstance(changed.after, Secret)]
    if secrets:
        for secret in newly_reserved(tx.view, secrets, unseal):
            tx.put(secret)


def newly_reserved(view: View, secrets: Iterable[Secret], unseal: Unseal) -> list[Secret]:
    """Reserve the secrets that a setting names, that were created for one, or that repeat the backups' password."""
    named, reserved, others = of_settings(view.settings), list[Secret](), list[Secret]()
    for secret in (secret for secret in secrets if not secret.reserved_for):
        if secret.spec.name in named:
            reserved.append(replace(secret, reserved_for=named[secret.spec.name]))
        elif secret.operator or has_stack_label(secret.spec.labels):
            continue  # reserving it would confirm an operator's guess of the password
        elif DNS_SECRET_LABEL in secret.spec.labels:
            reserved.append(replace(secret, reserved_for=_DNS))
        elif _GENERATED_NAME.fullmatch(secret.spec.name) and _passwords([secret], unseal):
            reserved.append(replace(secret, reserved_for=_BACKUP))
        else:
            others.append(secret)
    of_backups = [secret for secret in (*view.secrets(), *reserved) if secret.reserved_for == _BACKUP]
    if others and (passwords := _passwords(of_backups, unseal)):
        reserved += [replace(s, reserved_for=_BACKUP) for s in others if passwords & _passwords([s], unseal)]
    return reserved


def _passwords(secrets: Iterable[Secret], unseal: Unseal) -> set[bytes]:
    passwords: set[bytes] = set()
    for secret in secrets:
        with suppress(Fatal):  # nobody can read a damaged secret
            passwords.update(re.findall(rb"RESTIC_PASSWORD=(.*\S)", unseal(secret.spec.data)))
    return passwords


def record_operator(tx: Transaction, name: str) -> None:
    """Mark the secrets outside any stack that this operator's transaction has created or taken out of a stack."""
    for before, after in [changed.of(Secret) for changed in tx.changes]:
        if (
            after is not None
            and not has_stack_label(after.spec.labels)
            and (before is None or has_stack_label(before.spec.labels))
        ):
            tx.put(replace(after, operator=name))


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
    if has_stack_label(secret.spec.labels):
        yield "it belongs to a stack"
    for service in view.services_with_secret(secret.id):
        if is_open_to_operators(view, service):
            yield f"service {service.spec.name} uses it, and its operators may have read it"
    for source in view.all(GitSource):
        if source.settings.secret == secret.spec.name and _has_operator(view, source.id):
            yield f"the repository of stack {source.id} uses it, and its operators may have read it"


def is_open_to_operators(view: View, service: Service) -> bool:
    return _has_operator(view, stack_of(service)) and not privileges.of_task(service.spec.task)


def _has_operator(view: View, stack: str) -> bool:
    users = view.cluster.users if view.cluster is not None else ()
    return any(
        g.role in ("deployer", "operator") and g.stack in ("", stack) for user in users for g in user.grants
    )
