"""Pure functions for `docker run --link`: the host names and environment variables that point to a linked container."""

from collections.abc import Sequence

from node_agent.interfaces import ImageConfig
from pyswarm.objects import Task


def alias_of(link: str) -> str:
    """Return the alias of a `CONTAINER:ALIAS` link."""
    return link.rpartition(":")[2].rpartition("/")[2]


def address(own_task: Task, other: Task) -> str:
    """Return the address of the task `other` on a network that it shares with the task `own_task`, or "" if they
    share none.
    """
    networks = {attachment.network_id for attachment in own_task.networks}
    shared = [attachment for attachment in other.networks if attachment.network_id in networks]
    return next((text.partition("/")[0] for each in shared for text in each.addresses), "")


def host(link: str, other: Task, address: str) -> str:
    """Return the /etc/hosts line for a link."""
    names = dict.fromkeys((alias_of(link), other.service_name, other.short_id))
    return f"{address} {' '.join(names)}"


def variables(
    link: str, own_task: Task, other: Task, image: ImageConfig | None, address: str
) -> Sequence[str]:
    """Return Docker's legacy link variables, which describe the linked container's ports and environment."""
    alias = alias_of(link)
    prefix = alias.upper().replace("-", "_")
    found = [f"{prefix}_NAME=/{own_task.service_name}/{alias}"]
    ports = dict.fromkeys(
        (
            *(f"{port.target_port}/{port.protocol}" for port in other.endpoint.ports),
            *(image.exposed_ports if image is not None else ()),
        )
    )
    for number, text in enumerate(sorted(ports, key=lambda text: int(text.partition("/")[0]))):
        port, _, protocol = text.partition("/")
        protocol = protocol or "tcp"
        url, name = f"{protocol}://{address}:{port}", f"{prefix}_PORT_{port}_{protocol.upper()}"
        found += [f"{prefix}_PORT={url}"] if not number else []
        found += [
            f"{name}={url}",
            f"{name}_ADDR={address}",
            f"{name}_PORT={port}",
            f"{name}_PROTO={protocol}",
        ]
    linked_env = (*(image.env if image is not None else ()), *other.spec.container.env)
    return [
        *found,
        *(
            f"{prefix}_ENV_{each}"
            for each in linked_env
            if "=" in each and not each.startswith(("HOME=", "PATH="))
        ),
    ]
