"""Pure functions that protect users from losing data.

They find the data that a command would delete or leave behind on a node, and the volumes that a command must not
delete.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence

from pyswarm.api import Effect
from pyswarm.errors import Conflict
from pyswarm.identity.workloads import STAYS_WITH_NODE_PATHS, SWARM, keeps_anonymous_volumes, workload_of
from pyswarm.objects import SLOT_OF_LABEL, Node, NodeState, Reason, Service, Task, Volume, volume_name
from pyswarm.objects.anonymous_volumes import (
    DISCARD_LABEL,
    clean_path,
    mounts_of,
    writable_paths,
)
from pyswarm.rules.data.contents import place_of
from pyswarm.rules.data.mounts import is_system_path, written_sources
from pyswarm.rules.tasks.node_paths import SHARED_LABEL, bound_device, recorded_nodes
from pyswarm.rules.tasks.states import may_be_cut_off, wanted
from pyswarm.rules.volumes import kept_data
from pyswarm.rules.volumes.changed_files import UNTIL_CHANGED_LABEL, holds_changed_file
from pyswarm.rules.volumes.held_volumes import title
from pyswarm.rules.volumes.left_data import holds_offered_data
from pyswarm.rules.volumes.volume_titles import bound_path
from pyswarm.specs import ServiceSpec, with_container
from pyswarm.status.codes import Code
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note
from pyswarm.status.reasons import reason

_ACTION = re.compile(r"\{\{.*?\}\}")


def mounted_names(services: Iterable[Service]) -> Callable[[str], bool]:
    """Return a predicate that tells whether any of the services mounts a volume of a given name, now or when its tasks
    start again."""
    names: set[str] = set()
    patterns: list[re.Pattern[str]] = []
    for service in services:
        for mount in service.spec.task.container.mounts:
            if mount.type != "volume":
                continue
            if "{{" not in mount.source:
                names.add(mount.source)
            elif ".Task.ID" not in mount.source and ".Task.Name" not in mount.source:
                # Only these can be mounted again, unlike a per-task volume.
                patterns.append(re.compile(".+".join(map(re.escape, _ACTION.split(mount.source)))))
    return lambda name: name in names or any(pattern.fullmatch(name) for pattern in patterns)


def anonymous_paths(spec: ServiceSpec, tasks: Iterable[Task]) -> list[str]:
    """Return the paths at which the tasks of a service have anonymous volumes. The paths that the image
    declares with `VOLUME` come from the tasks' status."""
    declared = (path for task in tasks for path in task.status.image_volumes)
    return writable_paths(declared, spec.task.container.mounts)


def anonymous_volume_warning(spec: ServiceSpec, tasks: Iterable[Task]) -> Reason | None:
    """Return the lasting note about the service's anonymous volumes, unless it has none or has opted out."""
    discarded = DISCARD_LABEL in spec.task.container.labels
    paths = "" if discarded else ", ".join(anonymous_paths(spec, filter(wanted, tasks)))
    if not paths:
        return None
    if keeps_anonymous_volumes(spec):
        text = (
            f"service {spec.name}: once a replica writes to its anonymous volume at {paths}, it stays with that "
            "volume and by default updates stop-first. For data such as uploads, mount a named volume there. "
            "Only if every update may discard the files, set `x-pyswarm: {keep_anonymous_volumes: false}`"
        )
        return lasting_note(NoteCode.ANONYMOUS_VOLUME_KEPT, text, service=spec.name, paths=paths)
    text = (
        f"service {spec.name}: every new task starts with an empty anonymous volume at {paths}, and the previous "
        "task's data becomes a restore point (`pyswarm volume backups`). Mount a named volume there to keep it"
    )
    return lasting_note(NoteCode.ANONYMOUS_VOLUME_EMPTIED, text, service=spec.name, paths=paths)


def unused_inherited_volume(
    service: Service, tasks: Sequence[Task], volumes: Iterable[Volume]
) -> Reason | None:
    """Return a notice if a replica has a second inherited volume for a path, besides the one that its task mounts."""
    owned = {v.spec.name: v.owner for v in volumes if v.owner and v.owner.service == service.spec.name}
    if len(owned) < 2:
        return None
    mounted = _mounted_volumes(tasks)
    taken = {owner: name for name, owner in owned.items() if name in mounted}
    for name, owner in owned.items():
        if name not in mounted and owner in taken:
            return reason(Code.INHERITED_VOLUME_UNUSED, volume=name, path=owner.path, target=taken[owner])
    return None


def _mounted_volumes(tasks: Iterable[Task]) -> set[str]:
    return {volume_name(task, mount) for task in tasks if wanted(task) for mount in mounts_of(task)}


def bound_paths(spec: ServiceSpec) -> list[str]:
    """Return the host directories that a replicated service bind-mounts writable. Their data does not move with its
    tasks to another node."""
    if not spec.mode.kind.startswith("replicated") or SHARED_LABEL in spec.labels:
        return []
    return sorted(path for path in written_sources(spec, "bind") if not is_system_path(path))


def device_paths(spec: ServiceSpec, volumes: Iterable[Volume]) -> list[str]:
    """Return the host directories that a replicated service writes to through volumes with `o: bind`. A volume with
    `per_node` is left out, because its user has said where its data is."""
    if not spec.mode.kind.startswith("replicated") or SHARED_LABEL in spec.labels:
        return []
    mounts = (each for each in spec.task.container.mounts if each.type == "volume" and not each.read_only)
    drivers = {mount.source: mount.volume_driver for mount in mounts}
    for volume in (each.spec for each in volumes if each.spec.name in drivers):
        drivers[volume.name] = volume.driver if volume.per_node is None else None
    return sorted(set(map(bound_device, drivers.values())) - {""})


def tying_paths(service: Service, volumes: Sequence[Volume]) -> list[str]:
    """Return the host directories that keep a service on the node where it has used them.

    Several replicas, and a service whose volume has `failover`, are meant to outlive a node, so they are not tied."""
    spec = service.spec
    mounted = {mount.source for mount in spec.task.container.mounts}
    single = spec.mode.kind == "replicated" and spec.mode.replicas <= 1 and spec.autoscale is None
    if not single or spec.volumes_per_slot:
        return []
    if any(volume.spec.failover is not None for volume in volumes if volume.spec.name in mounted):
        return []
    if workload_of(spec) is SWARM:
        # Swarm's users rely on moves with shared storage, so only a database that would start empty stays.
        databases = {
            content.source for content in service.contents if content.database and content.is_on_own_disk
        }
        mounts = (mount for mount in spec.task.container.mounts if place_of(mount).source in databases)
        spec = with_container(spec, mounts=tuple(mounts))
    elif not STAYS_WITH_NODE_PATHS.holds(spec):
        return []
    return sorted(set(map(clean_path, bound_paths(spec) + device_paths(spec, volumes))))


# ---------------------------------------------------------------------------------------------- nodes


def node_to_remove(nodes: Iterable[Node], ref: str) -> str:
    """Return the reference to use for removing the node `ref`. If `ref` is a host name that several nodes share, return
    the id of the one that is down: a machine that joins the cluster again leaves such a stale node behind. Any other
    `ref` is returned unchanged. Raises Conflict unless exactly one of the nodes with the shared name is down."""
    same_name = [node for node in nodes if (node.spec.name or node.description.hostname) == ref]
    if len(same_name) < 2:
        return ref
    down = [node.id for node in same_name if node.status.state == NodeState.DOWN]
    if len(down) != 1:
        raise Conflict(f"node {ref} is ambiguous ({len(same_name)} matches found): use the id")
    return down[0]


def removal_warnings(
    node: Node, nodes: Sequence[Node], volumes: Iterable[Volume], services: Sequence[Service]
) -> list[str]:
    """Return the warnings to show before `node` is removed: one for each volume whose data is stored on it."""
    host, hosts = node.description.hostname, {each.id: each.description.hostname for each in nodes}
    warnings: list[str] = []
    for volume in volumes:
        if holds_offered_data(node.id, volume):
            warnings.append(f"{host} has the data that {title(volume)} started without")
        if volume.node_id != node.id:
            continue
        name, users = volume.spec.name, _users(volume, services)
        replica = max((c for c in volume.copies if c.node_id in hosts), key=lambda c: c.at, default=None)
        if replica is None:
            text = f"{host} has the only copy of {title(volume)}"
            until = f"{host} joins again with its disk, or the volume is restored or given another node"
        else:
            text = f"{host} has the newest data of {title(volume)}; {hosts[replica.node_id]} has an older replica"
            until = f"you run `pyswarm volume update --node {hosts[replica.node_id]} {name}`"
            if volume.spec.failover is not None:
                until = f"{host} has been down for the failover time of {volume.spec.failover:.0f} s"
        until += f". Containers that still run on {host} stop with `pyswarm leave` there"
        warnings.append(text + (f". {users} stays down until {until}" if users else ""))
    return warnings


def second_writer_warning(volume: Volume, nodes: Iterable[Node]) -> str:
    """Return a warning about reassigning a volume to another node while its current node is unreachable.

    The unreachable node may still be writing to its own copy. Returns "" if that node is reachable, or is known to have
    stopped its tasks.
    """
    home = next((node for node in nodes if node.id == volume.node_id), None)
    if home is not None:
        host = home.description.hostname if may_be_cut_off(home) else ""
    else:
        removed = volume.removed_home
        host = removed.hostname if removed is not None and removed.id == volume.node_id else ""
    return host and (
        f"{host} is unreachable and may still be writing to its own copy of {volume.spec.name}. "
        "Make sure that the machine is off"
    )


def drain_notices(
    node: Node,
    nodes: Sequence[Node],
    volumes: Sequence[Volume],
    services: Sequence[Service],
    tasks: Sequence[Task],
) -> list[str]:
    """Return messages that say what happens to the data on a node that has just been drained. `tasks` are the tasks
    that it ran."""
    host, hosts = node.description.hostname, {each.id: each.description.hostname for each in nodes}
    notices: list[str] = []
    mounted = _mounted_volumes(tasks)
    for volume in kept_data.list_ordinary(each for each in volumes if each.node_id == node.id):
        name, users = volume.spec.name, _users(volume, services)
        if volume.owner and name not in mounted and volume.move is None:
            users = ""  # an anonymous volume that was renewed, or whose replica is gone
        if volume.move is not None and users:
            move, its = ("move", "their") if ", " in users else ("moves", "its")
            what = title(volume) if volume.owner or bound_path(volume) else f"{its} volume {name}"
            notices.append(f"{users} {move} to {hosts.get(volume.move.to, '?')}, with {what}")
        elif users and volume.is_stranded:
            notices.append(f"{title(volume)} stays on {host}, because its move failed: {volume.trouble}")
        elif users:
            notices.append(
                f"{title(volume)} stays on {host}, and {users} cannot run, until another node can take them or you "
                f"run `pyswarm node update --availability active {host}`"
            )
        elif volume.move is None:
            notices.append(
                f"{title(volume)} stays on {host}: no service uses it. To move it, run `pyswarm volume move`"
            )
    return notices + [effect.text for effect in describe_left_paths(node, volumes, services, tasks)]


def describe_left_paths(
    node: Node, volumes: Sequence[Volume], services: Iterable[Service], tasks: Sequence[Task]
) -> Iterator[Effect]:
    """Say what a drain does to the data that a node's `tasks` have outside the cluster's volumes."""
    host = node.description.hostname
    for service in services:
        name = service.spec.name
        service_tasks = [task for task in tasks if task.service_id == service.id and wanted(task)]
        if not service_tasks:
            continue
        if not keeps_anonymous_volumes(service.spec) and (
            paths := anonymous_paths(service.spec, service_tasks)
        ):
            text = (
                f"{name} leaves its anonymous volume at {', '.join(paths)} on {host}, as a restore point "
                "(`pyswarm volume backups`)"
            )
            yield Effect(kind="goes", text=text)
        if pinned := list_pinning_paths(service, node, volumes):
            yield Effect(
                kind="pauses",
                text=f"{name} cannot run until {host}, which has {', '.join(pinned)}, is active",
            )
        elif paths := bound_paths(service.spec) + device_paths(service.spec, volumes):
            text = (
                f"{name} leaves {', '.join(paths)} behind on {host}, and starts with another node's directory, which "
                "may be empty"
            )
            yield Effect(kind="changes", text=text)
        if paths := _per_node_project_paths(service, volumes):
            text = (
                f"{name} leaves any changes that it made to {', '.join(paths)} behind on {host}. With "
                "`x-pyswarm: {per_node: false}` on a mount, its changes move with the service"
            )
            yield Effect(kind="changes", text=text)


def list_pinning_paths(service: Service, node: Node, volumes: Sequence[Volume]) -> list[str]:
    """Return the directories that keep a service, which runs on this node, from running on any other."""
    pinned = [path for path, ids in recorded_nodes(service.spec.labels).items() if set(ids) == {node.id}]
    return pinned or tying_paths(service, volumes)


def _per_node_project_paths(service: Service, volumes: Iterable[Volume]) -> list[str]:
    """Return the project paths that a replicated service may write to, and whose changes stay on the node."""
    spec = service.spec
    if not spec.mode.kind.startswith("replicated"):
        return []
    watched = service.replicas == 1
    per_node = {
        volume.spec.name
        for volume in volumes
        if volume.spec.per_node
        and not (holds_changed_file(volume) or (watched and UNTIL_CHANGED_LABEL in volume.spec.labels))
    }
    mounts = (mount for mount in spec.task.container.mounts if mount.project_path and not mount.read_only)
    return sorted({mount.project_path for mount in mounts if mount.source in per_node})


def _users(volume: Volume, services: Iterable[Service]) -> str:
    """Return the names of the services that mount the volume, joined by commas."""
    source = volume.spec.labels.get(SLOT_OF_LABEL, volume.spec.name)
    owner = volume.owner.service if volume.owner else None
    if any(use.service == owner and (use.left or use.settled) for use in volume.uses):
        owner = None  # it has stopped mounting its inherited volume
    mounting = (
        s
        for s in services
        if s.spec.name == owner or any(m.source == source for m in s.spec.task.container.mounts)
    )
    return ", ".join(sorted(service.spec.name for service in mounting))
