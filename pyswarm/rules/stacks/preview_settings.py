"""Checks the settings for a stack's previews. Does no I/O."""

from collections.abc import Iterator

from pyswarm.errors import FieldProblem
from pyswarm.objects import PreviewSettings
from pyswarm.rules.domains.syntax import is_plain_host, route_problems
from pyswarm.specs import Route

MAX_PREVIEWS = 100
MAX_DOMAIN = 253 - 64
"""Leaves room for one more label."""
MAX_LIFETIME = 3650 * 86_400.0


def settings_problems(settings: PreviewSettings) -> Iterator[FieldProblem]:
    if len(settings.domain) > MAX_DOMAIN or not is_plain_host(settings.domain):
        advice = "write a name such as try.example.com, without a scheme, port, path or wildcard"
        yield FieldProblem(("domain",), f"{settings.domain[:253]!r} is not a domain: {advice}")
    if not 1 <= settings.expire_after <= MAX_LIFETIME:
        yield FieldProblem(("expire_after",), "must be from 1s to 3650d")
    if not 1 <= settings.limit <= MAX_PREVIEWS:
        yield FieldProblem(("limit",), f"must be from 1 to {MAX_PREVIEWS}")
    route = Route(host="preview", tls=settings.tls, allow=settings.allow, basic_auth=settings.basic_auth)
    for path, text in route_problems(route.with_sign_in(settings.sign_in)):
        yield FieldProblem(path, text)
