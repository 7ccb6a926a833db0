"""The timing of heartbeats that the dispatcher and the reconcilers have to agree on."""

from pyswarm.specs import ClusterSpec

NEW_LEADER_GRACE = 2.0
"""After a leader change, a node must register within this multiple of the usual heartbeat grace period."""
MAX_HEARTBEAT_RATE = 100
"""The maximum number of heartbeats per second that the leader asks of all nodes together. With more nodes the period
grows, so that a thousand nodes each send one every 10 seconds."""


def registration_time(spec: ClusterSpec, node_count: int) -> float:
    """Return the seconds for which a new leader leaves nodes Ready that it has not heard from."""
    period = max(spec.heartbeat_period, node_count / MAX_HEARTBEAT_RATE)
    return NEW_LEADER_GRACE * period * spec.heartbeat_grace
