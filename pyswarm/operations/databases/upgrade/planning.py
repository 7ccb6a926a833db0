"""Plans a database's upgrade, and refuses what cannot work. Nothing is stopped or changed."""

import posixpath
import re
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace

from pyswarm.docker import human
from pyswarm.errors import Invalid, NoSpace, NotFound
from pyswarm.host.full_disk import reserved_for_services
from pyswarm.identity.stack_names import member_key, stack_of
from pyswarm.objects import DatabaseFiles, MountContent, Node, Service, Task, Volume
from pyswarm.objects.anonymous_volumes import clean_path, is_within, mount_at
from pyswarm.operations.databases.directories import Directory
from pyswarm.operations.databases.idle_jobs import OLD_DATA, plain_mount, start_job
from pyswarm.operations.databases.tools import find_database
from pyswarm.operations.databases.upgrade import containers, mongodb, mysql, postgresql
from pyswarm.operations.databases.upgrade.containers import (
    Place,
    is_same_part,
    with_image_label,
    with_image_of,
    with_recorded_image,
    with_server_of,
)
from pyswarm.operations.databases.upgrade.methods import (
    Change,
    Facts,
    Method,
    Side,
    probe_command,
    require_programs,
)
from pyswarm.operations.databases.upgrade.writers import find_writers, require_one_replica
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.events import OnEvent, Step, StepBegun
from pyswarm.operations.volumes.replacing import wait_for_replacements
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.data import engines
from pyswarm.rules.data.c_libraries import find_c_library
from pyswarm.rules.data.contents import contents_of_service, database_in, place_of
from pyswarm.rules.data.versions import (
    READ_VARIABLES,
    Mismatch,
    Server,
    find_obstacle,
    find_server,
    series_of,
    server_of,
)
from pyswarm.rules.databases.database_remedies import (
    OWN_TOOLS,
    TO_CHANGE_ENGINE,
    can_pause,
    can_replace,
    deploy_command,
    describe_dump_steps,
    describe_way_back,
)
from pyswarm.rules.databases.sort_order import find_other_order
from pyswarm.rules.tasks.states import live, running
from pyswarm.specs import Mount, ServiceSpec, TaskSpec, tag_of, with_container
lazy from pyswarm.client import Client

METHODS: Mapping[str, Method] = {
    engines.POSTGRESQL.name: postgresql.METHOD,
    engines.MYSQL.name: mysql.METHOD,
    engines.MARIADB.name: mysql.METHOD,
    engines.MONGODB.name: mongodb.METHOD,
}
PROBE_LIFETIME = 900
"""Seconds after which the container that inspects the new image ends, even if this client was killed."""

_PROBE = f"""
for name in {" ".join(sorted(READ_VARIABLES))}; do
    eval "echo \\"variable=$name=\\${{$name-}}\\""
done
echo "uid=$(id -u)"
echo "owner=$(stat -c %u:%g "$1")"
echo "size=$(du -sk "$1" 2> /dev/null | cut -f1)"
df -Pk "$2" | {{ read -r _; read -r _ total _ free _; echo "total=$total"; echo "free=$free"; }}
"""


class NothingToConvert(Invalid):
    """The wanted image opens the files as they are."""

    def __init__(self, message: str, *, is_deployed: bool) -> None:
        super().__init__(message)
        self.is_deployed = is_deployed


@dataclass(frozen=True, slots=True, kw_only=True)
class UpgradePlan:
    change: Change
    volumes: Sequence[Volume]
    """Those that get new data."""
    directory: Directory | None
    """What gets new data instead, if the files are in a bind mount."""
    places: Sequence[Place]
    """The directories with the old database's files."""
    paused: Sequence[Service]
    node: Node
    size: int
    """The bytes of disk space that it needs at most."""
    free: int
    warnings: Sequence[str]

    @property
    def method(self) -> Method:
        return METHODS[self.change.old.server.engine]


@dataclass(frozen=True, slots=True)
class _Data:
    """The database's files, and the mount through which the service has them now."""

    files: DatabaseFiles
    mount: Mount
    old_library: str = ""
    """See `find_old_library`. A dump rebuilds the indexes in the new order."""


async def plan_upgrade(
    client: Client, name: str, wanted: ServiceSpec | str, on_event: OnEvent = ignore
) -> UpgradePlan:
    """Plan to move a service's database to the spec that its Compose file now describes, or to another image.

    Raises NothingToConvert, or Invalid with the way that works instead."""
    service = await client.get(Service, name)
    await wait_for_replacements(client, service, on_event)
    on_event(StepBegun(Step.CHECKING))
    service = await client.get(Service, service.id)
    require_one_replica(service)
    anonymous = await _find_anonymous_mounts(client, service)
    if isinstance(wanted, str):
        spec = with_image_label(with_container(service.spec, image=wanted), wanted)
        spec = replace(spec, task=replace(spec.task, image_env=()))
    else:
        spec = with_server_of(service.spec, wanted)
    data = await _find_data(client, service, anonymous, spec)
    if not isinstance(wanted, str):
        _require_same_volume(service, data, _all_mounts(wanted, anonymous))

    old_files = clean_path(f"{OLD_DATA}/{data.files.path}")
    spec, facts = await _probe(client, spec, data, old_files)
    files = replace(data.files, version=next(iter(facts.get("version", ())), data.files.version))
    server = _identify(spec, files, facts)
    require_one_step(service, files, server)
    probed = replace(spec.task, image_env=tuple(facts["variable"]))
    library = find_old_library(service, replace(place_of(data.mount), database=files), probed)
    data = replace(data, files=files, old_library=library)
    old = await _find_old_side(client, service, data, spec, server, anonymous)
    if not files.version:  # only the old image tells
        require_one_step(service, replace(files, version=old.server.version), server)
    method = METHODS[files.engine]
    directory = method.find_directory(facts, old.directory)
    if directory is None:
        raise Invalid(
            f"service {spec.name} cannot be upgraded: {tag_of(spec)} sets no PGDATA, unlike the official image. "
            f"To change its version, {OWN_TOOLS}"
        )
    if isinstance(wanted, str):
        spec = _with_mount_for(spec, data.mount, directory)
    new = Side(server=server, spec=spec, mounts=_all_mounts(spec, anonymous), directory=clean_path(directory))
    change = Change(service=service, old=old, new=new, old_files=old_files, facts=facts)
    _require_same_mount(change, data.mount)
    return await _complete_plan(client, change, method)


async def _complete_plan(client: Client, change: Change, method: Method) -> UpgradePlan:
    service = change.service
    require_programs(change)
    needs = await method.check(client, change, await _find_old_task(client, change))
    main_place = containers.place_of(change.old.mounts, change.old.directory)
    if main_place is None:
        raise _refuse_change(change, f"its data in {change.old.directory} is not in a volume")
    places = [main_place, *(_find_place(change, path) for path in needs.other_directories)]
    node, free = await client.get(Node, change.facts["node"][0]), find_usable_space(change.facts)
    directory = _find_directory(change, places, node)
    names = () if directory else sorted({place.volume for place in places})
    volumes = [await client.get(Volume, name) for name in names]
    # A bind's old files are kept as a copy.
    size = needs.size + (int(change.facts["size"][0]) * 1024 if directory else 0)
    if size > free:
        raise NoSpace(
            f"the upgrade of {service.spec.name} needs up to {human.decimal_size(size)} on node "
            f"{node.hostname_or_id}, which has {human.decimal_size(free)} to spare: make room"
            + ("" if directory else ", or move the volume with `pyswarm volume move`")
        )
    return UpgradePlan(
        change=change,
        volumes=volumes,
        places=places,
        paused=await find_writers(client, service),
        node=node,
        size=size,
        directory=directory,
        free=free,
        warnings=needs.warnings,
    )


def _find_directory(change: Change, places: Sequence[Place], node: Node) -> Directory | None:
    """Return the part of a bind mount with both the old and the new files, or None if they are in volumes."""
    if not any(place.volume.startswith("/") for place in places):
        return None
    old, new = places[0], containers.place_of(change.new.mounts, change.new.directory)
    mount = mount_at(change.old.mounts, change.old.directory)
    assert new is not None and mount is not None, "both versions have that mount"
    if any(place.volume != old.volume or not is_within(place.path, old.path) for place in places):
        raise _refuse_change(change, "its data is in several places, one of which is a bind mount")
    path = posixpath.commonpath([old.path, new.path])
    return Directory(service=change.service, mount=mount, path=path, node_id=node.id)


def find_usable_space(facts: Facts) -> int:
    """Return the bytes that the node lets the new files take."""
    free, total = (int(facts[name][0]) * 1024 for name in ("free", "total"))
    return max(0, free - reserved_for_services(total))


def _refusal(new: ServiceSpec, files: DatabaseFiles, problem: str) -> Invalid:
    steps = describe_dump_steps(new, files)
    return Invalid(f"service {new.name} cannot be upgraded in one step: {problem}. {steps}")


def _refuse_change(change: Change, problem: str) -> Invalid:
    old = change.old.server
    return _refusal(change.new.spec, DatabaseFiles(engine=old.engine, version=old.version), problem)


# ------------------------------------------------------------------------------------------------ the data


async def _find_anonymous_mounts(client: Client, service: Service) -> list[Mount]:
    """Return the anonymous volumes that the service's replica keeps, as mounts by name."""
    owners = (volume.owner for volume in await client.volumes())
    paths = {owner.path for owner in owners if owner and owner.service == service.spec.name}
    volumes = [await client.get(Volume, f"{service.spec.name}:{path}") for path in sorted(paths)]
    return [Mount(source=volume.spec.name, target=volume.owner.path) for volume in volumes if volume.owner]


def _all_mounts(spec: ServiceSpec, anonymous: Sequence[Mount]) -> list[Mount]:
    declared = [mount for mount in spec.task.container.mounts if mount.source or mount.type != "volume"]
    covered = {clean_path(mount.target) for mount in declared}
    return [*declared, *(mount for mount in anonymous if mount.target not in covered)]


async def _find_data(client: Client, service: Service, anonymous: Sequence[Mount], new: ServiceSpec) -> _Data:
    """The volumes' records come first: a server that cannot open its files exits before its node has looked."""
    mounts = _all_mounts(service.spec, anonymous)
    for mount in mounts:
        if can_pause(service.spec) and mount.type == "volume" and can_replace(mount) and not mount.read_only:
            with suppress(NotFound):
                volume = await client.get(Volume, mount.source)
                files = database_in(volume, place_of(mount).subpath)
                if files and files.engine in METHODS and volume.node_id and not volume.spec.driver.options:
                    return _Data(files, mount)
    is_new = not any(content.database for content in contents_of_service(service))
    database = await find_database(client, service.spec.name)
    if is_new and any(content.database for content in contents_of_service(database.service)):
        return await _find_data(client, database.service, await _find_anonymous_mounts(client, service), new)
    if server := server_of(new.task):
        _require_newer(service, database.files, server)
    if not can_pause(service.spec):
        raise _refusal(new, database.files, "it is a single container")
    if (mount := mount_at(mounts, database.content.target)) and mount.type == "bind":
        return _Data(database.files, mount)
    problem = f"its data at {database.content.target} is not in a named volume on a single node"
    raise _refusal(new, database.files, problem)


def _require_same_volume(service: Service, data: _Data, mounts: Sequence[Mount]) -> None:
    if not any(mount.source == data.mount.source for mount in mounts):
        raise Invalid(
            f"the Compose file no longer gives {service.spec.name} its volume {data.mount.source}: mount that again. "
            "The upgrade keeps the old data by itself"
        )


def _find_place(change: Change, path: str) -> Place:
    place = containers.place_of(change.old.mounts, path)
    if place is None or place != containers.place_of(change.new.mounts, path):
        raise _refuse_change(
            change, f"a part of its data is in {path}, which is not in a volume of both versions"
        )
    return place


def _mount_point_for(directory: str) -> str:
    """From PostgreSQL 18 on, the official image has a directory for each version below its volume."""
    return re.sub(r"/\d+/docker$", "", clean_path(directory))


def _with_mount_for(spec: ServiceSpec, data: Mount, directory: str) -> ServiceSpec:
    """Without a file to edit, give the volume the path at which the new image needs it."""
    mounts = spec.task.container.mounts
    if mount_at(mounts, directory) is not None:
        return spec
    moved = replace(data, target=_mount_point_for(directory))
    return with_container(spec, mounts=tuple(moved if mount == data else mount for mount in mounts))


def _require_same_mount(change: Change, data: Mount) -> None:
    """Raise Invalid unless the new server's directory is on the mount that has the old files."""
    service, new = change.service, change.new
    mount = mount_at(new.mounts, new.directory)
    if mount and is_same_part(mount, data):
        return
    problem = f"{tag_of(new.spec)} keeps its data in {new.directory}"
    old_target, target = clean_path(data.target), _mount_point_for(new.directory)
    if data not in service.spec.task.container.mounts:
        # A volume at the parent directory looks as if it had the data, but the old image has put its own over that.
        outer = mount_at(service.spec.task.container.mounts, target)
        edit = f"in place of its mount at {outer.target}" if outer else "to its `volumes`"
        raise Invalid(
            f"{problem}, but {service.spec.name} has its data in an anonymous volume at {old_target}. With the old "
            f"tag, add `NAME:{old_target}` {edit}, with a new NAME. A deploy copies the data into that volume. Then "
            "upgrade"
        )
    written = next(other for other in new.container.mounts if other.source == data.source)
    source = written.project_path or member_key(stack_of(service), written.source)
    raise Invalid(
        f"{problem}, where {service.spec.name} has no volume. In the Compose file, change "
        f"`{source}:{written.target}` to `{source}:{target}`, and run this command again"
    )


# ------------------------------------------------------------------------------------------------ the versions


async def _probe(client: Client, spec: ServiceSpec, data: _Data, old_files: str) -> tuple[ServiceSpec, Facts]:
    """Look at the new image and the old files on their node. Returns the spec with its image pinned."""
    mounts = [plain_mount(data.mount, target=OLD_DATA, read_only=True)]
    # A bind's new files are made in a volume, on the disk that also has the container's own files.
    new_files = "/" if data.mount.type == "bind" else old_files
    async with start_job(
        client, spec, mounts, role="check", lifetime=PROBE_LIFETIME, resolve_image="always"
    ) as job:
        output = await job.run(_PROBE + METHODS[data.files.engine].probe, old_files, new_files)
        output += await probe_command(job, spec.task.container, METHODS[data.files.engine])
    lines = group_by((line.partition("=") for line in output.splitlines()), lambda line: line[0])
    facts = {name: [value for _, _, value in group] for name, group in lines.items()}
    return with_image_of(spec, job.task.spec), {**facts, "node": [job.task.node_id]}


def _identify(spec: ServiceSpec, files: DatabaseFiles, facts: Facts) -> Server:
    server = find_server(spec.task.container.image, facts["variable"])
    if server is None:
        raise _refusal(spec, files, f"{tag_of(spec)} does not say which version it has")
    return server


def _require_newer(service: Service, files: DatabaseFiles, new: Server) -> None:
    """Raise Invalid for the changes that a dump cannot make either."""
    name, old = service.spec.name, engines.describe(files)
    if new.engine != files.engine:
        raise Invalid(f"service {name} has {old}, but the image has {new}. {TO_CHANGE_ENGINE}")
    obstacle = find_obstacle(files, new)
    if obstacle and obstacle.mismatch is Mismatch.DOWNGRADE:
        raise Invalid(f"service {name} has {old}, which is newer than {new}. {describe_way_back(service)}")


def require_one_step(service: Service, files: DatabaseFiles, new: Server) -> None:
    _require_newer(service, files, new)
    obstacle = find_obstacle(files, new)
    name, old = service.spec.name, engines.describe(files)
    if obstacle and obstacle.next_version:
        raise Invalid(
            f"service {name} cannot go from {old} to {new}, because its vendor requires each release in turn: "
            f"upgrade to {obstacle.next_version} first"
        )


def find_old_library(service: Service, content: MountContent, new: TaskSpec) -> str:
    """Return the C library that has sorted the files, if the new image has another within one version. Otherwise ""."""
    change = find_other_order(new, [content], service.spec.task)
    return change.old if change else ""


async def _find_old_side(
    client: Client,
    service: Service,
    data: _Data,
    new: ServiceSpec,
    server: Server,
    anonymous: Sequence[Mount],
) -> Side:
    """Return the newest of the service's specs that can open the files. The new image may be deployed already."""
    files, current = data.files, service.spec
    series = series_of(files.engine, files.version)
    if series == series_of(server.engine, server.version) and not data.old_library:
        is_deployed = tag_of(current) == tag_of(new)
        advice = "" if is_deployed else f": `{deploy_command(current)}` is all that {tag_of(new)} needs"
        raise NothingToConvert(
            f"service {service.spec.name} already has {server}{advice}", is_deployed=is_deployed
        )
    async with aclosing(_list_specs(client, service, data.mount)) as candidates:
        async for candidate in candidates:
            image = candidate.task.container.image
            named = server_of(candidate.task)
            fits = named is None or series is None or series_of(named.engine, named.version) == series
            if data.old_library and find_c_library(candidate.task) not in ("", data.old_library):
                continue
            spec = with_server_of(current, candidate)
            mounts = _all_mounts(spec, anonymous)
            mount = next((m for m in mounts if is_same_part(m, data.mount) and not m.read_only), None)
            version = files.version or (named.version if named else "")
            if fits and mount and version and image != new.task.container.image:
                directory = clean_path(posixpath.join(mount.target, files.path))
                return Side(
                    server=Server(files.engine, version), spec=spec, mounts=mounts, directory=directory
                )
    raise Invalid(
        f"service {service.spec.name} has the files of {engines.describe(files)}, but no known image that opens them: "
        "deploy that version's tag and mount path again, and then upgrade"
    )


async def _list_specs(client: Client, service: Service, data: Mount) -> AsyncGenerator[ServiceSpec]:
    """Yield the service's spec, its earlier ones, and one from its volume's record, which outlasts `compose down`."""
    for spec in filter(None, (service.spec, service.previous_spec)):
        yield spec
    for revision in reversed(await client.revisions(stack_of(service)) if stack_of(service) else ()):
        content = (await client.revision(revision.stack, revision.number)).content
        for spec in content.services:
            if spec.name == service.spec.name:
                yield spec
    if data.type == "bind":
        return
    volume = await client.get(Volume, data.source)
    for content in (*volume.contents, *(past.content for past in reversed(volume.past_contents))):
        if content.image and content.subpath == place_of(data).subpath:
            yield with_recorded_image(service.spec, data, content)


async def _find_old_task(client: Client, change: Change) -> Task | None:
    tasks = await client.tasks([("service", change.service.id)])
    serving = (task for task in tasks if live(task) and running(task))
    return next((task for task in serving if task.spec.container.image == change.old.container.image), None)
