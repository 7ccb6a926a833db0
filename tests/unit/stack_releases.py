"""A manager for tests of releases. It runs all reconcilers, and its simulated agents run, crash or hang each task
according to the task's environment variables."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from manager.mounts.mount_contents import record_contents
from pyswarm.errors import Unavailable
from pyswarm.objects import Cluster, DatabaseFiles, Node, PreflightResult, Task, TaskState, TaskStatus, alive
from pyswarm.rules.data.contents import declared_place
from pyswarm.rules.tasks.states import live
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from tests.unit import docker_engine
from tests.unit.cli_manager import CliManager

QUICK = {"update_config": {"monitor": "1ms"}}
NODES = [node for node in docker_engine.world(0.0) if isinstance(node, Node)]


def pinned(digit: int) -> str:
    return f"app:latest@sha256:{str(digit) * 64}"


def service(version: int = 1, **more: object) -> dict[str, object]:
    """Return a service. `CRASH` in its environment makes its tasks fail, and `HANG` keeps them from starting."""
    return {"image": pinned(version), "deploy": QUICK, **more}


def write(directory: Path, services: dict[str, object], **top: object) -> None:
    (directory / "compose.yml").write_text(json.dumps({"services": services, **top}, indent=1))


def _next_status(task: Task, now: float) -> TaskStatus | None:
    container, state = task.spec.container, task.status.state
    words = {entry.partition("=")[0] for entry in (*container.env, *(container.args or ()))}
    if not alive(state) or state < TaskState.ASSIGNED:
        return None
    if task.desired_state >= TaskState.SHUTDOWN:
        return TaskStatus(state=TaskState.SHUTDOWN, timestamp=now)
    if task.desired_state == TaskState.READY or "HANG" in words:
        return TaskStatus(state=TaskState.READY, timestamp=now) if state < TaskState.READY else None
    if "CRASH" in words:
        failed = TaskStatus(state=TaskState.FAILED, timestamp=now, started_at=now, exit_code=3)
        return with_error(failed, reason(Code.EXITED, exit_code=3), now)
    if task.job_iteration is not None:
        return TaskStatus(state=TaskState.COMPLETE, timestamp=now, started_at=now, exit_code=0)
    up = TaskStatus(state=TaskState.RUNNING, timestamp=now, started_at=now, running_since=now)
    return up if state < TaskState.RUNNING else None


def pass_preflight(task: Task) -> TaskStatus | None:
    """Return the status that confirms the task's successor, if the task's agent owes that."""
    result = PreflightResult(task_id=task.preflight_for)
    return (
        replace(task.status, preflight=result)
        if task.preflight_for and task.status.preflight != result
        else None
    )


def fail_pulls(monkeypatch, image: str, *, outage: bool = True) -> set[str]:
    """Make tasks, except those of jobs, fail to pull the image for as long as it is in the returned set."""
    images, play = {image}, _next_status
    error = reason(Code.IMAGE_UNAVAILABLE, detail="no layer", image=image, outage="true" if outage else "")

    def next_status(task: Task, now: float) -> TaskStatus | None:
        status = play(task, now)
        if status and status.state == TaskState.RUNNING and task.spec.container.image in images:
            return with_error(TaskStatus(state=TaskState.REJECTED, timestamp=now), error, now)
        return status

    monkeypatch.setattr(f"{__name__}._next_status", next_status)
    return images


def play_migrations(monkeypatch) -> list[int]:
    """Make `migrate` take a moment and, like Alembic, refuse a newer schema. Returns the versions that it applied."""
    applied, play = [0], _next_status

    def next_status(task, now):
        if task.service_name != "shop_migrate":
            return play(task, now)
        if task.job_iteration is not None:
            task = replace(task, job_iteration=None)
        if not live(task) or task.status.state != TaskState.RUNNING:
            return play(task, now)
        if now < task.status.running_since + 0.4:
            return None
        version, ended = (
            int(task.spec.container.image[-1]),
            replace(task.status, timestamp=now, finished_at=now),
        )
        if version < applied[-1]:
            failed = replace(ended, state=TaskState.FAILED, exit_code=1)
            return with_error(failed, reason(Code.EXITED, exit_code=1), now)
        applied.append(version)
        return replace(ended, state=TaskState.COMPLETE, exit_code=0)

    monkeypatch.setattr(f"{__name__}._next_status", next_status)
    return applied


def with_database(task: Task) -> Task:
    place = declared_place(task.spec.container.mounts, "/db")
    contents = (replace(place, has_content=True, database=DatabaseFiles()),)
    return replace(task, status=replace(task.status, contents=contents))


def report_database(manager: CliManager, name: str) -> None:
    """Report that the service's tasks have a database's files, as their agents would."""

    def report(tx) -> None:
        for task in list(tx.view.tasks_of_service(tx.view.service_named(name).id)):
            reported = with_database(task)
            tx.put(reported)
            record_contents(tx, reported)

    manager._call(report)


def report_ports(manager: CliManager, name: str, ports: tuple[int, ...]) -> None:
    """Report that the service's tasks listen on these ports."""

    def report(tx) -> None:
        for task in list(tx.view.tasks_of_service(tx.view.service_named(name).id)):
            tx.put(replace(task, status=replace(task.status, listening_ports=ports)))

    manager._call(report)


@contextmanager
def agents(manager: CliManager) -> Iterator[list[Task]]:
    """Simulate the agents of all nodes. Yields the tasks in the order in which they were started."""
    started: list[Task] = []
    stop = threading.Event()

    def play(tx) -> None:
        for task in list(tx.view.tasks()):
            if (status := _next_status(task, tx.now)) is not None:
                tx.put(replace(task, status=status))
                started.extend([task] if status.started_at else [])
            elif (status := pass_preflight(task)) is not None:
                tx.put(replace(task, status=status))

    def run() -> None:
        while not stop.wait(0.01):
            with suppress(Unavailable):  # like real agents, these outlast an outage of the store
                manager._call(play)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield started
    finally:
        stop.set()
        thread.join()


@contextmanager
def running(run_dir: Path, *objects) -> Iterator[CliManager]:
    """Run a manager with simulated agents. `manager.started` lists the tasks that they have started."""
    run_dir.mkdir(exist_ok=True)
    objects = objects or (Cluster(id="c" * 25), *NODES)
    with CliManager(run_dir, live=True, node_id=docker_engine.NODE1, objects=objects) as manager:
        with agents(manager) as manager.started:
            manager.played.answers["image.resolve"] = {"pinned": pinned(1), "created": 1.0}
            yield manager


def history(manager: CliManager, stack: str = "shop"):
    return manager.objects(lambda view: view.revisions(stack))


def states(manager: CliManager) -> list[tuple[int, str]]:
    manager("stack", "history", "shop")  # makes the manager record an outcome that is due
    return [(each.number, each.state) for each in history(manager)]


def settled(manager: CliManager, *expected: tuple[int, str]) -> None:
    """Wait until the revisions have these states, without sending a request that would trigger the change."""
    manager.wait_for(
        lambda view: [(r.number, r.state) for r in view.revisions("shop")] == [*expected] or None
    )


def specs(manager: CliManager):
    return manager.objects(
        lambda view: {s.spec.name: s.spec for s in view.services() if not s.pending_delete}
    )


FILES = {"secrets": {"key": {"file": "key.txt"}}, "configs": {"site": {"file": "conf/site.conf"}}}


def with_files(project, version=1, secret="hunter2", config="listen 80\n", **more):
    (project / "conf").mkdir(exist_ok=True)
    (project / "key.txt").write_text(secret)
    (project / "conf/site.conf").write_text(config)
    write(project, {"web": service(version, secrets=["key"], configs=["site"], **more)}, **FILES)


def hooked(version, command="migrate", **more):
    return service(version, **{"x-pyswarm": {"pre_deploy": command}}, **more)


CRASH = {"environment": ["CRASH=1"], "restart": "no"}
