"""The agents' reports that the leader keeps only in memory."""

from dataclasses import dataclass, field

from pyswarm.objects import ContainerStats, ProxyReport


@dataclass(frozen=True, slots=True)
class LatestReports:
    """The dispatcher writes these mappings, and reconcilers, workers and the API read them."""

    stats: dict[str, ContainerStats] = field(default_factory=dict[str, ContainerStats])
    """The latest stats of each running task, by task id."""
    proxies: dict[str, ProxyReport] = field(default_factory=dict[str, ProxyReport])
    """The latest report of each connected node's proxy, by node id."""
    addresses: dict[str, bool] = field(default_factory=dict[str, bool])
    """Whether a proxy answers at each address that is probed for the DNS records. The prober writes this one."""
