"""Assembles a container's OCI configuration (config.json).

Other modules of this package build most of the sections. This module builds the `root` section, which makes the root
file system read-only for `read_only: true`, and the `linux` section except for its devices and resources.
"""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from node_agent.interfaces import Launch
from node_agent.runtime import cgroups
from node_agent.runtime.cgroups import CgroupLayout
from node_agent.runtime.oci_spec.context import DEFAULT_SYSCTLS, Context, DeviceNode, Host, Json
from node_agent.runtime.oci_spec.devices import device_entry, device_nodes
from node_agent.runtime.oci_spec.mounts import mounts_part, root_propagation
from node_agent.runtime.oci_spec.process import process_part
from node_agent.runtime.oci_spec.resources import disk_paths, resources_part
from node_agent.runtime.oci_spec.security import read_security
from pyswarm.errors import Invalid
from pyswarm.rules.containers import capabilities
from pyswarm.rules.containers.devices import is_name
from pyswarm.rules.containers.system_paths import MASKED, READ_ONLY
from pyswarm.specs import ContainerSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class Bundle:
    """A container's OCI configuration. The seccomp section is kept separate, and is inserted as ready-made JSON when
    the method `text` renders config.json."""

    config: Json
    """The OCI configuration. `linux` must be its last key, so that `text` can append the seccomp profile."""
    seccomp: str | None
    """None for unconfined, "" for the default profile, otherwise a profile's content."""
    capabilities: frozenset[str]
    cgroup: str
    """The path of the container's cgroup, from the root of a cgroup hierarchy."""
    warnings: tuple[str, ...] = ()

    def text(self, seccomp: str = "") -> str:
        """Return the text of config.json. `seccomp` is a seccomp profile as JSON text, which is inserted as
        `linux.seccomp`."""
        text = json.dumps(self.config, separators=(",", ":"), ensure_ascii=False)
        return f'{text[:-2]},"seccomp":{seccomp}}}}}' if seccomp else text


def device_paths(launch: Launch) -> tuple[str, ...]:
    """Return the host paths to stat before `build`. `/dev` stands for every device."""
    container = launch.task.spec.container
    paths = ["/dev"] if container.privileged else []
    paths += [device.path_on_host for device in container.devices if not is_name(device.path_on_host)]
    return tuple(dict.fromkeys((*paths, *disk_paths(launch.task))))


def build(
    launch: Launch,
    *,
    cgroup: CgroupLayout,
    host: Host,
    systemd: bool = False,
    devices: Mapping[str, Sequence[DeviceNode]] | None = None,
) -> Bundle:
    """Build the OCI configuration of a task's container.

    `devices` maps each host path from `device_paths(launch)` to the device nodes found at that path: several for a
    directory, and none for a missing path. If an option of the task cannot be satisfied, raises Invalid with the name
    of that option.
    """
    context = Context(launch, cgroup, host, devices or {})
    spec = launch.task.spec.container
    _refuse_unsupported(spec, launch.joined)
    context.security = read_security(context)
    caps = capabilities.effective(
        spec.cap_add, spec.cap_drop, privileged=spec.privileged, available=context.host.capabilities
    )
    parent = spec.cgroup_parent or launch.cgroup_parent
    config: Json = {
        "ociVersion": "1.0.2",
        "process": process_part(context, caps),
        "root": {"path": str(launch.rootfs), "readonly": spec.read_only},
        "mounts": mounts_part(context),
        "annotations": {**(cgroups.SCOPE_PROPERTIES if systemd else {}), **spec.annotations},
        "linux": _linux(context, cgroups.runtime_path(parent, launch.task.id, systemd=systemd)),
    }
    if spec.uts_mode != "host" and launch.hostname and "uts" not in launch.joined:
        config = {"hostname": launch.hostname, **config}
    return Bundle(
        config=config,
        seccomp=context.security.seccomp,
        capabilities=frozenset(caps),
        cgroup=cgroups.container_path(parent, launch.task.id, systemd=systemd),
        warnings=tuple(context.warnings),
    )


def _refuse_unsupported(spec: ContainerSpec, joined: Collection[str]) -> None:
    """Raise Invalid for namespace and isolation modes that nodes do not support, instead of silently ignoring them."""
    private = ("", "private", "host")
    for name, value, allowed in (
        ("pid", spec.pids_mode, private),
        ("ipc", spec.ipc_mode, (*private, "shareable", "none")),
        ("uts", spec.uts_mode, private),
        ("cgroup", spec.cgroup_mode, private),
        ("userns_mode", spec.userns_mode, ("", "host")),
        ("isolation", spec.isolation, ("", "default")),
    ):
        if value not in allowed and name not in joined:
            choices = ", ".join(f"`{choice}`" for choice in allowed if choice)
            raise Invalid(f"{name}: {value!r} is not supported: use {choices} or leave it out")


def _linux(context: Context, cgroups_path: str) -> Json:
    linux: Json = {
        "namespaces": _namespaces(context),
        "cgroupsPath": cgroups_path,
        "resources": resources_part(context),
        "sysctl": _sysctls(context),
    }
    nodes = device_nodes(context)
    if nodes:
        linux["devices"] = [device_entry(path, node) for path, node, _ in nodes]
    security = context.security
    for name, configured, default in (
        ("maskedPaths", security.masked, MASKED),
        ("readonlyPaths", security.read_only, READ_ONLY),
    ):
        if configured is not None or not security.unmasked:
            linux[name] = list(default if configured is None else configured)
    propagation = root_propagation(context.launch.mounts)
    if propagation:
        linux["rootfsPropagation"] = propagation
    return linux


def _namespaces(context: Context) -> list[Json]:
    launch, spec = context.launch, context.spec
    result: list[Json] = [{"type": "mount"}]
    if launch.netns is not None:
        result.append({"type": "network", "path": str(launch.netns)})
    if spec.uts_mode != "host":
        result.append(_namespace(launch, "uts"))
    if spec.pids_mode != "host":
        result.append(_namespace(launch, "pid"))
    if spec.ipc_mode != "host":
        result.append(_namespace(launch, "ipc"))
    if _private_cgroup(context):
        result.append({"type": "cgroup"})
    return result


def _namespace(launch: Launch, kind: str) -> Json:
    """Return the entry for a new namespace, or for joining another container's."""
    return {"type": kind, "path": str(launch.joined[kind])} if kind in launch.joined else {"type": kind}


def _private_cgroup(context: Context) -> bool:
    """Return whether the container gets its own cgroup namespace. As in Docker, the default is yes on v2 (even if
    privileged) and no on v1."""
    mode = context.spec.cgroup_mode
    if mode == "private" and not context.cgroup.namespaces:
        raise Invalid("cgroup: this kernel has no cgroup namespaces: leave out `cgroup: private`")
    if not mode:
        return context.cgroup.version == "v2" and context.cgroup.namespaces
    return mode == "private"


def _sysctls(context: Context) -> dict[str, str]:
    launch, spec = context.launch, context.spec
    values: dict[str, str] = {}
    if launch.netns is not None:
        values = {name: value for name, value in DEFAULT_SYSCTLS.items() if name in context.host.sysctls}
    if spec.domainname:
        if spec.uts_mode == "host":
            raise Invalid(
                "domainname: cannot be set with `uts: host`, which uses the host's name: remove one of them"
            )
        values["kernel.domainname"] = spec.domainname
    for name, value in spec.sysctls.items():
        if name.startswith("net.") and launch.netns is None:
            raise Invalid(
                f"sysctls.{name}: cannot be set for a container that uses the host's network: set it on the host"
            )
        values[name] = value
    return values
