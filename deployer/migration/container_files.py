"""Finds the files that only a running Docker container has, which a migration would lose.

A bind mount keeps the file that its source was when the container started. Once that source is deleted or replaced, the
file ends with the container, and Docker cannot restore it for `migrate --back`."""

import asyncio
import posixpath
import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from pyswarm.api.node_commands import BindState, CompareDockerBinds
from pyswarm.docker import dockerd
from pyswarm.docker.dockerd import Json
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.remote import node_client
from pyswarm.rules.containers import docker_socket
lazy from pyswarm.client import Client

SECRETS = "/run/secrets"
_FOLLOW_THE_HOST = ("/etc/localtime", "/etc/timezone", "/etc/resolv.conf", "/etc/hosts")
"""Files that the host's own tools replace. A container's older version is not worth keeping."""
_ADDED = 1
"""The `Kind` of a new file in `GET /containers/ID/changes`."""


class Daemon(Protocol):
    """The Docker daemon of one machine."""

    @property
    def name(self) -> str: ...
    @property
    def socket(self) -> str: ...
    @property
    def node_id(self) -> str: ...


def binds(container: Json, volumes: Mapping[str, Json]) -> list[tuple[str, str]]:
    """Return the source and the target of a container's bind mounts, including volumes that bind their `device`.

    The target is "" if it is enough that the source exists."""
    found: list[tuple[str, str]] = []
    for mount in container["Mounts"]:
        options = volumes.get(mount.get("Name", ""), {}).get("Options") or {}
        if mount["Type"] == "bind" and mount["Source"] not in docker_socket.PATHS:
            found.append(
                (mount["Source"], "" if mount["Source"] in _FOLLOW_THE_HOST else mount["Destination"])
            )
        elif {"bind", "rbind"} & set(options.get("o", "").split(",")) and options.get("device"):
            found.append((options["device"], ""))  # the container may have only a subpath of it
    return sorted(found)


def is_missing(source: str) -> bool:
    """Return whether this machine lacks the path. A path that the user may not look at is not missing."""
    try:
        Path(source).stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return False


async def bind_blockers(
    client: Client | None, engine: Daemon, container: Json, mounts: Sequence[tuple[str, str]]
) -> list[str]:
    """Return a blocker for each of the `mounts` of a running container whose source is gone or was replaced.

    A machine that is not a node yet, which can only be planned for, is checked for missing sources alone."""
    name = container["Names"][0].lstrip("/")
    states: list[BindState]
    pid = 0
    if not mounts:
        return []
    if client is None or not engine.node_id:
        states = [
            "missing" if await asyncio.to_thread(is_missing, source) else "same" for source, _ in mounts
        ]
    else:
        sources, targets = zip(*mounts, strict=True)
        request = CompareDockerBinds(
            socket=engine.socket, container=container["Id"], sources=sources, targets=targets
        )
        try:
            answer = await node_client.ask(client, request, node=engine.node_id)
        except NotFound:  # the container was removed in the meantime
            return []
        except PyswarmError as error:
            return [f"the bind mounts of container {name} cannot be checked on {engine.name}: {error}"]
        states, pid = answer["states"], answer["pid"]
    return [
        _blocker(name, engine.name, source, target, state, pid)
        for (source, target), state in zip(mounts, states, strict=True)
        if state != "same"
    ]


def _blocker(container: str, host: str, source: str, target: str, state: BindState, pid: int) -> str:
    kind = "the secret" if target.startswith(f"{SECRETS}/") else "it at"
    used = f"container {container} still has {f'{kind} {target}' if target else 'it mounted'}"
    root = f"/proc/{pid}/root" if pid else f"/proc/$(docker inspect -f '{{{{.State.Pid}}}}' {container})/root"
    restore = f"`cp -aT {root}{shlex.quote(target)} {shlex.quote(source)}`"
    if state == "missing":
        fix = f"restore it first, for example with {restore}" if target else "restore it first"
        return f"{source} no longer exists on {host}, and {used}: {fix}"
    if state == "other-directory":
        keep = "move the original directory back"
    else:
        keep = f"move the new file aside and run {restore}"
    return (
        f"{source} was replaced on {host}, and {used} as it was before: to keep that version, {keep}; to use the new "
        f"one, run `docker restart {container}`"
    )


async def copied_secrets(socket: str, container: Json) -> list[str]:
    """Return the paths of the secrets that Docker Compose copied into a container of this machine instead of mounting
    them: those from `environment`. `container` is as `docker inspect` shows it."""
    if await asyncio.to_thread(is_missing, f"/proc/{container['State']['Pid']}/root{SECRETS}"):
        return []  # Docker walks the whole image to list the changes
    changes: Sequence[Json] = ()
    with suppress(NotFound):
        changes = await dockerd.call(socket, "GET", f"/containers/{container['Id']}/changes") or ()
    added = {change["Path"] for change in changes if change["Kind"] == _ADDED}
    mounted = {mount["Destination"].replace("/var/run/", "/run/", 1) for mount in container["Mounts"]}
    directories = {posixpath.dirname(path) for path in added}
    return sorted(path for path in added - mounted - directories if path.startswith(f"{SECRETS}/"))
