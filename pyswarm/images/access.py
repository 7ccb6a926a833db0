"""A node's registry settings: insecure registries, registry mirrors, an HTTP proxy and per-registry certificates."""

from __future__ import annotations

import ipaddress
import urllib.parse
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pyswarm.errors import Invalid
from pyswarm.images.references import insecure


@dataclass(frozen=True, slots=True, kw_only=True)
class RegistryAccess:
    """A node's settings for registries."""

    insecure: Sequence[str] = ()
    """Hosts and networks that may be contacted without verified TLS."""
    mirrors: Sequence[str] = ()
    """URLs of registries that are asked before Docker Hub, in this order."""
    proxy: str = ""
    """The URL of an HTTP proxy. Without one, the variables of the process's environment apply."""
    no_proxy: Sequence[str] = ()
    """Domains, hosts and networks that are contacted directly."""

    def environment(self) -> Mapping[str, str]:
        """Return the variables that make another program use the proxy."""
        if not self.proxy:
            return {}
        direct = ",".join(("localhost", "127.0.0.1", *self.no_proxy))
        values = {"http_proxy": self.proxy, "https_proxy": self.proxy, "no_proxy": direct}
        return {**values, **{name.upper(): value for name, value in values.items()}}

    def is_direct(self, address: str) -> bool:
        """Return whether `host[:port]` is contacted without a proxy. The rules are Go's, which buildah follows."""
        if insecure(address, ()):  # loopback
            return True
        host = urllib.parse.urlsplit(f"//{address}").hostname or ""
        for entry in map(str.lower, self.no_proxy):
            with suppress(ValueError):
                if ipaddress.ip_address(host) in ipaddress.ip_network(entry, strict=False):
                    return True
            suffix = "." + entry.lstrip("*.")
            if (
                entry in ("*", host, address.lower())
                or host.endswith(suffix)
                or address.lower().endswith(suffix)
            ):
                return True
        return False


def check_mirror(url: str) -> None:
    """Raise Invalid unless the URL names a server and nothing else."""
    if not _is_server(url) or "@" in url:
        raise Invalid("a registry mirror must be written as https://HOST[:PORT] or http://HOST[:PORT]")


def check_proxy(url: str) -> None:
    """Raise Invalid unless the URL can be that of a proxy. The error omits the URL, which may contain a password."""
    if not _is_server(url) or not url.startswith("http://"):
        raise Invalid("an HTTP proxy must be written as http://[USER:PASSWORD@]HOST[:PORT]")


def _is_server(url: str) -> bool:
    with suppress(ValueError):
        parts = urllib.parse.urlsplit(url)
        plain = url.isascii() and url.isprintable() and not set(url) & set(' "\\')
        server_only = url.rstrip("/") == f"{parts.scheme}://{parts.netloc}"
        return (
            plain
            and server_only
            and parts.scheme in ("http", "https")
            and bool(parts.hostname)
            and parts.port != 0
        )
    return False


def without_password(url: str) -> str:
    """Return a URL with its password hidden, for display."""
    scheme, _, rest = url.partition("://")
    login, _, host = rest.rpartition("@")
    return f"{scheme}://{login.partition(':')[0]}:***@{host}" if ":" in login else url


def certificate_directory(host: str) -> Path | None:
    """Return the directory with a registry's CAs (`*.crt`) and client certificate (`NAME.cert`, `NAME.key`), or None.

    This searches the same `certs.d` directories as buildah, in the same order. The last, under /etc/docker, is
    Docker's.
    """
    parents = (Path.home() / ".config" / "containers", Path("/etc/containers"), Path("/etc/docker"))
    for parent in parents:
        with suppress(OSError):  # /etc/docker may be readable only by root
            if (parent / "certs.d" / host).is_dir():
                return parent / "certs.d" / host
    return None
