"""Tells that a stack's published ports bypass its nodes' ufw or firewalld. Does no I/O."""

from collections.abc import Iterator, Sequence

from pyswarm.objects import Node, Reason
from pyswarm.plumbing.grouping import group_by
from pyswarm.plumbing.hostport import parse_ip
from pyswarm.rules.tasks.constraints import meets_placement
from pyswarm.specs import PortConfig, ServiceSpec
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note

_REMEDIES = {"ufw": ", or block clients with `ufw route deny`"}
_MAX_NAMED = 5


def firewall_warnings(services: Sequence[ServiceSpec], nodes: Sequence[Node]) -> Iterator[Reason]:
    """Yield one note for each kind of firewall that some port of the services bypasses."""
    guarded = group_by(
        (node for node in nodes if node.description.firewall), lambda node: node.description.firewall
    )
    for firewall, members in sorted(guarded.items()):
        ports = dict.fromkeys(
            f"{port.published_port or 'a port'} of {spec.name}"
            for spec in services
            for port in spec.endpoint.ports
            if any(_is_open(spec, port, node) for node in members)
        )
        if ports:
            named = ", ".join(list(ports)[:_MAX_NAMED]) + (" and more" if len(ports) > _MAX_NAMED else "")
            text = (
                f"published ports bypass {firewall}, so its rules for incoming connections do not close {named}. "
                f"To keep a port private, publish it on 127.0.0.1{_REMEDIES.get(firewall, '')}"
            )
            yield lasting_note(NoteCode.FIREWALL_BYPASSED, text, firewall=firewall)


def _is_open(spec: ServiceSpec, port: PortConfig, node: Node) -> bool:
    """Return whether the node forwards the port for other machines. With host networking, the firewall applies."""
    address = parse_ip(port.host_ip)
    if spec.task.container.network_mode == "host" or (address is not None and address.is_loopback):
        return False
    return port.publish_mode != "host" or meets_placement(spec.task.placement, node)
