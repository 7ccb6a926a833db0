"""The node's HTTP proxy (`node update --http-proxy`), for a daemon's backups, git fetches and ACME requests.

A daemon sets it once at its start, and restarts when it changes. It is kept out of `os.environ`, because every child
process would then get the proxy's password, and send even the cluster's own requests there."""

from collections.abc import Sequence

from pyswarm.images.access import RegistryAccess

_METADATA = "169.254.169.254"
"""Where restic gets the credentials of a cloud server's role. A proxy would ask for those of its own machine."""
_current = RegistryAccess()


def configure(url: str, no_proxy: Sequence[str]) -> None:
    """Set the proxy of this process; "" for none."""
    global _current
    _current = RegistryAccess(proxy=url, no_proxy=(*no_proxy, _METADATA))


def current() -> RegistryAccess:
    """Return the proxy and its exceptions."""
    return _current
