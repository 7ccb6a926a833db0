"""Builds the `mounts` section of a container's OCI configuration. It also handles mount propagation, and mounts the
binary of the init process for `init: true`."""

from collections.abc import Sequence

from node_agent.interfaces import BindMount
from node_agent.runtime.oci_spec.context import Context, Json
from pyswarm.errors import Invalid

DEFAULT_SHM = 64 << 20
INIT_TARGET = "/sbin/docker-init"


def _mount(target: str, kind: str, source: str, *options: str) -> Json:
    return {"destination": target, "type": kind, "source": source, "options": list(options)}


_PROC = _mount("/proc", "proc", "proc", "nosuid", "noexec", "nodev")
_DEV = _mount("/dev", "tmpfs", "tmpfs", "nosuid", "strictatime", "mode=755", "size=65536k")
_DEVPTS = _mount(
    "/dev/pts", "devpts", "devpts", "nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"
)
_SYS = _mount("/sys", "sysfs", "sysfs", "nosuid", "noexec", "nodev", "ro")
_CGROUP = _mount("/sys/fs/cgroup", "cgroup", "cgroup", "ro", "nosuid", "noexec", "nodev")
_MQUEUE = _mount("/dev/mqueue", "mqueue", "mqueue", "nosuid", "noexec", "nodev")
_SYS_RW = _mount("/sys", "sysfs", "sysfs", "nosuid", "noexec", "nodev", "rw")
_CGROUP_RW = _mount("/sys/fs/cgroup", "cgroup", "cgroup", "rw", "nosuid", "noexec", "nodev")
_HOST_SHM = _mount("/dev/shm", "bind", "/dev/shm", "rbind")


def mounts_part(context: Context) -> list[Json]:
    """Return the default mounts that the task does not override, then the task's mounts, then the init binary."""
    user_mounts = [_user_mount(context, mount) for mount in context.launch.mounts]
    taken = {str(mount["destination"]) for mount in user_mounts}
    result = [mount for mount in _default_mounts(context) if not _replaced(str(mount["destination"]), taken)]
    result += user_mounts
    if context.spec.init:
        if not context.host.init:
            raise Invalid("init: this node has no init program: install it with `apt-get install catatonit`")
        result.append(_mount(INIT_TARGET, "bind", context.host.init, "bind", "ro", "rprivate"))
    return result


def _replaced(target: str, taken: set[str]) -> bool:
    return target in taken or ("/dev" in taken and target.startswith("/dev/"))


def _default_mounts(context: Context) -> list[Json]:
    spec = context.spec
    mounts = [_PROC, _DEV, _DEVPTS, _SYS_RW if spec.privileged else _SYS]
    mounts.append(_CGROUP_RW if context.security.writable_cgroups else _CGROUP)
    mounts.append(_MQUEUE)
    if spec.ipc_mode == "host":
        return [*mounts, _HOST_SHM]
    if spec.ipc_mode != "none":
        size = spec.shm_size or DEFAULT_SHM
        mounts.append(
            _mount("/dev/shm", "tmpfs", "shm", "nosuid", "noexec", "nodev", "mode=1777", f"size={size}")
        )
    return mounts


def _user_mount(context: Context, mount: BindMount) -> Json:
    options, target = mount.options, _clean(mount.target)
    if "rro" in options and not context.host.recursive_read_only:
        if any(m.bind_read_only == "whole" and _clean(m.target) == target for m in context.spec.mounts):
            raise Invalid(
                f"mounts: {target} cannot be made recursively read-only: this requires Linux 5.12 and runc 1.1"
            )
        options = tuple("ro" if option == "rro" else option for option in options)
    return _mount(target, mount.type, mount.source, *options)


def _clean(target: str) -> str:
    return "/" + "/".join(part for part in target.split("/") if part not in ("", "."))


def root_propagation(mounts: Sequence[BindMount]) -> str:
    """Return the propagation mode for the container's root mount, or "" for the default. As in Docker, it is `shared`
    if any bind mount is shared, and otherwise `rslave` if any is a slave mount."""
    options = {option for mount in mounts for option in mount.options}
    if options & {"shared", "rshared"}:
        return "shared"
    return "rslave" if options & {"slave", "rslave"} else ""
