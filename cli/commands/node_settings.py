"""Per-node settings, which `node update` changes and `node inspect --pretty` shows."""

from collections.abc import Mapping, Sequence
from typing import Any
lazy import asyncio

import click

from cli.app import show_warning, warn
from cli.lazy import option_set
from cli.parsing import values
from pyswarm.errors import Invalid, Locked, PyswarmError, Unavailable
from pyswarm.objects import Node, NodeState
from pyswarm.plumbing.grouping import group_by
lazy from pyswarm.api.node_commands import ChangeSettings
lazy from pyswarm.client import Client
lazy from pyswarm.remote import node_client

RESTART_TIMEOUT = 120.0
"""Seconds that a node's daemons have to serve again after a changed setting has restarted them."""
POLL_INTERVAL = 0.2
POLL_TIMEOUT = 10.0
PORTS: Mapping[str, int] = {"metrics_addr": 9323, "docker_addr": 2376}
_LISTS: Mapping[str, str] = {
    "insecure_registry": "insecure_registries",
    "registry_mirror": "registry_mirrors",
    "no_proxy": "no_proxy",
    "generic_resource": "generic_resources",
    "engine_label": "engine_labels",
}
"""Maps the name of a list flag, without its `-add` or `-rm` suffix, to the node setting that it changes."""
_TITLES: Mapping[str, str] = {
    "metrics_addr": "Metrics Address",
    "docker_addr": "Docker Address",
    "insecure_registries": "Insecure Registries",
    "registry_mirrors": "Registry Mirrors",
    "http_proxy": "HTTP Proxy",
    "no_proxy": "No Proxy",
    "generic_resources": "Generic Resources",
    "log_format": "Log Format",
}


options = option_set(
    click.option(
        "--metrics-addr", metavar="IP[:PORT]|none", help="Serve Prometheus metrics on this address."
    ),
    click.option(
        "--docker-addr", metavar="IP[:PORT]|none", help="Serve the Docker Engine API on this address."
    ),
    click.option(
        "--insecure-registry-add", multiple=True, metavar="HOST", help="Allow a registry without TLS."
    ),
    click.option(
        "--insecure-registry-rm", multiple=True, metavar="HOST", help="Require TLS for a registry again."
    ),
    click.option("--registry-mirror-add", multiple=True, metavar="URL", help="Add a mirror of Docker Hub."),
    click.option("--registry-mirror-rm", multiple=True, metavar="URL", help="Remove a mirror of Docker Hub."),
    click.option(
        "--http-proxy",
        metavar="URL|none",
        help="Use this proxy for registries, builds, backups, git, ACME and sign-in.",
    ),
    click.option(
        "--no-proxy-add",
        multiple=True,
        metavar="HOST",
        help="Contact a host, domain or network without the proxy.",
    ),
    click.option(
        "--no-proxy-rm",
        multiple=True,
        metavar="HOST",
        help=("Remove a host, domain or network from the list of proxy exceptions."),
    ),
    click.option(
        "--generic-resource-add",
        multiple=True,
        metavar="KIND=VALUE",
        help=("Add a generic resource that the node offers, such as a GPU."),
    ),
    click.option(
        "--generic-resource-rm",
        multiple=True,
        metavar="KIND",
        help=("Remove a generic resource from the node."),
    ),
    click.option("--engine-label-add", multiple=True, metavar="KEY=VALUE", help="Add an engine label."),
    click.option("--engine-label-rm", multiple=True, metavar="KEY", help="Remove an engine label."),
    click.option("--log-format", type=click.Choice(("text", "json")), help="Format of the daemons' logs."),
)
"""The click options for the per-node settings. Pass their values to `change`."""


def changes(given: Mapping[str, Any], present: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the node settings that the command-line flags change, as a mapping from setting name to new value.

    `given` holds the values of the flags, and `present` holds the node's current settings."""
    found: dict[str, Any] = {"log_format": given["log_format"]} if given["log_format"] else {}
    for name, port in PORTS.items():
        if (address := given[name]) is not None:
            found[name] = "" if address == "none" else address if ":" in address else f"{address}:{port}"
    if (proxy := given["http_proxy"]) is not None:
        found["http_proxy"] = "" if proxy == "none" else proxy
    for flag, name in _LISTS.items():
        added, removed = given[f"{flag}_add"], given[f"{flag}_rm"]
        if added or removed:
            found[name] = _add_and_remove(present.get(name, ()), added, removed, flag)
    return found


def _add_and_remove(present: Any, added: Sequence[str], removed: Sequence[str], flag: str) -> Any:
    """Return the node setting `present`, a list or a mapping of labels, with entries added and removed.

    Entries are identified by the part before any `=`, so removing `gpu` removes the generic resource `gpu=2`.
    """
    rows = dict(present) if isinstance(present, Mapping) else _by_kind(present)
    for each in removed:
        if each.partition("=")[0] not in rows:
            raise Invalid(
                f"this node has no {flag.replace('_', ' ')} {each!r}: see `pyswarm node inspect --pretty`"
            )
        del rows[each.partition("=")[0]]
    if isinstance(present, Mapping):
        return {**rows, **values.pairs(added)}
    return [each for kind in (rows | _by_kind(added)).values() for each in kind]


def _by_kind(entries: Sequence[str]) -> dict[str, list[str]]:
    """Group entries by kind. A kind may have several named resources: `gpu=UUID1`, `gpu=UUID2`."""
    return group_by(dict.fromkeys(entries), lambda entry: entry.partition("=")[0])


async def _settings(client: Client, node: Node, changed: Mapping[str, Any]) -> Mapping[str, Any]:
    """Apply changes, if any, to a node's settings, and return all of its settings."""
    return await node_client.ask(client, ChangeSettings(changes=changed), node=node.id)


async def change(client: Client, node: Node, given: Mapping[str, Any]) -> None:
    """Apply the settings given by the flags, if any, to the node, and wait for the daemons that they restart."""
    if any(value not in (None, ()) for value in given.values()):
        answer = await _settings(client, node, changes(given, await _settings(client, node, {})))
        warn_of_listeners(node.spec.role, given)
        if restarting := answer.get("restarting"):
            await _wait_until_restarted(client, node, restarting)


async def _wait_until_restarted(client: Client, node: Node, old_pids: Mapping[str, int]) -> None:
    """Wait until a new process serves in place of each of these daemons. The node's answer comes through the leader,
    so it also shows that the cluster has one. Raises Unavailable after RESTART_TIMEOUT."""
    now = asyncio.get_running_loop().time
    deadline = now() + RESTART_TIMEOUT
    while True:
        try:
            async with asyncio.timeout(POLL_TIMEOUT):
                serving = (await _settings(client, node, {}))["serving"]
        except Locked as error:  # with autolock, a restarted manager waits for the user
            show_warning(str(error))
            return
        except (PyswarmError, TimeoutError) as error:
            problem = str(error) or "no answer"
        else:
            pending = [daemon for daemon, pid in old_pids.items() if serving.get(daemon, pid) == pid]
            if not pending:
                return
            problem = f"its {pending[0]} has not restarted"
        if now() >= deadline:
            raise Unavailable(
                t"the settings are saved, but node {node.description.hostname} does not serve again after "
                t"{RESTART_TIMEOUT:g} s ({problem}): run `pyswarm doctor` on it"
            )
        await asyncio.sleep(POLL_INTERVAL)


def warn_of_listeners(role: str, given: Mapping[str, Any]) -> None:
    for name in PORTS if role == "worker" else ():
        if given[name] not in (None, "", "none"):
            flag = f"--{name.replace('_', '-')}"
            warn(
                f"{flag} takes effect only when this worker is promoted: only managers listen on that address"
            )


async def text(client: Client, node: Node) -> str:
    """Return the node's settings as human-readable text, or "" if the node cannot be queried."""
    if node.status.state != NodeState.READY:
        return ""
    try:
        present = await _settings(client, node, {})
    except PyswarmError:
        return ""
    shown = {_TITLES[name]: present[name] for name in _TITLES if present.get(name)}
    lines = (
        f" {title}:\t{value if isinstance(value, str) else ', '.join(value)}\n"
        for title, value in shown.items()
    )
    return "Settings:\n" + "".join(lines)
