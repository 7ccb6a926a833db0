"""Finds the resource settings that a node ignores because its kernel lacks their cgroup controller. The agent leaves
them out, as Docker does, and a deploy and `pyswarm why` warn about them."""

from collections.abc import Collection, Iterable, Mapping

from pyswarm.docker import human
from pyswarm.objects import Node, Reason, Service
from pyswarm.rules.services.skipped_workers import MAX_NAMED
from pyswarm.rules.tasks.constraints import node_matches
from pyswarm.specs import ResourceRequirements
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note


def _settings(wanted: ResourceRequirements) -> Mapping[str, Mapping[str, object]]:
    """Return the values of the settings, by cgroup v2 controller and then by the name that users read."""
    return {
        "cpu": {
            "CPU limit": wanted.limits.nano_cpus or wanted.cpu_quota > 0,
            "CPU shares": wanted.cpu_shares,
        },
        "cpuset": {"cpuset": wanted.cpuset_cpus or wanted.cpuset_mems},
        "memory": {
            "memory limit": wanted.limits.memory,
            "soft memory limit": wanted.memory_low or wanted.reservations.memory,
        },
        "pids": {"PIDs limit": wanted.limits.pids > 0},
        "io": {
            "I/O weight": wanted.blkio_weight or wanted.blkio_weight_device,
            "I/O limit": wanted.blkio_read_bps
            or wanted.blkio_write_bps
            or wanted.blkio_read_iops
            or wanted.blkio_write_iops,
        },
    }


def ignored_settings(wanted: ResourceRequirements, missing: Collection[str]) -> dict[str, str]:
    """Return the settings in use, as text, for each of the `missing` controllers that has any."""
    return {
        controller: " and ".join(names)
        for controller, settings in _settings(wanted).items()
        if controller in missing and (names := [name for name, value in settings.items() if value])
    }


def limit_warnings(nodes: Collection[Node], services: Iterable[Service]) -> list[Reason]:
    """Return a warning for each service and each controller that it lacks on a node that its constraints allow."""
    lacking = [node for node in nodes if node.description.missing_controllers]
    warnings: list[Reason] = []
    for service in services:
        task, hosts = service.spec.task, dict[tuple[str, str], list[str]]()
        for node in lacking:
            if node_matches(task.placement.constraints, node):
                for ignored in ignored_settings(task.resources, node.description.missing_controllers).items():
                    hosts.setdefault(ignored, []).append(node.hostname_or_id)
        for (controller, settings), names in sorted(hosts.items()):
            name = service.spec.name
            text = (
                f"service {name} runs without its {settings} on {_listed(names)}, where the kernel has no "
                f"{controller} cgroup controller"
            )
            warnings.append(lasting_note(NoteCode.LIMIT_IGNORED, text, service=name, controller=controller))
    return warnings


def _listed(names: Collection[str]) -> str:
    return human.list_first(sorted(names), MAX_NAMED)
