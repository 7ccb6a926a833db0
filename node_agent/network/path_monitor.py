"""Runs the probes of the tunnel and of plain VXLAN, and provides this node's path reports for the leader."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from pathlib import Path

from node_agent.network.fabric import Fabric
from node_agent.network.plain_paths import PROBE_INTERVAL, PlainPaths
from node_agent.network.plan.probe_network import Target
from node_agent.network.tunnel import CHECK_INTERVAL
from pyswarm.errors import PyswarmError
from pyswarm.objects import PathReport
from pyswarm.plumbing.clock import in_step
from pyswarm.plumbing.concurrency import Background, unbroken

_log = logging.getLogger(__name__)


class PathMonitor:
    """Watches the tunnel while it has peers. Calls `broken` when it needs repair, and `probed` after each round.

    Also probes the nodes that `plain_targets` returns, while there are any."""

    def __init__(
        self,
        fabric: Fabric,
        jobs: Background,
        broken: Callable[[], None],
        probed: Callable[[], Awaitable[None]],
        plain_targets: Callable[[], Mapping[str, Target]],
    ) -> None:
        self._fabric = fabric
        self._jobs = jobs
        self._broken = broken
        self._probed = probed
        self._plain_targets = plain_targets
        self._plain = PlainPaths()
        self._probing: asyncio.Task[None] | None = None
        self._checking: asyncio.Task[None] | None = None
        self._watching: asyncio.Task[None] | None = None
        self._report = PathReport()
        self._changed = asyncio.Event()
        """Set and replaced when the report changes."""

    def watch(self) -> None:
        """Start what the paths need after a change of the fabric."""
        if self._probing is None or self._probing.done():
            self._probing = self._jobs.start(self._probe_plain_paths(), name="probe the plain paths")
        tunnel = self._fabric.tunnel
        if tunnel.active and (self._checking is None or self._checking.done()):
            self._checking = self._jobs.start(self._check_regularly(), name="check the paths")
        if (control := tunnel.control) is not None and (self._watching is None or self._watching.done()):
            self._watching = self._jobs.start(self._repair_after_exit(control), name="watch wireguard-go")
        self.publish(self._report.applied)

    async def reports(self) -> AsyncIterator[PathReport]:
        """Yield the current report, and then each changed one."""
        while True:
            changed = self._changed
            yield self._report
            await changed.wait()

    def publish(self, applied: int) -> None:
        """Update the report. `applied` is the serial number of the policy that all networks follow."""
        tunnel = self._fabric.tunnel
        report = PathReport(
            paths=tunnel.paths,
            applied=applied,
            implementation=tunnel.implementation,
            blocked=self._plain.blocked,
        )
        if report != self._report:
            self._report = report
            self._changed.set()
            self._changed = asyncio.Event()

    async def _check_regularly(self) -> None:
        failure = ""
        while self._fabric.tunnel.active:
            try:
                await unbroken(asyncio.to_thread(self._fabric.check_paths))
                await self._probed()
                failure = ""
            except (PyswarmError, OSError) as exc:
                if str(exc) != failure:
                    _log.warning("cannot check the paths to other nodes: %s", exc)
                    self._broken()
                failure = str(exc)
            self.publish(self._report.applied)
            await asyncio.sleep(CHECK_INTERVAL)

    async def _probe_plain_paths(self) -> None:
        while True:
            await asyncio.sleep(in_step(PROBE_INTERVAL))
            targets = self._plain_targets()
            self._plain.check(self._fabric.echo, targets)
            self.publish(self._report.applied)
            if not targets:
                return

    async def _repair_after_exit(self, control: Path) -> None:
        with contextlib.suppress(OSError):
            reader, writer = await asyncio.open_unix_connection(control)
            try:
                await reader.read()
            finally:
                writer.close()
        self._broken()
