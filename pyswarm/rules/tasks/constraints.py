"""Placement constraints: `node.labels.disk==ssd`, `node.role!=manager`, ...

The grammar and semantics are Swarm's: a key, `==` or `!=`, and a value. The key names a node label
(`node.labels.NAME`), an engine label (`engine.labels.NAME`) or a property of the node, such as its role. Both sides are
compared in full and case-insensitively, and a missing label counts as empty. `node.ip` takes an address or a subnet in
CIDR form."""

import difflib
import ipaddress
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache

from pyswarm.errors import Invalid, invalid_field
from pyswarm.objects import Node, NodeState, Service
from pyswarm.rules.containers import docker_socket
from pyswarm.specs import Placement, Platform, TaskSpec

NODE_LABEL = "node.labels."
ENGINE_LABEL = "engine.labels."
_PLAIN: Mapping[str, Callable[[Node], str]] = {
    "node.id": lambda node: node.id,
    "node.hostname": lambda node: node.description.hostname,
    "node.ip": lambda node: node.status.addr,
    "node.role": lambda node: node.role,
    "node.platform.os": lambda node: node.description.platform.os,
    "node.platform.arch": lambda node: node.description.platform.architecture,
}
PLAIN_KEYS = tuple(_PLAIN)

_PARTS = re.compile(r"^\s*(?P<key>.*?)\s*(?P<operator>==|!=)\s*(?P<value>.*?)\s*$", re.DOTALL)
_LABEL = re.compile(r"^[A-Za-z0-9_][A-Za-z0-9_.\-/]*$")
_VALUE = re.compile(r"^[A-Za-z0-9:\-_\s.*()?+\[\]\\^$|/]+$")

_ARCHITECTURES = {
    "x86_64": "amd64",
    "x86-64": "amd64",
    "i386": "386",
    "i486": "386",
    "i586": "386",
    "i686": "386",
    "aarch64": "arm64",
    "armv7l": "arm",
    "armv6l": "arm",
    "armhf": "arm",
    "armel": "arm",
}
WIDER_ARCHITECTURES = {"386": "amd64", "arm": "arm64"}
"""For a 32-bit architecture, the 64-bit one that also runs its programs."""


@dataclass(frozen=True, slots=True)
class Constraint:
    """One parsed constraint."""

    key: str
    """The constraint's key, in lower case except for a label's name."""
    operator: str
    """`==` or `!=`."""
    value: str

    def __str__(self) -> str:
        return f"{self.key}{self.operator}{self.value}"


def normal_architecture(name: str) -> str:
    """Return the canonical name of an architecture that has several, such as amd64 for x86_64."""
    lower = name.lower()
    return _ARCHITECTURES.get(lower, lower)


@lru_cache(maxsize=4096)
def parse(text: str) -> Constraint:
    """Parse a constraint. Raises Invalid, with a hint, if it is malformed."""
    match = _PARTS.match(text)
    if match is None:
        raise Invalid(
            f"constraint {text!r} has no operator: write key==value or key!=value, e.g. node.labels.disk==ssd"
        )
    key = _known_key(match["key"], text)
    value = match["value"]
    if not value:
        raise Invalid(f"constraint {text!r} has no value: write {key}{match['operator']}VALUE")
    if not _VALUE.match(value):
        raise Invalid(
            f"constraint {text!r}: the value {value!r} has characters that are not allowed: "
            r"use letters, digits, spaces and : - _ . * ( ) ? + [ ] \ ^ $ | /"
        )
    if key == "node.ip":
        _check_ip(value, text)
    return Constraint(key, match["operator"], value)


def parse_all(texts: Sequence[str], where: str = "") -> tuple[Constraint, ...]:
    """Parse all constraints of a placement. `where` is the path used in errors, such as `services.web.placement`."""
    parsed: list[Constraint] = []
    for number, text in enumerate(texts):
        try:
            parsed.append(parse(text))
        except Invalid as error:
            if not where:
                raise
            raise invalid_field((where, "constraints", number), str(error)) from None
    return tuple(parsed)


def _known_key(key: str, text: str) -> str:
    lower = key.lower()
    if lower in PLAIN_KEYS:
        return lower
    for prefix in (NODE_LABEL, ENGINE_LABEL):
        if lower.startswith(prefix) and len(key) > len(prefix):
            label = key[len(prefix) :]
            if not _LABEL.match(label):
                raise Invalid(f"constraint {text!r}: {label!r} cannot be the name of a label")
            return prefix + label
    suggestion = _near_miss(lower)
    hint = f"did you mean {suggestion}? " if suggestion else ""
    raise Invalid(
        f"constraint {text!r}: unknown key {key!r} ({hint}"
        f"the keys are {', '.join(PLAIN_KEYS)}, {NODE_LABEL}NAME and {ENGINE_LABEL}NAME)"
    )


def _near_miss(key: str) -> str:
    for typo, prefix in (("node.label.", NODE_LABEL), ("engine.label.", ENGINE_LABEL)):
        if key.startswith(typo):
            return prefix + key[len(typo) :]
    return next(iter(difflib.get_close_matches(key, PLAIN_KEYS, n=1)), "")


def _check_ip(value: str, text: str) -> None:
    try:
        ipaddress.ip_network(value, strict=False)
    except ValueError:
        raise Invalid(
            f"constraint {text!r}: {value!r} is neither an address (10.0.0.7) nor a subnet (10.0.0.0/24)"
        ) from None


def label_of(descriptor: str, node: Node) -> str | None:
    """Return the node's value for the key of a `spread` placement preference. `descriptor` is `node.labels.X`,
    `engine.labels.X` or one of `PLAIN_KEYS`; a label that the node lacks gives "". Returns None for any other
    descriptor, which then has no effect on spreading."""
    lower = descriptor.lower()
    if lower in _PLAIN:
        return _PLAIN[lower](node)
    if lower.startswith(NODE_LABEL) and len(lower) > len(NODE_LABEL):
        return node.spec.labels.get(descriptor[len(NODE_LABEL) :], "")
    if lower.startswith(ENGINE_LABEL) and len(lower) > len(ENGINE_LABEL):
        return node.description.engine_labels.get(descriptor[len(ENGINE_LABEL) :], "")
    return None


def _holds(constraint: Constraint, node: Node) -> bool:
    key = constraint.key
    if key == "node.ip":
        return _ip_within(node.status.addr, constraint.value) == (constraint.operator == "==")
    found, wanted = label_of(key, node) or "", constraint.value
    if key == "node.platform.arch":
        found, wanted = normal_architecture(found), normal_architecture(wanted)
    return (found.casefold() == wanted.casefold()) == (constraint.operator == "==")


def _ip_within(address: str, wanted: str) -> bool:
    host = address.removeprefix("[").partition("]")[0] if address.startswith("[") else address
    if host.count(":") == 1:
        host = host.partition(":")[0]
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(wanted, strict=False)
    except ValueError:
        return False


def unmatched(constraints: Sequence[Constraint], node: Node) -> Constraint | None:
    """Return the first constraint that the node does not meet, or None if it meets all."""
    for constraint in constraints:
        if not _holds(constraint, node):
            return constraint
    return None


def node_matches(texts: Sequence[str], node: Node) -> bool:
    """Return whether the node meets all constraints. No node meets one that cannot be parsed."""
    try:
        return unmatched(parse_all(texts), node) is None
    except Invalid:
        return False


def platform_name(platform: Platform) -> str:
    """Return the platform's canonical name, such as linux/amd64."""
    return f"{platform.os.lower() or 'any'}/{normal_architecture(platform.architecture) or 'any'}"


def required_platforms(placement: Placement) -> tuple[Platform, ...]:
    """Return the platforms that a task can run on; none means all. The user's choice overrides the image's."""
    return placement.platforms or placement.image_platforms


def has_platform(platforms: Sequence[Platform], node: Node) -> bool:
    """Return whether the node is of one of the platforms, if there are any. An empty field matches anything."""
    own = node.description.platform
    return not platforms or any(
        wanted.os.lower() in ("", own.os.lower())
        and normal_architecture(wanted.architecture) in ("", normal_architecture(own.architecture))
        for wanted in platforms
    )


def meets_placement(placement: Placement, node: Node) -> bool:
    """Return whether the node meets the constraints and is of a platform that can run the task."""
    return node_matches(placement.constraints, node) and has_platform(required_platforms(placement), node)


def takes_new_tasks(node: Node, service: Service) -> bool:
    """Return whether a global service or job places a new task on the node."""
    return is_eligible(node, service.spec.task)


def is_eligible(node: Node, task: TaskSpec) -> bool:
    """Return whether the node can be given such a task now, resources aside."""
    return (
        node.status.state == NodeState.READY
        and node.spec.availability == "active"
        and meets_placement(task.placement, node)
        and (docker_socket.found_on(node) or not docker_socket.mounted(task.container))
    )


def keeps_tasks(node: Node, service: Service) -> bool:
    """Return whether the service's task may stay on the node. A node that is paused, or whose state is UNKNOWN, keeps
    its tasks."""
    return (
        node.status.state != NodeState.DOWN
        and not node.empties
        and meets_placement(service.spec.task.placement, node)
    )
