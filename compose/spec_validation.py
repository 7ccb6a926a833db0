"""Reports the managers' validation errors at the lines of a Compose file.

The rules are in `pyswarm.rules.validate`. This module only maps the fields of a spec to Compose attributes."""

import posixpath
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from compose.convert_domains import secrets_of
from compose.errors import Report
from compose.model import PyswarmVolume
from compose.project import Project
from compose.tree import Node, below, sequence
from pyswarm.errors import FieldPath, Invalid, InvalidFields
from pyswarm.rules import validate
from pyswarm.rules.domains.syntax import basic_auth_users
from pyswarm.rules.networks.address_pools import checked_pools
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.rules.volumes import volume_groups
from pyswarm.specs import NetworkSpec, ServiceSpec, VolumeSpec

_PREVIEWS = ("x-pyswarm", "previews")
_SAME_NAME = (
    *(
        "image",
        "secrets",
        "configs",
        "healthcheck",
        "stop_grace_period",
        "stop_signal",
        "cap_add",
        "cap_drop",
    ),
    *("ports", "depends_on", "hostname", "pid", "ipc", "uts", "userns_mode", "ulimits", "networks"),
)
_ATTRIBUTES: Mapping[FieldPath, FieldPath] = {
    **{(name,): (name,) for name in _SAME_NAME},
    ("env",): ("environment",),
    ("log_driver",): ("logging",),
    ("mounts",): ("volumes",),
    ("mode",): ("deploy",),
    ("resources", "limits"): ("deploy", "resources", "limits"),
    ("resources", "reservations"): ("deploy", "resources", "reservations"),
    ("restart_policy",): ("deploy", "restart_policy"),
    ("placement",): ("deploy", "placement"),
    ("update_config",): ("deploy", "update_config"),
    ("rollback_config",): ("deploy", "rollback_config"),
    ("placement", "strategy"): ("x-pyswarm", "placement_strategy"),
    **{
        (name,): ("x-pyswarm", name)
        for name in (
            "domains",
            "canary",
            "autoscale",
            "auto_update",
            "schedule",
            "volumes_per_slot",
            "volumes_move_after",
        )
    },
}
"""The Compose attribute for each field of a service's spec. The longest matching prefix of a path is used."""


def check_service(name: str, spec: ServiceSpec, project: Project, report: Report) -> None:
    """Report each invalid field of a service at the attribute that sets it."""
    deploy = project.services[name].deploy
    for problem in validate.invalid_service_fields(spec):
        field = problem.path[:2] if problem.path[:2] in _ATTRIBUTES else problem.path[:1]
        steps = _ATTRIBUTES.get(field, ())
        # Mounts are the only list in a spec whose indexes match those in the Compose file.
        match problem.path:
            case ("mounts", int(index), *_) if index < len(project.services[name].volumes):
                steps = (*steps, index)
            case ("domains", *rest):
                field, steps = problem.path, (*steps, *rest)
            case ("update_config", *_) if not (deploy and deploy.update_config):
                steps = ("x-pyswarm", "progress_deadline")  # the only other attribute that sets this field
            case _:
                pass
        text = problem.text if steps and problem.path == field else str(problem)
        report.error(text, *project.place("services", name, *steps))
    _check_domain_secrets(name, project, report)


def check_unset_guards(project: Project, services: Iterable[str], report: Report) -> None:
    """Report each `basic_auth` that is empty, and so admits everyone, only because its variable is not set."""
    guarded: dict[FieldPath, Node | None] = {_PREVIEWS: below(project.tree, *_PREVIEWS)}
    for service in services:
        steps = ("services", service, "x-pyswarm", "domains")
        guarded |= {(*steps, index): node for index, node in enumerate(sequence(below(project.tree, *steps)))}
    unset = [variable.name for warning in project.warnings for variable in warning.variables]
    for steps, settings in guarded.items():
        secret = below(settings, "basic_auth")
        if secret is None or secret.value:
            continue
        for name in (name for name in unset if f"${{{name}}}" in secret.via):
            report.error(
                f"is empty because {name} is not set, so no password would be asked: set it, or write ${{{name}:-}}",
                *project.place(*steps, "basic_auth"),
            )


def _check_domain_secrets(name: str, project: Project, report: Report) -> None:
    for index, attribute, key in secrets_of(project.services[name]):
        location = project.place("services", name, "x-pyswarm", "domains", index, attribute)
        if key not in project.secrets:
            report.error(f'secret "{key}" is not defined: add it to the top-level "secrets"', *location)
        elif attribute == "basic_auth" and not project.secrets[key].external:
            content = project.contents["secret", key]
            try:
                if not content.missing:
                    basic_auth_users(content.data)
            except Invalid as error:
                report.error(f'secret "{key}": {error}', *location)


def _as_deployed(spec: VolumeSpec, project: Project) -> VolumeSpec:
    """Return the volume without a `device` in the project, whose files a deploy puts into an ordinary volume."""
    if posixpath.normpath(bound_device(spec.driver)) in project.relative_binds:
        return replace(spec, driver=replace(spec.driver, options={}))
    return spec


def check_volume(key: str, spec: VolumeSpec, project: Project, report: Report) -> None:
    """Report the invalid fields of a volume."""
    try:
        validate.volume(_as_deployed(spec, project))
    except InvalidFields as error:
        _report(error, report, project, "volumes", key)


def check_templated_volume(key: str, extra: PyswarmVolume | None, project: Project, report: Report) -> None:
    """Report an error if `copies` or `backup` is set on a volume whose name or options contain a Go template.

    Each node creates such a volume by itself, so the managers have no record of it and cannot replicate it or back it
    up.
    """
    if extra is not None and (extra.copies > 1 or extra.backup is not None):
        report.error(
            "copies and backups cannot take effect on a volume with a template in its name or options: use "
            "`x-pyswarm: {volumes_per_slot: true}` on the service instead",
            *project.place("volumes", key, "x-pyswarm"),
        )


def check_external_volume(key: str, extra: PyswarmVolume | None, project: Project, report: Report) -> None:
    """Report an error if `copies` or `backup` is set on an external volume, which a deploy does not change."""
    if extra is not None and (extra.copies > 1 or extra.backup is not None):
        report.error(
            "copies and backups cannot take effect on an external volume: set them in the stack that owns it",
            *project.place("volumes", key, "x-pyswarm"),
        )


def check_protection(
    volumes: Mapping[str, VolumeSpec], services: Sequence[ServiceSpec], project: Project, report: Report
) -> None:
    """Report the `copies`, `failover` and `backup` settings that cannot take effect.

    `volumes` is keyed by the volumes' keys in the Compose file.
    """
    keys = {spec.name: key for key, spec in volumes.items()}
    deployed = [_as_deployed(spec, project) for spec in volumes.values()]
    for problem in volume_groups.problems(deployed, services):
        report.error(problem.text, *project.place("volumes", keys[problem.volume], "x-pyswarm", problem.key))


def check_network(key: str, spec: NetworkSpec, project: Project, report: Report) -> None:
    """Report the invalid fields of a network."""
    try:
        validate.network(spec)
    except InvalidFields as error:
        _report(error, report, project, "networks", key)
    try:
        checked_pools(spec)
    except InvalidFields as error:
        _report(error, report, project, "networks", key, "ipam")


def _report(error: InvalidFields, report: Report, project: Project, *steps: str) -> None:
    report.error("; ".join(map(str, error.problems)), *project.place(*steps))
