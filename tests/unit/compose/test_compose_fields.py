"""No service field is silently dropped: each changes the specs, is refused or warned about, or is explained in the
table of attributes. The fields and their forms come from the loader's own model."""

import json
from pathlib import Path
from typing import Any

import yaml

from compose.convert import StackSpecs, convert_stack
from compose.errors import ComposeErrors
from compose.load import load_project
from compose.model import Service
from compose.shapes import (
    AnyScalarText,
    Bool,
    Custom,
    Duration,
    Enum,
    Float,
    Int,
    ListOf,
    MapOf,
    MapOrList,
    Microseconds,
    NumberOrObj,
    Obj,
    Shape,
    ShortOrObj,
    Size,
)
from compose.support import SUPPORT
from scripts.compose_reference import attributes
from tests.e2e import container_fields

SERVICE = Service.shape
ROOT = Path(__file__).parents[3]

REST: dict[str, Any] = {
    "networks": {"n": {}},
    "volumes": {"n": {}},
    "secrets": {"n": {"content": "s"}, "users": {"content": "ann:$$6$$salt$$hash"}},
    "configs": {"n": {"content": "c"}},
}
"""Top-level objects that a service can refer to. The service `n` can be referred to as well."""
EXAMPLES: dict[str, Any] = {
    "x-pyswarm.auto_update.every": "70s",
    "deploy.placement.constraints": ["node.role==worker"],
    "deploy.placement.preferences.*.spread": "node.labels.rack",
    "deploy.resources.reservations.devices.*.count": 3,
    "deploy.restart_policy.condition": "on-failure",
    "deploy.rollback_config.order": "start-first",
    "deploy.update_config.order": "start-first",
    "devices.*.permissions": "r",
    "devices.*.source": "/dev/null",
    "extends.file": "f.yml",
    "extra_hosts": ["h:10.0.0.7"],
    "gpus.*.count": 3,
    **dict.fromkeys(("mac_address", "networks.*.mac_address"), "02:00:00:00:00:07"),
    "logging.driver": "journald",
    "networks.*.ipv4_address": "10.0.0.7",
    "networks.*.ipv6_address": "fd00::7",
    "networks.*.link_local_ips": ["169.254.7.7"],
    "ports.*.host_ip": "10.0.0.7",
    "ports.*.target": 80,
    "pull_policy": "always",
    **{name: ["NET_RAW"] for name in ("cap_add", "cap_drop")},
    "stop_signal": "SIGINT",
    "tmpfs": ["/t"],
    "ulimits": {"nofile": 7},
    "userns_mode": "host",
    "x-pyswarm.autoscale.cpu": "70%",
    "x-pyswarm.autoscale.memory": "70%",
    **{f"x-pyswarm.canary.{name}": "70%" for name in ("weight", "max_error_rate")},
    "x-pyswarm.domains.*.allow": ["192.0.2.0/24"],
    "x-pyswarm.domains.*.basic_auth": "users",
    "x-pyswarm.domains.*.https_redirect": False,
    "x-pyswarm.domains.*.open_paths": ["/hooks"],
    "x-pyswarm.domains.*.redirect": "example.com",
    "x-pyswarm.domains.*.check": "/health",
    "x-pyswarm.domains.*.rate_limit": "100/5m",
    "x-pyswarm.keep_anonymous_volumes": False,
    "x-pyswarm.schedule.cron": "0 3 * * *",
    "x-pyswarm.schedule.schedule": "0 3 * * *",
    "x-pyswarm.schedule.time_zone": "Europe/Oslo",
    "configs.*.target": "/t",
    "secrets.*.target": "t",
    "env_file.*.format": "raw",
    **{f"{kind}.*.{name}": "7" for kind in ("configs", "secrets") for name in ("uid", "gid")},
    **{f"{kind}.*.mode": "0400" for kind in ("configs", "secrets")},
}
"""Example values for fields that need a special format."""
REQUIRED_SIBLINGS: dict[str, dict[str, Any]] = {
    "configs.*": {"source": "n"},
    "secrets.*": {"source": "n"},
    "deploy.resources.reservations.generic_resources.*.discrete_resource_spec": {"kind": "g", "value": 1},
    "x-pyswarm.autoscale": {"metric": "pids", "target": 5},
    **{
        f"x-pyswarm.schedule.{each}": {"cron": "0 4 * * *"}
        for each in ("time_zone", "concurrency", "history")
    },
    "x-pyswarm.domains.*.key": {"certificate": "users"},
    "x-pyswarm.schedule.timeout": {"cron": "0 4 * * *"},
    "x-pyswarm.schedule.starting_deadline": {"cron": "0 4 * * *"},
    "x-pyswarm.volumes_move_after": {"volumes_per_slot": True},
}
"""The other keys that a mapping requires in addition to the field under test."""
REQUIRED_SERVICE_KEYS: dict[str, dict[str, Any]] = {
    "x-pyswarm": {
        "cpus": 1,
        "mem_limit": "1g",
        "volumes": [{"type": "volume", "source": "n", "target": "/d"}],
    }
}
"""Other service keys that are required, by the first segment of the field's path."""
NO_EFFECT = {"env_file.*.required": "it matters where there is no such file"}
"""Fields that are allowed to have no effect on a stack, each with the reason."""
OMITTED = object()
"""A sentinel value that leaves the field out."""


def value(path: str, shape: Shape) -> Any:
    """Return a non-default value for a field."""
    if path in EXAMPLES:
        return EXAMPLES[path]
    if isinstance(shape, Enum):
        return shape.expected.removeprefix("one of ").split(", ")[-1]
    if isinstance(shape, Obj):
        return {key: value(f"{path}.{key}", shape.fields[key]) for key in required(shape)}
    for kinds, example in (
        ((Bool,), True),
        ((Int, Microseconds), 7),
        ((Float,), 0.7),
        ((Size,), "70m"),
        ((Duration,), "7s"),
        ((MapOf, MapOrList), {"k": "v"}),
        ((AnyScalarText,), "7"),
    ):
        if isinstance(shape, kinds):
            return example
    return [value(f"{path}.*", shape.inner)] if isinstance(shape, ListOf) else "n"


def required(shape: Obj) -> list[str]:
    return list(shape._required)  # pyright: ignore[reportPrivateUsage]


def placed(shape: Shape, path: str, steps: list[str], what: Any) -> Any:
    """Build a value of `shape` that has `what` at the given path, with all required keys along that path."""
    if not steps:
        return what
    step, rest = steps[0], steps[1:]
    if isinstance(shape, Obj):
        whole = {key: value(f"{path}.{key}".strip("."), shape.fields[key]) for key in required(shape)}
        whole |= REQUIRED_SIBLINGS.get(path, {}) | REQUIRED_SIBLINGS.get(
            f"{path}.{step}" if not rest else "", {}
        )
        whole |= {"domains": ["a.localhost"]} if (path, step) == ("x-pyswarm", "canary") else {}
        inner = placed(shape.fields[step], f"{path}.{step}".strip("."), rest, what)
        whole.pop(step, None)
        return whole if inner is OMITTED else {**whole, step: inner}
    if isinstance(shape, ListOf):
        return [placed(shape.inner, f"{path}.*", rest, what)]
    if isinstance(shape, MapOf):
        return {"nofile" if path == "ulimits" else "n": placed(shape.inner, f"{path}.*", rest, what)}
    assert isinstance(shape, (Custom, ShortOrObj, NumberOrObj)) and shape.inner is not None, path
    return placed(shape.inner, path, steps, what)


def result(directory: Path, service: dict[str, Any]) -> tuple[StackSpecs | None, set[str]]:
    """Return the specs, and the warnings and errors."""
    file = directory / "compose.yml"
    services = {"a": {"image": "x", **service}, "n": {"image": "x", "hostname": "h"}}
    file.write_text(json.dumps({"services": services, **REST}))
    try:
        specs = convert_stack(load_project([file], environ={}, project_name="p"), "s")
    except ComposeErrors as errors:
        return None, {problem.path for problem in errors.problems}
    return specs, {warning.path for warning in specs.warnings}


def test_no_field_is_dropped_silently(tmp_path: Path) -> None:
    (tmp_path / "n").write_text("A='1'\n")
    (tmp_path / "f.yml").write_text("services: {n: {image: x, hostname: other}}")
    named = [
        (path.removeprefix("services.*."), shape)
        for path, shape in attributes()
        if path[:11] == "services.*."
    ]
    paths = [path for path, _ in named]
    dropped: list[str] = []
    for path, shape in named:
        if any(f"services.*.{path}.".startswith(f"{known}.") for known in SUPPORT) or path in NO_EFFECT:
            continue
        if any(other.startswith(f"{path}.") for other in paths):
            continue
        around, steps = REQUIRED_SERVICE_KEYS.get(path.split(".")[0], {}), path.split(".")
        there = {**around, **placed(SERVICE, "", steps, value(path, shape))}
        specs, messages = result(tmp_path, there)
        before = result(tmp_path, {**around, **placed(SERVICE, "", steps, OMITTED)})
        if specs is None or (specs, messages) == before:
            dropped.append(
                f"{path}: {json.dumps(there)}: {'refused at ' + str(messages) if specs is None else 'dropped'}"
            )
    assert not dropped, "\n".join(dropped)


def test_each_field_is_checked_from_inside_a_container() -> None:
    """A field that is not checked there must name the file that tests it instead."""
    services = yaml.safe_load(container_fields.STACK)["services"].values()
    seen = {field for service in services for field in service}
    refused = {f for f in SERVICE.fields if (s := SUPPORT.get(f"services.*.{f}")) and s.kind != "differs"}
    elsewhere = {field for fields in container_fields.TESTED_ELSEWHERE.values() for field in fields.split()}
    assert SERVICE.fields.keys() == seen | refused | elsewhere
    assert not seen & elsewhere
    assert all((ROOT / place).exists() for place in container_fields.TESTED_ELSEWHERE)
