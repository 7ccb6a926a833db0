"""Takes nodes through their planned reboots, one at a time. `RebootPhase` lists the steps.

This reconciler only decides when a phase is over. Others act on the phase: the scheduler, `drain`, the DNS records,
`manager.nodes.reboot_sender` and the rebalancer. The first failure cancels the reboots that are still queued."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.nodes import reboot_waits
from pyswarm.objects import Node, NodeReboot, Reason, RebootPhase
from pyswarm.rules.nodes.reboots import find_obstacle, sort_for_reboot
from pyswarm.rules.tasks.states import live
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

KEY: Key = ("cluster", "reboots")
CHECK_PERIOD = 1.0
TIME_LIMIT = 900.0
"""Seconds that each phase may take, beyond the waits that users have configured."""
SETTLE_TIME = 5.0
"""Seconds for which nothing may be left to wait for. Just after a boot, stored states can be from before it."""
KEEP_OUTCOME = 86_400.0
"""Seconds for which a reboot that has ended stays on record."""
_NEXT: Mapping[RebootPhase, RebootPhase] = {
    "leaving": "rebooting",
    "rebooting": "returning",
    "returning": "spreading",
    "spreading": "done",
}


class RebootSequencer:
    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        return (KEY,) if isinstance(change.obj, Node) and change.obj.reboot else ()

    def everything(self, view: View) -> Iterable[Key]:
        return (KEY,)

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        nodes = sort_for_reboot(node for node in view.nodes() if node.reboot)
        series = [(node, node.reboot) for node in nodes if node.reboot]
        queued = [(node, reboot) for node, reboot in series if reboot.phase == "queued"]
        begun = [(node, reboot) for node, reboot in series if reboot.phase in _NEXT]
        if any(reboot.phase == "failed" for _, reboot in series) and queued:
            for node, reboot in queued:
                plan.put(replace(node, reboot=enter(reboot, "cancelled", now)))
        elif begun or queued:
            node, reboot = (begun or queued)[0]
            if (advanced := self._advance(view, node, reboot, now)) != reboot:
                plan.put(replace(node, reboot=advanced))
            plan.wake_at(KEY, now + CHECK_PERIOD)
        else:
            for node, reboot in series:
                if now >= reboot.since + KEEP_OUTCOME:
                    plan.put(replace(node, reboot=None))
                else:
                    plan.wake_at(KEY, reboot.since + KEEP_OUTCOME)
        return plan

    def _advance(self, view: View, node: Node, reboot: NodeReboot, now: float) -> NodeReboot:
        may_refuse = reboot.phase in ("queued", "leaving")
        if may_refuse and (obstacle := find_obstacle(node, list(view.nodes()), view.settings)):
            return enter(reboot, "failed", now, obstacle)
        if reboot.phase == "queued":
            return _begin_turn(view, node, reboot, now)
        if awaited := reboot_waits.find_awaited(view, node, reboot, now):
            return _wait(reboot, awaited, reboot_waits.find_limit_start(view, node, reboot), now)
        settled_at = reboot.settled_at or now
        if reboot.phase in ("leaving", "returning") and now < settled_at + SETTLE_TIME:
            return replace(reboot, reason=None, settled_at=settled_at)
        return enter(reboot, _NEXT[reboot.phase], now)


def enter(reboot: NodeReboot, phase: RebootPhase, now: float, failure: Reason | None = None) -> NodeReboot:
    """Return the reboot at the start of another phase."""
    return replace(reboot, phase=phase, since=now, reason=failure, settled_at=0.0)


def _begin_turn(view: View, node: Node, reboot: NodeReboot, now: float) -> NodeReboot:
    present = {task.service_id for task in view.tasks_of_node(node.id) if live(task)}
    awaited = tuple(sorted(present - set(reboot.excused)))
    return replace(enter(reboot, "leaving", now), boot_id=node.status.boot_id, awaited=awaited)


def _wait(reboot: NodeReboot, awaited: Reason, limit_start: float, now: float) -> NodeReboot:
    if awaited.code == Code.REBOOT_MOVE_FAILED:  # ending the turn lets the replica return to this node
        return enter(reboot, "failed", now, awaited)
    # Resolvers' caches expire by themselves, however long the records' TTL is.
    if now < limit_start + TIME_LIMIT or awaited.code == Code.REBOOT_AWAITS_CACHES:
        return replace(reboot, reason=awaited, settled_at=0.0)
    # An uneven spread need not stop the series, since the services work.
    if reboot.phase == "spreading" and awaited.code == Code.REBOOT_AWAITS_MOVES:
        return enter(reboot, "done", now)
    return enter(
        reboot, "failed", now, reason(Code.REBOOT_OVERDUE, detail=awaited, minutes=int(TIME_LIMIT / 60))
    )
