"""Chooses the files that stay out of an image."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress

from compose.starter.source_tree import SourceTree
from pyswarm.errors import Invalid
from pyswarm.images.dockerignore import Pattern, excluded, ignore_file_of, ignored_by, patterns_in

PRIVATE = (".git", "**/.env*", "**/*.env", "**/.netrc", "**/*.db", "**/*.db-*", "**/*.sqlite*")
"""History, passwords, and local databases with their journals."""
INSTALLED = ("**/node_modules", ".venv", "venv")
_DEPLOYMENT = ("Dockerfile", ".dockerignore", "compose*.y*ml", "docker-compose*.y*ml")
_MAY_COME_LATER = (".git", ".env", "Dockerfile", "compose.yml")


def list_patterns(tree: SourceTree, more: Sequence[str], needed: Collection[str]) -> Sequence[str]:
    """Return the lines of a `.dockerignore` for a new Dockerfile, which keeps the `needed` paths."""
    patterns = [*PRIVATE, *INSTALLED, *_DEPLOYMENT, *more]
    rules = ignored_by(patterns)
    remaining = [path for path in _list_paths(tree) if not excluded(path, rules)]
    # Those of git come first, so that its exceptions cannot let a private file in.
    return [*_convert_gitignore(tree, remaining, needed), *patterns]


def _convert_gitignore(tree: SourceTree, paths: Collection[str], needed: Collection[str]) -> Iterator[str]:
    """Yield the lines of `.gitignore` that match one of the paths, in Docker's syntax. Git keeps keys and dumps out
    of the repository, whatever their names."""
    for place in tree.search([".gitignore"], r"^(?P<exception>!?)(?P<pattern>[\w.*/?[\]@+~-]+?)/?[ \t]*$"):
        text = place.groups["pattern"]
        text = text.lstrip("/") if "/" in text else f"**/{text}"
        with suppress(Invalid):  # git skips a malformed pattern too
            matches = Pattern(text).match
            if any(map(matches, paths)) and (place.groups["exception"] or not any(map(matches, needed))):
                yield place.groups["exception"] + text


def find_unignored(patterns: Sequence[str], tree: SourceTree, dockerfile: str) -> Sequence[str]:
    """Return the patterns for files that the project's own ignore file, if it has one, lets into a build."""
    ignore_file = ignore_file_of(tree.root, dockerfile)
    if ignore_file is None:
        return []
    own_rules, rules = patterns_in(ignore_file), ignored_by(patterns)
    sent = [path for path in (*_MAY_COME_LATER, *_list_paths(tree)) if not excluded(path, own_rules)]
    unwanted = [path for path in sent if excluded(path, rules)]
    wanted = [path for path in sent if not excluded(path, rules)]
    # `COPY --exclude` has no exceptions, so it cannot take a pattern that one of them narrows.
    return [
        text
        for text, (pattern, is_exception) in zip(patterns, rules, strict=True)
        if not is_exception and any(map(pattern.match, unwanted)) and not any(map(pattern.match, wanted))
    ]


def _list_paths(tree: SourceTree) -> set[str]:
    return {*(entry.name for entry in tree.root.iterdir()), *tree.find_paths("**")}
