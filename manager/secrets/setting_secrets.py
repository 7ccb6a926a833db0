"""Names the secret for a cluster setting whose content a request brings along. Does no I/O."""

from manager.core.factory import ObjectFactory
from manager.core.state import View
from pyswarm.objects import Secret
from pyswarm.specs import SecretSpec

BACKUP_SECRET, DNS_SECRET, SSO_SECRET = "cluster-backups", "dns-provider", "sso-client"
"""The names of the secrets that requests create. A name gets a number if it is taken."""
DNS_SECRET_LABEL = "pyswarm.dns-provider"
"""Marks such a secret of the DNS provider, which is removed with its setting. That of the backups stays, because it may
have the only copy of a password."""


def secret_with(view: View, factory: ObjectFactory, data: bytes, current: str, base_name: str) -> SecretSpec:
    """Return the `current` secret if it has this content, or else a secret to create."""
    existing = view.by_name(Secret, current)
    if existing is not None and factory.content(existing) == data:
        return SecretSpec(name=current, data=data)
    name, number = base_name, 1
    while view.by_name(Secret, name) is not None:
        number += 1
        name = f"{base_name}-{number}"
    return SecretSpec(name=name, data=data)
