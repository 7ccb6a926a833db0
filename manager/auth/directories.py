"""Keeps the files of the nodes' directories for administrators, who alone may bind them. Does no I/O.

Each function is about a user who is no administrator, and raises PermissionDenied. Such a user may still request, list
and verify a directory's backups."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from pyswarm.api.node_commands import ListBackups, TransferProgress, VerifyBackup
from pyswarm.errors import PermissionDenied
from pyswarm.objects import Volume
from pyswarm.objects.volume_operations import Copy
from pyswarm.objects.volumes import is_directory_data
from pyswarm.specs import ServiceSpec

_HARMLESS_VERBS = (ListBackups.verb, TransferProgress.verb, VerifyBackup.verb)


def refuse(user: str, volume_names: Iterable[str]) -> None:
    if any(map(is_directory_data, volume_names)):
        raise PermissionDenied(
            f"{user} may not read or replace the files of a node's directory: this requires the admin role"
        )


def authorize_change(user: str, before: Volume | None, after: Volume) -> None:
    if before is None or replace(before, backups=after.backups, meta=after.meta) != after:
        refuse(user, [after.spec.name, copy.source if isinstance(copy := after.operation, Copy) else ""])


def authorize_mounts(user: str, spec: ServiceSpec) -> None:
    """No template may expand to such a name; see `pyswarm.rules.containers.templating`."""
    refuse(user, (mount.source for mount in spec.task.container.mounts))


def authorize_command(user: str, verb: str, arguments: Mapping[str, object]) -> None:
    if verb not in _HARMLESS_VERBS:
        refuse(user, (str(arguments.get(key)) for key in ("name", "source", "scratch")))
