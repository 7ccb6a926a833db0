"""Lets simulated agents report what their tasks' mounts hold."""

from dataclasses import replace
from types import SimpleNamespace

from manager.core.planner import Transaction
from manager.dispatcher.records import report
from manager.mounts.mount_contents import record_contents
from pyswarm.objects import DatabaseFiles, MountContent, Task, TaskStatusUpdate
from pyswarm.rules.data.contents import declared_place, place_of
from pyswarm.rules.data.mounts import is_written
from pyswarm.rules.data.versions import list_data_directories, server_of
from pyswarm.rules.tasks.states import running
from tests.unit.stack_releases import service

DATA = "/var/lib/postgresql/data"
POSTGRES_16 = DatabaseFiles(engine="postgresql", version="16")


def image(name: str, digit: int = 1) -> str:
    return f"{name}@sha256:{str(digit) * 64}"


def postgres(version: int, *volumes: str, **more) -> dict:
    return service(image=image(f"postgres:{version}"), volumes=list(volumes or [f"data:{DATA}"]), **more)


def report_content(manager, name: str, target: str, database=None, *, has_content=True, **status) -> None:
    def write(tx) -> None:
        tasks = list(filter(running, tx.view.tasks_of_service(tx.view.service_named(name).id)))
        assert tasks, f"{name} has no running task yet"
        for task in tasks:
            place = declared_place(task.spec.container.mounts, target)
            content = replace(place, has_content=has_content, database=database)
            update = TaskStatusUpdate(
                task_id=task.id, status=replace(task.status, contents=(content,), **status)
            )
            report(tx, [update], SimpleNamespace(node_id=task.node_id))

    manager._call(write)


def fill_mounts(tx: Transaction) -> None:
    for task in list(filter(running, tx.view.tasks())):
        reported = replace(task, status=replace(task.status, contents=tuple(_list_contents(task))))
        tx.put(reported)
        record_contents(tx, reported)


def _list_contents(task: Task) -> list[MountContent]:
    """Every writable mount has files, and a known server's directory has its database."""
    server = server_of(task.spec)
    databases = {path: DatabaseFiles(engine=server.engine) for path in list_data_directories(task.spec)}
    places = map(place_of, filter(is_written, task.spec.container.mounts))
    return [replace(place, has_content=True, database=databases.get(place.target)) for place in places]
