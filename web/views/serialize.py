"""Convert cluster objects to JSON for the browser, leaving out fields that have their default value.

`spec` is always present, even if it is `{}`, as for a node that was never configured.
"""

import dataclasses
import hashlib
import json
import math
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any

from pyswarm import specs
from pyswarm.objects import (
    Cluster,
    Config,
    Node,
    NodeDescription,
    Object,
    Secret,
    Service,
    Task,
    TaskState,
    Volume,
)
from pyswarm.plumbing.message import default_of, own_fields
from pyswarm.rules.secrets.values import without_values
from pyswarm.transport import wire

# `Any` is used because, like the wire codec, this module is generic over all message classes and fields.

_HIDDEN: Mapping[type, frozenset[str]] = {
    Cluster: frozenset({"root_ca", "unlock_key"}),
    Node: frozenset({"certificates", "certificate_serial", "certificate_wanted"}),
    NodeDescription: frozenset({"root_ca", "store_roots", "wireguard_key", "certificate_issuer"}),
}
"""Fields that the web UI never shows."""
_HIDDEN_IN_LISTS: Mapping[type, frozenset[str]] = {
    Service: frozenset({"previous_spec", "last_upgrade"}),
}
"""Fields that are also left out of lists, to keep them small."""
_FILES = (Secret, Config)

Write = Callable[[Any], Any]


def brief(obj: Object) -> dict[str, Any]:
    """Serialize an object for a list, without bulky fields and values. A page fetches those when its user asks."""
    if isinstance(obj, Task):
        return _task(obj)
    found = _writer(type(obj), True)(obj)
    if isinstance(obj, _FILES):
        found.get("spec", {}).pop("data", None)
    return found | {"version": version_of(obj)}


def version_of(obj: Object) -> str:
    """Return a digest of what a page shows of the object, and a write depends on. Reports do not change it."""
    match obj:
        case Service():
            shown = [_writer(type(obj.spec), False)(without_values(obj.spec)), obj.spec_version]
        case Node():
            shown = [_writer(type(obj.spec), False)(obj.spec), obj.status.state]
        case Volume():
            shown = [obj.node_id]
        case _:
            shown = []
    return hashlib.sha256(json.dumps([obj.id, *shown], sort_keys=True).encode()).hexdigest()[:16]


def full(obj: Object) -> dict[str, Any]:
    """Serialize an object with all the fields that the web UI may show."""
    return _writer(type(obj), False)(obj)


def _task(task: Task) -> dict[str, Any]:
    """Serialize only the fields that lists and tiles show, because there can be thousands of tasks."""
    status = task.status
    shown: dict[str, Any] = {"state": _enum_name(status.state), "timestamp": int(status.timestamp)}
    for name in ("err", "health", "paused", "exit_code", "image_transfer"):
        value = getattr(status, name)
        if value not in ("", None, False):
            shown[name] = value
    if status.message and status.message != shown["state"] and status.state < TaskState.RUNNING:
        shown["message"] = status.message
    found: dict[str, Any] = {
        "id": task.id,
        "service_id": task.service_id,
        "service_name": task.service_name,
        "meta": {"created_at": int(task.meta.created_at)},
        "spec_version": task.spec_version,
        "status": shown,
    }
    if task.slot:
        found["slot"] = task.slot
    if task.node_id:
        found["node_id"] = task.node_id
    if task.desired_state != TaskState.RUNNING:
        found["desired_state"] = _enum_name(task.desired_state)
    if task.waiting_for:
        found["waiting_for"] = task.waiting_for
    if task.not_before and status.state < TaskState.STARTING:
        found |= {"not_before": math.ceil(task.not_before), "backoff": task.backoff}
    if task.networks:
        found["networks"] = [
            {"network_id": n.network_id, "addresses": list(n.addresses)} for n in task.networks
        ]
    return found


@cache
def _writer(cls: type, in_list: bool) -> Write:
    left_out = _HIDDEN.get(cls, frozenset()) | (
        _HIDDEN_IN_LISTS.get(cls, frozenset()) if in_list else frozenset()
    )
    steps = [
        (field.name, default_of(declared), _value(field, in_list))
        for field, declared in zip(wire.fields_of(cls), own_fields(cls), strict=True)
        if field.name not in left_out
    ]

    def write(obj: Any) -> dict[str, Any]:
        found: dict[str, Any] = {}
        for name, default, convert in steps:
            value = getattr(obj, name)
            if name == "spec" or (value is not default and value != default):
                found[name] = convert(value) if convert is not None else value
        return found

    return write


def _value(field: wire.Field, in_list: bool) -> Write | None:
    """Return the converter for a field's values; None if they are valid JSON as they are."""
    if field.shape == "enum":
        return _enum_name
    if field.shape == "map":
        return dict
    if dataclasses.is_dataclass(field.item):

        def write(value: Any) -> Any:
            if in_list and field.item.__module__ == specs.__name__:
                return _writer(field.item, False)(without_values(value))
            return _writer(field.item, in_list)(value)

        return write if field.shape == "message" else lambda values: list(map(write, values))
    if field.shape != "scalar":
        return list
    return {float: _rounded, bytes: _text}.get(field.item)


def _enum_name(value: Any) -> str:
    return value.name.lower()


def _rounded(value: float) -> float:
    return round(value, 2)


def _text(value: bytes) -> str:
    return value.decode(errors="replace")
