"""Finds the risks of writes before they are sent, for the command line and the web UI."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from pyswarm.api import Write
from pyswarm.compatibility import Feature
from pyswarm.errors import PermissionDenied
from pyswarm.objects import Reason

if TYPE_CHECKING:
    from pyswarm.client import Client


async def find_risks(client: Client, writes: Sequence[Write]) -> Sequence[Reason]:
    try:
        return await client.check_risks(writes)
    except PermissionDenied:
        return ()  # the write's own refusal names what the user may not do
    except Feature.RISK_CHECKS.refusal:
        from deployer.older_leader import estimate_risks  # it imports much of the manager

        return await estimate_risks(client, writes)
