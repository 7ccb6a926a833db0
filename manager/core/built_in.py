"""The networks with which every cluster starts."""

from pyswarm.objects import Meta, Network, Object
from pyswarm.plumbing.clock import IdSource
from pyswarm.specs import INGRESS, Driver, NetworkSpec

DEFAULT_NETWORK = "bridge"
"""The network for services that specify none, which gives them outbound access as in Docker."""


def built_in_networks(ids: IdSource, now: float) -> list[Object]:
    """Return the built-in networks: ingress, and the default network for services that specify none."""
    meta = Meta(created_at=now, updated_at=now)
    default = NetworkSpec(name=DEFAULT_NETWORK, attachable=True, driver=Driver(name="overlay"))
    return [
        Network(id=ids.new_id(), meta=meta, spec=INGRESS),
        Network(id=ids.new_id(), meta=meta, spec=default),
    ]
