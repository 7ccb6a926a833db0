"""Runs the idle containers in which an operation executes its scripts."""

from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

from pyswarm.api.node_commands import InspectImage
from pyswarm.api.node_commands.request import Struct
from pyswarm.identity.one_off import REMOVE_ON_EXIT_LABEL
from pyswarm.objects import Task
from pyswarm.operations.databases import tools
from pyswarm.operations.databases.jobs import describe_job, running_job
from pyswarm.remote import node_client
from pyswarm.specs import Mount, ServiceSpec
lazy from pyswarm.client import Client

WORK_DIRECTORY = "/pyswarm/work"
OLD_DATA = "/pyswarm/old"
"""Where a container of the new image has the mount with the old data, read-only."""
_STOP_TIMEOUT = 60.0
_FOREVER = 2**31 - 1

_IDLE = f"""
stop() {{
    if [ -s {WORK_DIRECTORY}/server ] && read -r signal pid < {WORK_DIRECTORY}/server && kill -s "$signal" "$pid"; then
        while kill -0 "$pid"; do sleep 0.1; done
    fi 2> /dev/null
    exit 0
}}
trap stop TERM
sleep "$1" & wait $!
"""

_PRELUDE = f"""
set -e
work={WORK_DIRECTORY}

# Runs `SIGNAL COMMAND...` in the background until `stop_server`, and returns once the function `is_ready` succeeds.
start_server() {{
    signal=$1; shift
    "$@" > $work/log 2>&1 < /dev/null &
    pid=$!
    echo "$signal $pid" > $work/server
    until is_ready > /dev/null 2>&1; do
        if [ ! -d /proc/$pid ]; then
            : > $work/server
            grep -E 'FATAL|ERROR|"s":"[EF]"' $work/log >&2 || tail -n 3 $work/log >&2
            return 1
        fi
        sleep 0.1
    done
}}

stop_server() {{
    read -r signal pid < $work/server
    kill -s "$signal" "$pid"
    while [ -d "/proc/$pid" ]; do sleep 0.05; done
}}
"""


@dataclass(frozen=True, slots=True)
class Job:
    client: Client
    task: Task

    async def run(self, script: str, *arguments: str, user: str = "", source: str = "") -> str:
        """Run a shell script with the input `source`, and return its output. Raises ToolFailed."""
        command = ("sh", "-c", _PRELUDE + script, "sh", *arguments)
        output = await tools.run(self.client, self.task, command, source.encode(), user=user)
        return output.decode(errors="replace")

    async def read_image(self) -> Struct:
        """Return the `Config` of the job's image."""
        request = InspectImage(name=self.task.status.image_id or self.task.spec.container.image)
        return (await node_client.ask(self.client, request, node=self.task.node_id))["Config"]


def plain_mount(mount: Mount, **changes: str | bool) -> Mount:
    """Return a mount of the same part of a volume, into which the node puts no files of an image or a project.

    With another `source`, that is a volume even if the mount is a bind."""
    if mount.type == "bind" and "source" not in changes:
        return replace(mount, **changes)
    plain = Mount(
        source=mount.source, target=mount.target, volume_subpath=mount.volume_subpath, volume_no_copy=True
    )
    return replace(plain, **changes)


@asynccontextmanager
async def start_job(
    client: Client,
    service: ServiceSpec,
    mounts: Sequence[Mount],
    *,
    role: str,
    lifetime: int = _FOREVER,
    resolve_image: str = "never",
) -> AsyncGenerator[Job]:
    """Run the service's container with other mounts during the block, but for at most `lifetime` seconds.

    Raises NotConverged if it cannot start."""
    idle = replace(
        service.task.container,
        command=("sh", "-c", _IDLE, "sh"),
        args=(str(lifetime),),
        mounts=(*mounts, Mount(type="tmpfs", target=WORK_DIRECTORY)),
        stop_signal="SIGTERM",
        stop_grace_period=_STOP_TIMEOUT,
    )
    spec = describe_job(service, idle, role)
    spec = replace(spec, labels={**spec.labels, REMOVE_ON_EXIT_LABEL: "true"})
    async with running_job(client, spec, resolve_image=resolve_image) as task:
        yield Job(client, task)
