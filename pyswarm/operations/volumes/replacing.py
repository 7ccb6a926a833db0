"""Replaces the data of a service or a stack, and its specs with it. Every load, upgrade and restore of a stack does so.

The leader holds the services stopped only while this client renews its lease. See
`manager.data.replacements.states`."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Literal

from pyswarm.api import LEASE, ReplacementRequest, RestoredCode
from pyswarm.api.node_commands import FindSwapObstacle
from pyswarm.api.replacements import scratch_name
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError, Unavailable, reworded
from pyswarm.identity.stack_names import stack_filter, stack_of
from pyswarm.next_steps import advised, join_advice, step
from pyswarm.objects import Node, PlanBasis, Reason, Service, Volume
from pyswarm.objects.volume_operations import Load
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.copies import ReplacedData, replaced_data
from pyswarm.operations.volumes.events import Notice, OnEvent, Step, StepBegun
from pyswarm.operations.volumes.starting import start_on_new_data, wait_until_serving
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import run_concurrently, until_first, within
from pyswarm.remote import node_client
from pyswarm.remote.changes import changes
from pyswarm.remote.resuming import outlast_outages
from pyswarm.remote.wait import NotConverged
from pyswarm.rules.databases.database_remedies import can_pause
from pyswarm.rules.tasks.states import lost
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.rules.volumes.volume_state import describe_stuck_swap, is_committed
from pyswarm.specs import ServiceSpec
from pyswarm.status.risks import require_accepted
lazy from pyswarm.client import Client

RENEW_PERIOD = LEASE / 6
ABANDON_TIMEOUT = 5.0
"""Seconds for which a failed command tries to tell the leader. Otherwise the lease ends the replacement."""
CHECK_TIMEOUT = 5.0
STUCK_TIMEOUT = 300.0
"""Seconds for which a command waits for a swap that fails, or whose node is down. The managers wait longer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplacementPlan:
    subject: Service | str
    """The service whose data is replaced, or the name of a stack. A stack's volumes may have been removed, or be on
    several nodes or on a lost one."""
    volumes: Sequence[str]
    paused: Sequence[Service]
    """The services that stop first. Those that write to the volumes then stop in any case, so leave out databases."""
    cause: str
    """The command, such as `database load`."""
    way_back: str = ""
    """The command that undoes it where `stack restore --undo` cannot, if that is not `volume copy`."""
    fills_first: bool = False
    """Whether the new data is made while the services still run. Its jobs cannot mount `volumes` then."""
    catch_up: Fill | None = None
    """With `fills_first`: adds the last writes to the new data, once the services have stopped."""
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
    """See `Replacement.source_stack`."""
    basis: PlanBasis | None = None

    @property
    def name(self) -> str:
        return self.subject if isinstance(self.subject, str) else self.subject.spec.name


@dataclass(frozen=True, slots=True, kw_only=True)
class Delivery:
    """For files in a node's directory. The replacement's volume is new, with these labels, and keeps the old files."""

    node_id: str
    labels: Mapping[str, str]
    describe_job: Callable[[str], ServiceSpec]
    """Returns the job that the managers run instead of a swap, given the scratch volume's name."""


@dataclass(frozen=True, slots=True)
class Replaced:
    places: Sequence[ReplacedData]
    way_back: str
    """The command that returns to it, or "" if there is none."""

    @property
    def beyond_undo(self) -> list[ReplacedData]:
        """Return the replaced data that `way_back` does not bring back."""
        return [data for data in self.places if not (self.way_back and data.kept_in)]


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
    client: Client, wanted: ReplacementPlan, fill: Fill, on_event: OnEvent = ignore
) -> Replaced:
    """Have `fill` make the new data, switch to it, and wait for the due `pre_deploy` commands and the services.

    Until the switch begins, a failure or a cancellation leaves the old data and specs, and from then on the managers
    finish it. An error says which of the two it is."""
    replacement = _Replacement(client, wanted, on_event)
    await replacement.check()
    try:
        await replacement.commit(fill)
        replaced = await replacement.finish()
    except PyswarmError as error:
        if replacement.state == "committed":
            raise
        raise reworded(error, f"{error}\n{await replacement.await_resumption()}") from None
    except BaseException:
        on_event(Notice(replacement.describe_interruption()))
        raise
    subject = wanted.subject
    stack = subject if isinstance(subject, str) else stack_of(subject)
    try:
        if wanted.awaits_start:
            await start_on_new_data(client, stack, await replacement.list_services(), on_event)
    except NotConverged as error:
        advice = (
            advised(t". To return to the old data, run `{replaced.way_back}`") if replaced.way_back else ""
        )
        raise NotConverged(t"{error}\nThe data was replaced{advice}") from None
    return replaced


async def list_risks(client: Client, wanted: ReplacementPlan) -> Sequence[Reason]:
    """Return the risks of a replacement without beginning it."""
    return await client.check_risks(await _Replacement(client, wanted, ignore).list_writes())


def accept_risks(client: Client, risks: Sequence[Reason]) -> None:
    """Have the client's user accept the risks now, so that a refusal does not wait for the data. Raises Unconfirmed."""
    if client.consent:
        client.consent.announce(risks)
    else:
        require_accepted(risks, ())


class _Replacement:
    def __init__(self, client: Client, wanted: ReplacementPlan, on_event: OnEvent) -> None:
        self._client = client
        self._replacement = wanted
        self._on_event = on_event
        subject, delivery = wanted.subject, wanted.delivery
        self._request = ReplacementRequest(
            id=RandomIds().new_id(),
            service="" if isinstance(subject, str) else subject.id,
            stack=subject if isinstance(subject, str) else "",
        )
        self._begin = replace(
            self._request,
            action="begin",
            volumes=tuple(wanted.volumes),
            paused=tuple(service.spec.name for service in wanted.paused),
            fills_first=wanted.fills_first,
            source_stack=wanted.source_stack,
            basis=wanted.basis,
            code=wanted.code,
            node=delivery.node_id if delivery else "",
            labels=delivery.labels if delivery else {},
        )
        self._job = delivery and delivery.describe_job(scratch_name(wanted.volumes[0], self._request.id))
        self._volumes: Sequence[Volume] = ()
        """As they were at the beginning."""
        self.state: Literal["running", "stopped", "in doubt", "committed"] = "running"
        """It is in doubt while a commit has had no answer."""

    async def check(self) -> None:
        """Refuse what is known to fail, and have the client's user accept the risks, before anything stops."""
        for volume in await self._client.volumes():
            if volume.spec.name in self._begin.volumes and (obstacle := await self._find_obstacle(volume)):
                raise Invalid(obstacle)
        await self._client.expect(await self.list_writes())

    async def list_writes(self) -> list[ReplacementRequest]:
        return [self._begin, await self._commit_request()]

    async def _find_obstacle(self, volume: Volume) -> str | None:
        """A node that is down or lacks the volume has no data in the way."""
        with suppress(PyswarmError, TimeoutError):
            async with asyncio.timeout(CHECK_TIMEOUT):
                request = FindSwapObstacle(name=volume.spec.name)
                return volume.node_id and await node_client.ask(self._client, request, node=volume.node_id)
        return None

    async def commit(self, fill: Fill) -> None:
        """Begin, fill and commit the replacement. If this raises before the commit, it is abandoned."""
        try:
            self._volumes = await self._send(self._begin)
            async with run_concurrently(self._fill_and_stop(fill), self._keep_lease()) as works:
                await until_first(*works)
                filling, leasing = works
                (leasing if leasing.done() else filling).result()
            self._on_event(StepBegun(Step.SWITCHING))
            request = await outlast_outages(self._client, self._commit_request, ignore)
            self.state = "in doubt"
            await self._send(request)
            self.state = "committed"
        except BaseException as error:
            with suppress(PyswarmError):
                await within(ABANDON_TIMEOUT, self._abandon())
            # If only the answer was lost, the replacement may have finished before the request was repeated.
            if self.state != "committed" or not isinstance(error, PyswarmError):
                raise

    async def finish(self) -> Replaced:
        """Wait until the new data is in place."""
        client, wanted = self._client, self._replacement
        await self._await_swaps()
        first = self._volumes[0]
        if wanted.delivery:
            await self._end_delivery()
            return Replaced([ReplacedData(first, kept_in=first.spec.name)], step(wanted.way_back))
        places = await replaced_data(client, first, self._volumes)
        return Replaced(places, await _find_way_back(client, places, wanted.way_back))

    async def _end_delivery(self) -> None:
        if not (await self._read_volumes())[0].kept_at:
            raise Conflict(
                f"the copy of the new files was given up, so {self._replacement.name} stays stopped. To return to "
                f"its old files, run `{self._replacement.way_back}`"
            )
        service = await self._client.get(Service, self._request.service)
        if service.spec.stopped:
            await self._client.amend(service, lambda spec: replace(spec, stopped=False))

    async def await_resumption(self) -> str:
        """After a failure, wait for the services that have stopped. Returns a sentence about them and the data."""
        if self.state == "in doubt":
            return self.describe_interruption()
        unchanged = f"The data of {self._replacement.name} is unchanged"
        if self.state == "running":
            return unchanged
        self._on_event(StepBegun(Step.RESUMING))
        with suppress(PyswarmError):
            nodes = {node.id: node for node in await self._client.nodes()}
            if not any(lost(nodes.get(volume.node_id)) for volume in self._volumes):
                await wait_for_replacements(self._client, self._replacement.subject)
                if not self._replacement.was_serving:
                    return unchanged
                await wait_until_serving(self._client, await self.list_services())
                return f"{unchanged}, and its services run again"
        return f"{unchanged}, but its services do not run yet: see `pyswarm status`"

    def describe_interruption(self) -> str:
        name = self._replacement.name
        return {
            "running": f"the data of {name} is unchanged",
            "stopped": f"the data of {name} is unchanged, and the services start again",
            "in doubt": f"the managers did not answer, so {name} has either its old or its new data: see "
            "`pyswarm status`",
            "committed": f"the managers finish the switch of {name} to its new data: see `pyswarm status`",
        }[self.state]

    async def list_services(self) -> Sequence[Service]:
        subject = self._replacement.subject
        if isinstance(subject, str):
            return await self._client.services([stack_filter(subject)])
        return [await self._client.get(Service, subject.id), *self._replacement.paused]

    async def _send(self, request: ReplacementRequest) -> tuple[Volume, ...]:
        return await outlast_outages(self._client, partial(self._client.replacement, request), ignore)

    async def _keep_lease(self) -> None:
        while True:
            await asyncio.sleep(RENEW_PERIOD)
            await self._send(self._request)

    async def _fill_and_stop(self, fill: Fill) -> None:
        moves = {volume.spec.name: volume.move for volume in self._volumes if volume.move}
        scratch = Scratch(
            {name: move.scratch for name, move in moves.items()},
            {name: move.to for name, move in moves.items()},
            partial(self._send, self._request),
        )
        if self._replacement.fills_first:
            await fill(scratch)
            await self._require_room(scratch)
            await self._send(replace(self._request, action="stop"))
        self.state = "stopped"
        self._on_event(StepBegun(Step.STOPPING))
        async for first, *_ in changes(self._client, self._read_volumes, ("type", "volume")):
            if first.replacement and first.replacement.state == "open":
                break
        if not self._replacement.fills_first:
            await fill(scratch)
        elif self._replacement.catch_up:
            await self._replacement.catch_up(scratch)

    async def _require_room(self, scratch: Scratch) -> None:
        """A directory's files are copied after the commit, when a full disk would keep the services down."""
        for name in (volume.spec.name for volume in self._volumes if volume.node_path):
            request = FindSwapObstacle(name=name, scratch=scratch.names[name])
            work = partial(node_client.ask, self._client, request, node=scratch.node_ids[name])
            if obstacle := await outlast_outages(self._client, work, ignore):
                raise Invalid(obstacle)

    async def _read_volumes(self) -> list[Volume]:
        async def read() -> list[Volume]:
            return [await self._client.get(Volume, volume.id) for volume in self._volumes]

        return await outlast_outages(self._client, read, ignore)

    async def _commit_request(self) -> ReplacementRequest:
        wanted, spec = self._replacement, None
        if self._request.service:
            spec = wanted.change_spec((await self._client.get(Service, self._request.service)).spec)
            if self._job and not can_pause(spec):
                spec = replace(spec, stopped=True)
        return replace(
            self._request,
            action="commit",
            spec=spec,
            code=wanted.code,
            cause=wanted.cause,
            upgraded_from=wanted.upgraded_from,
            is_revert=wanted.is_revert,
            job=self._job,
        )

    async def _abandon(self) -> None:
        volumes = await self._client.replacement(replace(self._request, action="abandon"))
        if self.state == "in doubt":
            has_switched = any(map(is_committed, volumes)) if volumes else await self._has_finished()
            self.state = "committed" if has_switched else "stopped"

    async def _has_finished(self) -> bool:
        """Return whether a replacement that is over was committed. A volume that an abandoned one has created is
        gone."""
        first = self._volumes[0]
        with suppress(NotFound):
            generation = generation_of(await self._client.get(Volume, first.id))
            return bool(self._job) or generation.source == scratch_name(first.spec.name, self._request.id)
        return False

    async def _await_swaps(self) -> None:
        clock, deadline = SystemClock(), None
        async for volumes in changes(self._client, self._read_volumes, ("type", "volume")):
            swapping = [v for v in volumes if v.replacement and v.replacement.id == self._request.id]
            if not swapping:
                return
            nodes = {n.id: n for n in await outlast_outages(self._client, self._client.nodes, ignore)}
            problem = next(filter(None, (describe_stuck_swap(volume, nodes) for volume in swapping)), None)
            if problem and deadline is None:
                deadline = clock.monotonic() + STUCK_TIMEOUT
                self._on_event(Notice(problem))
            elif problem and deadline is not None and clock.monotonic() > deadline:
                raise Conflict(problem)


async def _find_way_back(client: Client, places: Sequence[ReplacedData], fallback: str) -> str:
    """Return the command that undoes a replacement, or "". Only a stack with revisions has a restore point for that."""
    kept = {data.kept_in: data.volume for data in places if data.kept_in}
    for stack in {stack_of(volume) for volume in kept.values()} - {""}:
        with suppress(Unavailable):  # the data is replaced, so missing advice must not fail the command
            points = (await client.restore_points(stack, only_recorded=True)).restore_points
            if any(entry.kept in kept for point in points for entry in point.volumes):
                return step(f"pyswarm stack restore {stack} --undo")
    return step(fallback) or join_advice(" && ", (data.undo_command for data in places if data.kept_in))


async def wait_for_replacements(client: Client, subject: Service | str, on_event: OnEvent = ignore) -> None:
    """Wait until no replacement of a service or a stack is left, as from a command that was killed.

    One that cannot end without a lost node or a failing swap is not awaited. Raises Conflict if its client is still at
    work."""

    async def read() -> tuple[dict[str, Node], Sequence[Volume]]:
        return {node.id: node for node in await client.nodes()}, await client.volumes()

    first_expiry: float | None = None
    async for nodes, volumes in changes(client, read, ("type", "volume"), connected=False):
        own = [volume for volume in volumes if _is_replaced_for(volume, subject)]
        moves = [volume.move for volume in own if volume.move]
        if not moves or any(move.error or lost(nodes.get(move.to)) for move in moves):
            return
        expiry = max(move.replacement.expires_at for move in moves if move.replacement)
        if first_expiry is None:
            first_expiry = expiry
            on_event(StepBegun(Step.AWAITING_EARLIER))
        elif expiry > first_expiry:
            name = subject if isinstance(subject, str) else subject.spec.name
            raise Conflict(f"another command is replacing the data of {name}: wait for it to finish")


def _is_replaced_for(volume: Volume, subject: Service | str) -> bool:
    if volume.operation != Load() or volume.replacement is None or volume.replacement.is_loan:
        return False
    return (
        stack_of(volume) == subject
        if isinstance(subject, str)
        else volume.replacement.service_id == subject.id
    )
