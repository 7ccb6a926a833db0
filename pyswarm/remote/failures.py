"""Finds and describes the failed tasks in the cluster's history."""

from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, datetime

from pyswarm.errors import PyswarmError
from pyswarm.objects import Reason, Task
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.tasks.states import ended_at
from pyswarm.status.codes import Code
from pyswarm.status.reasons import is_among, task_error
from pyswarm.status.wording import plain_text
lazy from pyswarm.client import Client

_EXPLAINS_EXIT_CODE = (Code.EXITED, Code.OOM_KILLED, Code.NODE_OUT_OF_MEMORY)


async def past_failures(client: Client, *, service: str = "", task: str = "") -> Sequence[Task]:
    """Return failed tasks, newest first; none if the history cannot be read."""
    try:
        return await client.failures(service=service, task=task)
    except PyswarmError:
        return ()


async def past_failure(client: Client, name: str) -> Task | None:
    """Return the only failed task with this id, id prefix or full name."""
    id = name.rpartition(".")[2]
    tasks = await past_failures(client, task=id) if id else ()
    tasks = [
        task for task in tasks if name in (id, f"{task.service_name}.{task.slot or task.node_id}.{task.id}")
    ]
    return tasks[0] if len(tasks) == 1 else None


def by_cause(tasks: Iterable[Task]) -> list[list[Task]]:
    """Group failed tasks by their cause, keeping their order."""
    return list(group_by(tasks, _cause).values())


def describe(task: Task, host: str) -> str:
    """Return when, where and why a task failed."""
    return f"{_time(task)} on {host}: {_cause(task)}"


def describe_group(
    tasks: Sequence[Task], host: Callable[[str], str], explained: Sequence[Reason] = ()
) -> str:
    """Describe failures with one cause, given newest first. `host` returns the name for a node's id. A cause that
    is already `explained` is not repeated."""
    latest = tasks[0]
    cause = _cause(latest, explained)
    if len(tasks) == 1:
        return f"{_time(latest)} on {host(latest.node_id)}: {cause}"
    hosts = list(dict.fromkeys(host(task.node_id) for task in tasks))
    where = ", ".join(hosts) if len(hosts) <= 3 else f"{len(hosts)} nodes"
    return f"{len(tasks)} times from {_time(tasks[-1])} to {_time(latest)} on {where}: {cause}"


def _time(task: Task) -> str:
    return f"{datetime.fromtimestamp(ended_at(task), UTC):%Y-%m-%dT%H:%M:%SZ}"


def _cause(task: Task, explained: Sequence[Reason] = ()) -> str:
    status = task.status
    error = task_error(status)
    if error is None:
        cause = status.state.name.lower()
    else:
        cause = "the cause above" if is_among(error, explained) else plain_text(error)
    if status.exit_code and (error is None or error.code not in _EXPLAINS_EXIT_CODE):
        cause += f" (exit code {status.exit_code})"
    return cause
