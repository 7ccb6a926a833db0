"""What to tell the channels about one problem, and when."""

import hashlib
from dataclasses import dataclass

from manager.core.state import View
from manager.notifications.quoting import body_of
from pyswarm.diagnosis.explanations import Answer
from pyswarm.identity.stack_kinds import REPORTS_PROBLEMS
from pyswarm.objects import Notice, StackRevision, Topic

MINOR_GRACE = 600.0
"""The `extra_grace` of a problem that stops no service. Upgrades and drains cause such problems for a while."""


@dataclass(frozen=True, slots=True)
class Alarm:
    key: str
    """Identifies the problem for as long as it lasts. Incidents are stored under it, so it must stay stable."""
    notice: Notice | None = None
    """None if the problem is excused or uncertain right now. It is then reported neither as new nor as resolved."""
    log_task_id: str = ""
    """The id of a task whose last log lines belong in the message."""
    other_stacks: tuple[Notice, ...] = ()
    """If the problem affects several stacks, the notices for channels whose stack filter rejects `notice`."""
    subject_id: str = ""
    """The id of the service, node, volume or channel that is unwell."""
    extra_grace: float = 0.0
    """Seconds that the problem must last beyond the usual grace period."""
    failed_deploy: StackRevision | None = None
    """The deploy whose own message reports the problem."""
    former_keys: tuple[str, ...] = ()
    """Other keys under which the problem may be stored, such as those of other volumes in its group."""


def incident_id(key: str) -> str:
    return hashlib.sha256(key.encode()).hexdigest()[:25]


def notice_of(topic: Topic, title: str, answer: Answer, stack: str = "") -> Notice:
    """Return a notice with the text that `pyswarm why` prints."""
    return Notice(topic=topic, stack=stack, title=title, body=body_of(*answer.said, *answer.todo))


def is_reported(view: View, stack: str) -> bool:
    return REPORTS_PROBLEMS.holds(view.stack(stack).kind)
