"""Puts the differences between two specs into words, for plans, warnings and the history. Does no I/O."""

import json
import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any  # JSON

from pyswarm.docker import human
from pyswarm.rules.secrets.values import HIDDEN
from pyswarm.rules.services.spec_diff import FieldChange, diff
from pyswarm.specs import IMAGE_LABEL, ServiceSpec

STOP = "stop it"
_IMAGE = "task.container.image"
_VERSION = re.compile(r"-[0-9a-z]{10}$")
"""The suffix that a changed secret or config gets."""
_COMPOSE_NAMES = {
    "args": "command",
    "command": "entrypoint",
    "cron": "schedule",
    "data": "the content",
    "dir": "working_dir",
    "image": "the image",
    "log_driver": "logging",
    "restart": "restart_policy",
    "rollback": "rollback_config",
    "update": "update_config",
}
_ITEMS = {
    "configs": ("add config {source_name}", "remove config {source_name}"),
    "depends_on": ("depend on {service}", "stop depending on {service}"),
    "domains": ("add {url}", "remove {url}"),
    "mounts": ("mount {what} at {target}", "unmount {what} from {target}"),
    "networks": ("join network {target}", "leave network {target}"),
    "ports": ("publish port {port}", "stop publishing port {port}"),
    "secrets": ("add secret {source_name}", "remove secret {source_name}"),
}
"""For each list: how to say that an item is added, and that one is removed."""
_NAMING = {
    "bundle",
    "host",
    "path",
    "project_path",
    "published_port",
    "service",
    "source",
    "source_id",
    "source_name",
    "target",
    "target_port",
    "volume_labels",
    "type",
}
"""The fields of an item that those sentences cover."""


def sentences(changes: Sequence[FieldChange], *, values: bool = True) -> list[str]:
    """Return a sentence for each change that does not merely follow from another. Without `values`, it only names what
    changes."""
    return [
        _sentence(replace(each, parts=_steps(each)), values)
        for each in changes
        if not is_implied(each, changes)
    ]


def summarize_service(name: str, old: ServiceSpec | None, new: ServiceSpec | None) -> Iterator[str]:
    """Yield a few words for each change. They hold no value, because they are stored unencrypted and sent to chats."""
    if old is None or new is None:
        yield f"{'Added' if new else 'Removed'} {name}"
        return
    changes = diff(old, new)
    for change in (change for change in changes if not is_implied(change, changes)):
        match _steps(change):
            case ("env" | "domains" as kind, key):
                yield f"{'Removed' if change.new is None else 'Set' if kind == 'env' else 'Added'} {key}"
            case steps:
                yield f"Changed {_name(steps[0], ())} of {name}"


def _steps(change: FieldChange) -> tuple[str, ...]:
    """Return the path without the levels that a Compose file does not have."""
    parts = change.parts or tuple(change.path.split("."))
    while parts[0] in ("task", "container", "endpoint", "mode") and parts[1:]:
        parts = parts[1:]
    return parts


def is_implied(change: FieldChange, changes: Sequence[FieldChange]) -> bool:
    """Return whether pyswarm makes this change because of one of the others."""
    if _steps(change) in (
        ("labels", IMAGE_LABEL),
        ("placement", "image_platforms"),
        ("built_image",),
        ("image_env",),
        ("registry_auth",),
    ):
        return any(other.path == _IMAGE for other in changes)
    if _steps(change)[::2] == ("domains", "ended"):
        return any(other is not change and other.parts[:2] == change.parts[:2] for other in changes)
    if _steps(change)[0] not in ("update", "rollback"):
        return False
    if change.parts[1:] == ("explicit_order",):
        return any(other.parts == (change.parts[0], "order") for other in changes)
    if any(other.parts == (change.parts[0], "explicit_order") for other in changes):
        return False
    # See `overlapping_updates`.
    is_order = change.parts[1:] == ("order",) or _given(change) == {"order": "start-first"}
    return is_order and any(_steps(other)[:-1] in (("domains",), ("mounts",)) for other in changes)


def _given(change: FieldChange) -> dict[str, Any]:
    """Return the fields of an added or removed object, without defaults."""
    whole: Any = change.old if change.new is None else change.new
    fields: dict[str, Any] = whole if isinstance(whole, dict) else {}  # pyright: ignore[reportUnknownVariableType]
    # A file states `explicit_order` by having an order.
    return {key: value for key, value in fields.items() if key not in (*change.defaults, "explicit_order")}


def _sentence(change: FieldChange, values: bool) -> str:
    first, *rest = change.parts
    if first == "replicas":
        return f"scale from {change.old} to {change.new} {'replica' if change.new == 1 else 'replicas'}"
    if first == "stopped":
        return STOP if change.new else "start it"
    if first in ("update", "rollback") and rest == ["explicit_order"]:
        return f"{'let' if change.new else 'no longer let'} {_name(first, ['order'])} apply to volumes"
    if first in _ITEMS and len(rest) == 1:
        return _item_sentence(change, values)
    if rest[1:] == ["bundle"]:
        return f"update the files at {rest[0]}"
    if (
        rest[1:] == ["source_name"]
        and len({_VERSION.sub("", str(each)) for each in (change.old, change.new)}) == 1
    ):
        return f"use the changed {first.removesuffix('s')} {rest[0]}"
    name = _name(first, rest)
    is_absent = [
        value is None or (first != "env" and value in ("", [], {})) for value in (change.old, change.new)
    ]
    if is_absent[1] and not is_absent[0]:
        return f"remove {name}"
    old, new = (_text(change.parts, value) for value in (change.old, _given(change) or change.new))
    if old == new or change.new == HIDDEN or not (values or first == "image"):
        return f"{'set' if is_absent[0] else 'change'} {name}"
    if is_absent[0] or change.old == HIDDEN:
        return f"set {name} to {new}"
    return f"change {name} from {old} to {new}"


def _name(first: str, rest: Sequence[str]) -> str:
    if first in ("env", "labels") and rest:
        return f"{'variable' if first == 'env' else 'label'} {'.'.join(rest)}"
    if first in _ITEMS and rest:
        field = ".".join(rest[1:]).replace("source_name", "the source")
        return f"{field} of {first.removesuffix('s')} {rest[0]}"
    return ".".join((_COMPOSE_NAMES.get(first, first), *rest)).replace("nano_cpus", "cpus")


def _item_sentence(change: FieldChange, values: bool) -> str:
    (kind, key), item = change.parts, _given(change)
    protocol = f"/{item['protocol']}" if kind == "ports" and "protocol" in item else ""
    words = {
        **dict.fromkeys(("source_name", "service", "target"), key),
        **item,
        "url": f"{'http' if item.get('tls') == 'off' else 'https'}://{key}",
        "what": item.get("project_path") or item.get("source") or f"a {item.get('type', 'volume')}",
        "port": f"{item.get('published_port', '')}:{item.get('target_port')}{protocol}".lstrip(":"),
    }
    text = _ITEMS[kind][change.new is None].format_map(words)
    covered = _NAMING | ({"protocol"} if kind == "ports" else {"aliases"})
    options = {name: value for name, value in item.items() if name not in covered}
    return f"{text} ({_text((), options)})" if options and values and change.new is not None else text


def _text(parts: Sequence[str], value: Any) -> str:
    name = parts[-1] if parts else ""
    if isinstance(value, dict):
        fields: dict[str, Any] = value  # pyright: ignore[reportUnknownVariableType]
        return ", ".join(f"{key}: {_text((key,), part)}" for key, part in fields.items()).replace(
            "nano_cpus", "cpus"
        )
    if isinstance(value, list):
        items: list[Any] = value  # pyright: ignore[reportUnknownVariableType]
        if name == "sign_in" and items == ["*"]:
            return "true"
        if name in ("args", "command", "test", "pre_deploy", "scrub"):
            return shlex.join(map(str, items))
        return ", ".join(_text((), item) for item in items)
    if isinstance(value, str):
        return json.dumps(value, ensure_ascii=False) if parts[:1] in (("env",), ("labels",)) else value
    if name == "nano_cpus":
        return f"{value / 1e9:g}"
    if name in ("memory", "shm_size", "max_body_size") and isinstance(value, int):
        return human.binary_size(value)
    return f"{value:g}" if isinstance(value, float) else json.dumps(value)
