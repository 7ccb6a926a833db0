"""Names of stacks, and words for what a deploy does to them."""

from __future__ import annotations

from pyswarm.api import DeployAction
from pyswarm.errors import Invalid


def check_name(stack: str) -> None:
    """Raises Invalid for what cannot name a stack."""
    if not stack.strip() or set(stack) & set("'\" \t"):
        raise Invalid(f"invalid stack name: {stack!r}: use letters, digits, - and _")


_DONE = {"create": "Creating", "update": "Updating", "remove": "Removing"}


def action_line(action: DeployAction) -> str:
    """`Updating service shop_web (id: x1y2...)`, docker's line for one change; "" for none."""
    if action.action == "unchanged":
        return ""
    suffix = f" (id: {action.id})" if action.action == "update" else ""
    return f"{_DONE[action.action]} {action.kind} {action.name}{suffix}"
