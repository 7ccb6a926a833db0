"""Parse image references as Docker does: `nginx` is `docker.io/library/nginx:latest`. Does no I/O."""

import ipaddress
import re
from collections.abc import Sequence
from dataclasses import dataclass

from pyswarm.errors import Invalid
from pyswarm.plumbing.hostport import parse_ip

HUB_DOMAIN = "docker.io"
"""The default registry."""
HUB_INDEX, HUB_HOST = "index.docker.io", "registry-1.docker.io"
"""Docker Hub's hosts for searching and for serving images."""

_PATH = re.compile(r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*(?:/[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*)*\Z")
_TAG = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}\Z")
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}\Z|sha512:[0-9a-f]{128}\Z")
_DOMAIN = re.compile(r"(?:[A-Za-z0-9](?:[A-Za-z0-9.-]*[A-Za-z0-9])?|\[[0-9a-fA-F:]+\])(?::[0-9]+)?\Z")
_ID = re.compile(r"(?:sha256:)?([0-9a-f]{12,64})\Z")


@dataclass(frozen=True, slots=True)
class Reference:
    """A parsed reference. `tag` is "" if only a digest was given; otherwise it defaults to `latest`."""

    domain: str
    path: str
    tag: str
    digest: str
    explicit_domain: bool
    """False if `docker.io` was filled in."""

    @property
    def repository(self) -> str:
        return f"{self.domain}/{self.path}"

    @property
    def registry_host(self) -> str:
        """The host and port that serve the registry API."""
        return serving_host(self.domain)

    @property
    def pull_name(self) -> str:
        """Return the reference to request from a registry: `repository@digest` if there is a digest, and otherwise
        `repository:tag`.
        """
        return f"{self.repository}@{self.digest}" if self.digest else f"{self.repository}:{self.tag}"

    @property
    def made_name(self) -> str:
        """Return this image's name in a node's image store if it was built in the cluster rather than pulled.

        For example, a built `app:1` is stored as `localhost/app:1`.
        """
        return other_spelling(self._stored_name) if self.domain == HUB_DOMAIN else self._stored_name

    @property
    def _stored_name(self) -> str:
        return f"{self.repository}:{self.tag or 'latest'}"

    @property
    def local_names(self) -> Sequence[str]:
        """Return the names under which the node's image store may hold the image, most likely first."""
        names = (self.made_name, self._stored_name)
        return tuple(dict.fromkeys(names[::-1] if self.explicit_domain else names))


def normal_domain(host: str) -> str:
    """Return the canonical name of a registry that has several names, such as Docker Hub."""
    return HUB_DOMAIN if host in (HUB_INDEX, HUB_HOST) else host


def serving_host(domain: str) -> str:
    """Return the host and port that serve a registry's API."""
    return HUB_HOST if domain == HUB_DOMAIN else domain


def other_spelling(name: str) -> str:
    """Convert between `localhost/app:1` and `docker.io/library/app:1`. Returns "" for a name in any other registry."""
    domain, _, path = name.partition("/")
    if domain == HUB_DOMAIN:
        return f"localhost/{path.removeprefix('library/')}"
    if domain == "localhost":
        return f"docker.io/{path if '/' in path else f'library/{path}'}"
    return ""


def parse(text: str) -> Reference:
    """Parse a reference. Raises Invalid with Docker's error text."""
    name, _, digest = text.partition("@")
    if digest and not _DIGEST.match(digest):
        raise Invalid(
            f"invalid reference format: {text!r} has a malformed digest (want @sha256:<64 hex digits>)"
        )
    head, slash, rest = name.partition("/")
    explicit = bool(slash) and ("." in head or ":" in head or head == "localhost" or head != head.lower())
    domain, remainder = (normal_domain(head), rest) if explicit else (HUB_DOMAIN, name)
    path, colon, tag = remainder.partition(":")
    if colon and not _TAG.match(tag):
        raise Invalid(f"invalid reference format: {text!r} has a malformed tag")
    if not _DOMAIN.match(domain):
        raise Invalid(f"invalid reference format: {text!r} has a malformed registry name")
    if not _PATH.match(path):
        hint = ": repository name must be lowercase" if path != path.lower() else ""
        raise Invalid(f"invalid reference format{hint}: {text!r}")
    if domain == HUB_DOMAIN and "/" not in path:
        path = f"library/{path}"
    return Reference(domain, path, tag or ("" if digest else "latest"), digest, explicit)


def registry_of(image: str) -> str:
    """Return the domain of an image's registry; "" if the reference is invalid."""
    try:
        return parse(image).domain
    except Invalid:
        return ""


def is_digest(text: str) -> bool:
    """Return whether the text is a complete sha256 or sha512 digest."""
    return _DIGEST.match(text) is not None


def image_id(text: str) -> str:
    """Return the text as a hexadecimal image id or id prefix; "" if it cannot be one."""
    match = _ID.match(text)
    return match.group(1) if match else ""


def familiar(name: str) -> str:
    """Return a stored name as Docker shows it, without `docker.io/library/` or `localhost/`."""
    for prefix in ("docker.io/library/", "docker.io/", "localhost/"):
        if name.startswith(prefix):
            return name.removeprefix(prefix)
    return name


def _host_of(domain: str) -> str:
    if domain.startswith("["):
        return domain[1 : domain.index("]")]
    return domain.rsplit(":", 1)[0]


def insecure(domain: str, allowed: Sequence[str]) -> bool:
    """Return whether a registry may be contacted without verified TLS. That holds for loopback addresses, as in Docker,
    and for the hosts, host:port pairs and CIDR networks in `allowed`."""
    host = _host_of(domain)
    if domain in allowed or host in allowed or host == "localhost":
        return True
    address = parse_ip(host)
    if address is None:
        return False
    networks = [ipaddress.ip_network(entry, strict=False) for entry in allowed if "/" in entry]
    return address.is_loopback or any(address in network for network in networks)


def tagged(reference: str) -> str:
    """Return the reference with the tag `latest` if it has neither a tag nor a digest, and is not a whole id."""
    if "@" in reference or ":" in reference.rpartition("/")[2] or is_digest(f"sha256:{reference}"):
        return reference
    return f"{reference}:latest"
