"""Finds the database files that a service's image cannot open. Does no I/O."""

import posixpath
from collections.abc import Iterable, Sequence
from dataclasses import replace

from pyswarm.objects import (
    Argument,
    DatabaseFiles,
    MountContent,
    Reason,
    Service,
    Task,
    TaskState,
    Volume,
    volume_name,
)
from pyswarm.objects.anonymous_volumes import clean_path, mounts_of
from pyswarm.rules.data.contents import contents_of_service, database_in, place_of
from pyswarm.rules.data.engines import POSTGRESQL, describe
from pyswarm.rules.data.versions import (
    Mismatch,
    Obstacle,
    Server,
    find_data_directory,
    find_obstacle,
    is_same_family,
    runs_no_server,
    series_of,
    server_of,
)
from pyswarm.rules.databases.database_remedies import find_remedy
from pyswarm.rules.tasks.states import age_order
from pyswarm.specs import ServiceSpec, TaskSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_POSTGRESQL_HOME = "/var/lib/postgresql"


def find_unreadable(spec: ServiceSpec, contents: Iterable[MountContent]) -> Reason | None:
    """Return DATABASE_UNREADABLE if the service's server can open none of its engine's databases in `contents`."""
    server = server_of(spec.task)
    if server is None or runs_no_server(spec.task):
        return None
    by_directory = {
        clean_path(posixpath.join(content.target, files.path)): files
        for content in contents
        if (files := content.database) and is_same_family(files.engine, server.engine)
    }
    expected = find_data_directory(spec.task) if server.engine == POSTGRESQL.name else None
    if expected in by_directory:
        by_directory = {expected: by_directory[expected]}
    elif (
        expected is not None
    ):  # files that are mounted elsewhere, such as a base backup, are not the server's
        tops = (f"{_POSTGRESQL_HOME}/", f"{expected}/")
        by_directory = {
            path: files
            for path, files in by_directory.items()
            if f"{path}/".startswith(tops) or expected.startswith(f"{path}/")
        }
    problems = [_check(server, expected, path, files) for path, files in sorted(by_directory.items())]
    return problems[0] if problems and all(problems) else None


def find_opening_image(task: TaskSpec, content: MountContent) -> str:
    """Return the task's image if it is known to be that of the database's own version, and to look there. Else ""."""
    server, files = server_of(task), content.database
    if server is None or files is None or files.engine != server.engine:
        return ""
    expected = find_data_directory(task) if server.engine == POSTGRESQL.name else None
    is_own = series_of(server.engine, server.version) == series_of(files.engine, files.version)
    looks_there = expected in (None, clean_path(posixpath.join(content.target, files.path)))
    return task.container.image if is_own and looks_there else ""


def explain_failure(service: Service, tasks: Sequence[Task], volumes: Iterable[Volume]) -> Reason | None:
    """Return DATABASE_UNREADABLE if that is why the tasks with the service's image fail.

    Such a task may end before its node has looked into its mounts, so the volumes' records count too."""
    image = service.spec.task.container.image
    failed = [
        task for task in tasks if task.status.state == TaskState.FAILED and task.spec.container.image == image
    ]
    if not failed:
        return None
    task, by_name = max(failed, key=age_order), {volume.spec.name: volume for volume in volumes}
    contents = [content for content in contents_of_service(service) if content.source]
    for mount in mounts_of(task):
        if not mount.read_only and (volume := by_name.get(volume_name(task, mount))):
            place = place_of(mount)
            contents.append(replace(place, database=database_in(volume, place.subpath)))
    if (problem := find_unreadable(service.spec, contents)) is None:
        return None
    remedy = Argument(name="remedy", value=find_remedy(service, problem))
    return replace(problem, arguments=(*problem.arguments, remedy))


def _check(server: Server, expected: str | None, path: str, files: DatabaseFiles) -> Reason | None:
    obstacle = find_obstacle(files, server)
    if obstacle is None and expected not in (None, path):
        obstacle = Obstacle(Mismatch.OTHER_DIRECTORY)
    if obstacle is None:
        return None
    return reason(
        Code.DATABASE_UNREADABLE,
        server=str(server),
        files=describe(files),
        engine=files.engine,
        version=files.version,
        path=path,
        mismatch=obstacle.mismatch.value,
        next_version=obstacle.next_version or "",
        directory=expected if expected and expected != path else "",
    )
