"""Decides whether and when a commit or an image update is tried again: only if it never ran, because a registry or a
node was away, its checkpoint failed, or its image was not pushed yet. Does no I/O."""

from collections.abc import Sequence
from dataclasses import replace

from manager.core.factory import ObjectFactory
from manager.core.sealed import unpack
from manager.core.state import View
from pyswarm.objects import Reason, StackRevision
from pyswarm.rules.stacks import checkpoints
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code

DELAYS = (60.0, 300.0, 900.0, 3600.0, 4 * 3600.0)
"""Seconds before each retry; the last one repeats. They grow fast, because each attempt takes room in the history."""
MISSING_IMAGE_DELAYS = (60.0, 60.0, 180.0, 300.0, 300.0, 900.0, 1800.0)
"""Seconds before each retry of a commit whose image CI may still push. They end, because the tag may be a typo."""
_NODE_AWAY = (Code.NODE_DOWN, Code.NODE_DISCONNECTED, Code.NODE_NOT_READY, Code.NODE_REBOOTING)


def is_outage(failure: Reason | None) -> bool:
    """Return whether a revision failed because a registry or a node was away."""
    causes = failure.walk() if failure else ()
    return any(cause.code in _NODE_AWAY or cause.argument("outage") for cause in causes)


def count_missed_attempt(
    view: View, factory: ObjectFactory, revision: StackRevision, failure: Reason | None
) -> StackRevision:
    """Return the revision whose step has just ended, marked for a retry if an outage kept it from running."""
    lacks_checkpoint = failure is not None and failure.code == checkpoints.RISK
    if revision.trigger not in ("git", "image") or not (is_outage(failure) or lacks_checkpoint):
        return revision
    if _has_run(view, revision, unpack(factory, revision.content).services):
        return revision
    earlier = [
        other
        for other in view.revisions(revision.stack)
        if other.number < revision.number
        and (other.trigger, other.commit) == (revision.trigger, revision.commit)
    ]
    missed = earlier[-1].missed_attempts if earlier else 0
    # The first attempt's notification covers the later ones.
    return replace(revision, missed_attempts=missed + 1, reported=missed > 0)


def _has_run(view: View, revision: StackRevision, specs: Sequence[ServiceSpec]) -> bool:
    """Return whether a command or task of the revision has started. Repeating it might repeat a migration."""
    changed = [spec for spec in specs if spec.name in revision.changed]
    if any(spec.pre_deploy and spec.name not in revision.pre_deploy for spec in changed):
        return True
    tasks = list(view.tasks_of_service(revision.job)) if revision.job else []
    for spec in changed:
        if service := view.service_named(spec.name):
            # A service that has rolled itself back has new tasks with its old image.
            image = spec.task.container.image
            tasks += [
                task for task in view.tasks_of_service(service.id) if task.spec.container.image == image
            ]
    return any(task.status.started_at and task.meta.created_at >= revision.started_at for task in tasks)


def retry_time(revision: StackRevision) -> float | None:
    """Return the Unix time from which the revision is tried again, or None if it is not."""
    if not revision.missed_attempts:
        return None
    return revision.finished_at + DELAYS[min(revision.missed_attempts, len(DELAYS)) - 1]


def missing_image_retry_time(attempts: int, last_at: float) -> float | None:
    """Return the Unix time from which a commit's images are looked up again, or None if they are not."""
    if not 0 < attempts <= len(MISSING_IMAGE_DELAYS):
        return None
    return last_at + MISSING_IMAGE_DELAYS[attempts - 1]
