"""What a deploy's checkpoint means for its release, and what commands and notifications say about it. Does no I/O."""

from datetime import UTC

from pyswarm.errors import accept_flags
from pyswarm.next_steps import advised
from pyswarm.objects import Checkpoint, Reason, StackRevision
from pyswarm.rules.backups.times import format_time
from pyswarm.status.risks import RiskCode, new_risk

RISK = RiskCode.MIGRATION_WITHOUT_CHECKPOINT
_REMEDIES = (
    "Remove that cause, or give disposable data `backup: false`. "
    "Data that is too large to copy needs a backup destination (`pyswarm backup --to`)"
)
STEP = "(checkpoint)"
"""Stands first in `StackRevision.pre_deploy` until the checkpoint's step has ended. No service has this name."""


def is_at_checkpoint(revision: StackRevision) -> bool:
    """Return whether the checkpoint is the revision's current step."""
    return revision.state == "pre_deploy" and revision.pre_deploy[:1] == (STEP,)


def will_migrate(revision: StackRevision) -> bool:
    """Return whether the revision has a `pre_deploy` command to run."""
    return any(step != STEP for step in revision.pre_deploy)


def accepts_gaps(revision: StackRevision) -> bool:
    """Return whether the revision migrates even if its checkpoint lacks data."""
    return RISK in revision.accepted_risks


def describe_risk(stack: str, obstacle: str) -> Reason:
    text = (
        f"`pre_deploy` would run without a way back, because no checkpoint can save {obstacle}. {_REMEDIES}"
    )
    return new_risk(RISK, text, stack=stack)


def find_failure(revision: StackRevision) -> Reason | None:
    """Return why a revision ends at the checkpoint that it has just tried to take."""
    obstacle = revision.checkpoint and revision.checkpoint.obstacle
    if not obstacle or not will_migrate(revision) or accepts_gaps(revision):
        return None
    text = (
        f"`pre_deploy` did not run, because no checkpoint could save {obstacle}. {_REMEDIES}. "
        f"To migrate without a way back, deploy with `{accept_flags([RISK])}`"
    )
    return new_risk(RISK, text, stack=revision.stack)


def list_gaps(checkpoint: Checkpoint) -> list[str]:
    """Return the warnings about what the checkpoint lacks."""
    if checkpoint.obstacle:
        return [f"this deploy gets no checkpoint, because it cannot save {checkpoint.obstacle}"]
    subject = "the checkpoint leaves out" if checkpoint.volumes else "this deploy gets no checkpoint of"
    return [f"{subject} {volume}" for volume in checkpoint.left_out]


def describe_plan(checkpoint: Checkpoint) -> str:
    """Return what a checkpoint with volumes would save."""
    text = f"a deploy that may migrate first takes a checkpoint of {', '.join(checkpoint.volumes)}"
    return "; ".join((text, *list_gaps(checkpoint)))


def describe(stack: str, checkpoint: Checkpoint) -> list[str]:
    """Return the lines that give a checkpoint's outcome."""
    if not checkpoint.volumes:
        return list_gaps(checkpoint)
    taken = advised(
        t"took a checkpoint of {', '.join(checkpoint.volumes)}: {_command(stack, checkpoint)} returns to it"
    )
    return [taken, *list_gaps(checkpoint)]


def data_hint(revision: StackRevision) -> str:
    """Return how to undo what a failed revision has done to the data; "" without a checkpoint."""
    if revision.checkpoint is None or not revision.checkpoint.at:
        return ""
    command = _command(revision.stack, revision.checkpoint)
    return advised(t"If it has damaged data, {command} returns code and data to the checkpoint before it.")


def _command(stack: str, checkpoint: Checkpoint) -> str:
    if checkpoint.revision:
        return advised(t"`pyswarm stack rollback --with-data {stack}`")
    return advised(t"`pyswarm stack restore {stack} --at '{format_time(checkpoint.at, UTC)}'`")
