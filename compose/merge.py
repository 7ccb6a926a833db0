"""Merges a Compose file with its override files, or a service with the one it extends, by the rules of the Compose
Specification.

Mappings merge key by key, lists append, and any other value is replaced by the later one. The table `RULES` holds the
exceptions. The YAML tag `!reset` removes a value, and `!override` replaces it. Both inputs of a merge must already be
in canonical form, with short syntaxes expanded.
"""

import operator
from collections.abc import Callable, Sequence
from functools import partial

from compose.errors import Report
from compose.tree import Node, Rules, Scalar, changed, child_path, mapping, sequence, type_name

Merge = Callable[[Node, Node], Node]
Key = Callable[[Node], object]


# ---------------------------------------------------------------------------------------------- keys


def _value(node: Node) -> object:
    return node.value if not isinstance(node.value, (dict, list)) else id(node)


def _field(node: Node, name: str) -> Scalar:
    child = node.get(name)
    if child is None or isinstance(child.value, (dict, list)):
        return None
    return child.value


def _port(node: Node) -> object:
    host = _field(node, "host_ip") or "0.0.0.0"
    return (host, _field(node, "published") or "", _field(node, "target"), _field(node, "protocol"))


def _target(node: Node) -> object:
    return _field(node, "target")


def _file_target(node: Node) -> object:
    return _field(node, "target") or f"/{_field(node, 'source')}"


def _path(node: Node) -> object:
    return _field(node, "path")


def _subnet(node: Node) -> object:
    return _field(node, "subnet")


# --------------------------------------------------------------------------------------------- rules


def replace(_base: Node, over: Node) -> Node:
    """Replace the earlier value entirely."""
    return over


def unique(key: Key) -> Merge:
    """Return a merge rule that appends two lists, where a later entry replaces an earlier one with the same key."""

    def merge(base: Node, over: Node) -> Node:
        return over.replaced(without_repeats([*sequence(base), *sequence(over)], key))

    return merge


def without_repeats(items: Sequence[Node], key: Key) -> list[Node]:
    """Deduplicate items by key, keeping each key's first position and last value."""
    found: dict[object, Node] = {}
    for item in items:
        if item.tag != "!reset":
            found[key(item) if isinstance(item.value, dict) else _value(item)] = item
    return list(found.values())


def append(base: Node, over: Node) -> Node:
    """Append the later list to the earlier one."""
    return over.replaced([*sequence(base), *sequence(over)])


def _merge_pools(base: Node, over: Node) -> Node:
    """Merge IPAM address pools: keep the later file's pools, each merged over the earlier file's pool with
    the same subnet.
    """
    known = {_subnet(item): mapping(item) for item in sequence(base)}
    merged = [item.replaced({**known.get(_subnet(item), {}), **mapping(item)}) for item in sequence(over)]
    return over.replaced(merged)


_BY_VALUE = unique(_value)
_KEYED: dict[str, Key] = {
    "services.*.ports": _port,
    "services.*.volumes": _target,
    "services.*.devices": _target,
    "services.*.secrets": _file_target,
    "services.*.configs": _file_target,
    "services.*.env_file": _path,
}
"""Lists of mappings, each with the function that identifies an entry."""
RULES: dict[str, Merge] = {
    "services.*.command": replace,
    "services.*.entrypoint": replace,
    "services.*.healthcheck.test": replace,
    "services.*.ulimits.*": replace,
    "services.*.build.ulimits.*": replace,
    **{pattern: unique(key) for pattern, key in _KEYED.items()},
    "services.*.pre_start": append,
    "services.*.post_start": append,
    "services.*.pre_stop": append,
    "services.*.develop.watch": append,
    "services.*.gpus": append,
    "services.*.deploy.placement.preferences": append,
    "services.*.deploy.placement.constraints": append,
    "services.*.deploy.resources.reservations.devices": append,
    "services.*.deploy.resources.reservations.generic_resources": append,
    "services.*.blkio_config.*": append,
    "services.*.build.cache_from": append,
    "services.*.build.cache_to": append,
    "services.*.build.entitlements": append,
    "services.*.group_add": _BY_VALUE,
    "services.*.security_opt": _BY_VALUE,
    "networks.*.ipam.config": _merge_pools,
}
"""Maps a path pattern to its merge rule. A list of scalars that has no rule here is appended, and duplicates are
dropped.
"""


_ROOT = Rules(RULES)
_SERVICE = _ROOT.children["services"].children["*"]
_EXTENSION = Rules[Merge]({})
"""The rules below an `x-` key, where no path is special: mappings merge and lists append."""
_EXTENSION.children["*"] = _EXTENSION


# --------------------------------------------------------------------------------------------- merge


def merge_files(base: Node, over: Node, report: Report) -> Node:
    """Merge the later file `over` on top of `base`."""
    return _Merger(report).merge(base, over, _ROOT, "")


def merge_service(base: Node, over: Node, path: str, report: Report) -> Node:
    """Merge a service on top of the one it extends."""
    return _Merger(report).merge(base, over, _SERVICE, path)


def merge_definition(base: Node, over: Node, kind: str, name: str, report: Report) -> Node:
    """Merge two definitions of `name` in the top-level section `kind`, such as `services`."""
    section = _ROOT.at(kind)
    return _Merger(report).merge(base, over, section and section.at(name), child_path(kind, name))


def _kind(node: Node) -> type:
    """Classify a node as a mapping, a list or a scalar."""
    return type(node.value) if isinstance(node.value, (dict, list)) else str


class _Merger:
    def __init__(self, report: Report) -> None:
        self._report = report

    def merge(self, base: Node, over: Node, rules: Rules[Merge] | None, path: str) -> Node:
        rule = rules.rule if rules is not None else None
        if over.tag == "!override" or rule is replace:
            return over
        if over.value is None and isinstance(base.value, (dict, list)) and over.tag != "!reset":
            return base
        if rule is not None:
            both = isinstance(base.value, list) and isinstance(over.value, list)
            return rule(base, over) if both else over
        if isinstance(base.value, dict) and isinstance(over.value, dict):
            if path.endswith(".logging") and self._drivers_differ(base, over):
                return over
            return self._mappings(base, over, rules, path)
        if isinstance(base.value, list) and isinstance(over.value, list):
            return append(base, over) if rules is _EXTENSION else _BY_VALUE(base, over)
        if base.value is not None and _kind(base) is not _kind(over):
            if not any(problem.path == path for problem in self._report.problems):
                message = f"cannot merge {type_name(over.value)} over {type_name(base.value)}"
                self._report.error(message, path, over.pos, (("first", base.pos),))
            return base
        return over

    @staticmethod
    def _drivers_differ(base: Node, over: Node) -> bool:
        base_driver, over_driver = base.get("driver"), over.get("driver")
        return base_driver is not None and over_driver is not None and base_driver.value != over_driver.value

    def _mappings(self, base: Node, over: Node, rules: Rules[Merge] | None, path: str) -> Node:
        entries = dict(mapping(base))
        keys = dict(base.keys or {})
        for key, child in mapping(over).items():
            if child.tag == "!reset":
                entries.pop(key, None)
                continue
            keys[key] = over.key_position(key)
            if key not in entries:
                entries[key] = child
                continue
            below = _EXTENSION if key.startswith("x-") and key != "x-pyswarm" else rules and rules.at(key)
            entries[key] = self.merge(entries[key], child, below, child_path(path, key))
        return Node(entries, over.pos, keys, base.tag, over.via)


def settle(node: Node) -> Node:
    """Remove `!reset` values and all tags from the tree, once all files are merged."""
    value = node.value
    if isinstance(value, dict):
        entries = {key: settle(child) for key, child in value.items() if child.tag != "!reset"}
        if not node.tag and len(entries) == len(value) and all(entries[key] is value[key] for key in entries):
            return node
        return Node(entries, node.pos, node.keys, "", node.via)
    if isinstance(value, list):
        items = [settle(item) for item in value if item.tag != "!reset"]
        if not node.tag and len(items) == len(value) and all(map(operator.is_, items, value, strict=True)):
            return node
        return Node(items, node.pos, None, "", node.via)
    return node if not node.tag else Node(value, node.pos, None, "", node.via)


def drop_repeats(root: Node) -> Node:
    """Remove duplicates from the lists whose entries are identified by a key (`_KEYED`), such as a service's ports.

    Of two entries with the same key, the last wins. Merging two files follows the same rule; this function applies it
    to duplicates within one file.
    """
    for pattern, key in _KEYED.items():
        root = changed(root, pattern, partial(_deduplicated, key=key))
    return root


def _deduplicated(node: Node, key: Key) -> Node:
    return node.replaced(without_repeats(node.value, key)) if isinstance(node.value, list) else node
