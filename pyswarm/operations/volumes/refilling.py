"""Replaces the data of a service or a stack, and its specs with it. Every load, upgrade and restore of a stack does so.

The leader holds the services stopped only while this client renews its lease. See `manager.databases.refills`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from pyswarm import previous_release
from pyswarm.api import LEASE, RefillRequest, RestoredCode
from pyswarm.errors import Conflict, PyswarmError, Unavailable, reworded
from pyswarm.identity.stack_names import stack_filter, stack_of
from pyswarm.objects import Reason, Service, Volume
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.copies import ReplacedData, replaced_data
from pyswarm.operations.volumes.events import Notice, OnEvent, Step, StepBegun
from pyswarm.operations.volumes.starting import start_on_new_data, wait_until_serving
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import run_concurrently, unbroken, until_first, within
from pyswarm.remote.resuming import outlast_outages
from pyswarm.remote.wait import NotConverged
from pyswarm.rules.tasks.states import lost
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.rules.volumes.volume_state import describe_stuck_swap
from pyswarm.specs import ServiceSpec

if TYPE_CHECKING:
    from pyswarm.client import Client

RENEW_PERIOD = LEASE / 6
ABANDON_TIMEOUT = 5.0
"""Seconds for which a failed command tries to tell the leader. Otherwise the lease ends the refill."""
STUCK_TIMEOUT = 300.0
"""Seconds for which a command waits for a swap that fails, or whose node is down. The managers wait longer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Replacement:
    subject: Service | str
    """The service whose data is replaced, or the name of a stack. A stack's volumes may have been removed, or be on
    several nodes or on a lost one."""
    volumes: Sequence[str]
    paused: Sequence[Service]
    """The services that stop first. Those that write to the volumes then stop in any case, so leave out databases."""
    cause: str
    """The command, such as `database load`."""
    way_back: Callable[[Sequence[ReplacedData]], str]
    """Returns the command that undoes it, or "" if there is none."""
    fills_first: bool = False
    """Whether the new data is made while the services still run. Its jobs cannot mount `volumes` then."""
    was_serving: bool = True
    """Whether to wait, after a failure, until the services serve on their old data."""
    awaits_start: bool = True
    """False for services that cannot start yet, as in a cluster that is being restored."""
    code: RestoredCode | None = None
    """The code and settings that a stack gets with the new data."""
    change_spec: Callable[[ServiceSpec], ServiceSpec] = lambda spec: spec
    """Returns a service's spec for the new data, from its latest one."""
    upgraded_from: ServiceSpec | None = None
    is_revert: bool = False
    delivery: Delivery | None = None
    source_stack: str = ""
    """See `Refill.source_stack`."""

    @property
    def name(self) -> str:
        return self.subject if isinstance(self.subject, str) else self.subject.spec.name


@dataclass(frozen=True, slots=True, kw_only=True)
class Delivery:
    """For files in a node's directory: the replacement's volume is new, and only carries them to that node."""

    node_id: str
    kept_in: str
    copy_in: Callable[[], Awaitable[None]]
    """Puts the files in place after the commit, and starts the service."""


@dataclass(frozen=True, slots=True)
class Scratch:
    """The empty volumes for the new data. Each has a record, and must exist on its node when it is filled."""

    names: Mapping[str, str]
    """By the name of the volume whose data it replaces."""
    node_ids: Mapping[str, str]
    """By the same name."""
    renew: Callable[[], Awaitable[object]]
    """Raises Conflict if the managers have given up the new data."""


Fill = Callable[[Scratch], Awaitable[None]]


async def replace_data(
    client: Client, replacement: Replacement, fill: Fill, on_event: OnEvent = ignore
) -> list[ReplacedData]:
    """Have `fill` make the new data, switch to it, run the due `pre_deploy` commands, and wait for the services.

    Returns where the old data is kept. Until the switch begins, a failure or a cancellation leaves the old data and
    specs, and from then on the managers finish it. An error says which of the two it is."""
    refill = _Refill(client, replacement, on_event)
    await refill.check()
    try:
        await refill.commit(fill)
        replaced = await (unbroken(refill.finish()) if replacement.delivery else refill.finish())
    except PyswarmError as error:
        if refill.is_committed:
            raise
        outcome = await refill.await_resumption()
        raise reworded(error, f"{error}\nThe data of {replacement.name} is unchanged{outcome}") from None
    except BaseException:
        on_event(Notice(refill.describe_interruption()))
        raise
    if not replacement.awaits_start:
        return replaced
    subject = replacement.subject
    stack = subject if isinstance(subject, str) else stack_of(subject)
    try:
        await start_on_new_data(client, stack, await refill.list_services(), on_event)
    except NotConverged as error:
        command = replacement.way_back(replaced)
        advice = f". To return to the old data, run `{command}`" if command else ""
        raise NotConverged(f"{error}\nThe data was replaced{advice}") from None
    return replaced


async def list_risks(client: Client, replacement: Replacement) -> Sequence[Reason]:
    """Return the risks of a replacement without beginning it."""
    return await client.check_risks(await _Refill(client, replacement, ignore).list_writes())


class _Refill:
    def __init__(self, client: Client, replacement: Replacement, on_event: OnEvent) -> None:
        self._client = client
        self._replacement = replacement
        self._on_event = on_event
        subject, delivery = replacement.subject, replacement.delivery
        self._request = RefillRequest(
            id=RandomIds().new_id(),
            service="" if isinstance(subject, str) else subject.id,
            stack=subject if isinstance(subject, str) else "",
        )
        self._begin = replace(
            self._request,
            action="begin",
            volumes=tuple(replacement.volumes),
            paused=tuple(service.spec.name for service in replacement.paused),
            fills_first=replacement.fills_first,
            source_stack=replacement.source_stack,
            code=replacement.code,
            node=delivery.node_id if delivery else "",
        )
        self._volumes: Sequence[Volume] = ()
        """As they were at the beginning."""
        self._has_stopped = False
        self.is_committed = False

    async def check(self) -> None:
        """Have the client's user accept the risks of the whole refill, before anything stops."""
        if self._begin.stack or self._begin.node:
            work = f"replacing the data of {self._replacement.name}"
            previous_release.require_upgraded_managers(await self._client.nodes(), work)
        await self._client.expect(await self.list_writes())

    async def list_writes(self) -> list[RefillRequest]:
        return [self._begin, await self._commit_request()]

    async def commit(self, fill: Fill) -> None:
        """Begin, fill and commit the refill. If this raises before `is_committed` is set, it is abandoned."""
        try:
            self._volumes = await self._send(self._begin)
            async with run_concurrently(self._fill_and_stop(fill), self._keep_lease()) as works:
                await until_first(*works)
                filling, leasing = works
                (leasing if leasing.done() else filling).result()
            self._on_event(StepBegun(Step.SWITCHING))
            await self._send_commit()
        except BaseException:
            with suppress(PyswarmError):
                await within(ABANDON_TIMEOUT, self._abandon())
            raise

    async def finish(self) -> list[ReplacedData]:
        """Wait until the new data is in place, and return where the old is."""
        await self._await_swaps()
        if self._replacement.delivery:
            await self._replacement.delivery.copy_in()
        return await replaced_data(self._client, self._volumes[0], self._volumes)

    async def await_resumption(self) -> str:
        """After a failure, wait for the services that have stopped. Returns the end of a sentence about them."""
        if not self._has_stopped:
            return ""
        self._on_event(StepBegun(Step.RESUMING))
        with suppress(PyswarmError):
            nodes = {node.id: node for node in await self._client.nodes()}
            if not any(lost(nodes.get(volume.node_id)) for volume in self._volumes):
                await wait_for_refills(self._client, self._replacement.subject)
                if not self._replacement.was_serving:
                    return ""
                await wait_until_serving(self._client, await self.list_services())
                return ", and its services run again"
        return ", but its services do not run yet: see `pyswarm status`"

    def describe_interruption(self) -> str:
        name = self._replacement.name
        if not self.is_committed:
            return f"the data of {name} is unchanged" + ", and the services start again" * self._has_stopped
        if self._replacement.delivery:
            return f"{name} has its new data: see `pyswarm status`"
        return f"the managers finish the switch of {name} to its new data: see `pyswarm status`"

    async def list_services(self) -> Sequence[Service]:
        subject = self._replacement.subject
        if isinstance(subject, str):
            return await self._client.services([stack_filter(subject)])
        return [await self._client.get(Service, subject.id), *self._replacement.paused]

    async def _send(self, request: RefillRequest) -> tuple[Volume, ...]:
        return await outlast_outages(self._client, partial(self._client.refill, request), ignore)

    async def _keep_lease(self) -> None:
        while True:
            await asyncio.sleep(RENEW_PERIOD)
            await self._send(self._request)

    async def _fill_and_stop(self, fill: Fill) -> None:
        moves = {volume.spec.name: volume.move for volume in self._volumes if volume.move}
        scratch = Scratch(
            {name: move.source for name, move in moves.items()},
            {name: move.to for name, move in moves.items()},
            partial(self._send, self._request),
        )
        if self._replacement.fills_first:
            await fill(scratch)
            await self._send(replace(self._request, action="stop"))
        self._has_stopped = True
        self._on_event(StepBegun(Step.STOPPING))
        while not ((refill := (await self._read_volumes())[0].refill) and refill.state == "open"):
            await self._client.wait_for_change(("type", "volume"))
        if not self._replacement.fills_first:
            await fill(scratch)

    async def _read_volumes(self) -> list[Volume]:
        async def read() -> list[Volume]:
            return [await self._client.get(Volume, volume.id) for volume in self._volumes]

        return await outlast_outages(self._client, read, ignore)

    async def _commit_request(self) -> RefillRequest:
        replacement, spec = self._replacement, None
        if self._request.service:
            spec = replacement.change_spec((await self._client.get(Service, self._request.service)).spec)
        return replace(
            self._request,
            action="commit",
            spec=spec,
            code=replacement.code,
            cause=replacement.cause,
            upgraded_from=replacement.upgraded_from,
            is_revert=replacement.is_revert,
            kept_in=replacement.delivery.kept_in if replacement.delivery else "",
        )

    async def _send_commit(self) -> None:
        try:
            await self._send(await outlast_outages(self._client, self._commit_request, ignore))
        except Conflict:
            # If only the answer was lost, the refill may have finished before the request was repeated.
            first = self._volumes[0]
            generation = generation_of(await self._client.get(Volume, first.id))
            if first.move is None or generation.source != first.move.source:
                raise
        self.is_committed = True

    async def _abandon(self) -> None:
        for volume in await self._client.refill(replace(self._request, action="abandon")):
            if volume.refill and volume.refill.state == "committed":
                self.is_committed = True

    async def _await_swaps(self) -> None:
        clock, deadline = SystemClock(), None
        while swapping := [
            v for v in await self._read_volumes() if v.refill and v.refill.id == self._request.id
        ]:
            nodes = {n.id: n for n in await outlast_outages(self._client, self._client.nodes, ignore)}
            problem = next(filter(None, (describe_stuck_swap(volume, nodes) for volume in swapping)), None)
            if problem and deadline is None:
                deadline = clock.monotonic() + STUCK_TIMEOUT
                self._on_event(Notice(problem))
            elif problem and deadline is not None and clock.monotonic() > deadline:
                raise Unavailable(problem)
            await self._client.wait_for_change(("type", "volume"))


async def wait_for_refills(client: Client, subject: Service | str, on_event: OnEvent = ignore) -> None:
    """Wait until no refill of a service or a stack is left, as from a command that was killed.

    One that cannot end without a lost node or a failing swap is not awaited. Raises Conflict if its client is still at
    work."""
    first_expiry: float | None = None
    while True:
        nodes = {node.id: node for node in await client.nodes()}
        own = [volume for volume in await client.volumes() if _is_refilled_for(volume, subject)]
        moves = [volume.move for volume in own if volume.move]
        if not moves or any(move.error or lost(nodes.get(move.to)) for move in moves):
            return
        expiry = max(move.refill.expires_at for move in moves if move.refill)
        if first_expiry is None:
            first_expiry = expiry
            on_event(StepBegun(Step.AWAITING_EARLIER))
        elif expiry > first_expiry:
            name = subject if isinstance(subject, str) else subject.spec.name
            raise Conflict(f"another command is replacing the data of {name}: wait for it to finish")
        await client.wait_for_change(("type", "volume"))


def _is_refilled_for(volume: Volume, subject: Service | str) -> bool:
    if volume.refill is None or volume.refill.is_loan:
        return False
    return stack_of(volume) == subject if isinstance(subject, str) else volume.refill.service_id == subject.id
