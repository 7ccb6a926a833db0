"""Compares what strangers can reach before and after a change, and keeps protection that nobody asked to lower.
Does no I/O.

A route's *guards* are `sign_in` with its `open_paths`, `basic_auth` and `allow`. Each module builds on those before it:

- `matching`: which route gets a request?
- `guards`: does one route admit a request that another refuses, and how are their guards combined?
- `openings`: which requests does a change let through?
- `keeping`: which of those must stay refused, because the change does not ask for them?"""

from pyswarm.rules.domains.exposure.guards import (
    add_guards,
    list_guards,
    narrow_allowed,
    narrow_route,
    narrow_sign_in,
)
from pyswarm.rules.domains.exposure.keeping import (
    keep_in_deploy,
    keep_in_previews,
    keep_in_rollback,
    keep_in_service,
)
from pyswarm.rules.domains.exposure.matching import MAX_NEW_ADDRESSES, RouteIndex, match_routes
from pyswarm.rules.domains.exposure.openings import Specs, find_bypasses, find_openings

__all__ = [
    "MAX_NEW_ADDRESSES",
    "RouteIndex",
    "Specs",
    "add_guards",
    "find_bypasses",
    "find_openings",
    "keep_in_deploy",
    "keep_in_previews",
    "keep_in_rollback",
    "keep_in_service",
    "list_guards",
    "match_routes",
    "narrow_allowed",
    "narrow_route",
    "narrow_sign_in",
]
