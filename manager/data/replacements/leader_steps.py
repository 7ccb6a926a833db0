"""Takes the steps of a replacement that are a client's in a load, so that a restore or a copy needs no client.

A request only records the operation, as 0.10.0 does. So what that release has begun starts over here, under the same
generation, which its node does not swap in a second time.

No spec changes with this data, and all of it is on one node. So unlike a load, it is aborted even after its commit,
rather than keep its services down. The node's disk then shows which data the volumes have."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from manager.core.state import Changed, Key, Plan, View
from manager.data.moves.moves import UNREACHABLE_TIMEOUT, aborted, find_error, find_node_failure
from manager.data.replacements import swaps
from manager.data.replacements.states import new_scratch, with_replacement
from manager.data.restore_points.replaced import begin_replaced_point
from manager.data.volumes import copies as volume_copies
from manager.data.volumes.operations import failure_of, move_of
from pyswarm.api.replacements import scratch_name
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Node, Reason, Replacement, Service, Task, Volume
from pyswarm.objects.volume_operations import Copy, Load, Restore
from pyswarm.rules.backups.reference import LATEST
from pyswarm.rules.tasks.states import holds_resources, lost
from pyswarm.rules.volumes.volume_state import is_committed

_KEY: Key = ("replacements", "")
_LEASE = 3600.0
"""Only a leader of 0.10.0 heeds it. That cannot fill or commit, and so waits this long for a newer one."""


class LeaderSteps:
    """The reconciler that begins, commits and aborts restores and copies, and finishes every replacement's swaps."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        has_ended = isinstance(obj, Task) and not holds_resources(obj)
        return self.everything(view) if has_ended or isinstance(obj, Volume | Service | Node) else ()

    def everything(self, view: View) -> Iterable[Key]:
        return [_KEY] if view.volumes_being_replaced() else []

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for volumes in swaps.list_replacements(view):
            if volumes[0].operation == Load():
                plan.puts.extend(swaps.advance(view, volumes, now))
            elif failure := _find_failure(view, volumes, plan, now):
                # A drain's move would erase the failure before the user has seen it.
                node_ids = [node.id for node in view.nodes()]
                plan.puts.extend(aborted(view, _with_doubt(v), failure, node_ids, now) for v in volumes)
            else:
                _advance(view, volumes, plan, now)
        return plan


def _advance(view: View, volumes: Sequence[Volume], plan: Plan, now: float) -> None:
    match volumes[0].replacement:
        case None:
            if not any(volume_copies.awaits_source(view, volume) for volume in volumes):
                plan.puts.extend(_begin(view, volumes, now))
        case Replacement(state="filling") as replacement:
            if all(move.is_filled and view.is_ready(move.to) for move in map(move_of, volumes)):
                plan.puts.extend(with_replacement(volumes, replace(replacement, state="pausing")))
        case Replacement(state="open") as replacement:
            cause = "volume restore" if isinstance(volumes[0].operation, Restore) else "volume copy"
            begin_replaced_point(view, plan.put, volumes, cause, now)
            plan.puts.extend(with_replacement(volumes, replace(replacement, state="committed")))
        case _:
            plan.puts.extend(swaps.advance(view, volumes, now))


def _begin(view: View, volumes: Sequence[Volume], now: float) -> Iterator[Volume]:
    replacement = Replacement(
        id=view.new_id(),
        service_id="",
        state="filling",
        fills_first=True,
        expires_at=now + _LEASE,
        volumes=tuple(volume.spec.name for volume in volumes),
    )
    for volume in volumes:
        move, name = move_of(volume), scratch_name(volume.spec.name, replacement.id)
        yield new_scratch(view, name, stack_of(volume), move.to)
        yield from with_replacement([replace(volume, move=move.with_scratch(name, replacement))], replacement)


def _find_failure(view: View, volumes: Sequence[Volume], plan: Plan, now: float) -> Reason | None:
    first = volumes[0]
    if error := find_error(view, volumes):
        return error
    if first.replacement and len(volumes) < len(first.replacement.volumes):
        return failure_of(first, "another change to its group interrupted it")
    node_id = move_of(first).to
    for volume in (volume for volume in volumes if not move_of(volume).is_filled):
        match volume.operation:
            case Copy(source) if detail := volume_copies.failure(view, source, node_id):
                return failure_of(volume, detail)
            case _:
                pass
    # A commit would keep the volumes from failing over.
    patience = 0.0 if is_committed(first) and lost(view.node(node_id)) else UNREACHABLE_TIMEOUT
    return find_node_failure(view, node_id, patience, now, partial(plan.wake_at, _KEY))


def _with_doubt(volume: Volume) -> Volume:
    """Return the volume, with a verification due if its newest backup has failed to restore."""
    restore, verification = volume.operation, volume.verification
    if not isinstance(restore, Restore) or not move_of(volume).error or verification.reason:
        return volume
    is_newest = restore.reference == LATEST or volume.backups.snapshot.startswith(restore.reference[:8])
    return replace(volume, verification=replace(verification, tried=0.0)) if is_newest else volume
