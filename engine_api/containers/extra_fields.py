"""Stores the parts of a create request that a container's spec cannot express. Does no I/O.

`inspect` must return what was passed to `create`, even where the spec does not keep it: which port was exposed, whether
the restart policy was `always` or `unless-stopped`, how a tmpfs was written. Nothing is stored if the spec already
yields the same value."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from posixpath import normpath
from typing import Any, cast

from engine_api.structs.fields import Json

CONFIG = (
    *("ArgsEscaped", "AttachStderr", "AttachStdin", "AttachStdout", "ExposedPorts", "MacAddress"),
    *("NetworkDisabled", "OnBuild", "Shell", "StdinOnce", "StopTimeout", "Volumes"),
)
"""The Config fields that come only from the container itself. The other fields are merged from the image's and the
client's values."""


DEFAULTS = ("IpcMode", "MemorySwap", "ShmSize")
"""Fields that show their effective default when the client did not set them."""
ENDPOINT = ("IPAMConfig", "Links")
"""Endpoint fields that a network attachment does not fully capture."""


def leftover(body: Json, shown: Json) -> str:
    """Return, as JSON, the fields of a `POST /containers/create` body that `inspect` could not reconstruct from the
    container's spec; "" if there are none."""
    endpoints: Mapping[str, Json] = (body.get("NetworkingConfig") or {}).get("EndpointsConfig") or {}
    places: Mapping[str, Json] = shown["NetworkSettings"]["Networks"]
    spelled = {name.lower(): name for name in shown["HostConfig"]}
    host = {spelled.get(name.lower(), name): value for name, value in (body.get("HostConfig") or {}).items()}
    if (host.get("NetworkMode") or "").partition(":")[0] in ("default", "container"):
        del host["NetworkMode"]  # shown as the network's name or the container's id instead
    kept = {
        "Config": {
            **_different({name: body.get(name) for name in CONFIG}, shown["Config"]),
            **_unknown_test(body, shown["Config"]),
        },
        "HostConfig": {
            # The spec keeps both, and anonymous volumes, in one list.
            **{name: None for name in ("Binds", "Mounts") if shown["HostConfig"][name]},
            **_different(host, {**shown["HostConfig"], "Binds": None, "Mounts": None}),
        },
        "Endpoints": {
            name: more
            for name, asked in endpoints.items()
            if (
                more := _different({each: (asked or {}).get(each) for each in ENDPOINT}, places.get(name, {}))
            )
        },
    }
    return json.dumps(kept, separators=(",", ":")) if any(kept.values()) else ""


def _unknown_test(body: Json, shown: Json) -> Json:
    """Return the health check as the client sent it if its test is of an unknown kind. The spec disables such a check,
    but `inspect` must still show it."""
    asked, stored = (cast("Json", each.get("Healthcheck") or {}).get("Test") for each in (body, shown))
    return {"Healthcheck": body["Healthcheck"]} if asked and stored == ["NONE"] != asked else {}


def _different(asked: Json, shown: Json) -> dict[str, Any]:
    return {
        name: value
        for name, value in asked.items()
        if value is not None
        and value != shown.get(name)
        and name != "LogConfig"  # without a name it configures the default driver
        and (value or name not in DEFAULTS)
    }


def completed(shown: Mapping[str, Any], kept: str) -> dict[str, Any]:
    """Merge the fields stored by `leftover` into an `inspect` response."""
    if not kept:
        return dict(shown)
    more = cast("Mapping[str, Json]", json.loads(kept))
    ports = {**shown["Config"]["ExposedPorts"], **(more["Config"].get("ExposedPorts") or {})}
    places: Mapping[str, Json] = shown["NetworkSettings"]["Networks"]
    networks = {name: {**place, **more.get("Endpoints", {}).get(name, {})} for name, place in places.items()}
    host = {**shown["HostConfig"], **more["HostConfig"]}
    host["RestartPolicy"] = {**shown["HostConfig"]["RestartPolicy"], **host["RestartPolicy"]}
    return {
        **shown,
        "Mounts": _as_written(shown["Mounts"], host),
        "NetworkSettings": {**shown["NetworkSettings"], "Networks": networks},
        "Config": {**shown["Config"], **more["Config"], "ExposedPorts": ports},
        "HostConfig": host,
    }


def _as_written(mounts: Sequence[Json], host: Json) -> list[Json]:
    """Return the container's Mounts for `inspect`: with the options that its binds were created with, and without
    `Tmpfs` entries, which Docker does not list as mounts."""
    binds = (text.split(":") for text in host.get("Binds") or ())
    modes = {normpath(parts[1]): parts[2] for parts in binds if len(parts) == 3}
    return [
        {**each, "Mode": modes.get(normpath(each["Destination"]), "z" if each["Type"] == "volume" else "")}
        for each in mounts
        if each["Destination"] not in (host.get("Tmpfs") or ())
    ]


def exposed(kept: str) -> Collection[str]:
    """Return the ports that the client exposed in addition to the image's, such as `80/tcp`."""
    return json.loads(kept)["Config"].get("ExposedPorts") or () if '"ExposedPorts"' in kept else ()


def with_endpoint(kept: str, endpoint: Mapping[str, Json]) -> str:
    """Return a container's stored extra fields, with the client's settings for a newly connected network added."""
    given = {
        name: _different({each: (body or {}).get(each) for each in ENDPOINT}, {})
        for name, body in endpoint.items()
    }
    if not any(given.values()):
        return kept
    more: dict[str, Any] = json.loads(kept) if kept else {"Config": {}, "HostConfig": {}}
    more["Endpoints"] = {**more.get("Endpoints", {}), **given}
    return json.dumps(more, separators=(",", ":"))


def updated(kept: str, changes: Json, shown: Json) -> str:
    """Return a container's stored extra fields after `docker update` changed its HostConfig.

    `changes` has the values that the client sent, and `shown` those that `docker inspect` would derive from the updated
    spec. A sent value is stored only if it differs from the derived one."""
    rest = without(kept, changes.keys())
    more: dict[str, Any] = json.loads(rest) if rest else {"Config": {}, "HostConfig": {}}
    more["HostConfig"] |= _different(changes, shown)
    return json.dumps(more, separators=(",", ":")) if any(more.values()) else ""


def has_field(kept: str, name: str) -> bool:
    """Return whether a container's stored extra fields include this HostConfig field."""
    return bool(kept) and name in json.loads(kept)["HostConfig"]


def without(kept: str, names: Collection[str]) -> str:
    """Remove these HostConfig fields from a container's stored extra fields, after a change that its spec now
    reflects."""
    if not kept:
        return ""
    more = json.loads(kept)
    more["HostConfig"] = {name: value for name, value in more["HostConfig"].items() if name not in names}
    return json.dumps(more, separators=(",", ":")) if any(more.values()) else ""
