"""Decide which problems a user may dismiss from the overview, and describe them so that the browser can tell when a
dismissed problem has become worse or has recurred. `static/dismissed.js` stores the dismissals.

Outages cannot be dismissed, and neither can changes in progress, which clear by themselves.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from pyswarm.api import Domain
from pyswarm.diagnosis.health import Health
from pyswarm.diagnosis.stacks import ServiceVerdict, State
from pyswarm.objects import Node, NodeState, Reason, Service, Task, TaskState
from pyswarm.rules.services.convergence.progress import Progress, Verb
from pyswarm.rules.tasks.states import live, lost, running
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.status.codes import Code


@dataclass(frozen=True, slots=True)
class Fingerprint:
    """Identifies a dismissible problem without its text, which contains changing durations and sizes."""

    causes: Mapping[str, int]
    """How often each cause occurs. The problem is worse if a count rises or a cause is added."""
    since: float = 0.0
    """When the problem began; 0 if that is unknown."""


def serialize(fingerprint: Fingerprint | None) -> Mapping[str, object] | None:
    return None if fingerprint is None else {"causes": dict(fingerprint.causes), "since": fingerprint.since}


def for_verdict(verdict: ServiceVerdict, known: Known) -> Fingerprint | None:
    if verdict.answer.is_cut_off:
        return None
    if verdict.state == State.RESTARTING:
        return for_crash_loop(verdict.tasks)
    return for_service(verdict.service, verdict.tasks, verdict.progress, verdict.answer.health, known)


def for_service(
    service: Service, tasks: Sequence[Task], progress: Progress, health: Health, known: Known
) -> Fingerprint | None:
    """Return the fingerprint of a failing job or a degraded service; None for one that is down or fails requests."""
    if health.level != "unhealthy" or health.outage:
        return None
    if service.spec.cron is not None:
        # Without a successful run in the task history, `since` advances whenever the oldest failed run is pruned.
        succeeded = any(task.status.state == TaskState.COMPLETE for task in tasks)
        return Fingerprint(_count_codes(health.reasons), health.since if succeeded else 0.0)
    # The reasons are left out because they alternate during a crash loop.
    causes = {"not converged": progress.desired - progress.running}
    if progress.verb != Verb.COMPLETED:
        # Unlike `progress.running`, this includes the tasks of the previous spec, which serve during a failed update.
        serving = sum(running(task) and not lost(known.node(task.node_id)) for task in tasks)
        if not serving:
            return None
        causes["not running"] = max(0, progress.desired - serving)
    return Fingerprint(causes, health.since)


def for_crash_loop(tasks: Sequence[Task]) -> Fingerprint:
    """Return the fingerprint of a service that runs between crashes. It is the same problem as during them."""
    restarted = [task for task in tasks if live(task) and task.backoff]
    since = min((task.failing_since for task in restarted), default=0.0)
    return Fingerprint(dict.fromkeys(("not converged", "not running"), len(restarted)), since)


def for_node(node: Node, health: Health, paths_down: int = 0) -> Fingerprint:
    """Return the fingerprint of a node's problem. A node that is down is not an outage in itself: the services that
    depend on it have problems of their own."""
    if node.status.state != NodeState.READY:
        return Fingerprint({Code.NODE_NOT_READY: 1}, health.since)
    causes = Counter(finding.check for finding in node.description.findings)
    causes.update(f"{finding.check} severe" for finding in node.description.findings if finding.severe)
    causes.update(each.code for each in health.reasons if each.code != Code.NODE_UNHEALTHY)
    return Fingerprint(causes + Counter({"paths down": paths_down}))


def for_volume(health: Health) -> Fingerprint:
    return Fingerprint(_count_codes(health.reasons), health.since)


def for_domain(domain: Domain) -> Fingerprint | None:
    """Return the fingerprint of a domain's warning; None for a failed domain, which is not being served."""
    return Fingerprint(_count_codes(domain.reasons)) if domain.state == "warning" else None


def _count_codes(reasons: Iterable[Reason]) -> Mapping[str, int]:
    return Counter(each.code for each in reasons)
