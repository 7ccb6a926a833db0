"""The alarms of volumes' backups and replicas, and of the backups of the state and the images."""

from collections.abc import Iterator, Mapping

from manager.core.state import View
from manager.notifications.alarms.alarm import MINOR_GRACE, Alarm, notice_of
from manager.notifications.quoting import body_of
from pyswarm.api import StateBackup
from pyswarm.diagnosis import explanations, health
from pyswarm.diagnosis.backup_protection import Status, protection
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    Notice,
    Reason,
)
from pyswarm.rules.volumes.volume_state import failures, late
from pyswarm.status.codes import Code

_NOT_RETRIED = (Code.FAILOVER_BLOCKED, Code.VOLUME_UNPROTECTED)
_BACKUP_TITLES: Mapping[Status, str] = {
    Status.FAILED: "has failed",
    Status.LATE: "is late",
    Status.UNREADABLE: "is unreadable",
    Status.UNVERIFIED: "could not be verified",
}


def volume_alarms(cluster: Snapshot) -> Iterator[Alarm]:
    for volume in cluster.volumes:
        if health.of_volume(volume, cluster.now).healthy:
            continue
        answer = explanations.volume(volume, cluster)
        failed, overdue = failures(volume), late(volume, cluster.now)
        for kind in sorted({*failed, *overdue}) or ["other"]:
            title = _volume_title(volume.spec.name, kind, failed.get(kind))
            # A copy fails whenever an agent restarts, as in an upgrade, and the next attempt may still be in time.
            is_retried = kind == "copy" and kind not in overdue and failed[kind].code not in _NOT_RETRIED
            yield Alarm(
                f"volume/{volume.id}/{kind}",
                notice_of("backup", title, answer, stack_of(volume)),
                subject_id=volume.id,
                extra_grace=MINOR_GRACE if is_retried else 0.0,
            )


def _volume_title(name: str, kind: str, failure: Reason | None) -> str:
    if kind == "other":
        return f"Volume {name} needs attention"
    if failure is None:
        return f"The {kind} of volume {name} is late"
    if failure.code == Code.BACKUP_UNREADABLE:
        return f"The backup of volume {name} is unreadable"
    if kind == "log":
        problem = "has a gap" if failure.code == Code.LOG_GAP else "is not being saved"
        return f"The database log of volume {name} {problem}"
    if failure.code == Code.PRUNE_FAILED:
        return f"Old backups of volume {name} were not removed"
    return f"The {kind} of volume {name} has failed"


def cluster_backup_alarms(view: View, state: StateBackup | None, now: float) -> Iterator[Alarm]:
    """Yield the problems of the backups of the state and the images."""
    for entry in protection(view.cluster, state, (), (), now) if view.cluster is not None else ():
        key, is_state = f"{entry.kind}-backup/{entry.name}", entry.kind == "state"
        if is_state and state is not None and entry.status in (Status.FAILED, Status.PENDING):
            # No notice: the leader's node reports a failure, and a new leader has no result yet.
            yield Alarm(key)
        elif entry.is_problem:
            subject = "the cluster's state" if is_state else f"image {entry.name.partition('@')[0]}"
            title = f"The backup of {subject} {_BACKUP_TITLES.get(entry.status, 'needs attention')}"
            body = body_of(entry.detail, entry.remedy)
            yield Alarm(key, Notice(topic="backup", title=title, body=body))
