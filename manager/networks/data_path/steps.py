"""Decides the steps that take a serving cluster to another encryption mode. Does no I/O.

Each step changes one mode of the `EncryptionPolicy`, once all nodes follow the previous step. A node therefore never
sends in a way that its peer does not receive."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import chain, islice

from manager.core.state import View
from manager.networks.data_path.paths import list_paths, live_nodes
from pyswarm.errors import Conflict
from pyswarm.objects import (
    Cluster,
    EncryptionPolicy,
    EncryptionState,
    PathReport,
    Reason,
)
from pyswarm.rules.networks.data_path import needs_tunnel
from pyswarm.rules.networks.encryption import mode_of, tunnel_obstacle
from pyswarm.specs import ENCRYPTION_MODES, EncryptionMode
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

MAX_LISTED = 10


def _exceeds(mode: EncryptionMode, other: EncryptionMode) -> bool:
    return ENCRYPTION_MODES.index(mode) > ENCRYPTION_MODES.index(other)


def begin(view: View, cluster: Cluster, mode: EncryptionMode | None) -> Cluster:
    """Return the cluster, ready for its setting to become `mode`. Raises Conflict if a node could not follow."""
    if mode is None or mode not in ENCRYPTION_MODES or mode == mode_of(cluster.spec):
        return cluster
    live, sending = live_nodes(view), cluster.encryption.policy.send
    adds_pairs = len(live) > 1 and any(
        needs_tunnel(mode, node) and not needs_tunnel(sending, node) for node in live
    )
    affected = live if adds_pairs else []
    if obstacles := list(filter(None, map(tunnel_obstacle, affected))):
        listed = "; ".join(obstacle.text for obstacle in obstacles[:MAX_LISTED])
        raise Conflict(f"cannot encrypt the traffic between nodes, so nothing was changed: {listed}")
    return replace(cluster, encryption=EncryptionState(policy=cluster.encryption.policy))


def next_policy(policy: EncryptionPolicy, mode: EncryptionMode) -> EncryptionPolicy | None:
    """Return the policy that is one step closer to `mode`, or None if there is no step left."""
    following = replace(policy, serial=policy.serial + 1)
    if _exceeds(mode, policy.prepare):
        return replace(following, prepare=mode)
    if _exceeds(policy.require, mode):
        return replace(following, require=mode)
    if policy.send != mode:
        return replace(following, send=mode)
    if (policy.prepare, policy.require) != (mode, mode):
        return replace(following, prepare=mode, require=mode)
    return None


def is_verifying(cluster: Cluster) -> bool:
    """Return whether a switch has yet to move traffic into the tunnel, so that it can still be abandoned."""
    return _exceeds(mode_of(cluster.spec), cluster.encryption.policy.send)


def waiting_for(view: View, cluster: Cluster, reports: Mapping[str, PathReport]) -> tuple[Reason, ...]:
    """Return what keeps the current step from being complete. Nodes that are Down catch up when they return."""
    serial = cluster.encryption.policy.serial
    behind = (
        reason(Code.ENCRYPTION_NOT_APPLIED, node=view.hostname(node.id))
        for node in live_nodes(view)
        if serial and reports.get(node.id, PathReport()).applied != serial
    )
    unverified = _unverified(view, reports, mode_of(cluster.spec)) if is_verifying(cluster) else ()
    return tuple(islice(chain(unverified, behind), MAX_LISTED))


def _unverified(view: View, reports: Mapping[str, PathReport], mode: EncryptionMode) -> Iterator[Reason]:
    encrypting = {node.id for node in live_nodes(view) if needs_tunnel(mode, node)}
    for report in list_paths(view, reports):
        for path in report.paths:
            moves = not path.encrypted and (report.node_id in encrypting or path.peer_id in encrypting)
            if moves and path.state not in ("direct", "relayed"):
                yield reason(
                    Code.TUNNEL_UNVERIFIED,
                    node=view.hostname(report.node_id),
                    peer=view.hostname(path.peer_id),
                    detail=path.reason.text if path.reason else "no answer yet",
                )


def advance(view: View, cluster: Cluster, reports: Mapping[str, PathReport], *, overdue: bool) -> Cluster:
    """Return the cluster after the step that is possible now, if any. An `overdue` verification is abandoned."""
    state = cluster.encryption
    if following := next_policy(state.policy, mode_of(cluster.spec)):
        if not (obstacles := waiting_for(view, cluster, reports)):
            cluster = replace(cluster, encryption=replace(state, policy=following))
        elif overdue and is_verifying(cluster):
            previous = None if state.policy.send == "off" else state.policy.send  # None keeps the warning
            spec = replace(cluster.spec, data_path_encryption=previous, plain_text_accepted=False)
            undone = replace(state.policy, prepare=state.policy.send, serial=following.serial)
            cluster = replace(
                cluster, spec=spec, encryption=EncryptionState(policy=undone, failures=obstacles)
            )
    return cluster
