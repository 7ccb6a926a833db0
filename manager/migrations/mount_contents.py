"""Migrations of what nodes have found in mounts."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from manager.migrations.old_state import OldState
from pyswarm.objects import DatabaseFiles, MountContent, Task, Volume
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.rules.data.contents import declared_place


def describe_databases(old: OldState) -> Iterator[Task | Volume]:
    """Before 0.9.0, tasks and volumes only listed the paths with a database. 0.9.0 keeps such lists up to date too."""
    for task in old.view.tasks():
        if task.status.database_paths and not task.status.contents:
            mounts = task.spec.container.mounts
            places = (declared_place(mounts, clean_path(path)) for path in task.status.database_paths)
            contents = tuple(map(_with_unidentified_database, places))
            yield replace(task, status=replace(task.status, contents=contents, database_paths=()))
    for volume in old.view.volumes():
        described = {content.subpath for content in volume.contents}
        targets = {use.subpath: use.path for use in volume.uses}
        source = "" if volume.owner else volume.spec.name
        places = (
            MountContent(target=targets.get(subpath, ""), source=source, subpath=subpath)
            for subpath in volume.database_subpaths
            if subpath not in described
        )
        contents = (*volume.contents, *map(_with_unidentified_database, places))
        yield replace(volume, contents=contents, database_subpaths=())


def _with_unidentified_database(place: MountContent) -> MountContent:
    return replace(place, has_content=True, database=DatabaseFiles())
