"""A node's registry settings: insecure registries, registry mirrors, an HTTP proxy and per-registry certificates."""

import ipaddress
import re
import urllib.parse
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
lazy from urllib.request import getproxies, proxy_bypass

from pyswarm.errors import Invalid, NotFound, PermissionDenied, PyswarmError
from pyswarm.images.references import insecure

_OWN_CERTIFICATES = ".config/containers/certs.d"
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----", re.ASCII)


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

    def proxy_for(self, scheme: str, address: str) -> str | None:
        """Return the URL of the proxy for `host[:port]`, or None if it is contacted directly."""
        proxy = self.proxy or getproxies().get(scheme)
        if not proxy or self.is_direct(address) or proxy_bypass(address):
            return None
        return proxy if "://" in proxy else f"http://{proxy}"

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


def without_login(url: str) -> str:
    """Return an HTTP URL without its password and its user, which may be a token. Other text is unchanged."""
    return re.sub(r"^(https?://)[^/?#]*@", r"\1", url)


def certificate_directory(host: str) -> Path | None:
    """Return the directory with a registry's CAs (`*.crt`) and client certificate (`NAME.cert`, `NAME.key`), or None.

    This searches the same `certs.d` directories as buildah, in the same order. The last, under /etc/docker, is
    Docker's.
    """
    for parent in _certificate_roots():
        with suppress(OSError):  # /etc/docker may be readable only by root
            if (parent / host).is_dir():
                return parent / host
    return None


def _certificate_roots() -> Sequence[Path]:
    return (Path.home() / _OWN_CERTIFICATES, Path("/etc/containers/certs.d"), Path("/etc/docker/certs.d"))


def read_authorities() -> dict[str, str]:
    """Return the PEM certificates of each registry's private CAs, by host. Keys are left out, even those that are in a
    `*.crt` file."""
    hosts: set[str] = set()
    for root in _certificate_roots():
        with suppress(OSError):
            hosts.update(path.name for path in root.iterdir())
    authorities: dict[str, str] = {}
    for host in sorted(hosts):
        directory = certificate_directory(host)
        for file in sorted(directory.glob("*.crt")) if directory else ():
            with suppress(OSError):  # one registry's broken file must not affect the others
                for certificate in _CERTIFICATE.findall(file.read_text(errors="replace")):
                    authorities[host] = f"{authorities.get(host, '')}{certificate}\n"
    return authorities


def write_authorities(authorities: Mapping[str, str]) -> None:
    """Make the current user trust the CAs that `read_authorities` returned."""
    for host, certificates in authorities.items():
        directory = Path.home() / _OWN_CERTIFICATES / host
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "ca.crt").write_text(certificates)


def is_withdrawn(error: PyswarmError, auth: str) -> bool:
    """Return whether a registry's error means that it does not offer an image. Docker Hub answers 401 for a repository
    that was withdrawn. With a login, a refusal may only mean that this has expired."""
    return isinstance(error, NotFound) or (isinstance(error, PermissionDenied) and not auth)
