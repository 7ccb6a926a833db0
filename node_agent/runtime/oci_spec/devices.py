"""Builds a container's device nodes and device cgroup rules."""

from node_agent.runtime.oci_spec.context import Context, DeviceNode, Json
from pyswarm.errors import Invalid
from pyswarm.rules.containers.devices import is_name
from pyswarm.specs import DeviceMapping


def _allow(access: str, kind: str = "a", major: int | None = None, minor: int | None = None) -> Json:
    rule: Json = {"allow": True, "access": access}
    if kind != "a":
        rule["type"] = kind
    if major is not None:
        rule["major"] = major
    if minor is not None:
        rule["minor"] = minor
    return rule


_DENY_ALL: Json = {"allow": False, "access": "rwm"}
_DEVICE_RULES: tuple[Json, ...] = (
    _DENY_ALL,
    _allow("m", "c"),
    _allow("m", "b"),
    _allow("rwm", "c", 1, 3),  # null
    _allow("rwm", "c", 1, 5),  # zero
    _allow("rwm", "c", 1, 7),  # full
    _allow("rwm", "c", 1, 8),  # random
    _allow("rwm", "c", 1, 9),  # urandom
    _allow("rwm", "c", 5, 0),  # tty
    _allow("rwm", "c", 5, 1),  # console
    _allow("rwm", "c", 5, 2),  # ptmx
    _allow("rwm", "c", 136),  # pts
)
_STANDARD_DEVICES = frozenset(
    f"/dev/{name}" for name in ("null", "zero", "full", "random", "urandom", "tty", "console", "ptmx")
)


def device_nodes(context: Context) -> list[tuple[str, DeviceNode, str]]:
    """Return (path in the container, device, permissions) for each device node that the container gets.

    If several devices map to the same path, the last one is used.
    """
    found: dict[str, tuple[str, DeviceNode, str]] = {}
    if context.spec.privileged:
        for node in context.devices.get("/dev", ()):
            if node.path not in _STANDARD_DEVICES:
                found[node.path] = (node.path, node, "rwm")
    for index, mapping in enumerate(context.spec.devices):
        if is_name(mapping.path_on_host):
            continue  # `cdi.inject` adds it
        for path, node in _mapped(context, mapping, f"devices[{index}]"):
            found[path] = (path, node, mapping.permissions)
    return list(found.values())


def _mapped(context: Context, mapping: DeviceMapping, where: str) -> list[tuple[str, DeviceNode]]:
    source, target = mapping.path_on_host, mapping.path_in_container or mapping.path_on_host
    if not source.startswith("/"):
        raise Invalid(
            f"{where}: {source!r} is neither a device path nor a CDI name: use /dev/... or "
            "vendor.com/class=name"
        )
    if not target.startswith("/"):
        raise Invalid(f"{where}: the path in the container, {target!r}, must begin with /")
    if not mapping.permissions or set(mapping.permissions) - set("rwm"):
        raise Invalid(f"{where}: permissions {mapping.permissions!r} must consist of the letters r, w and m")
    nodes = context.devices.get(source, ())
    if not nodes:
        raise Invalid(f"{where}: this node has no device {source}")
    if len(nodes) == 1 and nodes[0].path == source:
        return [(target, nodes[0])]
    return [(target.rstrip("/") + node.path[len(source.rstrip("/")) :], node) for node in nodes]


def device_entry(path: str, node: DeviceNode) -> Json:
    return {
        "path": path,
        "type": node.kind,
        "major": node.major,
        "minor": node.minor,
        "fileMode": node.mode,
        "uid": node.uid,
        "gid": node.gid,
    }


def device_rules(context: Context) -> list[Json]:
    if context.spec.privileged:
        return [_allow("rwm")]
    rules = list(_DEVICE_RULES)
    rules += [_allow(access, node.kind, node.major, node.minor) for _, node, access in device_nodes(context)]
    return rules + [
        _written_rule(text, f"device_cgroup_rules[{index}]")
        for index, text in enumerate(context.spec.device_cgroup_rules)
    ]


def _written_rule(text: str, where: str) -> Json:
    """Parse a rule in Docker's format, such as `c 13:* rwm`."""
    fields = text.split()
    numbers = fields[1].split(":") if len(fields) == 3 else []
    if (
        len(numbers) != 2
        or fields[0] not in ("a", "b", "c")
        or not all(number == "*" or number.isdecimal() for number in numbers)
        or set(fields[2]) - set("rwm")
    ):
        raise Invalid(f"{where}: {text!r} is not a device rule: write it as `c 189:* rwm`")
    major, minor = (None if number == "*" else int(number) for number in numbers)
    return _allow(fields[2], fields[0], major, minor)
