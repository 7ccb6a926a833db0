"""Parses and formats user roles: `viewer`, `operator=shop,blog`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import get_args

from pyswarm.errors import Invalid
from pyswarm.objects import Grant, PersonRole

ROLES: tuple[PersonRole, ...] = get_args(PersonRole)
"""The user roles, lowest first. Each role includes the permissions of those before it."""


def grants(texts: Iterable[str]) -> tuple[Grant, ...]:
    """Parse role texts, each a role with an optional list of stacks. Raises Invalid."""
    found: dict[Grant, None] = {}
    for text in texts:
        name, equals, stacks = text.partition("=")
        if name not in ROLES:
            raise Invalid(
                f"invalid role {text!r}: write one of {', '.join(ROLES)}; to limit a role to some stacks, "
                "write operator=shop,blog"
            )
        names = [stack.strip() for stack in stacks.split(",")] if equals else [""]
        if equals and not all(names):
            raise Invalid(
                f"role {text!r} has an empty stack name: write {name}=shop,blog, or only {name} for all stacks"
            )
        found |= {Grant(role=ROLES[ROLES.index(name)], stack=stack): None for stack in names}
    return tuple(found)


def written(granted: Sequence[Grant]) -> str:
    """Format a user's roles as text, such as `operator=shop,blog viewer`, with the highest role first. This is the form
    that the function `grants` parses."""
    parts: list[str] = []
    for role in reversed(ROLES):
        stacks = [grant.stack for grant in granted if grant.role == role]
        if "" in stacks:
            parts.append(role)
        elif stacks:
            parts.append(f"{role}={','.join(sorted(stacks))}")
    return " ".join(parts)
