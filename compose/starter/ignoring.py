"""Chooses the files that stay out of an image."""

from collections.abc import Sequence

from compose.starter.source_tree import SourceTree
from pyswarm.images.dockerignore import Pattern, excluded, ignore_file_of, patterns_in

PRIVATE = (
    ".git",
    "**/.env",
    "**/.env.*",
    "**/*.db",
    "**/*.db-*",
    "**/*.sqlite",
    "**/*.sqlite-*",
    "**/*.sqlite3*",
)
"""History, passwords and local databases. The endings with a hyphen are those of SQLite's journals."""
INSTALLED = ("**/node_modules", ".venv", "venv")
DEPLOYMENT = ("Dockerfile", ".dockerignore", "compose*.y*ml", "docker-compose*.y*ml")
_MAY_COME_LATER = (".git", ".env", "Dockerfile", "compose.yml")


def find_unignored(patterns: Sequence[str], tree: SourceTree, dockerfile: str) -> Sequence[str]:
    """Return the patterns for files that the project's own ignore file, if it has one, lets into a build."""
    ignore_file = ignore_file_of(tree.root, dockerfile)
    if ignore_file is None:
        return []
    own_patterns = patterns_in(ignore_file)
    paths = {*_MAY_COME_LATER, *(entry.name for entry in tree.root.iterdir()), *tree.find_paths("**")}
    sent = [path for path in paths if not excluded(path, own_patterns)]
    return [pattern for pattern in patterns if any(map(Pattern(pattern).match, sent))]
