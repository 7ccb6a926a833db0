"""The hosts and the lifetime of the temporary copy on which a release is rehearsed. Does no I/O.

Its hosts are production's with a suffix that no DNS resolves. Route checks leave the suffix out, because an app may
answer only to its real host."""

import re

from pyswarm.objects import Preview, PreviewSettings

LEASE = 120.0
"""Seconds after which the copy expires, unless its client renews it."""
SETTINGS = PreviewSettings(domain="rehearsal.invalid", tls="cluster")
_SUFFIX = re.compile(rf"\.[^./]+\.{re.escape(SETTINGS.domain)}(?=/|$)")


def add_suffix(host: str, copy: Preview) -> str:
    return f"{host}.{copy.host}"


def remove_suffix(address: str) -> str:
    """Return the host or address in production that this one stands for. Any other is returned as it is."""
    return _SUFFIX.sub("", address)
