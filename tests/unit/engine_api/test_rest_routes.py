"""docs/reference/docker-compatibility.md lists the Engine API routes that are served."""

import re
import textwrap
from collections.abc import Iterable
from pathlib import Path

from engine_api.app import ROUTES
from engine_api.http.request import Route

PAGE = Path(__file__).parents[3] / "docs/reference/docker-compatibility.md"


def listed(routes: Iterable[Route]) -> str:
    """Return a paragraph for each first path segment, with the paths below it and their methods."""
    nouns: dict[str, dict[str, set[str]]] = {}
    for route in routes:
        _, noun, *rest = re.sub(r":[^}]*}", "}", route.path).split("/")
        nouns.setdefault(noun, {}).setdefault("/".join(rest), set()).add(route.method)
    lines: list[str] = []
    for noun, paths in sorted(nouns.items()):
        parts = [" ".join([*sorted(methods), path]).rstrip() for path, methods in sorted(paths.items())]
        text = f"/{noun}: ".ljust(16) + "; ".join(parts)
        lines += textwrap.wrap(text, 110, subsequent_indent=" " * 16, break_on_hyphens=False)
    return "\n".join(lines)


def test_the_documentation_lists_every_route() -> None:
    assert listed(ROUTES) in PAGE.read_text(), f"write into {PAGE.name}:\n{listed(ROUTES)}"


def test_no_route_is_defined_twice() -> None:
    assert len({(route.method, route.path) for route in ROUTES}) == len(ROUTES)
