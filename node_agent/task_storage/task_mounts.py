"""Prepares a container's mounts: volumes, bind mounts and tmpfs.

Mounts are made with mount(2), without a subprocess. An empty volume or `subpath` is first filled with the image's
files, unless the mount sets `nocopy`."""

import asyncio
import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from node_agent.interfaces import BindMount, BindSourceMissing, ImageConfig, Paths, shared_memory
from node_agent.runtime.oci_spec.mounts import DEFAULT_SHM
from node_agent.storage import confined, mounts
from node_agent.task_storage.image_files.following import ImageFollower, Source, find_source
from node_agent.threads import in_thread
from node_agent.volumes.copies import VolumeCopies
from node_agent.volumes.store import LocalVolume, VolumeStore, check_name, from_spec
from node_agent.volumes.uses import VolumeUses
from pyswarm.errors import Invalid, PyswarmError, reworded
from pyswarm.host import presence
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Task, Volume
from pyswarm.objects.anonymous_volumes import clean_path, generated_name, shares_volumes
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import SingleFlight
from pyswarm.rules.bundles.names import is_project_mount
from pyswarm.rules.containers import docker_socket
from pyswarm.rules.containers.mount_options import FILE_SUFFIXES
from pyswarm.specs import Mount

_PROPAGATIONS = ("", "private", "rprivate", "shared", "rshared", "slave", "rslave")
_MODE_MASK = 0o7777
_DOCKERS_DATA = Path("/var/lib/docker")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Fill:
    """A volume, or a subpath of it, that gets the image's files at `target` if it is empty."""

    volume: str
    subpath: str
    target: str
    source: Source | None


@dataclass(slots=True)
class _MountPlan:
    """The inputs and results of preparing one task's mounts."""

    task: Task
    image: ImageConfig
    lower: Path
    volumes: Mapping[str, Volume]
    mounts: list[BindMount] = field(default_factory=list[BindMount])
    used: list[str] = field(default_factory=list[str])
    written: list[str] = field(default_factory=list[str])
    """The volumes in `used` that the task may write to."""
    fills: list[_Fill] = field(default_factory=list[_Fill])
    sources: list[Source] = field(default_factory=list[Source])

    @property
    def owner(self) -> str:
        """The id that is recorded as the user of the task's volumes, and as the owner of its anonymous volumes.

        This is the task's id or, for a standalone (`docker run`) container, the container's id."""
        return self.task.layer or self.task.id


class TaskMounts:
    """Prepares the mounts for the tasks of one node."""

    def __init__(
        self, paths: Paths, volumes: VolumeStore, uses: VolumeUses, copies: VolumeCopies, clock: Clock
    ) -> None:
        self._paths = paths
        self._volumes = volumes
        self._uses = uses
        self._copies = copies
        self._clock = clock
        self.follower = ImageFollower(paths, volumes)
        self._filling = SingleFlight[tuple[str, str], None]()

    async def make(
        self, task: Task, image: ImageConfig, lower: Path, volumes: Mapping[str, Volume]
    ) -> list[BindMount]:
        """Prepare and return the task's mounts, except secrets and configs. `lower` is the image's root, and `volumes`
        are the cluster's volume objects."""
        work = _MountPlan(task, image, lower, {volume.spec.name: volume for volume in volumes.values()})
        if _touches_devices(work):
            await asyncio.to_thread(self._volume_mounts, work)
        elif image.volumes or task.spec.container.mounts:
            await in_thread(self._volume_mounts, work)
        # A whole volume comes first, because its files may include a subpath.
        for fill in sorted(work.fills, key=lambda fill: fill.subpath):
            await self._fill_once(fill, lower)
        if work.sources:
            await in_thread(self.follower.prepare, task, work.sources)
        if work.mounts:
            await in_thread(self._subpaths, work)
        if task.spec.container.ipc_mode == "shareable":
            work.mounts.append(self._shared_memory(task))
        return work.mounts

    async def note_mount_points(self, task: Task, binds: Sequence[BindMount]) -> None:
        """Record which of the task's mounts lie in its volumes, and which subpaths it mounts. Mount points would
        otherwise count as the task's data, and a refill could remove them."""
        named = {
            clean_path(m.target): m for m in task.spec.container.mounts if m.type == "volume" and m.source
        }
        for outer in binds:
            anonymous = Mount(source=generated_name(task.layer or task.id, outer.target), target=outer.target)
            mount, prefix = named.get(outer.target, anonymous), f"{outer.target}/"
            if mount is anonymous and outer.source != str(self._volumes.data(mount.source)):
                continue
            inner = [bind.target.removeprefix(prefix) for bind in binds if bind.target.startswith(prefix)]
            # A file that is only read may be replaced: its reader gets the new one with its next task.
            if mount.volume_subpath and (not mount.read_only or Path(outer.source).is_dir()):
                inner.append(".")
            if paths := [posixpath.normpath(posixpath.join(mount.volume_subpath, path)) for path in inner]:
                await asyncio.to_thread(self.follower.note_mount_points, mount.source, paths)

    def check_binds(self, task: Task, image: ImageConfig, lower: Path) -> None:
        """Check the task's bind mounts without mounting them, and raise the error that `make` would raise.

        Like `make`, it creates missing source directories where the mount asks for that.
        """
        work = _MountPlan(task, image, lower, {})
        for number, mount in enumerate(task.spec.container.mounts):
            if mount.type == "bind":
                self._numbered_mount(work, number, mount)

    def _numbered_mount(self, work: _MountPlan, number: int, mount: Mount) -> BindMount:
        """Prepare one mount. An error identifies the mount by its index, such as `mounts[2]`."""
        where = f"mounts[{number}]"
        target = _target(where, mount.target)
        try:
            return self._mount(work, mount, target)
        except OSError as error:
            raise Invalid(f"{where}: {mount.source or target}: {error.strerror}") from error
        except PyswarmError as error:
            raise reworded(error, f"{where}: {error}") from error

    def _volume_mounts(self, work: _MountPlan) -> None:
        for number, mount in enumerate(work.task.spec.container.mounts):
            work.mounts.append(self._numbered_mount(work, number, mount))
        used_targets = {mount.target for mount in work.mounts}
        for target in work.image.volumes:
            clean = clean_path(target)
            if clean not in used_targets:
                work.mounts.append(self._volume(work, Mount(target=clean), clean))
        if work.used:
            self._uses.note(work.owner, work.used)
            self._copies.record_acquired(work.written, work.task)

    def _mount(self, work: _MountPlan, mount: Mount, target: str) -> BindMount:
        if mount.type == "bind":
            return self._bind(work, mount, target)
        if mount.type == "volume":
            return self._volume(work, mount, target)
        if mount.type == "bundle":
            return BindMount(source="", target=target, options=("rbind", "rprivate", "ro"))
        if mount.type == "tmpfs":
            return self._tmpfs(mount, target)
        raise Invalid(f"mount type {mount.type!r} is not supported: use bind, volume, tmpfs or image")

    def _bind(self, work: _MountPlan, mount: Mount, target: str) -> BindMount:
        source = Path(mount.source)
        if not source.is_absolute() or ".." in source.parts:
            raise Invalid(f"bind source must be an absolute path without `..`: {mount.source!r}")
        if mount.bind_propagation not in _PROPAGATIONS:
            raise Invalid(f"invalid propagation mode {mount.bind_propagation!r}")
        if mount.source in docker_socket.PATHS:
            source = self._engine_socket(source)
        elif (mapped := self._map_docker_path(source)) is not None:
            source = mapped
        elif not presence.exists(source):
            if not mount.bind_create_host_path or _meant_as_file(source, target, work.lower):
                raise BindSourceMissing(str(source))
            source.mkdir(parents=True, exist_ok=True)
        bind_type = "bind" if mount.bind_non_recursive else "rbind"
        propagation = mount.bind_propagation or "rprivate"
        if not mount.read_only:
            return BindMount(source=str(source), target=target, options=(bind_type, propagation))
        recursive_read_only = (
            bind_type == "rbind" and propagation == "rprivate" and mount.bind_read_only != "top"
        )
        if mount.bind_read_only == "whole" and not recursive_read_only:
            raise Invalid(f"{target}: a recursively read-only bind mount requires `rprivate` propagation")
        read_only = "rro" if recursive_read_only else "ro"
        return BindMount(source=str(source), target=target, options=(bind_type, propagation, read_only))

    def _engine_socket(self, requested: Path) -> Path:
        """Return the socket that serves the Engine API on this node: pyswarm's, or else that of a local
        Docker daemon.
        """
        engine_socket = self._paths.docker_socket
        if engine_socket is not None:
            return engine_socket
        if requested.is_socket():
            return requested
        raise Invalid(
            f"this node has no Docker socket ({requested}): constrain the service to managers, or label the node "
            f"{docker_socket.NODE_LABEL}=true"
        )

    def _map_docker_path(self, requested: Path) -> Path | None:
        """Map a bind mount's source below /var/lib/docker to the same path below the agent's state directory. Returns
        None unless the requested path is missing and the mapped path exists.

        Tools such as Portainer's agent mount Docker's volume directory. The mapping makes them work, because pyswarm
        stores volumes in the same layout as Docker.
        """
        if not requested.is_relative_to(_DOCKERS_DATA) or requested.exists():
            return None
        (self._paths.state / "volumes").mkdir(mode=0o700, exist_ok=True)
        mapped = self._paths.state / requested.relative_to(_DOCKERS_DATA)
        return mapped if mapped.exists() else None

    def _tmpfs(self, mount: Mount, target: str) -> BindMount:
        """Return a tmpfs mount. As in Docker, its default mode is that of the image's directory at the target, or
        1777."""
        options = ["nosuid", "nodev", "noexec"]
        if mount.tmpfs_mode:
            options.append(f"mode={mount.tmpfs_mode & _MODE_MASK:o}")
        if mount.tmpfs_size:
            options.append(f"size={mount.tmpfs_size}")
        options += mount.tmpfs_options
        if mount.read_only:
            options.append("ro")
        return BindMount(source="tmpfs", target=target, type="tmpfs", options=tuple(options))

    def _volume(self, work: _MountPlan, mount: Mount, target: str) -> BindMount:
        if mount.source:
            volume = self._open_named_volume(work, mount)
        else:
            volume = self._volumes.create(self._anonymous(work, mount, target))
            task = work.task
            self._volumes.note_origin(
                volume.name, f"{task.service_name}.{task.slot or task.node_id}:{target}"
            )
        data = self._volumes.attach(volume)
        work.used.append(volume.name)
        if mount.bundle or not (mount.read_only or volume.anonymous):
            work.written.append(volume.name)
        if not mount.volume_no_copy:
            self._plan_fill(work, mount, volume, target)
        options = ("rbind", "rprivate", "rro") if mount.read_only else ("rbind", "rprivate")
        return BindMount(source=str(data), target=target, options=options)

    def _plan_fill(self, work: _MountPlan, mount: Mount, volume: LocalVolume, target: str) -> None:
        subpath, source = mount.volume_subpath, None
        # An unshared anonymous volume needs no refill: while it is unwritten, each task gets a new one.
        # Other machines may write to external storage unseen.
        if (mount.source or shares_volumes(work.task)) and not (subpath or volume.options):
            named = replace(mount, source=volume.name, target=target)
            if source := find_source(work.task, work.image.id, work.lower, named):
                work.sources.append(source)
        if subpath or self._volumes.needs_filling(volume.name):
            work.fills.append(_Fill(volume=volume.name, subpath=subpath, target=target, source=source))

    def _open_named_volume(self, work: _MountPlan, mount: Mount) -> LocalVolume:
        """Return the mount's volume, which is created unless the cluster's record says that it has data here."""
        wanted, replaces_options = self._volume_to_create(work, mount)
        record = work.volumes.get(wanted.name)
        if record is None or record.node_id != work.task.node_id:
            return self._volumes.create(wanted, change=replaces_options)
        self._copies.require_data(record)
        volume = self._volumes.create(wanted, change=replaces_options)
        # A reader may start just after a restore's swap, while the record still has the previous generation.
        if not mount.read_only:
            self._copies.record_home(record)
        return volume

    def _volume_to_create(self, work: _MountPlan, mount: Mount) -> tuple[LocalVolume, bool]:
        """Return (volume, overwrite) for a mount. `volume` is the volume to create. `overwrite` says whether to replace
        the driver options if this node already has a volume of that name.

        If the managers have a spec for the volume, the options come from that spec and `overwrite` is true. Otherwise
        they come from the mount, and `overwrite` is true if the mount specifies any. Replacing the options makes every
        node mount the same storage."""
        name, now = check_name(mount.source), self._clock.now()
        known, driver = work.volumes.get(name), mount.volume_driver
        if known is not None:
            return from_spec(known.spec, now), True
        if driver is not None and driver.name not in ("", "local"):
            raise Invalid(
                f"volume driver {driver.name!r} is not available on this node: use the local driver"
            )
        options = dict(driver.options) if driver is not None else {}
        wanted = LocalVolume(name=name, options=options, labels=dict(mount.volume_labels), created=now)
        return wanted, bool(options)

    def _anonymous(self, work: _MountPlan, mount: Mount, target: str) -> LocalVolume:
        return LocalVolume(
            name=generated_name(work.owner, target),
            options=dict(mount.volume_driver.options) if mount.volume_driver else {},
            labels=dict(mount.volume_labels),
            created=self._clock.now(),
            anonymous=True,
            task_id=work.owner,
            stack=stack_of(work.task),
        )

    async def _fill_once(self, fill: _Fill, lower: Path) -> None:
        """Copy the image's files into an empty volume or subpath. Concurrent callers share one copy operation.

        Cancelling a caller leaves the copy running, because other callers may need it and a thread cannot be stopped.
        """

        def copy() -> None:
            if fill.subpath:
                self._volumes.fill_subpath(fill.volume, fill.subpath, lower, fill.target)
            else:
                self.follower.fill(fill.volume, lower, fill.target, fill.source)

        try:
            await self._filling.do((fill.volume, fill.subpath), lambda: asyncio.to_thread(copy))
        except OSError as error:
            raise Invalid(
                f"volume {fill.volume}: cannot copy the image's {fill.target}: {error.strerror} ({error.filename})"
            ) from error

    def _subpaths(self, work: _MountPlan) -> None:
        """Prepare the mounts that select a `subpath` of a volume or image. Each subpath is bind-mounted onto a
        directory that the agent owns, and the container then mounts that directory.

        The subpath is opened first and mounted by its file descriptor. A running container therefore cannot swap in a
        symlink that leads out of the volume.
        """
        for number, mount in enumerate(work.task.spec.container.mounts):
            mount_point = self._paths.mount_source(work.task.id, number)
            if is_project_mount(mount):  # `ProjectMounts` binds it when the task starts
                work.mounts[number] = replace(work.mounts[number], source=str(mount_point))
            elif mount.type in ("volume", "bind") and mount.volume_subpath:
                prepared = work.mounts[number]
                try:
                    bind_subpath(Path(prepared.source), mount.volume_subpath, mount_point)
                except OSError as error:
                    raise _subpath_error(number, mount, error) from error
                work.mounts[number] = BindMount(
                    source=str(mount_point), target=prepared.target, options=prepared.options
                )

    def rebind_subpaths(self, task: Task) -> None:
        """Bind the task's read-only subpaths of volumes again. A whole volume is mounted by its path at each start."""
        for number, mount in enumerate(task.spec.container.mounts):
            mount_point = self._paths.mount_source(task.id, number)
            if mount.type == "volume" and mount.source and mount.read_only and mounts.is_mount(mount_point):
                mounts.unmount(mount_point)
                try:
                    bind_subpath(self._volumes.data(mount.source), mount.volume_subpath, mount_point)
                except OSError as error:
                    raise _subpath_error(number, mount, error) from error

    def _shared_memory(self, task: Task) -> BindMount:
        """Mount a tmpfs for the task's /dev/shm so that other containers can share it. If the OCI runtime created
        /dev/shm, it would be private to the container."""
        mount_point = self._paths.shm(task.id)
        if not mounts.is_mount(mount_point):
            mount_point.mkdir(parents=True, exist_ok=True)
            size = task.spec.container.shm_size or DEFAULT_SHM
            flags = mounts.MS_NOSUID | mounts.MS_NODEV | mounts.MS_NOEXEC
            mounts.mount("shm", mount_point, "tmpfs", flags, f"mode=1777,size={size}")
        return shared_memory(mount_point)


def _subpath_error(number: int, mount: Mount, error: OSError) -> Invalid:
    return Invalid(
        f"mounts[{number}]: cannot access path in {mount.type} {mount.source}: "
        f"subpath {mount.volume_subpath!r}: {error.strerror}"
    )


def _touches_devices(work: _MountPlan) -> bool:
    """Return whether mounting may block because a volume has driver options, such as an NFS volume."""
    drivers = [mount.volume_driver for mount in work.task.spec.container.mounts]
    return any(driver and driver.options for driver in drivers) or any(
        volume.spec.driver.options for volume in work.volumes.values()
    )


def _meant_as_file(source: Path, target: str, lower: Path) -> bool:
    """Return whether a missing bind source was meant to be a file, so that creating a directory would do harm.

    That is assumed if the image has a file at the target, or if source and target have the same file suffix."""
    if source.suffix in FILE_SUFFIXES and source.suffix == Path(target).suffix:
        return True
    try:
        with confined.path_in_root(lower, target) as found:
            return found.is_file()
    except OSError:
        return False


def _target(where: str, target: str) -> str:
    """Validate and normalize a mount target: it must be absolute, contain no `..`, and not be the root."""
    if not target.startswith("/"):
        raise Invalid(f"{where}: invalid mount target, must be an absolute path in the container: {target!r}")
    if ".." in target.split("/"):
        raise Invalid(f"{where}: invalid mount target, `..` is not allowed: {target!r}")
    clean = clean_path(target)
    if clean == "/":
        raise Invalid(f"{where}: invalid mount target, destination can't be '/'")
    return clean


def refuse_duplicates(found: Sequence[BindMount]) -> None:
    seen = set[str]()
    for mount in found:
        if mount.target in seen:
            raise Invalid(f"mounts: duplicate mount point: {mount.target}")
        seen.add(mount.target)


def bind_subpath(data: Path, subpath: str, mount_point: Path) -> None:
    """Bind `subpath` of the directory `data` onto `mount_point`, unless something is mounted there."""
    with confined.path_in_root(data, subpath) as source:
        if not mounts.is_mount(mount_point):
            mount_point.parent.mkdir(parents=True, exist_ok=True)
            if source.is_dir():
                mount_point.mkdir(exist_ok=True)
            else:
                mount_point.touch()
            mounts.mount(str(source), mount_point, "", mounts.MS_BIND | mounts.MS_REC)
