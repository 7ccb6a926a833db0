"""Support for the Container Device Interface (CDI) 1.0: devices that are requested by name.

Tools such as `nvidia-ctk cdi generate` write spec files that list what a container needs for `nvidia.com/gpu=0`: device
nodes, libraries, variables and hooks. A service can name devices (`devices: ["nvidia.com/gpu=0"]`), request a kind
(`gpus: all`, `reservations.devices`), or reserve them exclusively (`generic_resources`). This module turns those
requests into changes to the OCI configuration. Only `read` accesses the disk."""

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

lazy import yaml

from node_agent.runtime.oci_spec.context import DeviceNode, Json
from pyswarm.errors import Invalid
from pyswarm.objects import Task
from pyswarm.rules.containers.devices import is_name, kind_of, serves
from pyswarm.specs import DeviceRequest, GenericResource

log = logging.getLogger(__name__)

DIRECTORIES = (Path("/etc/cdi"), Path("/var/run/cdi"))
"""The directories with CDI spec files. Later ones take precedence."""
ALL = "all"
"""By convention, the device name that stands for all devices of a kind."""
_SUPPORTED = frozenset(("env", "deviceNodes", "mounts", "hooks", "additionalGids"))
_REQUIRED_KEYS = {
    "deviceNodes": ("path",),
    "mounts": ("hostPath", "containerPath"),
    "hooks": ("hookName", "path"),
}
"""The required keys in each kind of CDI container edit."""


@dataclass(frozen=True, slots=True)
class Device:
    """A CDI device, and the edits that it makes to a container."""

    name: str
    """The device's full CDI name: `vendor.com/class=name`."""
    edits: Json
    """The device's `containerEdits`."""
    common: Json
    """The spec file's top-level `containerEdits`, applied once for all its devices."""

    @property
    def kind(self) -> str:
        return kind_of(self.name)

    @property
    def nodes(self) -> tuple[str, ...]:
        """The paths of the device's nodes in /dev. Two names for the same device have the same paths."""
        return tuple(sorted(str(node.get("path")) for node in self.edits.get("deviceNodes") or ()))


Devices = Mapping[str, Device]
"""Devices by name, in the order of the spec files."""


# ------------------------------------------------------------------------------------------ descriptions


def read(directories: Iterable[Path] = ()) -> Devices:
    """Return all CDI devices on this machine, from DIRECTORIES by default. An invalid spec file is logged and
    skipped."""
    found: dict[str, Device] = {}
    for directory in directories or DIRECTORIES:
        in_directory: dict[str, Device] = {}
        for path in sorted(directory.glob("*")):
            if path.suffix not in (".json", ".yaml", ".yml"):
                continue
            try:
                for device in parse(path.read_text()):
                    if device.name in in_directory:
                        log.warning(
                            "the CDI spec %s defines the device %s, which another spec file also defines",
                            path,
                            device.name,
                        )
                    in_directory[device.name] = device
            except (OSError, Invalid) as error:
                log.warning("%s is not a valid CDI spec: %s", path, error)
        found.update(in_directory)
    return found


def parse(text: str) -> Sequence[Device]:
    """Parse the devices of one spec file (JSON or YAML). Raises Invalid."""
    try:
        spec = yaml.safe_load(text)
        if str(spec["cdiVersion"]).partition(".")[0] not in ("0", "1"):
            raise Invalid(f"cdiVersion {spec['cdiVersion']} is not supported: it must be 0.x or 1.x")
        common = _edits(spec)
        devices = [
            Device(f"{spec['kind']}={device['name']}", _edits(device), common)
            for device in spec.get("devices") or ()
        ]
    except (yaml.YAMLError, KeyError, TypeError, AttributeError) as error:
        raise Invalid(f"the file is not in CDI format: {error!r}") from None
    if invalid := [device.name for device in devices if not is_name(device.name)]:
        raise Invalid(f"{invalid[0]!r} is not a device name of the form vendor.com/class=name")
    return devices


def _edits(holder: Json) -> Json:
    edits: Json = holder.get("containerEdits") or {}
    for kind, needed in _REQUIRED_KEYS.items():
        for entry in edits.get(kind) or ():
            for name in needed:
                if not isinstance(entry[name], str):
                    raise Invalid(f"containerEdits.{kind}: {name} is not a string: {entry[name]!r}")
    return edits


def distinct(devices: Devices, kind: str) -> Sequence[Device]:
    """Return each device of a kind once, even if it has several names (an index and a UUID). The `all` device is left
    out."""
    unique: dict[object, Device] = {}
    for device in devices.values():
        if device.kind == kind and device.name != f"{kind}={ALL}":
            unique.setdefault(device.nodes or device.name, device)
    return tuple(unique.values())


def resources(devices: Devices) -> tuple[GenericResource, ...]:
    """Return the devices as generic resources that services can reserve."""
    kinds = dict.fromkeys(device.kind for device in devices.values())
    return tuple(
        GenericResource(kind=kind, string_value=device.name.partition("=")[2])
        for kind in kinds
        for device in distinct(devices, kind)
    )


# ----------------------------------------------------------------------------------------- device requests


def wants_devices(task: Task) -> bool:
    """Return whether the task requests any device by name or kind."""
    return bool(task.spec.container.device_requests or _named_devices(task))


def _named_devices(task: Task) -> list[str]:
    """Return the devices that the scheduler reserved for the task, then those that it requests by name."""
    reserved = (f"{resource.kind}={resource.string_value}" for resource in task.assigned_generic)
    requested = (device.path_on_host for device in task.spec.container.devices)
    return [name for name in (*reserved, *requested) if is_name(name)]


def chosen(task: Task, devices: Devices) -> Sequence[Device]:
    """Return the devices for a task. Raises Invalid, naming the field, if the node lacks one."""
    names = _named_devices(task)
    for index, request in enumerate(task.spec.container.device_requests):
        names += _requested(request, devices, f"device_requests[{index}]")
    for name in names:
        if name not in devices:
            raise Invalid(f"devices: this node has no CDI device {name}; available: {_listed(devices)}")
    return tuple(devices[name] for name in dict.fromkeys(names))


def _requested(request: DeviceRequest, devices: Devices, where: str) -> Sequence[str]:
    """Resolve a device request as Docker does: the named devices, otherwise `count` devices, otherwise all."""
    if request.driver == "cdi":
        return request.device_ids
    kind = next(
        (d.kind for d in devices.values() if serves(d.kind, request.driver, request.capabilities)), ""
    )
    if not kind:
        wanted = request.driver or ", ".join(request.capabilities) or "any kind"
        raise Invalid(f"{where}: this node has no device for {wanted}; available: {_listed(devices)}")
    if request.device_ids:
        return tuple(f"{kind}={id}" for id in request.device_ids)
    available = distinct(devices, kind)
    if request.count <= 0:
        return (f"{kind}={ALL}",) if f"{kind}={ALL}" in devices else tuple(d.name for d in available)
    if len(available) < request.count:
        raise Invalid(
            f"{where}: {request.count} devices of kind {kind} were requested, but this node has {len(available)}"
        )
    return tuple(device.name for device in available[: request.count])


def _listed(devices: Devices) -> str:
    return (
        ", ".join(devices)
        or "none (generate CDI specs in /etc/cdi, for example with `nvidia-ctk cdi generate`)"
    )


# ------------------------------------------------------------------------------------------ the container


def inject(config: Json, devices: Sequence[Device], find_device: Callable[[str], DeviceNode | None]) -> None:
    """Apply the devices' edits to an OCI configuration.

    `find_device` finds a device node on the host. Raises Invalid if an edit cannot be applied.
    """
    done: list[Json] = []
    for device in devices:
        for edits in (device.common, device.edits):
            if edits and not any(edits is other for other in done):
                done.append(edits)
                _apply(config, edits, device.name, find_device)
    config["linux"] = config.pop("linux")  # `linux` must stay the last key (see `Bundle.text`)


def _apply(config: Json, edits: Json, name: str, find_device: Callable[[str], DeviceNode | None]) -> None:
    if unknown := sorted(key for key, value in edits.items() if value and key not in _SUPPORTED):
        raise Invalid(f"devices: the CDI spec of {name} uses {', '.join(unknown)}, which is not supported")
    process = config["process"]
    env = {entry.partition("=")[0]: entry for entry in (*process["env"], *(edits.get("env") or ()))}
    process["env"] = list(env.values())
    groups = (*process["user"]["additionalGids"], *(edits.get("additionalGids") or ()))
    process["user"]["additionalGids"] = list(dict.fromkeys(groups))
    for node in edits.get("deviceNodes") or ():
        _add_node(config, node, name, find_device)
    for mount in edits.get("mounts") or ():
        target = mount["containerPath"]
        entry = {"destination": target, "type": mount.get("type") or "bind", "source": mount["hostPath"]}
        entry["options"] = list(mount.get("options") or ("rbind", "ro"))
        config["mounts"] = [*(m for m in config["mounts"] if m["destination"] != target), entry]
    for hook in edits.get("hooks") or ():
        entry = {key: hook[key] for key in ("path", "args", "env", "timeout") if hook.get(key)}
        config.setdefault("hooks", {}).setdefault(hook["hookName"], []).append(entry)


def _add_node(config: Json, node: Json, name: str, find_device: Callable[[str], DeviceNode | None]) -> None:
    """Add a device file from a CDI spec (`node`) to the OCI `config`, and allow the container to access it.

    If the spec omits the device's type, numbers or file mode, they are taken from the device file on the host.
    """
    path, source = node["path"], node.get("hostPath") or node["path"]
    host_device = find_device(source)
    if host_device is None and (node.get("type") is None or node.get("major") is None):
        raise Invalid(f"devices: {name} needs {source}, which this node does not have")
    found = host_device or DeviceNode(path=path, kind="c", major=0, minor=0)
    user, linux = config["process"]["user"], config["linux"]
    number = {
        "type": node.get("type") or found.kind,
        "major": found.major if node.get("major") is None else node["major"],
        "minor": found.minor if node.get("minor") is None else node["minor"],
    }
    owner = {"uid": node.get("uid", user["uid"]), "gid": node.get("gid", user["gid"])}
    entry = {"path": path, **number, "fileMode": node.get("fileMode") or found.mode, **owner}
    linux["devices"] = [*(other for other in linux.get("devices", ()) if other["path"] != path), entry]
    linux["resources"]["devices"].append(
        {"allow": True, "access": node.get("permissions") or "rwm", **number}
    )
