"""Create `Reason` values (why an object is in its state), store them in objects, and read them back.

Every field that holds a reason is paired with a plain text field, which Docker's clients read. The `with_*` functions
set both fields.

To add a kind of reason, add a member to `Code`, its text to `pyswarm.status.wording`, and its arguments to
`pyswarm.status.scopes`."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from string import Formatter

from pyswarm.next_steps import steps_of
from pyswarm.objects import (
    Argument,
    NodeStatus,
    Reason,
    Task,
    TaskStatus,
    UpdateStatus,
    Volume,
    VolumeBackups,
)
from pyswarm.status import scopes, wording
from pyswarm.status.codes import Code
from pyswarm.status.phrases import Phrase, phrase, refer, restore, split


def reason(code: Code, /, *causes: Reason | None, **arguments: object) -> Reason:
    """Create a reason and render its text. Arguments are stored as strings, and empty ones are left out."""
    result = Reason(
        code=code.value,
        arguments=tuple(
            new_argument(name, value) for name, value in sorted(arguments.items()) if value != ""
        ),
        causes=tuple(filter(None, causes)),
    )
    return replace(result, text=wording.text(result))


def new_argument(name: str, value: object) -> Argument:
    text, parts = split(str(value))
    return Argument(name=name, value=text, parts=parts)


def worded_reason(code: str, message: str, arguments: Mapping[str, object]) -> Reason:
    """Create a reason whose code has no template."""
    text, parts = split(message)
    named = tuple(new_argument(name, value) for name, value in sorted(arguments.items()))
    return Reason(code=code, arguments=named, text=text, parts=parts, next_steps=steps_of(message))


def quote(cause: Reason) -> Phrase:
    """Return a reason's text with its references, for use in another message."""
    template = wording.TEXT.get(cause.code)
    if template is None:
        return scopes.read_wording(cause)
    values = {argument.name: scopes.read_argument(cause.code, argument) for argument in cause.arguments}
    if isinstance(template, str) and not cause.causes and "volume_alias" not in values:
        fields = (field for _, field, _, _ in Formatter().parse(template) if field)
        return phrase(template, *(values.get(field, "") for field in fields))
    pieces = (*values.values(), *map(quote, cause.causes))
    return refer(cause.text, (ref for piece in pieces for part in piece.parts for ref in part.references))


def no_suitable_node(refusals: Mapping[Reason, int]) -> Reason:
    """Build the `Reason` for a task that fits on no node.

    `refusals` maps each reason for rejecting a node to the number of nodes that it applies to. These become the
    result's causes, the most frequent first."""
    counted = sorted(refusals.items(), key=lambda item: (-item[1], item[0].code, _values(item[0])))
    causes = (
        replace(each, arguments=(*each.arguments, Argument(name="nodes", value=str(count))))
        for each, count in counted
        if count
    )
    return reason(Code.NO_SUITABLE_NODE, *causes)


def _values(found: Reason) -> list[str]:
    return [each.value for each in found.arguments]


def same(first: Reason | None, second: Reason | None) -> bool:
    """Return whether two reasons have the same code, arguments and causes, whatever their text and start time."""
    if first is None or second is None:
        return first is second
    return (
        (first.code, first.arguments) == (second.code, second.arguments)
        and len(first.causes) == len(second.causes)
        and all(map(same, first.causes, second.causes, strict=True))
    )


def is_among(cause: Reason | None, reasons: Iterable[Reason]) -> bool:
    """Return whether `cause` is the same as one of the `reasons`, or as one of their causes."""
    return any(same(cause, part) for whole in reasons for part in whole.walk())


def started(new: Reason | None, previous: Reason | None, now: float) -> Reason | None:
    """Return `new` with its start time (`since`) set. If `previous` has the same code, its start time is kept.
    Otherwise the start time is `now`."""
    if new is None:
        return None
    continues = previous is not None and previous.code == new.code and previous.since
    return replace(new, since=previous.since if previous is not None and continues else now)


def _paired(stored: Reason | None, text: str) -> Reason | None:
    """Return the reason beside a text. A record that no migration has reached has only the text."""
    if not text:
        return None
    return stored or reason(Code.ERROR, detail=restore(text, ()))


def _text(found: Reason | None) -> str:
    return "" if found is None else found.text


# ---------------------------------------------------------------------------------------------- tasks


def task_error(status: TaskStatus) -> Reason | None:
    """Return why a task failed, or why it cannot be placed."""
    return _paired(status.reason, status.err)


def failed_image(error: Reason) -> str:
    """Return the name, without a digest, of the image that a task could not get; "" for any other error."""
    if error.code not in (Code.IMAGE_UNAVAILABLE, Code.REGISTRY_DENIED):
        return ""
    return error.argument("image").partition("@")[0]


def with_error(status: TaskStatus, new: Reason | None, now: float) -> TaskStatus:
    return replace(status, reason=started(new, task_error(status), now), err=_text(new))


def task_waiting(task: Task) -> Reason | None:
    """Return why the orchestrator is not starting the task yet. The task may be waiting for its `depends_on` services,
    or for a node to check that the task could start there (a preflight check)."""
    return _paired(task.waiting_reason, task.waiting_for)


def with_waiting(task: Task, new: Reason | None, now: float = 0.0) -> Task:
    return replace(task, waiting_reason=started(new, task_waiting(task), now), waiting_for=_text(new))


# ---------------------------------------------------------------------------------------------- updates


def update_state(status: UpdateStatus) -> Reason | None:
    """Return what an update is doing, as a `Reason`. That reason's cause, if any, is what blocks the update or made it
    fail."""
    return _paired(status.reason, status.message)


def with_update_reason(
    status: UpdateStatus, new: Reason | None, note: Reason | None, now: float
) -> UpdateStatus:
    """Return `status` with its reason set to `new`.

    Pass `note` if the update has fallen back from `order: start-first` to stopping old tasks first. It explains why."""
    return replace(
        status,
        reason=started(new, status.reason, now),
        stop_first=started(note, status.stop_first, now),
        message=_text(new) + _text(note),
    )


# ---------------------------------------------------------------------------------------------- volumes


def move_failure(volume: Volume) -> Reason | None:
    """Return why the volume's last move or restore failed."""
    return _paired(volume.move_reason, volume.trouble)


def with_move_failure(volume: Volume, new: Reason | None, now: float = 0.0) -> Volume:
    return replace(volume, move_reason=started(new, None, now), trouble=_text(new))


def copy_failure(volume: Volume) -> Reason | None:
    """Return why the volume has fewer or older copies than its spec asks for."""
    return _paired(volume.copy_reason, volume.copy_trouble)


def with_copy_failure(volume: Volume, new: Reason | None, now: float = 0.0) -> Volume:
    return replace(volume, copy_reason=started(new, copy_failure(volume), now), copy_trouble=_text(new))


def backup_failure(backups: VolumeBackups) -> Reason | None:
    """Return why the last backup failed."""
    return _paired(backups.reason, backups.trouble)


def with_backup_failure(backups: VolumeBackups, new: Reason | None, now: float = 0.0) -> VolumeBackups:
    return replace(backups, reason=started(new, backup_failure(backups), now), trouble=_text(new))


# ---------------------------------------------------------------------------------------------- nodes


def node_status(status: NodeStatus) -> Reason | None:
    """Return why a node is not ready."""
    return _paired(status.reason, status.message)


def with_node_reason(status: NodeStatus, new: Reason | None) -> NodeStatus:
    """Return `status` with its reason set to `new`. The reason is dated to when the node entered its current state."""
    return replace(status, reason=started(new, None, status.since), message=_text(new))
