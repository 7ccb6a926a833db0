"""What to do about what tasks and nodes say of their trouble. Pure: a table from their words to a way out."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pyswarm.hindrances import way_out

_ADVICE: Sequence[tuple[str, str]] = (
    (
        r"unauthorized|authentication required|denied",
        "The registry wants a login: pyswarm login, then deploy with --with-registry-auth.",
    ),
    (
        r"cannot (pull|resolve) image|manifest unknown|no such image|not found in any registry",
        "Is the image's name right, tag included? One of your own needs build: in the Compose file, or "
        "pyswarm image build.",
    ),
    (
        r"insufficient (?P<what>CPU|memory)",
        "Ask for less (deploy.resources.reservations), or add a node: pyswarm join-token worker.",
    ),
    (
        r"not matching node\.labels\.(?P<label>[\w.-]+) *== *(?P<value>[\w.-]+)",
        "Give a node the label: pyswarm node update --label-add {label}={value} NODE.",
    ),
    (r"not matching", "Change the placement constraint, or the nodes: pyswarm node inspect --pretty NODE."),
    (r"\d (drained|paused)", "Let a node work again: pyswarm node update --availability active NODE."),
    (r"\d unwell", "See what is wrong with the node: pyswarm doctor --all."),
    (r"not holding the volume", "The volume's node has to be up: pyswarm volume inspect tells which."),
    (r"host port \S+ in use", "Publish another port, or fewer replicas than there are nodes."),
    (
        r"\d (down|disconnected|not ready)",
        "Start the machines that are down: pyswarm node ls, pyswarm why NODE.",
    ),
    (r"port \S+ .*in use by", "Stop that program, or publish another port."),
    (r"OOM killed|\(137\)", "Give it more memory (deploy.resources.limits.memory), or let it use less."),
    (
        r"probe exited 127|\(127\)|executable file not found",
        "The command is not in the image: see command and healthcheck.",
    ),
    (
        r"unhealthy container",
        "Try the health check by hand (pyswarm exec TASK ...); for a slow start, a longer start_period.",
    ),
    (r"No space left|disk .* full", "Make room on the node: pyswarm system df, pyswarm system prune."),
    (r"non-zero exit", "Its log tells more: pyswarm logs {name}."),
)


def advice(trouble: str, name: str) -> str:
    """The way out of `trouble`, told by the service `name`; "" where none is known."""
    if way := way_out(trouble):
        return f"{way[:1].upper()}{way[1:]}."
    for pattern, way in _ADVICE:
        if found := re.search(pattern, trouble, re.IGNORECASE):
            return way.format_map({"name": name, **found.groupdict()})
    return ""
