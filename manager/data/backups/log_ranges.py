"""Gives clients access to the stored log of a volume's PostgreSQL."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import View
from manager.data.backups import log_states
from manager.data.backups.log_states import Unseal
from manager.data.transfers.transfer import ask_node
from pyswarm.api import LogRange, NodeCommand
from pyswarm.api.node_commands import FetchLog, ListLog, ShipLog, read
from pyswarm.errors import Invalid, NoSuchObject, PyswarmError
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.objects import LogState, Volume
from pyswarm.rules.backups.log_windows import find_ranges
from pyswarm.rules.volumes.backup_rules import is_current_log
from pyswarm.specs import VolumeSpec

UPLOAD_WAIT = 15.0
"""Seconds that a listing waits for the newest log."""


async def list_log_ranges(
    controller: Controller, broker: LogBroker, unseal: Unseal, volume: Volume, node_id: str
) -> Sequence[LogRange]:
    """Return the times that the volume's log reaches, as the destination tells the node. Raises PyswarmError.

    A running server's newest log is sent first, so that its range ends now."""
    known = await _upload_now(controller, broker, unseal, volume)
    name = volume.spec.name
    request = await controller.read(
        lambda view: log_states.with_repositories(ListLog(name=name), view, volume, unseal)
    )
    ranges = find_ranges(name, await ask_node(broker, node_id, request), known)
    return sorted(ranges, key=lambda span: span.start)


async def _upload_now(controller: Controller, broker: LogBroker, unseal: Unseal, volume: Volume) -> LogState:
    def describe(view: View) -> ShipLog | None:
        server = log_states.find_server(view, volume) if is_current_log(volume, view.settings) else None
        return server and log_states.ship_request(view, volume, server, unseal, new_history="")

    # After a failure the range ends earlier, and the worker reports the cause.
    with suppress(PyswarmError, TimeoutError):
        async with asyncio.timeout(UPLOAD_WAIT):
            if request := await controller.read(describe):
                return log_states.with_progress(volume.log, await ask_node(broker, volume.node_id, request))
    return volume.log


def with_log_source(view: View, command: NodeCommand, unseal: Unseal) -> NodeCommand:
    """Fill in the repositories of a client's `FetchLog`, in place of any that it gave."""
    request = read(FetchLog, command.args)
    scratch = view.by_name(Volume, request.scratch)
    if scratch is None or not scratch.is_scratch:
        raise Invalid(
            f"cannot replay a log into {request.scratch}: it is not the scratch volume of a restore"
        )
    if not stack_of(scratch) and view.by_name(Volume, request.name) is None:
        raise NoSuchObject("volume", request.name)
    # A removed volume's backups can only be at the cluster's destination, and must be those of the scratch's stack.
    removed = Volume(id="", spec=VolumeSpec(name=request.name, labels=stack_labels(stack_of(scratch))))
    source = view.by_name(Volume, request.name) or removed
    return replace(command, args=log_states.with_repositories(request, view, source, unseal).arguments())
