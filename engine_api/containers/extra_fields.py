"""What a client asked for that a container's spec has no words for; pure.

`inspect` gives back what went into `create`, whatever became of it: which port was exposed, whether a restart policy
was `always` or `unless-stopped`, how a tmpfs was written. Where the spec says the same by itself, nothing is kept.
"""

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
"""Fields of the container's own Config. The others are put together from the image's and the client's."""


DEFAULTS = ("IpcMode", "MemorySwap", "ShmSize")
"""Fields that are shown with what applies where nothing was asked for."""
ENDPOINT = ("IPAMConfig", "Links")
"""Fields of an endpoint that its attachment does not say in whole."""


def leftover(body: Json, shown: Json) -> str:
    """What the body of `POST /containers/create` says and `inspect` would not, as JSON; "" for nothing."""
    endpoints: Mapping[str, Json] = (body.get("NetworkingConfig") or {}).get("EndpointsConfig") or {}
    places: Mapping[str, Json] = shown["NetworkSettings"]["Networks"]
    spelled = {name.lower(): name for name in shown["HostConfig"]}
    host = {spelled.get(name.lower(), name): value for name, value in (body.get("HostConfig") or {}).items()}
    if (host.get("NetworkMode") or "").partition(":")[0] in ("default", "container"):
        del host["NetworkMode"]  # is shown by the network's name, or the container's id
    kept = {
        "Config": _different({name: body.get(name) for name in CONFIG}, shown["Config"]),
        "HostConfig": {
            # The spec has one list for both, and for the volumes without a name.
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


def _different(asked: Json, shown: Json) -> dict[str, Any]:
    return {
        name: value
        for name, value in asked.items()
        if value is not None
        and value != shown.get(name)
        and name != "LogConfig"  # without a name it is the default's
        and (value or name not in DEFAULTS)
    }


def completed(shown: Mapping[str, Any], kept: str) -> dict[str, Any]:
    """What `inspect` answers, with what `leftover` has kept."""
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
    """With the options that binds were given. What `Tmpfs` names is no mount to docker."""
    binds = (text.split(":") for text in host.get("Binds") or ())
    modes = {normpath(parts[1]): parts[2] for parts in binds if len(parts) == 3}
    return [
        {**each, "Mode": modes.get(normpath(each["Destination"]), "z" if each["Type"] == "volume" else "")}
        for each in mounts
        if each["Destination"] not in (host.get("Tmpfs") or ())
    ]


def exposed(kept: str) -> Collection[str]:
    """The ports that a client has exposed beside its image's: `80/tcp`."""
    return json.loads(kept)["Config"].get("ExposedPorts") or () if '"ExposedPorts"' in kept else ()


def with_endpoint(kept: str, endpoint: Mapping[str, Json]) -> str:
    """With what a client says of its connection to another network."""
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
    """For fields of the HostConfig that were changed; `shown` is what the spec says of them now."""
    rest = without(kept, changes.keys())
    more: dict[str, Any] = json.loads(rest) if rest else {"Config": {}, "HostConfig": {}}
    more["HostConfig"] |= _different(changes, shown)
    return json.dumps(more, separators=(",", ":")) if any(more.values()) else ""


def says(kept: str, name: str) -> bool:
    """Whether a field of the HostConfig was kept."""
    return bool(kept) and name in json.loads(kept)["HostConfig"]


def without(kept: str, names: Collection[str]) -> str:
    """For when fields of the HostConfig were changed: the spec says them now."""
    if not kept:
        return ""
    more = json.loads(kept)
    more["HostConfig"] = {name: value for name, value in more["HostConfig"].items() if name not in names}
    return json.dumps(more, separators=(",", ":")) if any(more.values()) else ""
