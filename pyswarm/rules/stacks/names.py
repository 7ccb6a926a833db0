"""Validates stack names and formats the actions of a deploy."""

from pyswarm.api import DeployAction
from pyswarm.errors import Invalid


def check_name(stack: str) -> None:
    """Raise Invalid if this is not a valid stack name."""
    if not stack.strip() or set(stack) & set("'\" \t"):
        raise Invalid(f"invalid stack name: {stack!r}: use letters, digits, - and _")


_DONE = {"create": "Creating", "update": "Updating", "remove": "Removing"}


def action_line(action: DeployAction, *, with_id: bool = True) -> str:
    """Return Docker's line for one change, such as `Updating service shop_web (id: x1y2...)`, or "" if nothing
    changed."""
    if action.action == "unchanged":
        return ""
    if action.migrates:
        return f"Migrated the replaced data of {action.kind} {action.name}"
    if action.retry:
        return f"Retrying the failed tasks of {action.kind} {action.name}"
    suffix = f" (id: {action.id})" if with_id and action.action == "update" else ""
    return f"{_DONE[action.action]} {action.kind} {action.name}{suffix}"
