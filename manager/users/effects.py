"""Describes what a change does to users. Only administrators change them, so nothing is hidden here."""

from collections.abc import Iterator

from manager.core.effects import Draft
from manager.core.staged import Staged
from manager.users.risks import list_changed
from pyswarm.rules.users.roles import roles_of


def describe_users(staged: Staged) -> Iterator[Draft]:
    for before, after in list_changed(staged):
        if after is None:
            yield Draft("goes", f"User `{before.name}`, whose contexts and sessions stop working at once")
        elif before.grants != after.grants:
            old, new = (" ".join(roles_of(user)) for user in (before, after))
            yield Draft("changes", f"The roles of `{before.name}` go from `{old}` to `{new}`")
