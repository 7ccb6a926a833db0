"""Node commands for the settings in `node.json` that can change while the node is in a cluster."""

import asyncio
import os
import signal
import socket
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from node_agent.description import generic_resource
from node_agent.threads import in_thread
from pyswarm.errors import Conflict, Invalid
from pyswarm.host import addresses, nodeconfig, supervisor
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.images.access import check_mirror, check_proxy, without_password
from pyswarm.plumbing import hostport

LISTENERS = ("metrics_addr", "docker_addr")
"""The settings that hold the manager's listen addresses."""
LISTS = ("insecure_registries", "registry_mirrors", "no_proxy", "generic_resources")
_PAUSE = 0.5
"""Seconds between answering a settings change and restarting the daemons."""


def visible_settings(config: NodeConfig) -> Mapping[str, Any]:
    settings = {name: getattr(config, name) for name in (*LISTENERS, *LISTS, "engine_labels", "log_format")}
    return {**settings, "http_proxy": without_password(config.http_proxy)}


class Settings:
    """Handles the node command `node.settings`, which shows and changes the node's settings."""

    def __init__(self, config: NodeConfig, save: Callable[..., None]) -> None:
        """Create the handler. `save` saves changed node settings to disk."""
        self._config = config
        self._save = save

    async def change(self, changes: Mapping[str, Any]) -> Mapping[str, Any]:
        """Apply all of the changes or none, and return the resulting settings. The daemons that use a changed setting
        are restarted; containers are not affected."""
        config = await in_thread(nodeconfig.load, self._config.state)
        new = {name: value for name, value in _validate(changes).items() if value != getattr(config, name)}
        for name in LISTENERS:
            if new.get(name):
                _check_free(new[name])
        restarting: dict[str, int] = {}
        if new:
            await in_thread(self._save, **new)
            manager = any(name in (*LISTENERS, "log_format", "http_proxy", "no_proxy") for name in new)
            agent = any(name not in LISTENERS for name in new)
            restarting = self._pids(manager, agent)
            asyncio.get_running_loop().call_later(_PAUSE, self._restart, manager, agent)
        return {
            **visible_settings(replace(config, **new)),
            "restarting": restarting,
            "serving": self._serving(),
        }

    def _pids(self, manager: bool, agent: bool) -> dict[str, int]:
        """Return the pids of this node's manager, its agent or both. A worker has no manager."""
        pids = {"manager": supervisor.holder(self._config.run / "manager.lock")} if manager else {}
        pids |= {"agent": os.getpid()} if agent else {}
        return {daemon: pid for daemon, pid in pids.items() if pid}

    def _serving(self) -> dict[str, int]:
        # The pid is read first: otherwise an old manager's socket could vouch for its successor.
        pids = self._pids(manager=True, agent=True)
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
            try:
                probe.connect(str(self._config.socket))
            except OSError:
                pids.pop("manager", None)
        return pids

    def _restart(self, manager: bool, agent: bool) -> None:
        """Restart this node's manager, its agent or both.

        This only sends them SIGTERM. systemd or pyswarm's own supervisor then starts them again.
        """
        for pid in self._pids(manager, agent).values():
            supervisor.send_signal(pid, signal.SIGTERM)


def _validate(changes: Mapping[str, Any]) -> Mapping[str, Any]:
    """Validate the changes and return them converted to the settings' types. Raises Invalid. Does no I/O."""
    found: dict[str, Any] = {}
    for name, value in changes.items():
        if name in (*LISTENERS, "http_proxy") and isinstance(value, str):
            found[name] = value
        elif name in LISTS and isinstance(value, list):
            found[name] = tuple(map(str, value))
        elif name == "engine_labels" and isinstance(value, dict):
            found[name] = {str(key): str(each) for key, each in value.items()}
        elif name == "log_format" and value in ("text", "json"):
            found[name] = value
        else:
            raise Invalid(f"cannot set {name!r} to {value!r}: unknown node setting, or an invalid value")
    for text in found.get("generic_resources", ()):
        generic_resource(text)
    for url in found.get("registry_mirrors", ()):
        check_mirror(url)
    if found.get("http_proxy"):
        check_proxy(found["http_proxy"])
    return found


def _check_free(address: str) -> None:
    """Raise Invalid or Conflict unless this machine can listen on the address."""
    host, port = hostport.host_of(address), address.rpartition(":")[2]
    try:
        socket.create_server((host, int(port)), family=addresses.family_of(host)).close()
    except ValueError, socket.gaierror:
        raise Invalid(f"invalid address {address!r}: use IP:PORT") from None
    except OSError as error:
        raise Conflict(f"this node cannot listen at {address}: {error.strerror}") from None
