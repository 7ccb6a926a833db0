"""Decides when users are told that a context's certificate expires, and words the message."""

import shlex

from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.objects import IssuedContext
from pyswarm.rules.domains.descriptions import utc
lazy from pyswarm.transport import pki

WARN_BEFORE = 14 * 86_400.0


def of_certificate(name: str, certificate: bytes | str) -> IssuedContext | None:
    """Return the validity of a context's certificate (PEM), or None if it is unreadable."""
    try:
        identity = pki.identity(certificate)
    except Invalid, PermissionDenied:
        return None
    return IssuedContext(name=name, issued_at=identity.not_before, expires_at=identity.not_after)


def is_near(context: IssuedContext, now: float) -> bool:
    """Return whether the context has expired or will soon. A short-lived one does so in the last third of its life."""
    return context.expires_at - now < min(WARN_BEFORE, (context.expires_at - context.issued_at) / 3)


def state(context: IssuedContext, now: float) -> str:
    return f"{'expires' if now < context.expires_at else 'expired'} on {utc(context.expires_at)}"


def remedy(name: str, *flags: str) -> str:
    command = shlex.join(("pyswarm", "context", "export", *flags, name))
    return f"Export a new one with `{command}`, and import it in place of the old one."
