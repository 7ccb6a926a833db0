"""Compares the C library of a PostgreSQL server with the one that has sorted its files. Does no I/O."""

import posixpath
from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from pyswarm.objects import DatabaseFiles, MountContent
from pyswarm.rules.data.c_libraries import find_c_library
from pyswarm.rules.databases.database_versions import find_opening_image
from pyswarm.specs import ContainerSpec, TaskSpec


@dataclass(frozen=True, slots=True)
class LibraryChange:
    files: DatabaseFiles
    old: str
    new: str
    path: str = field(compare=False)
    """The files' directory in the container."""


def with_c_library(content: MountContent, task: TaskSpec) -> MountContent:
    """Return a task's finding with the task's library, if the finding is the database that its server has opened."""
    if content.database is None or not find_opening_image(task, content):
        return content
    return replace(content, database=replace(content.database, c_library=find_c_library(task)))


def find_other_order(
    task: TaskSpec, contents: Iterable[MountContent], earlier: TaskSpec | None = None
) -> LibraryChange | None:
    """Return the change of library if the task's server would open files that another one has sorted.

    `earlier` is the service's spec so far. It stands in where a release before 0.10.0 has recorded the files."""
    if not (new := find_c_library(task)):
        return None
    for content in contents:
        if content.database and find_opening_image(task, content):
            old = content.database.c_library or _infer_library(content, earlier)
            if old and old != new:
                return LibraryChange(
                    content.database, old, new, posixpath.join(content.target, content.database.path)
                )
    return None


def _infer_library(content: MountContent, earlier: TaskSpec | None) -> str:
    if earlier and find_opening_image(earlier, content):
        return find_c_library(earlier)
    return find_c_library(TaskSpec(container=ContainerSpec(image=content.image))) if content.image else ""


def describe_harm(change: LibraryChange) -> str:
    return (
        f"PostgreSQL with the C library {change.new} on files that were written with {change.old}. The two sort text "
        "differently, so indexes would miss rows and admit duplicates"
    )
