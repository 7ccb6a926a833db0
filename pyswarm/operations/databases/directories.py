"""Replaces a database's files where the leader cannot swap a volume's data, as in a bind mount.

A refill makes them in a new volume, and its commit stops the service. A job on the node then copies them. It can be
repeated after any interruption, and needs no client once it has begun."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from pyswarm.api.node_commands import SeedVolume
from pyswarm.client import Client
from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.errors import Conflict, NotFound, PyswarmError
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.objects import Service, TaskState, Volume
from pyswarm.operations.databases.jobs import describe_job, on_node, remove_job, wait_until_stopped
from pyswarm.operations.restarting import restart_request, restart_services
from pyswarm.operations.volumes.copies import ReplacedData
from pyswarm.operations.volumes.deletion import remove_volume
from pyswarm.operations.volumes.events import OnEvent
from pyswarm.operations.volumes.refilling import Delivery, Fill, Replacement, Scratch, replace_data
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import within
from pyswarm.remote import node_client
from pyswarm.remote.wait import last_lines
from pyswarm.rules.tasks.states import age_order, is_job
from pyswarm.specs import Mount, RestartPolicy, ServiceSpec, VolumeSpec

CLEANUP_TIMEOUT = 30.0
PATH_LABEL = "pyswarm.kept-path"
"""On a kept volume: the `Directory.path` from which its files are."""
KEPT_DIRECTORY = "data"
"""Where a kept volume has the files. It gets this name only once they are complete."""

# It exits with 0 only if the place has the new files, and with 3 if it has the old ones.
_SCRIPT = f"""
place=/pyswarm/place/$1 source=/pyswarm/source/$2 kept=/pyswarm/kept/{KEPT_DIRECTORY}
fill() {{
    find "$place" -mindepth 1 -maxdepth 1 ! -name lost+found -exec rm -rf {{}} + && cp -a "$1/." "$place" && sync
}}
if [ ! -d "$kept" ]; then
    [ -n "$(ls -A "$source")" ] && mkdir -p "$place" && rm -rf "$kept.partial" &&
        cp -a "$place/." "$kept.partial" && sync && mv "$kept.partial" "$kept" && sync || exit 3
fi
fill "$source" || {{ fill "$kept" && exit 3; }}
"""
_UNCHANGED = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Directory:
    service: Service
    mount: Mount
    path: str
    """The part of the mount that is replaced."""
    node_id: str


def kept_prefix(service: Service) -> str:
    return f"{service.spec.name}.kept-"


def describe_return(service: Service, kept: str) -> str:
    return f"pyswarm database load {service.spec.name} --from-volume {kept}"


async def replace_files(
    client: Client, directory: Directory, replacement: Replacement, source: Fill | Volume, on_event: OnEvent
) -> str:
    """Like `replace_data`, with a scratch volume for the mount's source. Returns the volume that keeps the old files.

    `source` makes the new files, or is such a kept volume. During the copy, a cancellation takes effect afterwards."""
    service, suffix = directory.service, RandomIds().new_id()[:4]
    now = datetime.fromtimestamp(SystemClock().now(), UTC)
    carrier, kept = (
        f"{service.spec.name}.files-{suffix}",
        f"{kept_prefix(service)}{now:%Y%m%d-%H%M%S}-{suffix}",
    )
    files = (carrier, directory.path)
    if isinstance(source, Volume):
        files = (source.spec.name, KEPT_DIRECTORY)
        directory = replace(directory, path=source.spec.labels.get(PATH_LABEL, directory.path))

    async def fill(scratch: Scratch) -> None:
        name = scratch.names[carrier]
        if isinstance(source, Volume):  # it needs no carrier, so that stays empty
            empty = SeedVolume(name=name, source=source.spec.name, emptied=("/",))
            await node_client.ask(client, empty, node=directory.node_id)
        else:
            key = directory.mount.source
            await source(replace(scratch, names={key: name}, node_ids={key: directory.node_id}))

    async def copy_in() -> None:
        try:
            await _copy_in(client, directory, *files, kept)
        finally:
            with suppress(PyswarmError):
                await within(CLEANUP_TIMEOUT, _discard_volume(client, carrier))
        await restart_services(client, users)

    def way_back(_: Sequence[ReplacedData]) -> str:
        return replacement.way_back([]) or describe_return(service, kept)

    users = [user for user in replacement.paused if not is_job(user)]
    await client.expect(list(map(restart_request, users)))
    delivered = replace(
        replacement,
        volumes=[carrier],
        way_back=way_back,
        change_spec=lambda spec: replace(replacement.change_spec(spec), stopped=True),
        delivery=Delivery(node_id=directory.node_id, kept_in=kept, copy_in=copy_in),
    )
    await replace_data(client, delivered, fill, on_event)
    return kept


async def _copy_in(client: Client, directory: Directory, source: str, path: str, kept: str) -> None:
    """Replace the stopped database's files with those at `path` in the volume `source`, and start it."""
    service = directory.service
    labels = {**stack_labels(stack_of(service)), BACKUP_LABEL: "false", PATH_LABEL: directory.path}
    await client.create(VolumeSpec(name=kept, labels=labels))
    await wait_until_stopped(client, service)
    code, log = await _run_copy(client, directory, source, path, kept)
    if code not in (0, _UNCHANGED):  # a server must not start on a part of its files
        raise Conflict(
            f"cannot copy the files of {service.spec.name}, which stays stopped: {log}. Fix the cause, and return to "
            f"its previous data with `{describe_return(service, kept)}`"
        )

    def start(spec: ServiceSpec) -> ServiceSpec:
        return replace(service.spec if code == _UNCHANGED else spec, stopped=False)

    await client.amend(await client.get(Service, service.id), start)
    if code == _UNCHANGED:
        await _discard_volume(client, kept)
        raise Conflict(f"cannot copy the files of {service.spec.name}, whose data is unchanged: {log}")


async def _discard_volume(client: Client, name: str) -> None:
    with suppress(NotFound):
        await remove_volume(client, await client.get(Volume, name))


async def _run_copy(
    client: Client, directory: Directory, source: str, path: str, kept: str
) -> tuple[int | None, str]:
    """Return the job's exit code, or None if it did not run, and the cause of a failure."""
    service = directory.service.spec
    container = replace(
        service.task.container,
        command=("sh", "-c", _SCRIPT, "sh"),
        args=(directory.path, path),
        user="0:0",
        cap_drop=(),
        mounts=(
            replace(directory.mount, target="/pyswarm/place"),
            Mount(source=source, target="/pyswarm/source", read_only=True, volume_no_copy=True),
            Mount(source=kept, target="/pyswarm/kept", volume_no_copy=True),
        ),
    )
    spec = on_node(describe_job(service, container, "copy"), directory.node_id)
    # A second attempt finishes the copy after a power cut.
    restart = RestartPolicy(condition="on-failure", max_attempts=1, delay=0.0)
    job = await client.create(replace(spec, task=replace(spec.task, restart=restart)), resolve_image="never")
    assert isinstance(job, Service), "the manager returns the service that it created"
    while True:
        tasks = await client.tasks([("service", job.id)])
        ended = sorted((task for task in tasks if task.status.state > TaskState.RUNNING), key=age_order)
        if len(ended) > 1 or (ended and ended[0].status.state == TaskState.COMPLETE):
            break
        await client.wait_for_change(("type", "task"))
    last = ended[-1]
    log = " ".join(await last_lines(client, last.id)) or last.status.err
    await remove_job(client, job)
    if not any(task.status.started_at for task in ended):
        return _UNCHANGED, log
    return 0 if last.status.state == TaskState.COMPLETE else last.status.exit_code or None, log
