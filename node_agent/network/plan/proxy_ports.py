"""Plans the path from this node's HTTP proxy to tasks.

The proxy runs in the host's network namespace, which has no route to tasks. Each task port that it needs gets a private
port on one address of the transit link, the veth pair between the host and the overlay namespace. There, DNAT rules
forward it to the task, as for a published port."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from node_agent.network.plan.addresses import Node
from node_agent.network.plan.published_ports import PortPlan
from pyswarm.errors import Unavailable

Endpoint = tuple[str, int]
"""A task's address on the ingress network, and one of its ports."""
_FIRST, _COUNT = 1024, 65536 - 1024


def assign(known: Mapping[Endpoint, int], wanted: Collection[Endpoint]) -> dict[Endpoint, int]:
    """Return a private port for each wanted endpoint, oldest first. Known endpoints keep their ports. New ports are
    counted up from the newest, so that none is reused while the kernel may still track its connections."""
    if len(wanted) > _COUNT:
        raise Unavailable(f"the proxy can reach {_COUNT} task ports, and the domains have {len(wanted)}")
    ports = {endpoint: port for endpoint, port in known.items() if endpoint in wanted}
    used, last = set(ports.values()), next(reversed(list(known.values())), _FIRST - 1)
    candidates = (_FIRST + (last - _FIRST + step) % _COUNT for step in range(1, _COUNT + 1))
    free = (port for port in candidates if port not in used)
    ports.update(zip(sorted(each for each in wanted if each not in ports), free, strict=False))
    return ports


def with_proxy_ports(
    plan: PortPlan,
    ports: Mapping[Endpoint, int],
    node: Node,
    answers: Mapping[str, str],
    reachable: Collection[str],
) -> PortPlan:
    """Return the plan with the private ports. `answers` comes from `answer_addresses`.

    Only the `reachable` addresses get a rule. The other ports refuse packets, which resets the proxy's connections to a
    task whose node has died; forwarded to that node, they would wait until they time out."""
    if not ports:
        return plan
    proxied = {
        f"{node.proxy_address} . {private}": f"{answers.get(address, address)} . {port}"
        for (address, port), private in ports.items()
        if address in reachable
    }
    aliases = plan.aliases | {f"{node.proxy_address}/32"}
    return replace(plan, fabric=plan.fabric.with_elements(proxied=proxied), aliases=aliases)
