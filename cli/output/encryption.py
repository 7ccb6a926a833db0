"""Follows a switch of the cluster's encryption mode."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

import click

from pyswarm.api import PathsResponse
from pyswarm.client import Client
from pyswarm.errors import Conflict, Unavailable
from pyswarm.objects import NodeState, Reason
from pyswarm.specs import ENCRYPTION_MODES, EncryptionMode

POLL_PERIOD = 0.25
TIMEOUT = 300.0


async def follow_switch(client: Client, mode: EncryptionMode) -> None:
    """Print each step until all nodes follow `mode`. Raises Conflict if the switch is abandoned."""
    progress = await _wait(client, mode)
    if progress.mode != mode:
        causes = _listed(progress.encryption.failures) or " another request changed the setting"
        raise Conflict(f"data path encryption stays {progress.mode}:{causes}")
    pairs = {
        frozenset((report.node_id, path.peer_id))
        for report in progress.reports
        for path in report.paths
        if path.encrypted
    }
    click.echo(f"Data path encryption is {mode}. Encrypted paths between nodes: {len(pairs)}.")
    for node in await client.nodes():
        if node.status.state == NodeState.DOWN:
            name = node.hostname_or_id
            click.echo(f"Node {name} is down and was not checked. It switches when it returns.")


async def _wait(client: Client, mode: EncryptionMode) -> PathsResponse:
    progress, shown = PathsResponse(), ""
    with suppress(TimeoutError):
        async with asyncio.timeout(TIMEOUT):
            while True:
                with suppress(Unavailable):  # the next leader continues
                    progress = await client.paths()
                    if progress.mode != mode or not progress.switching:
                        return progress
                    if (step := _step(progress)) != shown:
                        click.echo(shown := step)
                await asyncio.sleep(POLL_PERIOD)
    raise Unavailable(
        f"the switch is not finished, and continues in the background{_listed(progress.waiting_for)}"
    )


def _step(progress: PathsResponse) -> str:
    policy, mode = progress.encryption.policy, progress.mode
    if ENCRYPTION_MODES.index(mode) > ENCRYPTION_MODES.index(policy.send):
        return "Step 1 of 3: starting tunnels and checking each path"
    if policy.send != mode:
        return "Step 1 of 3: accepting plain traffic again"
    if (policy.prepare, policy.require) != (mode, mode):
        return "Step 2 of 3: moving traffic to the new paths"
    return "Step 3 of 3: closing the old paths"


def _listed(reasons: Iterable[Reason]) -> str:
    return "".join(f"\n  {reason.text}" for reason in reasons)
