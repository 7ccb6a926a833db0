"""Looks for what a removed copy has left: among the cluster's objects, and in each server's kernel and on its disk."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from node_agent.network.plan.addresses import bridge_name
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from tests.e2e.cluster import until
from tests.routines.lab import Lab
from tests.routines.shells import Project

_CLEAN_UP = 60
"""Seconds that the servers get to notice a removal."""
_STATE, _RUN = "/var/lib/pyswarm/agent", "/run/pyswarm/agent"
_LISTINGS = {
    "container": f"ls {_STATE}/tasks {_RUN}/tasks | grep -v :",
    "network": f"nsenter --net={_RUN}/network/fabric ip -brief link show type bridge | cut -d' ' -f1",
    "volume": f"ls -A {_STATE}/volumes",
    "data": rf"find /var/lib/pyswarm /run/pyswarm -xdev -path {_STATE}/volumes -prune -o"
    rf" \( -name pg_control -o -name '*.rdb' -o -name 'record-*' -o -path '{_STATE}/scratch/*' \) -print",
}
"""For each kind of thing, a command that lists those of a server. `data` is the shop's data outside of volumes."""


@contextmanager
def expecting_none(shop: Project, copy: str) -> Iterator[None]:
    """The block makes and removes stacks whose names begin with `copy`."""
    before = find(shop.lab, copy)
    yield
    with suppress(AssertionError):
        until(lambda: find(shop.lab, copy) <= before, f"{copy} is gone", _CLEAN_UP)
    left = find(shop.lab, copy) - before
    print(f"{len(left)} things of {copy} stay behind", flush=True)
    if left:
        shop.failed_steps.append(f"{copy} has left {', '.join(sorted(left))}")


def find(lab: Lab, copy: str) -> set[str]:
    """Return the copy's objects, and whatever a server has that belongs to no stack."""
    on_servers = [
        (server, f"{kind} {name}")
        for server in lab.servers
        for kind, listing in _LISTINGS.items()
        for name in lab.machine(server).run("sh", "-c", listing, ok=False).split()
    ]
    state = lab.state()
    owners = {
        **{f"service {service.spec.name}": stack_of(service) for service in state.services},
        **{f"container {task.id}": task.service_name for task in state.tasks},
        **{f"network {bridge_name(network)}": network.spec.name for network in lab.networks()},
        **{f"volume {volume.spec.name}": _owner_of(volume) for volume in state.volumes},
    }
    of_copy = {f"{thing} of {owner}" for thing, owner in owners.items() if owner.startswith(copy)}
    return of_copy | {f"{thing} on {server}" for server, thing in on_servers if not owners.get(thing)}


def _owner_of(volume: Volume) -> str:
    return volume.owner.service if volume.owner else stack_of(volume)
