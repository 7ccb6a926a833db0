"""Formats the plan of `pyswarm migrate` for the terminal. Does no I/O."""

import math
from collections.abc import Mapping, Sequence

from deployer.migration.inventory import Inventory
from deployer.migration.journal import Phase, Record
from deployer.migration.plan import Group, Stack, is_anonymous, names
from deployer.migration.project_plan import by_service, files_of, is_running
from pyswarm.docker import human
from pyswarm.identity.stack_names import member_key

SWITCH_SECONDS = 5
"""The usual time to stop in Docker, copy the last changes and start in pyswarm."""
FREE_PORTS = "--listen-addr 0.0.0.0:2387 --data-path-port 4790"
"""Flags for `pyswarm init` that avoid Swarm's ports."""


def stack_lines(stack: Stack, group: Group, sizes: Mapping[tuple[str, str], int], file: str) -> list[str]:
    """Describe one stack. `file` is where its generated Compose file was written."""
    volumes = [
        f"{volume.name} on {volume.node}, "
        + (
            human.decimal_size(size)
            if (size := sizes.get((volume.node, volume.docker_name))) is not None
            else "size unknown"
        )
        + (f" (Docker's {volume.docker_name[:12]})" if is_anonymous(volume.docker_name) else "")
        for volume in stack.volumes
    ]
    images = [
        f"{image.name}: "
        + ("pulled by digest" if image.digest else "copied from Docker" if image.id else "pulled by tag")
        for image in stack.images.values()
    ]
    rows = {
        "File": [file] if stack.compose_file else files_of(stack),
        "Moves with": [", ".join(each.name for each in group if each is not stack)],
        "Services": [", ".join(_services(stack))],
        "Networks": [", ".join(network["Name"] for network in stack.networks)],
        "Volumes": volumes,
        "Secrets": [f"{each.name}: read from a task on {each.node}" for each in stack.secrets],
        "Configs": [", ".join(each["Name"] for each in stack.configs)],
        "Images": list(dict.fromkeys(images)),
        "Ports": [", ".join(stack.ports)],
        "Downtime": [_downtime(group)],
        "Notes": stack.notes,
        "Blocked": stack.blockers,
    }
    lines = [
        f"  {'' if number else title:<12}{value}"
        for title, values in rows.items()
        for number, value in enumerate(filter(None, values))
    ]
    return [stack.title, *lines, ""]


def _services(stack: Stack) -> list[str]:
    counts: dict[str, object] = {
        member_key(stack.name, service.name): service.spec["Mode"]
        .get("Replicated", {})
        .get("Replicas", "global")
        for service in stack.services
    }
    counts |= {name: sum(map(is_running, each)) for name, each in by_service(stack.containers).items()}
    return [f"{name} ({count})" for name, count in counts.items()]


def _downtime(group: Group) -> str:
    delay, grace = max(each.health_delay for each in group), max(each.stop_grace for each in group)
    text = f"about {SWITCH_SECONDS + math.ceil(delay)} s"
    if delay > SWITCH_SECONDS:
        text += f", of which {delay:g} s are spent waiting for first health checks"
    return f"{text}; up to {grace:g} s more if a container ignores its stop signal"


def state_line(record: Record) -> str:
    """Return a status line for a group of stacks that are migrated together. The line says whether the migration
    finished or was interrupted, and which command to run next."""
    back_command = f"`pyswarm migrate --back {names(record.group)}`"
    if record.phase == Phase.MIGRATED:
        return f"{names(record.group)}: runs in pyswarm; {back_command} returns to Docker"
    if record.phase in (Phase.STOPPING, Phase.STARTING):
        return (
            f"{names(record.group)}: its migration was interrupted, and it may be down; `pyswarm migrate --apply "
            f"{names(record.group)}` continues, and {back_command} returns to Docker"
        )
    return f"{names(record.group)}: its return to Docker was interrupted, and it may be down; {back_command} continues"


def missing_cluster(inventory: Inventory) -> str:
    """Return a message for the user if this machine is not yet a usable pyswarm node. It says what to run, or what went
    wrong. Returns "" if the machine is ready."""
    local = inventory.machines[0].engine
    if local.node_id:
        return ""
    if cause := inventory.unreachable.get(local.name):
        return f"pyswarm's node {local.name} cannot read Docker: {cause}"
    if not local.swarm_id:
        return "This machine is not a pyswarm node yet. Run `pyswarm init` first."
    others = ", ".join(
        sorted(n["Description"]["Hostname"] for n in inventory.nodes if n["ID"] != local.swarm_id)
    )
    join = f", and then `pyswarm join --listen-addr 0.0.0.0:2387` on {others}" if others else ""
    return f"This machine is not a pyswarm node yet. Run `pyswarm init {FREE_PORTS}` first{join}."


def left_behind_lines(found: Sequence[str]) -> list[str]:
    return ["Not migrated", *(f"  {each}" for each in found), ""] if found else []
