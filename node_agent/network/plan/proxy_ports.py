"""Plans the path from this node's HTTP proxy to tasks.

The proxy runs in the host's network namespace, which has no route to tasks. So each task port that the proxy needs
is given a *private port*: a port on a dedicated address of the veth pair between the host and the overlay
namespace. The proxy connects to the private port, and DNAT rules forward the connection to the task, as for a
published port.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import lru_cache
from ipaddress import ip_network

from node_agent.network.plan.addresses import Node, v4_addresses
from node_agent.network.plan.published_ports import PortPlan
from pyswarm.errors import Unavailable
from pyswarm.objects import NetworkTable, Task
from pyswarm.rules.networks.address_pools import PROXY_SUBNET

Endpoint = tuple[str, int]
"""A task's address on the ingress network, and one of its ports."""
_FIRST, _COUNT = 1024, 65536 - 1024


def assign(known: Mapping[Endpoint, int], wanted: Collection[Endpoint]) -> dict[Endpoint, int]:
    """Choose a local port for each task endpoint (address, port) in `wanted`. The HTTP proxy connects to that local
    port to reach the task.

    `known` is the previous result, and its endpoints keep their ports. The result is ordered from the oldest assignment
    to the newest. New ports count up from the newest one, so that a port is not reused while the kernel may still track
    its old connections.
    """
    if len(wanted) > _COUNT:
        raise Unavailable(
            f"the HTTP proxy supports at most {_COUNT} backends (one for each task and port), "
            f"but the services with domains need {len(wanted)}"
        )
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
    """Return `plan` with added DNAT rules that let the HTTP proxy reach tasks.

    `ports` maps a task's (ingress address, port) to the local port that the proxy connects to. Some tasks must be
    reached at another of their addresses. `answers` maps their ingress address to that one (see `answer_addresses`).

    A task gets a rule only if its address is in `reachable`. Packets for other tasks are refused. So when a task's node
    dies, the proxy's connections to the task are reset instead of hanging until they time out.
    """
    if not ports:
        return plan
    proxied = {
        f"{node.proxy_address} . {private}": f"{answers.get(address, address)} . {port}"
        for (address, port), private in ports.items()
        if address in reachable
    }
    aliases = plan.aliases | {f"{node.proxy_address}/32"}
    return replace(plan, fabric=plan.fabric.with_elements(proxied=proxied), aliases=aliases)


def find_near_proxies(tasks: Iterable[Task], tables: Mapping[str, NetworkTable]) -> Iterator[str]:
    """Yield the addresses of the tasks that have a network which overlaps `PROXY_SUBNET`.

    Such a task would look for a proxy on that network, so it must see proxies come from its gateway."""
    for task in tasks:
        networks = [tables[a.network_id].network for a in task.networks if a.network_id in tables]
        if any(_overlaps_proxies(pool.subnet) for network in networks for pool in network.pools):
            yield from v4_addresses(cidr for attachment in task.networks for cidr in attachment.addresses)


@lru_cache(maxsize=4096)
def _overlaps_proxies(subnet: str) -> bool:
    return ip_network(subnet).overlaps(PROXY_SUBNET)


def with_near_proxies(plan: PortPlan, addresses: Iterable[str]) -> PortPlan:
    """Return `plan` with the result of `find_near_proxies`, which a node needs even if it runs no proxy."""
    return replace(plan, fabric=plan.fabric.with_elements(near_proxies=dict.fromkeys(addresses, "")))
