"""Hashes the files that a step reads, for its cache key. As in BuildKit, their times do not count."""

import hashlib
import os
import stat
from collections.abc import Iterable

from node_agent.images.builds.copy.paths import reporting_paths_in
from node_agent.images.builds.copy.source_tree import Match, SourceFile, SourceTree
from node_agent.images.builds.plan.steps import URL, Copy


def copy_digest(step: Copy, tree: SourceTree) -> str:
    """Return a digest of the files that a COPY or ADD takes from its origin. Raises Invalid."""
    sources = [source for source in step.sources if not URL.match(source)]
    return _digest(tree, (match for source in sources for match in tree.matches(source, step)))


def mount_digest(tree: SourceTree, path: str) -> str:
    """Return a digest of the source of a mount. Raises Invalid."""
    return _digest(tree, [Match(path, str(tree.get(path)))])


def _digest(tree: SourceTree, matches: Iterable[Match]) -> str:
    digest = hashlib.sha256()
    with reporting_paths_in(tree.root):
        for match in matches:
            digest.update(ascii(match.name).encode())
            if match.path != str(tree.root):  # the root's mode depends on how the context was sent
                digest.update(_describe(tree, match.top()))
            for file in match.contents():
                digest.update(_describe(tree, file))
    return digest.hexdigest()


def _describe(tree: SourceTree, file: SourceFile) -> bytes:
    metadata = tree.metadata(file)
    if stat.S_ISREG(metadata.mode):
        content = tree.content_digest(file)
    elif stat.S_ISLNK(metadata.mode):
        content = os.readlink(file.path)
    else:
        content = file.status.st_rdev
    return ascii((file.name, metadata.mode, *metadata.owner, metadata.attributes, content)).encode()
