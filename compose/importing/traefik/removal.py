"""Removes Traefik's service, labels and network, and lists all that domains are not known to replace."""

import re
from collections.abc import Collection, Mapping
from itertools import product

from compose.importing.document import Data, Document, as_list, pairs
from compose.importing.traefik.entry_points import WEB_PORTS, port_fields
from compose.importing.traefik.settings import Settings, flatten, split

_PLATFORM_NETWORKS = ("dokploy-network", "coolify")
_PROXY = "pyswarm's proxy serves the domains on ports 80 and 443 of every node"
_STREAM_LABELS = ("traefik.tcp.", "traefik.udp.")
_NETWORK_LABELS = ("traefik.docker.network", "traefik.swarm.network")
_REPLACED_SETTINGS = re.compile(
    r"(log|global|ping)(\..*)?"
    r"|providers\.(docker|swarm)(\.(endpoint|exposedbydefault|network|constraints|swarmmode|watch))?"
    r"|entrypoints\.[^.]+\.(address|asdefault|http\.(middlewares|redirections\..*|tls(\.certresolver)?))"
    r"|certificatesresolvers\.[^.]+\.acme\.(storage|tlschallenge|httpchallenge.*)"
)
_REPLACED_KEYS = re.compile(
    r"image|command|container_name|hostname|restart|labels|networks|ports|volumes"
    r"|depends_on|healthcheck|logging|security_opt|cap_add|cap_drop|read_only|user"
)
_ADVICE = {
    "providers.file": "give its certificates to the domains, as `certificate` and `key`",
    ".dnschallenge": "connect your DNS provider, and run `pyswarm domain acme --dns-always`",
    ".acme.": "set the CA and the account with `pyswarm domain acme`",
    ".forwardedheaders": "run `pyswarm swarm update --trusted-proxy CIDR`",
    ".proxyprotocol": "run `pyswarm swarm update --proxy-protocol CIDR`",
}


def remove_traefik(document: Document, name: str | None, labels: Mapping[str, Settings]) -> None:
    """Remove the parts that only Traefik needed. `name` is its service, if the file has one."""
    traefik = document.services[name] if name else {}
    services = document.services
    streams = [user for user in labels if any(key.startswith(_STREAM_LABELS) for key in labels[user])]
    users = streams or [user for user in services if services[user].get("network_mode") == f"service:{name}"]
    for user, service in services.items():
        # A Traefik that stays would give a service without routers an unrestricted one, by its defaultRule.
        disable = bool(users) and user not in streams
        _remove_labels(service, "traefik.http." if user in streams else "traefik.", disable=disable)
    if users:
        if name:
            ports = as_list(traefik.get("ports"))
            traefik["ports"] = [port for port in ports if set(port_fields(port)).isdisjoint(WEB_PORTS)]
            document.note(f"services.{name}", f"kept for {users[0]}, without its HTTP routers: {_PROXY}")
        return
    if name:
        del document.data["services"][name]
        document.note(f"services.{name}", f"removed, also for other projects that use it: {_PROXY}")
        used = {volume for service in document.services.values() for volume in _volumes(service)}
        _discard(document.data, "volumes", _volumes(traefik) - used)
        for service, key in product(services.values(), ("depends_on", "links")):
            _discard(service, key, {name})
        _report_service(document, name, traefik)
    named = {settings[key] for settings in labels.values() for key in _NETWORK_LABELS if key in settings}
    named.update(_PLATFORM_NETWORKS, pairs(traefik.get("networks")))
    for key, network in pairs(document.data.get("networks")).items():
        if any(alias in named or "traefik" in alias for alias in (key, str(pairs(network).get("name")))):
            _remove_network(document, key)


def report_settings(document: Document, name: str, static: Settings) -> None:
    """List the static settings that do not apply to domains. Values are left out, as they may be secret."""
    lost: dict[str, list[str]] = {}
    for key in static:
        if not _REPLACED_SETTINGS.fullmatch(key):
            advice = next((text for part, text in _ADVICE.items() if part in key), "no effect on domains")
            lost.setdefault(advice, []).append(key)
    for advice, keys in lost.items():
        document.not_converted(f"services.{name}", f"{', '.join(keys)}: {advice}")


def _report_service(document: Document, name: str, traefik: Data) -> None:
    """List the parts of the removed service that nothing replaces, and the services that still name it."""
    networks = pairs(traefik.get("networks"))
    lost = [key for key in traefik if not _REPLACED_KEYS.fullmatch(key)]
    lost += [f"{key} {value}" for key, value in flatten(networks, "networks") if "." in key and value]
    lost += [f"label {key}" for key in pairs(traefik.get("labels")) if not key.lower().startswith("traefik.")]
    ports = as_list(traefik.get("ports"))
    lost += [f"port {port}" for port in ports if port_fields(port)[1] not in WEB_PORTS]
    lost += [f"mount {mount}" for mount in as_list(traefik.get("volumes")) if "docker.sock" not in str(mount)]
    if lost:
        document.not_converted(f"services.{name}", f"removed with its {'; '.join(lost)}")
    hosts = (re.escape(str(traefik.get(key, name))) for key in ("container_name", "hostname"))
    reference = re.compile(rf"(?<![\w.-])({re.escape(name)}|{'|'.join(hosts)})(?![\w.-])")
    for user, service in document.services.items():
        for key, value in service.items():
            if key not in ("image", "networks") and reference.search(str(value)):
                document.not_converted(f"services.{user}.{key}", f"may refer to {name}, which is removed")


def _volumes(service: Data) -> set[str]:
    mounts = as_list(service.get("volumes"))
    return {
        "".join(split(mount, ":")[:1]) if isinstance(mount, str) else str(pairs(mount).get("source"))
        for mount in mounts
    }


def _remove_labels(service: Data, prefix: str, *, disable: bool = False) -> None:
    for parent in (service, service["deploy"]) if isinstance(service.get("deploy"), dict) else (service,):
        keys = {key for key in pairs(parent.get("labels")) if key.lower().startswith(prefix)}
        _discard(parent, "labels", keys)
        if keys and disable:
            parent["labels"] = pairs(parent.get("labels")) | {"traefik.enable": "false"}
    _discard(service, "deploy", ())


def _remove_network(document: Document, name: str) -> None:
    """Remove a network, unless it has settings, or its services need it to reach each other or the internet."""
    networks = document.mapping(document.data, "networks")
    settings = pairs(networks[name])
    ordinary = settings.pop("driver", "bridge") in ("bridge", "overlay")
    if not ordinary or settings.keys() - {"name", "external", "attachable"}:
        return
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
    only_network &= name == "default" or not networks.get("default")  # its services would join that one
    if (replaceable or only_network) and not any(own.get(name) for own in joined):
        for parent in (document.data, *members):
            _discard(parent, "networks", {name})
        document.note(f"networks.{name}", "removed with Traefik: restore it to reach other stacks")
    elif settings.get("external"):
        networks[name] = {}
        document.note(f"networks.{name}", "no longer external: restore that to reach other stacks")


def _discard(parent: Data, key: str, names: Collection[str | None]) -> None:
    """Remove names from the list or mapping under `key`, and the key too if nothing remains."""
    if isinstance(parent.get(key), dict):
        parent[key] = {name: value for name, value in parent[key].items() if name not in names}
    elif isinstance(parent.get(key), list):
        parent[key] = [item for item in parent[key] if str(item).partition("=")[0] not in names]
    if parent.get(key) in ([], {}):
        del parent[key]
