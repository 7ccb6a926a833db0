"""Turns the people whom the provider vouches for into users with the roles of their mappings. Does no I/O."""

import hashlib
import re
from collections.abc import Collection, Sequence
from dataclasses import replace

from manager.core.state import View
from pyswarm.objects import SsoAccount, StackPreviews, User
from pyswarm.rules.domains.syntax import USER_NAME
from pyswarm.rules.users.roles import grants
from pyswarm.specs import GROUP_PREFIX, SsoSettings

GROUP_BYTES = 1000
"""The room for those of a person's groups that neither a mapping nor a domain names. Apps get them in headers."""


def with_roles(user: User, settings: SsoSettings | None) -> User:
    """Return the user with the roles that the settings give her. A local user stays as she is."""
    if (account := user.sso) is None:
        return user
    roles = (
        _mapped_roles(account, settings) if settings and settings.provider.issuer == account.issuer else []
    )
    return replace(
        user,
        grants=grants(roles),
        sessions=user.sessions if roles else (),
        sso=replace(account, mapped=bool(roles)),
    )


def _mapped_roles(account: SsoAccount, settings: SsoSettings) -> list[str]:
    addresses = (account.email, f"*@{account.email.rpartition('@')[2]}") if account.email else ()
    texts = (
        *(settings.groups.get(group, "") for group in account.groups),
        *(settings.emails.get(address, "") for address in addresses),
    )
    return " ".join(texts).split()


def kept_groups(view: View, settings: SsoSettings, groups: Collection[str]) -> tuple[str, ...]:
    """Return all groups that decide something, and as many others as fit."""
    lists = (
        *(route.sign_in for service in view.services_with_domains() for route in service.routes),
        *(record.settings.sign_in for record in view.all(StackPreviews) if record.settings),
    )
    named = {*settings.groups, *(entry.removeprefix(GROUP_PREFIX) for entries in lists for entry in entries)}
    kept, room = named.intersection(groups), GROUP_BYTES
    for group in sorted(set(groups) - named):
        if (room := room - len(group.encode()) - 1) >= 0:
            kept.add(group)
    return tuple(sorted(kept))


def new_name(account: SsoAccount, username: str, users: Sequence[User]) -> str:
    """Return a free name. Apps and `sign_in` lists trust it, so it is her verified address, or else ends with a digest
    of her identity: at many providers, people choose their own user names."""
    taken = {user.name.lower() for user in users}
    if USER_NAME.fullmatch(account.email) and account.email not in taken:
        return account.email
    stem = (
        "-".join(re.findall(r"[a-z0-9]+", (username or account.email).partition("@")[0].lower()))[:30]
        or "user"
    )
    digest = hashlib.sha256(f"{account.issuer} {account.subject}".encode()).hexdigest()
    return next(name for length in range(8, 33) if (name := f"{stem}-{digest[:length]}") not in taken)
