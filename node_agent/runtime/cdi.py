"""Devices by name, as their vendors describe them on the node: the Container Device Interface (CDI) 1.0.

Tools such as `nvidia-ctk cdi generate` write files that say what a container needs for `nvidia.com/gpu=0`: device
nodes, libraries, variables, hooks. A service names its devices (`devices: ["nvidia.com/gpu=0"]`), asks for some of a
kind (`gpus: all`, `reservations.devices`), or reserves them for itself alone (`generic_resources`); here that becomes
changes of its OCI configuration. Only `read` looks at the disk.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from node_agent.runtime.oci_spec.context import DeviceNode, Json
from pyswarm.errors import Invalid
from pyswarm.objects import Task
from pyswarm.specs import DeviceRequest, GenericResource
from pyswarm.validation.devices import is_name, kind_of, serves

log = logging.getLogger(__name__)

DIRECTORIES = (Path("/etc/cdi"), Path("/var/run/cdi"))
"""Where the descriptions are, the later ones before the earlier."""
ALL = "all"
"""By custom the device that stands for all of its kind."""
_SUPPORTED = frozenset(("env", "deviceNodes", "mounts", "hooks", "additionalGids"))
_NEEDED = {"deviceNodes": ("path",), "mounts": ("hostPath", "containerPath"), "hooks": ("hookName", "path")}
"""What each entry of an edit cannot do without."""


@dataclass(frozen=True, slots=True)
class Device:
    """What a container is given with one device."""

    name: str
    """`vendor.com/class=name`."""
    edits: Json
    """The device's `containerEdits`."""
    common: Json
    """Those of its description as a whole, which count once for all of its devices."""

    @property
    def kind(self) -> str:
        return kind_of(self.name)

    @property
    def nodes(self) -> tuple[str, ...]:
        """Paths of its device nodes: two names for one device have the same."""
        return tuple(sorted(str(node.get("path")) for node in self.edits.get("deviceNodes") or ()))


Devices = Mapping[str, Device]
"""By name, in the order of the descriptions."""


# ------------------------------------------------------------------------------------------ descriptions


def read(directories: Iterable[Path] = ()) -> Devices:
    """All devices described on this machine, in DIRECTORIES unless others are given. A description that cannot be
    understood is left out, and logged."""
    found: dict[str, Device] = {}
    for directory in directories or DIRECTORIES:
        here: dict[str, Device] = {}
        for path in sorted(directory.glob("*")):
            if path.suffix not in (".json", ".yaml", ".yml"):
                continue
            try:
                for device in parse(path.read_text()):
                    if device.name in here:
                        log.warning("%s describes %s, which another file does too", path, device.name)
                    here[device.name] = device
            except (OSError, Invalid) as error:
                log.warning("%s is no description of devices: %s", path, error)
        found.update(here)
    return found


def parse(text: str) -> Sequence[Device]:
    """The devices of one description (JSON or YAML). Raises Invalid."""
    import yaml  # most nodes have no such devices

    try:
        spec = yaml.safe_load(text)
        if str(spec["cdiVersion"]).partition(".")[0] not in ("0", "1"):
            raise Invalid(f"cdiVersion {spec['cdiVersion']} is not known: it is 0.x or 1.x")
        common = _edits(spec)
        devices = [
            Device(f"{spec['kind']}={device['name']}", _edits(device), common)
            for device in spec.get("devices") or ()
        ]
    except (yaml.YAMLError, KeyError, TypeError, AttributeError) as error:
        raise Invalid(f"it has not the form of CDI: {error!r}") from None
    if wrong := [device.name for device in devices if not is_name(device.name)]:
        raise Invalid(f"{wrong[0]!r} is no name of a device: vendor.com/class=name")
    return devices


def _edits(holder: Json) -> Json:
    edits: Json = holder.get("containerEdits") or {}
    for kind, needed in _NEEDED.items():
        for entry in edits.get(kind) or ():
            for name in needed:
                if not isinstance(entry[name], str):
                    raise Invalid(f"{kind}: {name} is no text: {entry[name]!r}")
    return edits


def distinct(devices: Devices, kind: str) -> Sequence[Device]:
    """The devices of a kind, each once, though it may have several names (an index and a UUID), and without the one
    that stands for all."""
    once: dict[object, Device] = {}
    for device in devices.values():
        if device.kind == kind and device.name != f"{kind}={ALL}":
            once.setdefault(device.nodes or device.name, device)
    return tuple(once.values())


def resources(devices: Devices) -> tuple[GenericResource, ...]:
    """What the node offers to reservations: each device by its name, under its kind."""
    kinds = dict.fromkeys(device.kind for device in devices.values())
    return tuple(
        GenericResource(kind=kind, string_value=device.name.partition("=")[2])
        for kind in kinds
        for device in distinct(devices, kind)
    )


# ------------------------------------------------------------------------------------------ what is wanted


def wants(task: Task) -> bool:
    """Whether the task asks for any device by name or kind."""
    return bool(task.spec.container.device_requests or _named(task))


def _named(task: Task) -> list[str]:
    """The devices that the scheduler has given to the task alone, then those that it asks for by name."""
    reserved = (f"{resource.kind}={resource.string_value}" for resource in task.assigned_generic)
    asked = (device.path_on_host for device in task.spec.container.devices)
    return [name for name in (*reserved, *asked) if is_name(name)]


def chosen(task: Task, devices: Devices) -> Sequence[Device]:
    """The devices that a task is to have. Raises Invalid, naming the field, when the node has not got them."""
    names = _named(task)
    for index, request in enumerate(task.spec.container.device_requests):
        names += _requested(request, devices, f"device_requests[{index}]")
    for name in names:
        if name not in devices:
            raise Invalid(f"devices: this node has no {name}: it has {_listed(devices)}")
    return tuple(devices[name] for name in dict.fromkeys(names))


def _requested(request: DeviceRequest, devices: Devices, where: str) -> Sequence[str]:
    """As Docker reads it: the named ones, else `count` of them, else all."""
    if request.driver == "cdi":
        return request.device_ids
    kind = next(
        (d.kind for d in devices.values() if serves(d.kind, request.driver, request.capabilities)), ""
    )
    if not kind:
        wanted = request.driver or ", ".join(request.capabilities) or "any kind"
        raise Invalid(f"{where}: this node has no device for {wanted}: it has {_listed(devices)}")
    if request.device_ids:
        return tuple(f"{kind}={id}" for id in request.device_ids)
    there = distinct(devices, kind)
    if request.count <= 0:
        return (f"{kind}={ALL}",) if f"{kind}={ALL}" in devices else tuple(d.name for d in there)
    if len(there) < request.count:
        raise Invalid(f"{where}: this node has {len(there)} of {kind}, not {request.count}")
    return tuple(device.name for device in there[: request.count])


def _listed(devices: Devices) -> str:
    return ", ".join(devices) or "none (`nvidia-ctk cdi generate` and its like describe them in /etc/cdi)"


# ------------------------------------------------------------------------------------------ the container


def inject(config: Json, devices: Sequence[Device], look: Callable[[str], DeviceNode | None]) -> None:
    """Change an OCI configuration as the devices ask for. `look` finds a device node of the machine. Raises Invalid
    for what cannot be had."""
    done: list[Json] = []
    for device in devices:
        for edits in (device.common, device.edits):
            if edits and not any(edits is other for other in done):
                done.append(edits)
                _apply(config, edits, device.name, look)
    config["linux"] = config.pop("linux")  # has to be the last


def _apply(config: Json, edits: Json, name: str, look: Callable[[str], DeviceNode | None]) -> None:
    if unknown := sorted(key for key, value in edits.items() if value and key not in _SUPPORTED):
        raise Invalid(f"devices: {name} needs {', '.join(unknown)}, which is not supported")
    process = config["process"]
    env = {entry.partition("=")[0]: entry for entry in (*process["env"], *(edits.get("env") or ()))}
    process["env"] = list(env.values())
    groups = (*process["user"]["additionalGids"], *(edits.get("additionalGids") or ()))
    process["user"]["additionalGids"] = list(dict.fromkeys(groups))
    for node in edits.get("deviceNodes") or ():
        _add_node(config, node, name, look)
    for mount in edits.get("mounts") or ():
        target = mount["containerPath"]
        made = {"destination": target, "type": mount.get("type") or "bind", "source": mount["hostPath"]}
        made["options"] = list(mount.get("options") or ("rbind", "ro"))
        config["mounts"] = [*(m for m in config["mounts"] if m["destination"] != target), made]
    for hook in edits.get("hooks") or ():
        made = {key: hook[key] for key in ("path", "args", "env", "timeout") if hook.get(key)}
        config.setdefault("hooks", {}).setdefault(hook["hookName"], []).append(made)


def _add_node(config: Json, node: Json, name: str, look: Callable[[str], DeviceNode | None]) -> None:
    """The device node as described, and for what is not said there as the machine has it."""
    path, source = node["path"], node.get("hostPath") or node["path"]
    there = look(source)
    if there is None and (node.get("type") is None or node.get("major") is None):
        raise Invalid(f"devices: {name} needs {source}, which this node does not have")
    found = there or DeviceNode(path=path, kind="c", major=0, minor=0)
    user, linux = config["process"]["user"], config["linux"]
    number = {
        "type": node.get("type") or found.kind,
        "major": found.major if node.get("major") is None else node["major"],
        "minor": found.minor if node.get("minor") is None else node["minor"],
    }
    owner = {"uid": node.get("uid", user["uid"]), "gid": node.get("gid", user["gid"])}
    made = {"path": path, **number, "fileMode": node.get("fileMode") or found.mode, **owner}
    linux["devices"] = [*(other for other in linux.get("devices", ()) if other["path"] != path), made]
    linux["resources"]["devices"].append(
        {"allow": True, "access": node.get("permissions") or "rwm", **number}
    )
