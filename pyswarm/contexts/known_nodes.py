"""Caches the addresses of a cluster's machines for each CLI context (a saved connection, as in `docker context`).

The cache lists the managers that the CLI can fail over to, and the nodes' SSH addresses. It is the file `nodes.json` in
the context's directory, and also holds the cluster's id. Without it, the context accepts the next cluster that answers.
"""

import contextlib
import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field

from pyswarm.contexts import context_store


@dataclass(frozen=True, slots=True)
class KnownNodes:
    cluster: str = ""
    """The cluster's id."""
    managers: tuple[str, ...] = ()
    """`host:port` or `ssh://...` of each manager."""
    logins: Mapping[str, str] = field(default_factory=dict[str, str])
    """Maps a node's id to an `ssh://` address at which the node has been reached."""
    preferred: str = ""
    """The `ssh://` address of the manager that answered most recently."""
    verified: str | None = None
    """The address and id of the socket that last reported `cluster`."""


def load(context: str) -> KnownNodes:
    try:
        raw = json.loads((context_store.directory(context) / context_store.KNOWN_NODES).read_text())
        managers, logins = tuple(raw["managers"]), dict(raw["logins"])
        return KnownNodes(raw["cluster"], managers, logins, raw["preferred"], raw.get("verified"))
    except OSError, ValueError, KeyError, TypeError:
        return KnownNodes()


def save(context: str, known: KnownNodes) -> None:
    """Write the context's `nodes.json` atomically.

    A write error is ignored, because the context works without the file.
    """
    path = context_store.directory(context) / context_store.KNOWN_NODES
    with contextlib.suppress(OSError):
        context_store.write_private(path, json.dumps(asdict(known), indent=2).encode())
