"""Keeps `pyswarm leave` from taking the only copy of a volume that a service needs.

The leader knows which volumes those are. A node that cannot ask it gets a warning, because leaving is how such a node
joins a cluster again. With `--purge`, `leaving.leave` turns every warning into a refusal."""

import asyncio
from collections.abc import Awaitable, Callable

from cli.output.status_line import StatusLine
from pyswarm.api import HeldVolumesResponse
from pyswarm.errors import Conflict, PyswarmError, Unavailable, Unconfirmed
from pyswarm.plumbing.retrying import retry
from pyswarm.rules.volumes.held_volumes import describe, move_progress, move_remedy, refusal

AskLeader = Callable[[], Awaitable[HeldVolumesResponse]]

POLL_INTERVAL = 0.5
FIRST_ANSWER_TIMEOUT = 10.0
"""Seconds after which the managers count as unreachable. This outlasts a leader election."""
NEXT_ANSWER_TIMEOUT = 120.0
"""Seconds for which the managers may be unreachable while volumes are moving."""
KEEP_THE_DISK = "keep this machine's disk: the volumes are used again if it joins this cluster again"


async def check_volumes(
    ask: AskLeader, status: StatusLine, *, manager: bool, force: bool, abandon: bool, purge: bool
) -> list[str]:
    """Wait while needed volumes move off this node, and return warnings about those that stay.

    Raises Unconfirmed if the node must not leave with them. `force` overrides that, except on a drained manager: a
    manager needs `force` to leave at all, so there it does not show that the user has given the data up. `abandon`
    always does.
    """
    try:
        held = await retry(ask, Unavailable, pause=POLL_INTERVAL, seconds=FIRST_ANSWER_TIMEOUT)
    except PyswarmError as error:
        unknown = f"cannot check whether services need this node's volumes ({error})"
        return [unknown if purge else f"{unknown}; {KEEP_THE_DISK}"]
    if not (abandon or held.last_node or (force and not (manager and _is_being_emptied(held)))):
        override = "--force --abandon-volumes" if manager else "--force"
        waited = bool(move_progress(held))
        held = await _wait_for_moves(ask, held, status, override)
        # An older replica is no substitute for a move that the user has asked for.
        if blocking := [v for v in held.volumes if not v.replica_on or held.drained or waited]:
            outcome = "delete the data" if purge else "leave with the data on this disk, as before a rejoin"
            remedy = f"{move_remedy(held)}. To {outcome}, use `{override}`"
            raise Unconfirmed(str(refusal(held, blocking, remedy)))
    warnings = [describe(volume, held.hostname) for volume in held.volumes]
    warnings += [
        f"{held.hostname} has the only copy of {title}, with data that a service has left behind"
        for title in held.left_data
    ]
    return [*warnings, KEEP_THE_DISK] if warnings and not (purge or held.last_node) else warnings


def _is_being_emptied(held: HeldVolumesResponse) -> bool:
    return held.drained or any(volume.moving for volume in held.volumes)


async def _wait_for_moves(
    ask: AskLeader, held: HeldVolumesResponse, status: StatusLine, override: str
) -> HeldVolumesResponse:
    try:
        async with status.ticking():
            while step := move_progress(held):
                status.show(step)
                await asyncio.sleep(POLL_INTERVAL)
                held = await retry(ask, Unavailable, pause=POLL_INTERVAL, seconds=NEXT_ANSWER_TIMEOUT)
    except PyswarmError as error:
        raise Conflict(
            f"lost contact with the managers while volumes were moving ({error}), so this node has not left: "
            f"try again, or use `{override}`"
        ) from error
    return held
