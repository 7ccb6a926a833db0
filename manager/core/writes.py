"""Ways to submit a request's change to the controller, and to answer it."""

from collections.abc import Callable
from dataclasses import replace

from manager.core.controller import Controller
from manager.core.free_names import RemovalPending
from manager.core.planner import Transaction
from pyswarm.api import DeployResponse
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.status.reasons import quote

REMOVAL_WAIT = 60.0
"""Seconds that a request waits for a name to be freed by an object that is being removed."""


async def when_free[T](controller: Controller, clock: Clock, mutation: Callable[[Transaction], T]) -> T:
    """Commit a change to the store. If it needs the name of an object that is still being removed, wait and retry.

    Users often remove a service and recreate it immediately. After waiting for `REMOVAL_WAIT` seconds, this raises
    RemovalPending.
    """
    end = clock.monotonic() + REMOVAL_WAIT
    while True:
        try:
            return await controller.submit(mutation)
        except RemovalPending as refusal:
            left = end - clock.monotonic()
            if left <= 0:
                raise
            await within(left, controller.until(refusal.is_gone))


def dry_run[T](mutation: Callable[[Transaction], T], tx: Transaction) -> T:
    """Stage a change, then undo it."""
    try:
        return mutation(tx)
    finally:
        tx.undo()


def with_all_warnings(response: DeployResponse) -> DeployResponse:
    """Finish a stack's response: `warnings` also gets the texts of its reasons, for clients that show only that."""
    texts = (
        *(warning.text for warning in response.image_warnings),
        *response.warnings,
        *map(quote, response.all_risks),
    )
    return replace(response, warnings=texts, plain_warnings=response.warnings)
