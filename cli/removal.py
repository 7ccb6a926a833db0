"""Tells the user what the removal of a stack has killed, and what it has kept."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Collection
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING

from cli.app import current_app, warn
from pyswarm.errors import PyswarmError
from pyswarm.identity.stack_names import shared_name, stack_filter, stack_of
from pyswarm.objects.anonymous_volumes import ANONYMOUS
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.tasks.states import ended_at
from pyswarm.rules.tasks.stopping import describe_kill, kill_warning
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.rules.volumes.volume_owners import display_name

if TYPE_CHECKING:
    from pyswarm.client import Client


@asynccontextmanager
async def reporting_kills(client: Client, stacks: Collection[str]) -> AsyncGenerator[None]:
    """Warn once of each of the stacks' services that has a task killed at its stop during the block. Only events show
    that, because a removed task is deleted soon after it ends."""
    began_at = current_app().now()
    reported: set[str] = set()

    async def report() -> None:
        with suppress(PyswarmError):  # the removal reports a lost connection itself
            async for event in client.events([("type", "task")]):
                task = event.object.task
                if task is None or stack_of(task) not in stacks or task.service_id in reported:
                    continue
                if ended_at(task) >= began_at and (kill := describe_kill(task)):
                    reported.add(task.service_id)
                    warn(f"warning: {kill_warning(task.service_name, kill)}")

    async with run_concurrently(report()):
        yield


async def show_kept_volumes(client: Client, stack: str, *, purged: bool) -> None:
    """Name the volumes that outlast a removed stack."""
    remaining = await client.volumes([stack_filter(stack)])
    volumes = [volume for volume in remaining if not is_kept(volume)]
    named = sorted(display_name(volume) for volume in volumes if ANONYMOUS not in volume.spec.labels)
    for name in named:
        warn(f"Kept volume {name}")
    if anonymous := len(volumes) - len(named):
        warn(f"Kept {anonymous} anonymous volume{'s' * (anonymous != 1)}")
    if count := len(remaining) - len(volumes):
        warn(f"Kept {count} volume{'s' * (count != 1)} with checkpoints or replaced data")
    if remaining and purged:
        warn(
            "`--volumes` leaves what other services mount. `pyswarm volume rm` deletes it once it is unused."
        )
    elif remaining:
        warn(f"The next deploy uses the data again. `pyswarm stack rm --volumes {stack}` deletes it.")


async def show_kept_inputs(client: Client, stack: str) -> None:
    """Name the variables and the key that outlast a removed stack."""
    for name, title, arguments in (
        (stack, "variables", stack),
        (shared_name(stack), "previews' variables", f"--previews {stack}"),
    ):
        if variables := await client.variables(name):
            warn(f"Kept the {title} {', '.join(sorted(variables))}")
            warn(f"A new stack must ask for them. `pyswarm stack env unset --all {arguments}` deletes them.")
    if await client.stack_key(stack) or await client.stack_key(shared_name(stack)):
        warn("Kept the key of its SOPS files")
