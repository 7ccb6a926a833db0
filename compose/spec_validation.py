"""What the managers would refuse of a stack, told at the lines of its file. Their rules (`pyswarm.validation.validate`)
are the only ones: this says where in a Compose file the field of a spec comes from."""

from __future__ import annotations

import re
from collections.abc import Sequence

from compose.errors import Report
from compose.project import Project
from pyswarm.errors import Invalid
from pyswarm.specs import NetworkSpec, ServiceSpec, VolumeSpec
from pyswarm.validation import validate
from pyswarm.validation.address_pools import checked_pools

_PLACES: Sequence[tuple[str, tuple[str, ...]]] = (
    ("image", ("image",)),
    ("env[", ("environment",)),
    ("log_driver", ("logging",)),
    ("resources.limits", ("deploy", "resources", "limits")),
    ("resources.reservations", ("deploy", "resources", "reservations")),
    ("restart_policy", ("deploy", "restart_policy")),
    ("placement.strategy", ("x-pyswarm", "placement_strategy")),
    ("placement", ("deploy", "placement")),
    ("mounts", ("volumes",)),
    ("secrets", ("secrets",)),
    ("configs", ("configs",)),
    ("healthcheck", ("healthcheck",)),
    *((name, (name,)) for name in ("stop_grace_period", "stop_signal", "cap_add", "cap_drop")),
    ("update_config", ("deploy", "update_config")),
    ("rollback_config", ("deploy", "rollback_config")),
    ("mode", ("deploy",)),
    ("ports", ("ports",)),
    ("autoscale", ("x-pyswarm", "autoscale")),
    ("schedule", ("x-pyswarm", "schedule")),
    ("volumes", ("x-pyswarm",)),
    ("depends_on", ("depends_on",)),
    *((name, (name,)) for name in ("hostname", "pid", "ipc", "uts", "userns_mode", "ulimits", "networks")),
)
"""Beginnings of fields in specs, and where a service says them. The first that fits counts."""
_MOUNT = re.compile(r"mounts\[(\d+)\]")
"""The only list of a spec that begins in the order of the file."""


def check_service(name: str, spec: ServiceSpec, project: Project, report: Report) -> None:
    """Report what the managers would refuse of a service."""
    for text in validate.service_problems(spec):
        start, steps = next(((start, steps) for start, steps in _PLACES if text.startswith(start)), ("", ()))
        mount = _MOUNT.match(text)
        index = (int(mount[1]),) if mount and int(mount[1]) < len(project.services[name].volumes) else ()
        report.error(text.removeprefix(f"{start}: "), *project.place("services", name, *steps, *index))


def check_volume(key: str, spec: VolumeSpec, project: Project, report: Report) -> None:
    """Report what the managers would refuse of a volume."""
    try:
        validate.volume(spec)
    except Invalid as error:
        text = str(error).removeprefix(f"invalid volume {spec.name!r}: ")
        report.error(text, *project.place("volumes", key))


def check_network(key: str, spec: NetworkSpec, project: Project, report: Report) -> None:
    """Report what the managers would refuse of a network."""
    try:
        validate.network(spec)
    except Invalid as error:
        report.error(
            str(error).removeprefix(f"invalid network {spec.name!r}: "), *project.place("networks", key)
        )
    try:
        checked_pools(spec)
    except Invalid as error:
        text = str(error).removeprefix(f"network {spec.name}: ")
        report.error(text, *project.place("networks", key, "ipam"))
