"""Removes Traefik's service, labels and network from a file whose routes have become domains."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from compose.importing.document import Data, Document, as_list, pairs
from compose.importing.traefik.entry_points import WEB_PORTS, port_fields
from compose.importing.traefik.settings import Settings, split

_PLATFORM_NETWORKS = ("dokploy-network", "coolify")
_NETWORK_LABELS = ("traefik.docker.network", "traefik.swarm.network")


def remove_traefik(document: Document, name: str | None, labels: Mapping[str, Settings]) -> None:
    """Remove the parts that only Traefik needed. `name` is its service, if the file has one."""
    traefik = document.services[name] if name else {}
    for user, service in document.services.items():
        streams = any(key.startswith(("traefik.tcp.", "traefik.udp.")) for key in labels[user])
        if streams or service.get("network_mode") == f"service:{name}":
            if name:
                ports = as_list(traefik.get("ports"))
                traefik["ports"] = [port for port in ports if set(port_fields(port)).isdisjoint(WEB_PORTS)]
                document.note(
                    f"services.{name}", f"kept for {user}, without ports 80 and 443, which domains need"
                )
            return
    if name:
        del document.data["services"][name]
        document.note(
            f"services.{name}", "removed: pyswarm's proxy serves the domains and gets their certificates"
        )
        used = {volume for service in document.services.values() for volume in _volumes(service)}
        _discard(document.data, "volumes", _volumes(traefik) - used)
    for service in document.services.values():
        for key in ("depends_on", "links"):
            _discard(service, key, {name})
        _remove_labels(service)
        if isinstance(service.get("deploy"), dict):
            _remove_labels(service["deploy"])
            _discard(service, "deploy", ())
    named = {settings[key] for settings in labels.values() for key in _NETWORK_LABELS if key in settings}
    named.update(_PLATFORM_NETWORKS, pairs(traefik.get("networks")))
    for key, network in pairs(document.data.get("networks")).items():
        if any(alias in named or "traefik" in alias for alias in (key, str(pairs(network).get("name")))):
            _remove_network(document, key)


def _volumes(service: Data) -> set[str]:
    mounts = as_list(service.get("volumes"))
    return {
        "".join(split(mount, ":")[:1]) if isinstance(mount, str) else str(pairs(mount).get("source"))
        for mount in mounts
    }


def _remove_labels(parent: Data) -> None:
    _discard(
        parent, "labels", {key for key in pairs(parent.get("labels")) if key.lower().startswith("traefik.")}
    )


def _remove_network(document: Document, name: str) -> None:
    """Remove a network, unless its services need it to reach each other or the internet."""
    networks = document.mapping(document.data, "networks")
    members = [
        service
        for service in document.services.values()
        if name in pairs(service.get("networks") or ["default"])
    ]
    joined = [pairs(service.get("networks")) for service in members]
    others = (
        key for key in ("default", *networks) if key != name and not pairs(networks.get(key)).get("internal")
    )
    replaceable = any(all(key in own for own in joined) for key in others)
    only_network = len(members) == len(document.services) and all(len(own) <= 1 for own in joined)
    external = pairs(networks[name]).get("external")
    if (replaceable or only_network) and not any(own.get(name) for own in joined):
        for parent in (document.data, *members):
            _discard(parent, "networks", {name})
    elif external:
        networks[name] = {}
    if external:
        document.note(
            f"networks.{name}",
            "Traefik's external network is no longer used: restore it to reach other stacks",
        )


def _discard(parent: Data, key: str, names: Collection[str | None]) -> None:
    """Remove names from the list or mapping under `key`, and the key too if nothing remains."""
    if isinstance(parent.get(key), dict):
        parent[key] = {name: value for name, value in parent[key].items() if name not in names}
    elif isinstance(parent.get(key), list):
        parent[key] = [item for item in parent[key] if str(item).partition("=")[0] not in names]
    if parent.get(key) in ([], {}):
        del parent[key]
