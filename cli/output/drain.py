"""Shows the progress of a node's drain."""

from collections.abc import Awaitable, Callable, Sequence

from cli.app import current_app
from cli.output.status_line import StatusLine
from pyswarm.api import Withdrawal
from pyswarm.objects import Task
from pyswarm.operations.events import (
    ApplyingRoutes,
    CopyingImages,
    DrainEvent,
    LeavingDns,
    MovingVolumes,
    OnDrainEvent,
    StartingReplacements,
    StoppingTasks,
)
from pyswarm.rules.nodes.held_images import name_images
from pyswarm.rules.tasks.stopping import describe_finishing
from pyswarm.rules.volumes.held_volumes import move_progress


async def show_drain(
    wait: Callable[[OnDrainEvent], Awaitable[Sequence[str]]], status: StatusLine
) -> Sequence[str]:
    """Run `wait` with its events on the status line, and return its warnings."""
    async with status.ticking():
        return await wait(lambda event: status.show(_step(event)))


def _step(event: DrainEvent) -> str:
    match event:
        case MovingVolumes(held):
            return move_progress(held)
        case StoppingTasks(tasks):
            return f"Stopping the tasks of {', '.join(sorted(set(map(_name_stopping, tasks))))}"
        case StartingReplacements(replacements):
            first, *others = replacements
            more = f" and {len(others)} more" if others else ""
            cause = f": {first.cause}" if first.cause else ""
            return f"Waiting for {first.replica}{more} to serve on another node{cause}"
        case CopyingImages(references):
            return f"Copying {name_images(references)} to another node"
        case ApplyingRoutes(hostnames):
            return f"Waiting for {', '.join(hostnames)} to apply the new routes"
        case LeavingDns(withdrawal):
            return _dns_step(withdrawal)


def _name_stopping(task: Task) -> str:
    finishing = describe_finishing(task, current_app().now())
    return f"{task.service_name} ({finishing})" if finishing else task.service_name


def _dns_step(state: Withdrawal) -> str:
    if not state.pending:
        return "Serving visitors until DNS caches have dropped the node's addresses"
    return f"Retrying, because {state.error}" if state.error else "Removing the node's addresses from DNS"
