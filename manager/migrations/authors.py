"""Migrations of the records that name a user as their author."""

from collections.abc import Iterator
from dataclasses import replace

from manager.migrations.old_state import OldState
from pyswarm.objects import Cluster, GitSource, StackRevision


def record_identities(old: OldState) -> Iterator[GitSource | StackRevision]:
    """A leader before 0.9.0 recorded an author's current id, even if she had had another one first."""
    first_ids = {user.id: user.identity for cluster in old.view.all(Cluster) for user in cluster.users}

    def identity(author_id: str) -> str:
        return first_ids.get(author_id, author_id)

    for source in old.view.all(GitSource):
        yield replace(source, author_id=identity(source.author_id))
    for revision in old.view.all(StackRevision):
        guard = revision.guard and replace(revision.guard, author_id=identity(revision.guard.author_id))
        yield replace(revision, author_id=identity(revision.author_id), guard=guard)
