"""Upgrades a cluster: gets the packages, checks every node, and then installs on one node at a time."""

import asyncio
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pyswarm.client import Client
from pyswarm.errors import Unavailable
from pyswarm.host.spooling import spool_directory
from pyswarm.objects import Node
from pyswarm.operations.events import NodeUpgraded, OnUpgradeEvent, UpgradePlanned, ignore
from pyswarm.operations.upgrades import packages
from pyswarm.operations.upgrades.rolling import Upgrade
from pyswarm.plumbing.clock import Clock, SystemClock
from pyswarm.rules.networks.encryption import plain_text_warnings
from pyswarm.self_update.installing import RECONNECT_TIMEOUT


@dataclass(frozen=True, slots=True)
class UpgradeResult:
    version: str
    planned: Sequence[Node]
    upgraded: Sequence[NodeUpgraded]
    warnings: Sequence[str]


async def upgrade_cluster(
    client: Client,
    sources: Sequence[str] = (),
    on_event: OnUpgradeEvent = ignore,
    *,
    only: Sequence[str] = (),
    check: bool = False,
    reinstall: bool = False,
    timeout: float = RECONNECT_TIMEOUT,
    clock: Clock | None = None,
) -> UpgradeResult:
    """Upgrade all nodes, or those named in `only`. With `check`, stop before the first installation.

    `sources` holds package files or one version number. By default, the nodes get this machine's version. Raises
    UpgradeFailed at the first node that is not healthy within `timeout` seconds."""
    upgraded: list[NodeUpgraded] = []
    with tempfile.TemporaryDirectory(dir=spool_directory()) as scratch:
        chosen = await asyncio.to_thread(packages.resolve, sources, Path(scratch))
        run = Upgrade(client, chosen, clock or SystemClock(), timeout=timeout, on_event=on_event)
        steps = await run.plan(only, reinstall=reinstall)
        planned = [step.node for step in steps]
        on_event(UpgradePlanned(chosen.version, planned))
        for step in () if check else steps:
            upgraded.append(await run.upgrade_node(step))
            on_event(upgraded[-1])
    warnings: list[str] = []
    with suppress(Unavailable):  # the upgrade itself has succeeded
        warnings += plain_text_warnings((await client.info()).cluster, await client.nodes())
    return UpgradeResult(chosen.version, planned, upgraded, warnings)
