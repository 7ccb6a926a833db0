"""Limits the lifetime of exported contexts, and records them so that their expiry can be reported."""

from collections.abc import Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.objects import IssuedContext
from pyswarm.transport import pki

MIN_LIFETIME, MAX_LIFETIME = 60.0, 3650 * 86_400.0
MAX_RECORDS, MAX_NAME = 10, 64
"""The contexts that are remembered for each user, and the length to which their names are cut."""


def lifetime(requested: float | None, *, admin: bool, remaining: float | None) -> float:
    """Return the seconds for which a new context is valid. Raises Invalid or PermissionDenied.

    `remaining` is the time that the caller's own context has left, or None if that context may renew itself."""
    if remaining is not None and remaining <= 0:  # a connection can outlast its certificate
        raise PermissionDenied("this context has expired: ask an administrator for a new one")
    if requested is None:
        return pki.NODE_LIFE if remaining is None else remaining
    if not MIN_LIFETIME <= requested <= MAX_LIFETIME:
        raise Invalid("a context's lifetime must be from 1 minute to 3650 days")
    if requested > pki.NODE_LIFE and not admin:
        raise PermissionDenied("a context's lifetime of more than 90 days requires the admin role")
    if remaining is not None and requested > remaining and not admin:
        raise PermissionDenied(
            "this context has a limited lifetime, and cannot export one that expires later: leave out --lifetime, "
            "or ask an administrator for a new context"
        )
    return requested


def record(user_id: str, context: IssuedContext, tx: Transaction) -> None:
    """Store a context with its user, or else the cluster. It replaces expired ones and any of the same name."""
    context = replace(context, name="".join(filter(str.isprintable, context.name))[:MAX_NAME])

    def added(contexts: Sequence[IssuedContext]) -> tuple[IssuedContext, ...]:
        kept = (old for old in contexts if old.name != context.name and old.expires_at > tx.now)
        return (*kept, context)[-MAX_RECORDS:]

    if (cluster := tx.view.cluster) is None:
        return
    if user_id:
        users = (
            replace(user, contexts=added(user.contexts)) if user.id == user_id else user
            for user in cluster.users
        )
        tx.put(replace(cluster, users=tuple(users)))
    else:
        tx.put(replace(cluster, contexts=added(cluster.contexts)))
