"""Parses and formats user roles: `viewer`, `operator=shop,blog`."""

import re
from collections.abc import Iterable, Sequence
from typing import get_args

from pyswarm.errors import Invalid
from pyswarm.objects import Grant, PersonRole, User

ROLES: tuple[PersonRole, ...] = get_args(PersonRole)
"""The user roles, lowest first. Each role includes the permissions of those before it."""
GUEST = "guest"
"""Stands for no role: the user can only visit the domains with `sign_in`."""
_STACK = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")
MAX_GRANTS = 100


def grants(texts: Iterable[str]) -> tuple[Grant, ...]:
    """Parse role texts, each a role with an optional list of stacks. Raises Invalid."""
    found: dict[Grant, None] = {}
    for text in (text for text in texts if text != GUEST):
        name, equals, stacks = text.partition("=")
        if name not in ROLES:
            raise Invalid(
                f"invalid role {text!r}: write one of {', '.join((GUEST, *ROLES))}; to limit a role to some stacks, "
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
    return " ".join(parts) or GUEST


def roles_of(user: User) -> str:
    return "none" if user.sso and not user.sso.mapped else written(user.grants)


def check_grants(granted: Sequence[Grant]) -> None:
    """Raise Invalid unless one user can have these grants."""
    if len(granted) > MAX_GRANTS:
        raise Invalid(f"at most {MAX_GRANTS} roles are allowed")
    for grant in granted:
        if grant.role not in ROLES:
            raise Invalid(f"unknown role {grant.role!r}: use one of {', '.join(ROLES)}")
        if grant.stack and not _STACK.fullmatch(grant.stack):
            raise Invalid(f"invalid stack name {grant.stack!r}")
        if grant.stack and grant.role == "admin":
            raise Invalid(
                f"the admin role cannot be limited to stack {grant.stack}, because privileged containers give "
                f"control of the whole cluster; use operator={grant.stack} for a stack"
            )
