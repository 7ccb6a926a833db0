"""Parses `ssh://[user@]host[:port][/path]`. Does no I/O."""

import re
from dataclasses import dataclass

from pyswarm.errors import Invalid

SCHEME = "ssh://"
_URL = re.compile(
    r"ssh://(?:(?P<user>\w[\w.@$-]*)@)?(?:(?P<host>\w[\w.-]*)|\[(?P<ipv6>[0-9a-fA-F:.]+(?:%\w+)?)\])"
    r"(?::(?P<port>[0-9]{1,5}))?(?P<path>/[\w./@+-]*)?",
    re.ASCII,
)
"""Matches an `ssh://` URL. No part may begin with a dash or contain a shell metacharacter, so that `ssh` cannot take it
for an option or a command."""


@dataclass(frozen=True, slots=True)
class Address:
    """A login on a server. The user's SSH configuration decides the parts that are left empty."""

    host: str
    user: str = ""
    port: int = 0
    path: str = ""
    """The manager's socket on the server, if it is not in the default place."""

    def __str__(self) -> str:
        user = f"{self.user}@" if self.user else ""
        host = f"[{self.host}]" if ":" in self.host else self.host
        port = f":{self.port}" if self.port else ""
        return f"{SCHEME}{user}{host}{port}{self.path}"

    @property
    def arguments(self) -> list[str]:
        """The arguments of `ssh` that select this login."""
        user = ["-l", self.user] if self.user else []
        port = ["-p", str(self.port)] if self.port else []
        return [*user, *port, self.host]


def parse(url: str) -> Address:
    """Parse one URL. Raises Invalid."""
    if re.match(r"ssh://[^/@:]*:[^/]*@", url):
        raise Invalid("an ssh:// address cannot hold a password: use an SSH key, or let ssh ask for it")
    found = _URL.fullmatch(url)
    if found is None or not 0 < int(found["port"] or 22) < 65536:
        raise Invalid(f"invalid SSH address {url!r}: use ssh://[user@]host[:port]")
    path = (found["path"] or "").rstrip("/")
    return Address(found["host"] or found["ipv6"], found["user"] or "", int(found["port"] or 0), path)


def parse_list(urls: str) -> list[Address]:
    """Parse `ssh://a,ssh://b`. The scheme may be left out after the first. Raises Invalid."""
    return [parse(url if "://" in url else SCHEME + url) for url in urls.split(",")]
