"""Replaces a service's data and its spec together, with data that the caller makes while the service is stopped.

The leader holds the services stopped only while this client renews its lease.
See `manager.databases.refills`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from pyswarm.api import LEASE, RefillRequest
from pyswarm.errors import Conflict, PyswarmError
from pyswarm.objects import Service, Volume
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.copies import ReplacedData, arrived, replaced_data
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import run_concurrently, until_first, within
from pyswarm.remote.resuming import outlast_outages
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.specs import ServiceSpec

if TYPE_CHECKING:
    from pyswarm.client import Client

RENEW_PERIOD = LEASE / 6
ABANDON_TIMEOUT = 5.0
"""Seconds for which a failed command tries to tell the leader. Otherwise the lease ends the refill."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Replacement:
    service: Service
    volumes: Sequence[Volume]
    paused: Sequence[Service]
    change_spec: Callable[[ServiceSpec], ServiceSpec]
    """Returns the spec for the new data, from the service's latest one."""
    upgraded_from: ServiceSpec | None = None
    is_revert: bool = False


class Refill:
    """One refill. If `run` raises before `is_committed` is set, the services start again on their unchanged data."""

    def __init__(self, client: Client, replacement: Replacement) -> None:
        self._client = client
        self._replacement = replacement
        self._request = RefillRequest(id=RandomIds().new_id(), service=replacement.service.id)
        self.is_committed = False

    async def check_risks(self) -> None:
        """Have the client's user accept the risks of the whole refill. Call this before `run` stops anything."""
        await self._client.expect([self._begin_request(), self._commit_request(self._replacement.service)])

    async def run(self, fill: Callable[[Mapping[str, str]], Awaitable[None]]) -> list[ReplacedData]:
        """Stop the services, call `fill`, and swap the new data into place. Returns where the old data is kept.

        `fill` gets the name of each volume's scratch volume, which it creates with `SeedVolume`."""
        try:
            volumes = await self._send(self._begin_request())
            async with run_concurrently(self._fill_when_open(volumes, fill), self._keep_lease()) as works:
                await until_first(*works)
                filling, leasing = works
                (leasing if leasing.done() else filling).result()
            await self._commit(volumes)
        except BaseException:
            with suppress(PyswarmError):
                await within(ABANDON_TIMEOUT, self._abandon())
            raise
        await arrived(self._client, volumes[0])
        return await replaced_data(self._client, volumes[0], volumes)

    def describe_interruption(self) -> str:
        name = self._replacement.service.spec.name
        if self.is_committed:
            return f"the managers finish the switch of {name} to its new data: see `pyswarm status`"
        return f"the data of {name} is unchanged, and the services start again"

    async def renew(self) -> tuple[Volume, ...]:
        """Extend the lease. Raises Conflict if the refill has been abandoned."""
        return await self._send(self._request)

    async def _send(self, request: RefillRequest) -> tuple[Volume, ...]:
        return await outlast_outages(self._client, partial(self._client.refill, request), ignore)

    def _begin_request(self) -> RefillRequest:
        volumes = tuple(volume.spec.name for volume in self._replacement.volumes)
        paused = tuple(service.spec.name for service in self._replacement.paused)
        return replace(self._request, action="begin", volumes=volumes, paused=paused)

    def _commit_request(self, service: Service) -> RefillRequest:
        replacement = self._replacement
        return replace(
            self._request,
            action="commit",
            spec=replacement.change_spec(service.spec),
            upgraded_from=replacement.upgraded_from,
            is_revert=replacement.is_revert,
        )

    async def _keep_lease(self) -> None:
        while True:
            await asyncio.sleep(RENEW_PERIOD)
            await self.renew()

    async def _fill_when_open(
        self, volumes: Sequence[Volume], fill: Callable[[Mapping[str, str]], Awaitable[None]]
    ) -> None:
        while True:
            refill = (await self._client.get(Volume, volumes[0].id)).refill
            if refill and refill.state == "open":
                break
            await self._client.wait_for_change(("type", "volume"))
        await fill({volume.spec.name: volume.move.source for volume in volumes if volume.move})

    async def _commit(self, volumes: Sequence[Volume]) -> None:
        request = self._commit_request(await self._client.get(Service, self._replacement.service.id))
        try:
            await self._send(request)
        except Conflict:
            # If only the answer was lost, the refill may have finished before the request was repeated.
            generation = generation_of(await self._client.get(Volume, volumes[0].id))
            if volumes[0].move is None or generation.source != volumes[0].move.source:
                raise
        self.is_committed = True

    async def _abandon(self) -> None:
        for volume in await self._client.refill(replace(self._request, action="abandon")):
            if volume.refill and volume.refill.state == "committed":
                self.is_committed = True


async def wait_for_refills(client: Client, service: Service, on_wait: Callable[[], object] = tuple) -> bool:
    """Wait until no refill of the service is left, as from a command that was killed. Returns whether there was one.

    Raises Conflict if its client is still at work."""
    first_expiry: float | None = None
    while True:
        refills = (volume.refill for volume in await client.volumes())
        refill = next((refill for refill in refills if refill and refill.service_id == service.id), None)
        if refill is None:
            return first_expiry is not None
        if first_expiry is None:
            first_expiry = refill.expires_at
            on_wait()
        elif refill.expires_at > first_expiry:
            raise Conflict(
                f"another command is replacing the data of {service.spec.name}: wait for it to finish"
            )
        await client.wait_for_change(("type", "volume"))
