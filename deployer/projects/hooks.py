"""Describes the failures of lifecycle hooks, which the nodes run and report in their tasks' status. Does no I/O."""

from collections.abc import Iterable, Sequence

from deployer.projects.containers import Container, container_of
from pyswarm.errors import PyswarmError
from pyswarm.objects import Service, Task
from pyswarm.objects.tasks import HookResult

_SHOWN_LINES = 10


class HookFailed(PyswarmError):
    """A `pre_stop` hook has failed. Its container was stopped all the same."""


def hook_failures(services: Sequence[Service], tasks: Iterable[Task]) -> list[str]:
    """Return an error for each hook that has failed in one of the `tasks` of these services."""
    by_id = {service.id: service for service in services}
    return [
        _describe(container_of(by_id[task.service_id], task), result)
        for task in tasks
        for result in task.status.hooks
        if result.error and task.service_id in by_id
    ]


def describe_failed_start(container: Container) -> str:
    """Return the error for a container that a `pre_start` or `post_start` hook has failed."""
    status = container.task.status
    if not status.hooks:  # a stack's task
        return f"container {container.name}: {status.err}"
    return _describe(container, status.hooks[-1])


def raise_hook_failures(failures: Sequence[str]) -> None:
    if failures:
        raise HookFailed("\n".join(failures))


def _describe(container: Container, result: HookResult) -> str:
    if result.exit_code is None:
        return f"container {container.name}: {result.error}"
    outcome = (
        f"{container.service} hook exited with status {result.exit_code} ({result.name} of {container.name})"
    )
    if not container.task.status.started_at:  # a pre_start hook writes to the log
        return f"{outcome}: `pyswarm compose logs {container.service}` shows its output"
    return "\n  ".join((outcome, *result.output.splitlines()[-_SHOWN_LINES:]))
