"""What commands and notifications say about a deploy's checkpoint. Does no I/O."""

from pyswarm.objects import Checkpoint, StackRevision

STEP = "(checkpoint)"
"""Stands first in `StackRevision.pre_deploy` until the checkpoint's step has ended. No service has this name."""


def is_at_checkpoint(revision: StackRevision) -> bool:
    """Return whether the checkpoint is the revision's current step."""
    return revision.state == "pre_deploy" and revision.pre_deploy[:1] == (STEP,)


def describe_obstacle(checkpoint: Checkpoint) -> str:
    return f"this deploy gets no checkpoint of the stack's data: {checkpoint.obstacle}"


def describe_plan(checkpoint: Checkpoint) -> str:
    if checkpoint.obstacle:
        return describe_obstacle(checkpoint)
    text = f"a deploy that may migrate first takes a checkpoint of {', '.join(checkpoint.volumes)}"
    return "; ".join((text, *_describe_left_out(checkpoint)))


def describe(stack: str, checkpoint: Checkpoint) -> list[str]:
    """Return the lines that give a checkpoint's outcome."""
    if checkpoint.obstacle:
        return [describe_obstacle(checkpoint)]
    taken = f"took a checkpoint of {', '.join(checkpoint.volumes)}: {_command(stack)} returns to it"
    return [taken, *_describe_left_out(checkpoint)]


def data_hint(revision: StackRevision) -> str:
    """Return how to undo what a failed revision has done to the data; "" without a checkpoint."""
    if revision.checkpoint is None or not revision.checkpoint.at:
        return ""
    return f"If it has damaged data, {_command(revision.stack)} returns code and data to the checkpoint before it."


def _describe_left_out(checkpoint: Checkpoint) -> list[str]:
    return [f"the checkpoint leaves out {volume}" for volume in checkpoint.left_out]


def _command(stack: str) -> str:
    return f"`pyswarm stack rollback --with-data {stack}`"
