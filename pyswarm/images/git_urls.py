"""Parses the URL of a git repository in a build, by BuildKit's rules. Does no I/O."""

import re
from dataclasses import dataclass
from urllib.parse import parse_qsl

from pyswarm.errors import Invalid

_GIT_URL = re.compile(r"git@[^/]+:|(git|ssh)://|https?://[^/?#]*/[^?#]*\.git([?#]|\Z)")
_QUERY_KEYS = ("branch", "checksum", "commit", "ref", "subdir", "tag")
_REF_PREFIXES = {"ref": "", "branch": "refs/heads/", "tag": "refs/tags/"}


@dataclass(frozen=True, slots=True)
class GitUrl:
    repository: str
    ref: str | None = None
    """A branch, tag or commit. None means the default branch."""
    directory: str | None = None
    checksum: str | None = None
    """The hash of the commit that `ref` must lead to, or its start."""


def is_git_url(text: str) -> bool:
    return _GIT_URL.match(text) is not None


def parse_git_url(url: str) -> GitUrl:
    """Parse `REPOSITORY[?QUERY][#REF[:DIRECTORY]]`. Raises Invalid for a query that cannot be followed."""
    address, _, fragment = url.partition("#")
    repository, _, query = address.partition("?")
    values = _parse_query(query)
    fragment_ref, _, fragment_directory = fragment.partition(":")
    refs = [
        prefix + values[key].removeprefix(prefix) for key, prefix in _REF_PREFIXES.items() if key in values
    ]
    checksum = _only("commit", values.get("checksum"), values.get("commit"))
    return GitUrl(
        repository=repository,
        ref=_only("ref", fragment_ref, *refs) or checksum,
        directory=_only("directory", fragment_directory, values.get("subdir")),
        checksum=checksum,
    )


def _parse_query(query: str) -> dict[str, str]:
    values: dict[str, str] = {}
    for key, value in parse_qsl(query, keep_blank_values=True):
        if key not in _QUERY_KEYS:
            raise Invalid(f"the git URL's query key {key!r} is not supported: use {', '.join(_QUERY_KEYS)}")
        if key in values or not value or "\0" in value:
            raise Invalid(f"the git URL's query key {key!r} needs exactly one value")
        values[key] = value
    return values


def _only(subject: str, *candidates: str | None) -> str | None:
    """Return the value on which the parts of a URL agree."""
    given = sorted({candidate for candidate in candidates if candidate})
    if len(given) > 1:
        raise Invalid(f"the git URL names more than one {subject} ({', '.join(given)}): keep one")
    return given[0] if given else None
