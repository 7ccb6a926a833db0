"""Replaces a database's files where the leader cannot swap a volume's data, as in a bind mount.

A job on the node copies them. It can be repeated after any interruption, and needs no client once it has begun."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime

from pyswarm.client import Client, update_request
from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.errors import Conflict, NotFound
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.objects import Service, TaskState, Volume
from pyswarm.operations.databases.jobs import describe_job, on_node, remove_job, wait_until_stopped
from pyswarm.operations.databases.load.planning import Target
from pyswarm.operations.restarting import restart_request, restart_services
from pyswarm.operations.volumes.deletion import remove_volume
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.remote.wait import last_lines
from pyswarm.rules.tasks.states import age_order, is_job
from pyswarm.specs import Mount, RestartPolicy, VolumeSpec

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


def kept_prefix(target: Target) -> str:
    return f"{target.database.name}.kept-"


async def create_volume(client: Client, target: Target, name: str) -> Volume:
    labels = {**stack_labels(stack_of(target.database.service)), BACKUP_LABEL: "false"}
    volume = await client.create(VolumeSpec(name=name, labels=labels))
    assert isinstance(volume, Volume), "the manager returns the volume that it created"
    return volume


async def discard_volume(client: Client, name: str) -> None:
    with suppress(NotFound):
        await remove_volume(client, await client.get(Volume, name))


async def check_risks(client: Client, target: Target) -> None:
    """Have the client's user accept the risks of `copy_in`, which must not be refused once it has begun."""
    service = target.database.service
    stop = update_request(service, replace(service.spec, stopped=True))
    await client.expect([stop, *(restart_request(user) for user in target.users if not is_job(user))])


async def copy_in(client: Client, target: Target, source: str, path: str) -> str:
    """Stop the database, replace its files with those at `path` in the volume `source`, and start it again.

    Returns the volume that keeps the old files. A cancellation takes effect afterwards. Raises Conflict."""
    return await unbroken(_copy_in(client, target, source, path))


async def _copy_in(client: Client, target: Target, source: str, path: str) -> str:
    now = datetime.fromtimestamp(SystemClock().now(), UTC)
    kept = f"{kept_prefix(target)}{now:%Y%m%d-%H%M%S}-{RandomIds().new_id()[:4]}"
    service = target.database.service
    await create_volume(client, target, kept)
    await _set_stopped(client, service, stopped=True)
    await wait_until_stopped(client, service)
    code, log = await _run_copy(client, target, source, path, kept)
    if code not in (0, _UNCHANGED):  # a server must not start on a part of its files
        raise Conflict(
            f"cannot copy the files of {service.spec.name}, which stays stopped: {log}. Fix the cause, and return to "
            f"its previous data with `pyswarm database load {service.spec.name} --from-volume {kept}`"
        )
    await _set_stopped(client, service, stopped=False)
    if code == _UNCHANGED:
        await discard_volume(client, kept)
        raise Conflict(f"cannot copy the files of {service.spec.name}: {log}")
    await restart_services(client, [user for user in target.users if not is_job(user)])
    return kept


async def _set_stopped(client: Client, service: Service, *, stopped: bool) -> None:
    await client.amend(await client.get(Service, service.id), lambda spec: replace(spec, stopped=stopped))


async def _run_copy(
    client: Client, target: Target, source: str, path: str, kept: str
) -> tuple[int | None, str]:
    """Return the job's exit code, or None if it did not run, and the cause of a failure."""
    service = target.database.service.spec
    container = replace(
        service.task.container,
        command=("sh", "-c", _SCRIPT, "sh"),
        args=(target.database.files.path, path),
        user="0:0",
        cap_drop=(),
        mounts=(
            replace(target.mount, target="/pyswarm/place"),
            Mount(source=source, target="/pyswarm/source", read_only=True, volume_no_copy=True),
            Mount(source=kept, target="/pyswarm/kept", volume_no_copy=True),
        ),
    )
    spec = on_node(describe_job(service, container, "copy"), target.node_id)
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
