"""Keeps the details of a `docker create` request that are lost when the request is converted to a pyswarm spec (the
*extra fields*). Does no I/O.

`docker inspect` must return what the client sent, even where the spec does not record it: for example, which ports were
exposed, whether the restart policy was `always` or `unless-stopped`, and which syntax was used for a tmpfs mount. A
value is kept only if it cannot be derived from the spec."""

import json
from collections.abc import Collection, Mapping, Sequence
from posixpath import normpath
from typing import Any, cast

from engine_api.structs.fields import Json

CONFIG = (
    *("ArgsEscaped", "AttachStderr", "AttachStdin", "AttachStdout", "ExposedPorts", "MacAddress"),
    *("NetworkDisabled", "OnBuild", "Shell", "StdinOnce", "StopTimeout", "Volumes"),
)
"""The fields of a create request's `Config` that are saved as the client sent them, so that `docker inspect` can show
them. Each is saved only if it differs from the value derived from the container's spec. For the other `Config` fields,
`docker inspect` merges the image's values with the client's, so they are not saved here."""


DEFAULTS = ("IpcMode", "MemorySwap", "ShmSize")
"""The HostConfig fields for which `inspect` shows the effective default if the client did not set them."""
ENDPOINT = ("IPAMConfig", "Links")
"""The fields of Docker's EndpointSettings that the spec's network attachment cannot fully represent."""


def unrepresented(body: Json, shown: Json) -> str:
    """Return the fields of a `POST /containers/create` request that are lost in the conversion to a pyswarm spec.

    `body` is the request, and `shown` is the `docker inspect` output derived from the spec alone. The result is JSON,
    or "" if nothing is lost.
    """
    endpoints: Mapping[str, Json] = (body.get("NetworkingConfig") or {}).get("EndpointsConfig") or {}
    attached: Mapping[str, Json] = shown["NetworkSettings"]["Networks"]
    spellings = {name.lower(): name for name in shown["HostConfig"]}
    host = {
        spellings.get(name.lower(), name): value for name, value in (body.get("HostConfig") or {}).items()
    }
    if (host.get("NetworkMode") or "").partition(":")[0] in ("default", "container"):
        del host["NetworkMode"]  # shown as the network's name or the container's id instead
    for name in ("IpcMode", "PidMode"):
        if (host.get(name) or "").startswith("container:"):
            del host[name]  # shown with the container's id
    kept = {
        "Config": {
            **_different({name: body.get(name) for name in CONFIG}, shown["Config"]),
            **_unknown_test(body, shown["Config"]),
        },
        "HostConfig": {
            # The spec stores Binds, Mounts and anonymous volumes in one list.
            **{name: None for name in ("Binds", "Mounts") if shown["HostConfig"][name]},
            **_different(host, {**shown["HostConfig"], "Binds": None, "Mounts": None}),
        },
        "Endpoints": {
            name: extra
            for name, requested in endpoints.items()
            if (
                extra := _different(
                    {each: (requested or {}).get(each) for each in ENDPOINT}, attached.get(name, {})
                )
            )
        },
    }
    return _dump(kept)


def _unknown_test(body: Json, shown: Json) -> Json:
    """Return the `Healthcheck` field of the create request `body` if its `Test` is of an unknown type, and {}
    otherwise. pyswarm treats such a health check as disabled, but `docker inspect` must still show it as the client
    sent it."""
    requested, stored = (cast("Json", each.get("Healthcheck") or {}).get("Test") for each in (body, shown))
    return {"Healthcheck": body["Healthcheck"]} if requested and stored == ["NONE"] != requested else {}


def _different(requested: Json, shown: Json) -> dict[str, Any]:
    return {
        name: value
        for name, value in requested.items()
        if value is not None
        and value != shown.get(name)
        and name != "LogConfig"  # without a name it configures the default driver
        and (value or name not in DEFAULTS)
    }


def merge_into(shown: Mapping[str, Any], kept: str) -> dict[str, Any]:
    """Return the `docker inspect` response `shown`, completed with the values in `kept`.

    `kept` is JSON with the fields of the container's create request that its pyswarm spec cannot represent.
    """
    if not kept:
        return dict(shown)
    extra = cast("Mapping[str, Json]", json.loads(kept))
    ports = {**shown["Config"]["ExposedPorts"], **(extra["Config"].get("ExposedPorts") or {})}
    attached: Mapping[str, Json] = shown["NetworkSettings"]["Networks"]
    networks = {
        name: {**endpoint, **extra.get("Endpoints", {}).get(name, {})} for name, endpoint in attached.items()
    }
    host = {**shown["HostConfig"], **extra["HostConfig"]}
    host["RestartPolicy"] = {**shown["HostConfig"]["RestartPolicy"], **host["RestartPolicy"]}
    return {
        **shown,
        "Mounts": _as_written(shown["Mounts"], host),
        "NetworkSettings": {**shown["NetworkSettings"], "Networks": networks},
        "Config": {**shown["Config"], **extra["Config"], "ExposedPorts": ports},
        "HostConfig": host,
    }


def _as_written(mounts: Sequence[Json], host: Json) -> list[Json]:
    """Return the `Mounts` list for `docker inspect`, adjusted to match Docker's. Each mount's `Mode` is set to the
    options (such as `ro`) from its entry in the HostConfig's `Binds`. Mounts that come from the HostConfig's `Tmpfs`
    are left out, because Docker does not list them."""
    binds = (text.split(":") for text in host.get("Binds") or ())
    modes = {normpath(parts[1]): parts[2] for parts in binds if len(parts) == 3}
    return [
        {**mount, "Mode": modes.get(normpath(mount["Destination"]), "z" if mount["Type"] == "volume" else "")}
        for mount in mounts
        if mount["Destination"] not in (host.get("Tmpfs") or ())
    ]


def exposed(kept: str) -> Collection[str]:
    """Return the ports, such as `80/tcp`, that a container's create request exposed in addition to the image's ports.
    `kept` is the JSON in which such details of the request were saved."""
    return json.loads(kept)["Config"].get("ExposedPorts") or () if '"ExposedPorts"' in kept else ()


def with_endpoint(kept: str, endpoint: Mapping[str, Json]) -> str:
    """Add the endpoint settings of a `docker network connect` request to `kept`, and return the result.

    `kept` is JSON with the container's settings that `docker inspect` must show but its pyswarm spec cannot represent.
    """
    given = {
        name: _different({each: (body or {}).get(each) for each in ENDPOINT}, {})
        for name, body in endpoint.items()
    }
    if not any(given.values()):
        return kept
    extra = _load(kept)
    extra["Endpoints"] = {**extra.get("Endpoints", {}), **given}
    return _dump(extra)


def port_bindings(kept: str) -> Json:
    """Return the `PortBindings` of the create request if the spec's ports differ from them, as for a range."""
    return _load(kept)["HostConfig"].get("PortBindings") or {}


def removed_networks(kept: str) -> Mapping[str, Json]:
    """Return the container's EndpointSettings on each network that was removed while it was stopped, by name."""
    return _load(kept).get("RemovedNetworks", {})


def with_removed_network(kept: str, name: str, endpoint: Json) -> str:
    extra = _load(kept)
    extra.setdefault("RemovedNetworks", {})[name] = endpoint
    return _dump(extra)


def without_removed_network(kept: str, name: str) -> str:
    extra = _load(kept)
    extra.get("RemovedNetworks", {}).pop(name, None)
    return _dump(extra)


def updated(kept: str, changes: Json, shown: Json) -> str:
    """Apply a `docker update` to `kept`, and return the result. `kept` is JSON with the container's settings that
    `docker inspect` must show but its pyswarm spec cannot represent.

    `changes` holds the HostConfig values that the client sent. `shown` holds the values that `docker inspect` would
    derive from the updated spec. A value is saved only if the two differ.
    """
    rest = without(kept, changes.keys())
    extra = _load(rest)
    extra["HostConfig"] |= _different(changes, shown)
    return _dump(extra)


def has_field(kept: str, name: str) -> bool:
    """Return whether a container's stored extra fields include this HostConfig field."""
    return bool(kept) and name in json.loads(kept)["HostConfig"]


def without(kept: str, names: Collection[str]) -> str:
    """Return `kept` without the HostConfig fields in `names`.

    `kept` is JSON with client-supplied values that override a container's spec in `docker inspect`. When a setting
    changes in the spec, its old value must be removed from `kept`.
    """
    if not kept:
        return ""
    extra = json.loads(kept)
    extra["HostConfig"] = {name: value for name, value in extra["HostConfig"].items() if name not in names}
    return _dump(extra)


def _load(kept: str) -> dict[str, Any]:
    return json.loads(kept) if kept else {"Config": {}, "HostConfig": {}}


def _dump(extra: Json) -> str:
    return json.dumps(extra, separators=(",", ":")) if any(extra.values()) else ""
