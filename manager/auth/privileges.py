"""Finds the settings in a service spec that give access to the node: its files, devices, networks or privileges.
Does no I/O.

Such access gives control of the node, and on a manager it gives control of the whole cluster, so only administrators
may grant it. Each container field is either in `HARMLESS` or has a rule in `_FIELD_RULES`; any other field counts as
privileged as soon as it is set."""

import dataclasses
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from pyswarm.plumbing.message import default_of
from pyswarm.rules.volumes.backup_rules import NO_OVERRIDES
from pyswarm.specs import BackupSpec, ContainerSpec, Driver, Hook, Mount, PreStartHook, TaskSpec, VolumeSpec

HARMLESS = frozenset(
    (
        *("image", "pull_policy", "command", "args", "env", "dir", "user", "groups", "group_add", "labels"),
        *("hostname", "domainname", "hosts", "dns_nameservers", "dns_search", "dns_options", "links"),
        *(
            "init",
            "tty",
            "open_stdin",
            "attach_first",
            "stdin_once",
            "console_size",
            "read_only",
            "no_new_privileges",
            "cap_drop",
        ),
        *("stop_signal", "stop_grace_period", "healthcheck", "ulimits", "sysctls", "shm_size", "storage_opt"),
        *("secrets", "configs", "device_requests", "mac_address", "volume_sources", "shared_with"),
    )
)
"""The ContainerSpec fields that cannot affect anything outside the container, and so need no administrator.

Some of them are harmless only because they are restricted elsewhere. `manager.auth.rbac` checks who owns the
secrets and configs, and who shares the volumes. Only sysctls of the container's own namespaces can be set.
`device_requests` are limited to the devices that the node's administrator has declared (CDI)."""
_CAPABILITIES = (
    "CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP NET_BIND_SERVICE SYS_CHROOT KILL "
    "AUDIT_WRITE IPC_LOCK"
)
CAPABILITIES = frozenset(_CAPABILITIES.split())
"""The default capabilities, plus IPC_LOCK (keeping memory out of swap)."""
MOUNTS = ("volume", "tmpfs", "image", "bundle")
_TMPFS = "size mode uid gid nr_inodes nr_blocks ro rw exec noexec suid nosuid dev nodev noatime relatime"
TMPFS_OPTIONS = frozenset(_TMPFS.split())
"""The options of tmpfs(5). Others could turn it into a different mount: `bind` would expose the node's files."""
PRIVATE_MODES = ("", "private", "none", "shareable")
"""The namespace modes that give the container its own namespace."""
LOCAL_LOGS = ("", "none", "local", "json-file", "journald")
_SERVER = re.compile(r"((udp|tcp|tcp\+tls)://)?[\w.:\[\]-]*")
_LOG_FILES = ("syslog-tls-ca-cert", "syslog-tls-cert", "syslog-tls-key")
_PLACEHOLDER = re.compile(r"\{\{ *\.(Task\.(Slot|ID|Name)|Service\.(ID|Name)|Node\.(ID|Hostname)) *\}\}")
"""The template placeholders that a user with the operator role may use in a volume's name. Other placeholders could
expand to the name of any volume, and no check would catch that: the node expands templates only after the request was
authorized."""


def of_task(task: TaskSpec) -> list[str]:
    """Return the task's privileged settings, named as in a Compose file."""
    container = task.container
    found = [
        setting for field in dataclasses.fields(ContainerSpec) for setting in _of_field(container, field)
    ]
    if task.runtime:
        found.append(f"runtime: {task.runtime}")
    if task.log_driver is not None and task.log_driver.name not in LOCAL_LOGS:
        found += [
            f"logging: {key}" for key, value in task.log_driver.options.items() if _refers_to_node(key, value)
        ]
    return found


def _refers_to_node(key: str, value: str) -> bool:
    """Return whether a log driver option refers to a file or socket on the node."""
    return key in _LOG_FILES or (
        key.endswith("address") and ("unix" in value.lower() or not _SERVER.fullmatch(value))
    )


def _of_field(container: ContainerSpec, field: dataclasses.Field[Any]) -> Iterable[str]:
    if field.name in HARMLESS:
        return ()
    value = getattr(container, field.name)
    if field.name in _FIELD_RULES:
        return _FIELD_RULES[field.name](value)
    return () if value == default_of(field) else (field.name,)


def of_volume(spec: VolumeSpec, previous: VolumeSpec) -> list[str]:
    """Return the names of the settings that differ from `previous` and that only an administrator may change.

    Backup settings are restricted because a backup runs restic as root on the node. The `before` and `after` hooks are
    restricted because they run commands in any container that mounts the volume. Privileged driver settings are
    restricted too.
    """
    found = of_driver(spec.driver) if spec.driver != previous.driver else []
    changed = {
        "backup": _is_restricted_change(previous.backup or NO_OVERRIDES, spec.backup or NO_OVERRIDES),
        "before": spec.before != previous.before,
        "after": spec.after != previous.after,
    }
    return [*found, *(name for name, differs in changed.items() if differs)]


def _is_restricted_change(old: BackupSpec, new: BackupSpec) -> bool:
    """Return whether more changes than `every`. Another `keep` or `point_in_time` can delete existing backups."""
    switched = set(old.inherited).symmetric_difference(new.inherited) - {"every"}
    if (
        "point_in_time" in new.inherited
    ):  # the first deploy of a file from 0.10.0 does this, and it deletes nothing
        switched.discard("point_in_time")
    return bool(switched) or dataclasses.replace(new, every=old.every, inherited=old.inherited) != old


def of_driver(driver: Driver | None) -> list[str]:
    """Return a volume driver's privileged settings. The local driver can mount anything that its options specify."""
    if driver is None:
        return []
    if driver.name not in ("", "local"):
        return [f"driver: {driver.name}"]
    options = driver.options
    if not options:
        return []
    if options.get("type") != "tmpfs":
        return [f"driver_opts: {options.get('type') or ('device' if options.get('device') else 'o')}"]
    if options.get("device", "tmpfs") not in ("tmpfs", "none"):
        return ["driver_opts: device"]
    if any("{{" in value for value in options.values()):
        return ["driver_opts with a template placeholder"]
    invalid = _invalid_tmpfs_option(options.get("o", "").split(","))
    return [f"driver_opts: {invalid}"] if invalid else []


def _invalid_tmpfs_option(options: Iterable[str]) -> str:
    """Return the first mount option that is not a valid tmpfs option, or "" if there is none."""
    names = (option.partition("=")[0].strip().lower() for option in options)
    return next((name for name in names if name and name not in TMPFS_OPTIONS), "")


def _mounts(mounts: Iterable[Mount]) -> Iterable[str]:
    for mount in mounts:
        if mount.type not in MOUNTS:
            yield f"{mount.type} {mount.source}"
        elif "{{" in _PLACEHOLDER.sub("", mount.source):
            yield f"a template in {mount.source}"
        elif invalid := _invalid_tmpfs_option(mount.tmpfs_options):
            yield f"tmpfs: {invalid}"
        else:
            yield from of_driver(mount.volume_driver)


def _capabilities(names: Iterable[str]) -> Iterable[str]:
    for name in names:
        if name.strip().upper().removeprefix("CAP_") not in CAPABILITIES:
            yield f"cap_add: {name}"


def _hooks(hooks: Iterable[Hook | PreStartHook]) -> Iterable[str]:
    return ["a privileged hook"] if any(hook.privileged for hook in hooks) else ()


def _namespace(name: str) -> Callable[[str], Iterable[str]]:
    return lambda value: () if value in PRIVATE_MODES else (f"{name}: {value}",)


_FIELD_RULES: Mapping[str, Callable[[Any], Iterable[str]]] = {
    "mounts": _mounts,
    "cap_add": _capabilities,
    "pre_start": _hooks,
    "post_start": _hooks,
    "pre_stop": _hooks,
    "network_mode": _namespace("network_mode"),
    "pids_mode": _namespace("pid"),
    "ipc_mode": _namespace("ipc"),
    "uts_mode": _namespace("uts"),
    "cgroup_mode": _namespace("cgroup"),
    "oom_score_adj": lambda value: () if value >= 0 else ("oom_score_adj",),
}
"""For each container field, a function that returns the settings in its value that need an administrator (`Any`,
because each field has its own type)."""
