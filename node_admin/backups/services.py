"""Waits for the services of a restored cluster, and explains why some do not run."""

import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence

from pyswarm.client import Client
from pyswarm.diagnosis import explanations
from pyswarm.objects import Node, Service, Volume
from pyswarm.objects.anonymous_volumes import clean_path, is_within
from pyswarm.plumbing.clock import Clock
from pyswarm.remote.changes import changes, read_until
from pyswarm.rules.backups.image_rules import images_of
from pyswarm.rules.data.mounts import is_machine_path
from pyswarm.rules.services.convergence.deadline import BLOCKED_TIMEOUT
from pyswarm.rules.services.convergence.progress import Progress, assess
from pyswarm.rules.tasks.constraints import NODE_LABEL, node_matches, parse
from pyswarm.rules.tasks.node_paths import bound_device, only_node
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.rules.volumes.changed_files import UNTIL_CHANGED_LABEL
from pyswarm.rules.volumes.data_loss import bound_paths, device_paths, mounted_names
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import task_error

POLL = 0.25
RUNNING_SETTLE, SETTLE = 1.0, 2.0
"""Seconds for which the services must stay running or blocked, so that a task's passing state does not end the wait."""


async def snapshot(client: Client, now: float) -> explanations.Snapshot:
    """Return the cluster's state without the services that the restore has left out."""
    skipped = (await client.cluster()).unrestored_services
    known = Known(
        nodes={node.id: node for node in await client.nodes()},
        services={service.id: service for service in await client.services() if service.id not in skipped},
    )
    return explanations.Snapshot(
        known=known, tasks=await client.tasks(), now=now, volumes=await client.volumes()
    )


def missing_images(cluster: explanations.Snapshot, node_id: str) -> dict[str, str]:
    """Return the images that the node has failed to get for its tasks, each with the cause."""
    errors = ((task, task_error(task.status)) for task in cluster.tasks if task.node_id == node_id)
    return {
        task.spec.container.image: "it is not in the backup, and cannot be pulled"
        for task, error in errors
        if error is not None and (error.find(Code.IMAGE_UNAVAILABLE) or error.find(Code.REGISTRY_DENIED))
    }


def unconverged(cluster: explanations.Snapshot) -> list[tuple[Service, Progress]]:
    services = sorted(cluster.known.services.values(), key=lambda service: service.spec.name)
    assessed = (
        (
            service,
            assess(service, cluster.tasks, cluster.now, cluster.known, rolling_back=True, every_replica=True),
        )
        for service in services
    )
    return [(service, progress) for service, progress in assessed if progress.running < progress.desired]


def patience(cluster: explanations.Snapshot, missing: Collection[str]) -> float | None:
    """Return the seconds for which to wait for a change, or None while a service is starting.

    A task that keeps failing gets longer, because it may only need a service that has just started."""
    needs = {
        lagging.needs
        for service, progress in unconverged(cluster)
        if progress.verdict == "going" and service.spec.task.container.image not in missing
        for lagging in progress.lagging
    }
    return None if "" in needs else BLOCKED_TIMEOUT if "repair" in needs else SETTLE


async def wait(client: Client, clock: Clock, local: Node, timeout: float) -> explanations.Snapshot:
    """Wait until every service runs or needs the user's help, for at most `timeout` seconds."""
    active = clock.monotonic()

    def has_settled(cluster: explanations.Snapshot) -> bool:
        nonlocal active
        seconds = patience(cluster, missing_images(cluster, local.id))
        if seconds is None:
            active = clock.monotonic()
            return False
        return clock.monotonic() - active >= (seconds if unconverged(cluster) else RUNNING_SETTLE)

    snapshots = changes(client, lambda: snapshot(client, clock.now()), poll=POLL, timeout=timeout)
    return await read_until(snapshots, has_settled)


def problems(
    cluster: explanations.Snapshot, local: Node, survivors: Sequence[Node], missing: Mapping[str, str]
) -> Iterator[str]:
    """Yield the images, directories and nodes that services lack, each with its remedy."""
    remaining = [local, *survivors]
    services = sorted(cluster.known.services.values(), key=lambda service: service.spec.name)
    stopped = {service.id for service, _ in unconverged(cluster)}
    # A scheduled job counts too, because its next run would fail.
    stopped |= {service.id for service in services if service.spec.cron is not None}
    for image, cause in sorted(missing.items()):
        if users := [s.spec.name for s in services if s.id in stopped and image in images_of(s.spec)]:
            yield (
                f"image {image.partition('@')[0]} of {', '.join(users)}: {cause}. "
                "Deploy the stack again to build it, or load it with `pyswarm image load`"
            )
    for service in services:
        yield from _placement_problems(service, cluster, remaining)


def emptied_volumes(cluster: explanations.Snapshot) -> list[Volume]:
    """Return the services' volumes that had separate data on each node. An unchanged project file is sent again."""
    is_mounted = mounted_names(list(cluster.known.services.values()))
    return [
        volume
        for volume in cluster.volumes
        if (volume.scattered or volume.spec.per_node)
        and is_mounted(volume.spec.name)
        and UNTIL_CHANGED_LABEL not in volume.spec.labels
    ]


def _placement_problems(
    service: Service, cluster: explanations.Snapshot, nodes: Sequence[Node]
) -> Iterator[str]:
    """`nodes` are this node, followed by the survivors."""
    name, local, constraints = service.spec.name, nodes[0], service.spec.task.placement.constraints
    pinned = not any(node_matches(constraints, node) for node in nodes)
    remaining = {node.id for node in nodes}
    paths = bound_paths(service.spec) + device_paths(service.spec, cluster.volumes)
    if pinned:  # such as a migrated project, which also needs the files that it only reads
        paths = _node_paths(service.spec, cluster.volumes)
    restored = [v.node_path for v in cluster.volumes if v.node_path and v.node_id in remaining]
    paths = [path for path in paths if not any(is_within(path, top) for top in restored)]
    if lost := [path for path in paths if service.path_nodes.get(path) not in remaining]:
        yield (
            f"directory {', '.join(lost)} of {name}: it was not restored. Copy it to this "
            "machine from your own backup"
        )
    tied = any(node_id not in remaining for node_id in service.path_nodes.values())
    if pinned or tied:
        commands = " && ".join(_unpinning_commands(service, local, tied=tied))
        yield f"service {name}: it may only run on a lost node. To run it here: {commands}"


def _node_paths(service: ServiceSpec, volumes: Collection[Volume]) -> list[str]:
    """Return the sources of the service's bind mounts that a new machine lacks, including volumes with `o: bind`."""
    drivers = {volume.spec.name: volume.spec.driver for volume in volumes}
    paths = {
        clean_path(m.source if m.type == "bind" else bound_device(drivers.get(m.source, m.volume_driver)))
        for m in service.task.container.mounts
    }
    return sorted(path for path in paths if not is_machine_path(path))


def _unpinning_commands(service: Service, local: Node, *, tied: bool) -> Iterator[str]:
    """Yield the commands that let a service run on this node. A label is added, because that outlasts a deploy."""
    flags = ["--constraint-add", only_node(local.id)] if tied else []
    for text in service.spec.task.placement.constraints:
        if node_matches([text], local):
            continue
        constraint = parse(text)
        if constraint.key.startswith(NODE_LABEL) and constraint.operator == "==":
            label = f"{constraint.key.removeprefix(NODE_LABEL)}={constraint.value}"
            yield shlex.join(["pyswarm", "node", "update", "--label-add", label, local.id])
        else:
            flags += ["--constraint-rm", text]
    if flags:
        yield shlex.join(["pyswarm", "service", "update", *flags, service.spec.name])


def status_lines(cluster: explanations.Snapshot) -> list[str]:
    """Return how many services run, and the first reason for each of the others."""
    stopped, count = unconverged(cluster), len(cluster.known.services)
    lines = [f"{count - len(stopped)} of {count} services are running."] if count else []
    for service, progress in stopped:
        why = next((lag.reason or lag.state for lag in progress.lagging), progress.why)
        lines.append(f"  {service.spec.name}: {progress.running}/{progress.desired} {progress.verb}: {why}")
    return [*lines, "`pyswarm why` shows the details."] if stopped else lines
