"""Replaces a database's files where a node cannot swap a volume's data, as in a bind mount.

They are made in a volume. After the commit, the managers run a job that copies them: see
`manager.data.replacements.deliveries`."""

import posixpath
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import PurePosixPath

from pyswarm.client import Client
from pyswarm.docker.labels import KEPT_PATH, KEPT_SOURCE
from pyswarm.objects import Service, Volume
from pyswarm.objects.anonymous_volumes import is_within
from pyswarm.operations.databases.idle_jobs import Job, start_job
from pyswarm.operations.databases.jobs import describe_job, on_node
from pyswarm.operations.volumes.events import OnEvent
from pyswarm.operations.volumes.replacing import (
    Delivery,
    Fill,
    Replaced,
    ReplacementPlan,
    Scratch,
    replace_data,
)
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.specs import Mount, RestartPolicy, ServiceSpec, with_container

KEPT_DIRECTORY = "data"
"""Where a kept volume has the files. It gets this name only once they are complete."""
_COPY_GRACE = 3600.0

# Each script gets the paths of the old files in their mount, and of the new ones in their volume.
_PATHS = f"place=/pyswarm/place/$1 source=/pyswarm/source/$2 kept=/pyswarm/kept/{KEPT_DIRECTORY}"
_CHECK = f"""{_PATHS}
size() {{ du -sk "$1" 2> /dev/null | {{ read -r n _ || n=0; echo "$n"; }}; }}
free() {{ df -Pk "$1" | {{ read -r _; read -r _ _ _ n _; echo "$n"; }}; }}
fail() {{ echo "$1" >&2; exit 1; }}
[ -n "$(ls -A "$source" 2> /dev/null)" ] || fail "there are no files to put in place"
old=$(size "$place") new=$(size "$source")
[ "$old" -lt "$(free /pyswarm/source)" ] || fail "the node lacks $old KiB to keep the present files"
[ $((new - old)) -lt "$(free /pyswarm/place)" ] || fail "the new files need $new KiB, which their disk lacks"
"""
# It can be repeated after any interruption. If it is told to stop, as by `stack rm`, it finishes first.
_COPY = f"""set -e; trap '' TERM; {_PATHS}
mkdir -p "$place"
if [ ! -d "$kept" ]; then
    rm -rf "$kept.partial"; cp -a "$place/." "$kept.partial"; sync; mv "$kept.partial" "$kept"; sync
fi
find "$place" -mindepth 1 -maxdepth 1 ! -name lost+found -exec rm -rf {{}} +
cp -a "$source/." "$place"
sync
"""
# Makes the directory $1 of the new files like that of the old. With $2, it copies its entries except that one.
_SEED = """
old=/pyswarm/place/$1 new=/pyswarm/source/$1
mkdir -p "$new"
chown "$(stat -c %u:%g "$old")" "$new"
chmod "$(stat -c %a "$old")" "$new"
[ -z "$2" ] || find "$old" -mindepth 1 -maxdepth 1 ! -name "$2" -exec sh -c 'cp -a "$@" "$0"' "$new" {} +
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Directory:
    service: Service
    mount: Mount
    path: str
    """The part of the mount that is replaced."""
    node_id: str

    @property
    def root_spec(self) -> ServiceSpec:
        """Return the service's spec for a job that copies files with their owners."""
        return on_node(with_container(self.service.spec, user="0:0", cap_drop=()), self.node_id)


def kept_prefix(service: Service) -> str:
    return f"{service.spec.name}.kept-"


async def replace_files(
    client: Client,
    directory: Directory,
    replacement: ReplacementPlan,
    source: Fill | Volume,
    on_event: OnEvent,
) -> Replaced:
    """Like `replace_data`. `source` fills a scratch volume for the mount's source, or has kept earlier files."""
    service, now = directory.service, datetime.fromtimestamp(SystemClock().now(), UTC)
    kept = f"{kept_prefix(service)}{now:%Y%m%d-%H%M%S}-{RandomIds().new_id()[:4]}"
    volume, path = None, directory.path
    if isinstance(source, Volume):
        volume, path = source.spec.name, KEPT_DIRECTORY
        directory = replace(directory, path=source.spec.labels.get(KEPT_PATH, directory.path))

    async def fill(scratch: Scratch) -> None:
        name, key = scratch.names[kept], directory.mount.source
        if not isinstance(source, Volume):
            await source(replace(scratch, names={key: name}, node_ids={key: directory.node_id}))
        async with _start_job(client, directory, volume or name, "check") as job:
            await job.run(_CHECK, directory.path, path)

    delivery = Delivery(
        node_id=directory.node_id,
        labels={KEPT_SOURCE: directory.mount.source, KEPT_PATH: directory.path},
        describe_job=lambda scratch: _describe_copy(directory, volume or scratch, path, kept),
    )
    way_back = replacement.way_back or f"pyswarm database load {service.spec.name} --from-volume {kept}"
    replacement = replace(replacement, volumes=[kept], way_back=way_back, delivery=delivery)
    return await replace_data(client, replacement, fill, on_event)


async def seed(client: Client, directory: Directory, scratch: str, files: str, *, is_emptied: bool) -> None:
    """Do for a directory what `SeedVolume` does for a volume. `files` is the path of the database in the mount."""
    async with _start_job(client, directory, scratch, "seed") as job:
        path = "/"
        for name in PurePosixPath(files).parts[1:]:
            await job.run(_SEED, path, name if is_within(path, directory.path) else "")
            path = posixpath.join(path, name)
        await job.run(_SEED, path, "" if is_emptied else "lost+found")


def _start_job(
    client: Client, directory: Directory, source: str, role: str
) -> AbstractAsyncContextManager[Job]:
    mounts = (
        replace(directory.mount, target="/pyswarm/place", read_only=True),
        Mount(source=source, target="/pyswarm/source", volume_no_copy=True),
    )
    return start_job(client, directory.root_spec, mounts, role=role)


def _describe_copy(directory: Directory, source: str, path: str, kept: str) -> ServiceSpec:
    service = directory.root_spec
    container = replace(
        service.task.container,
        command=("sh", "-c", _COPY, "sh"),
        args=(directory.path, path),
        stop_signal="SIGTERM",
        stop_grace_period=_COPY_GRACE,
        mounts=(
            replace(directory.mount, target="/pyswarm/place"),
            Mount(source=source, target="/pyswarm/source", read_only=True, volume_no_copy=True),
            Mount(source=kept, target="/pyswarm/kept", volume_no_copy=True),
        ),
    )
    job = describe_job(service, container, "copy")
    return replace(job, task=replace(job.task, restart=RestartPolicy(condition="on-failure")))
