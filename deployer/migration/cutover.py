"""Moves stacks from Docker to pyswarm, or back. Stacks that share networks or volumes move together, as a group.

`journal.Phase` lists the steps. Two rules protect the data. First, Docker and pyswarm never run the stacks at the same
time: each starts them only when the other is known to have stopped them. Second, no volume is overwritten in place: the
incoming data is copied next to the existing volume and verified against its source, and only then are the two swapped.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import TypedDict

from compose.convert import StackSpecs
from deployer import loading
from deployer.deployment import Deployment, Options
from deployer.migration import desired
from deployer.migration.docker_side import DockerSide, for_all
from deployer.migration.inventory import Inventory
from deployer.migration.journal import Journal, Phase, Record, Spare
from deployer.migration.plan import Group, Stack, VolumeCopy, copies, names
from deployer.migration.preparation import Preparation
from pyswarm.api import node_commands as ask
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.errors import Conflict, NotFound, PyswarmError, Unavailable, reworded
from pyswarm.identity.stack_names import stack_filter
from pyswarm.identity.workloads import DEPENDS_ON_HEALTH
from pyswarm.objects import Node, Volume, volume_name
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.operations.removal import wait_until_gone
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote import node_client
from pyswarm.remote.wait import Wait, converged
from pyswarm.rules.services.convergence.progress import Progress
from pyswarm.rules.tasks.startup import runs_unhealthy
from pyswarm.rules.tasks.states import running
from pyswarm.specs import with_container
from pyswarm.status.codes import Code
from pyswarm.status.risks import LEFT_DATA, RiskCode, risk_name
lazy from pyswarm.client import Client

PROBATION = 5.0
"""Seconds that all tasks must keep running after they become healthy, for the migration to succeed."""

_INHERENT_RISKS = (
    # Docker runs the stacks in just this way.
    Code.SECOND_DATABASE_SERVER,
    RiskCode.FOREIGN_VOLUME_WRITTEN,
    RiskCode.DATABASE_PORT_PUBLISHED,
    # These are about what an earlier migration has left in pyswarm. It is kept, and Docker's data takes its place.
    *LEFT_DATA,
    RiskCode.DATABASE_LEFT_BEHIND,
    RiskCode.DATABASE_VERSION_MISMATCH,
    RiskCode.SORT_ORDER_CHANGES,
    RiskCode.VOLUME_STARTS_EMPTY,
    RiskCode.REPLICA_PASSED_OVER,
    RiskCode.LIVE_DATA_PASSED_OVER,
    RiskCode.HOME_MAY_STILL_WRITE,
    RiskCode.GROUP_SPLIT,
)


class _Pair(TypedDict):
    """The arguments that name a Docker volume and its pyswarm counterpart in a node command."""

    socket: str
    name: str
    docker_name: str


class _FirstHealthy:
    """Records the time at which all services became healthy, in the attribute `since`.

    It has the interface of a progress display, so that the function `converged` sends it status updates. It prints
    nothing.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.since = 0.0

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        stable = all(each.verdict == "stable" for each in found)
        self.since = (self.since or self._clock.monotonic()) if stable else 0.0

    def finish(self, found: Sequence[Progress]) -> None:
        pass


class Cutover:
    """Migrates one group of stacks, or reverses its migration, and records each phase in the journal."""

    def __init__(
        self, client: Client, journal: Journal, record: Record, clock: Clock, report: Callable[[str], None]
    ) -> None:
        self._client = client.accepting(*map(risk_name, _INHERENT_RISKS))
        self._journal = journal
        self._record = record
        self._clock = clock
        self._report = report
        self._docker = DockerSide(client, record)
        self._names = names(record.group)
        self._volumes = copies(record.group)

    # ---------------------------------------------------------------------------------- to pyswarm

    async def migrate(
        self,
        inventory: Inventory,
        plan_again: Callable[[], Awaitable[Sequence[Group]]],
        timeout: float | None,
    ) -> None:
        """Migrate the stacks from Docker to pyswarm. If that fails, they are returned to Docker before the error is
        raised."""
        try:
            self._record = await Preparation(self._client, self._record, self._report).run(inventory)
            deployments = await self._deployments()
            for deployment in deployments:
                await deployment.make_ready(skips_builds=True)
            for volume in self._volumes:
                self._report(f"Copying volume {volume.name} on {volume.node}")
                await self._copy_in(volume, "1")
            await for_all(self._volumes, lambda each: self._copy_in(each, "2", since="1"))
            if _plan_invariants(self._record.group) not in map(_plan_invariants, await plan_again()):
                raise Conflict(
                    "its services or containers changed in Docker during the copy: run the command again"
                )
            await self._docker.hold_volumes()
        except PyswarmError as error:
            await self._discard_copies()
            raise reworded(
                error, f"{self._names} was not migrated, and Docker still runs it: {error}"
            ) from None
        self._enter(Phase.STOPPING)
        started_at = self._clock.monotonic()
        try:
            self._report(f"Stopping {self._names} in Docker")
            await self._docker.stop()
            self._report("Copying the last changes")
            await for_all(self._volumes, lambda each: self._copy_in(each, "3", since="2", final=True))
            await self._install_copies()
        except (PyswarmError, OSError) as error:
            raise await self._revert_after_failure(error) from None
        self._enter(Phase.STARTING)
        await self._start(timeout, deployments, started_at)

    async def continue_start(self, timeout: float | None) -> None:
        """Continue a migration that was interrupted while it was starting the stacks in pyswarm."""
        if changed := [name for found in await self._docker.survey() for name in found]:
            raise Conflict(
                t"{', '.join(changed)} was started or removed in Docker since the migration was interrupted: to keep "
                t"Docker's data, run `pyswarm migrate --back --discard-changes {self._names}`"
            )
        await self._start(timeout, await self._deployments())

    async def _start(
        self, timeout: float | None, deployments: Sequence[Deployment], started_at: float | None = None
    ) -> None:
        """Deploy the stacks in pyswarm and wait until they are healthy. If that fails, return them to Docker."""
        try:
            self._report(f"Starting {self._names} in pyswarm")
            for deployment in deployments:
                for text in (await deployment.submit()).warnings:
                    self._report(f"warning: {text}")
            healthy = await self._wait_until_healthy(timeout)
        except (PyswarmError, OSError) as error:
            raise await self._revert_after_failure(error) from None
        self._enter(Phase.MIGRATED)
        took = (
            ""
            if started_at is None
            else f", and was healthy {healthy - started_at:.1f} s after Docker began to stop it"
        )
        self._report(f"pyswarm runs {self._names}{took}. To go back: pyswarm migrate --back {self._names}")

    async def _deployments(self) -> list[Deployment]:
        options = Options(resolve_image="never", with_registry_auth=True)
        stacks = (loading.Stack(self._specs(stack)) for stack in self._record.group)
        return [await Deployment.prepare(self._client, stack, options) for stack in stacks]

    def _specs(self, stack: Stack) -> StackSpecs:
        specs = desired.specs_of(stack, self._record.engines[0].node_id)
        services = (
            with_container(spec, image=self._record.images.get(spec.name, spec.task.container.image))
            for spec in specs.services
        )
        # The migration itself creates the external volumes, after the check.
        return replace(specs, services=tuple(services), external_volumes=())

    def _pair(self, volume: VolumeCopy) -> _Pair:
        return _Pair(
            socket=self._record.engine(volume.node).socket, name=volume.name, docker_name=volume.docker_name
        )

    async def _send_command[T](self, volume: VolumeCopy, request: ask.NodeRequest[T]) -> T:
        try:
            return await node_client.ask(self._client, request, node=self._record.engine(volume.node).node_id)
        except PyswarmError as error:
            raise reworded(error, f"volume {volume.name} on {volume.node}: {error}") from None

    async def _copy_in(
        self, volume: VolumeCopy, number: str, since: str = "", *, final: bool = False
    ) -> None:
        """Run one pass of copying a volume from Docker to pyswarm. `number` identifies this pass. If `since` names an
        earlier pass, only the changes made after it are copied."""
        await self._send_command(
            volume, ask.ImportDockerVolume(**self._pair(volume), number=number, since=since, final=final)
        )

    async def _discard_copies(self) -> None:
        """Delete the unfinished copies of Docker's volumes that this migration has made on the pyswarm nodes."""
        for volume in self._volumes:
            with suppress(PyswarmError):
                await self._send_command(volume, ask.DiscardVolume(name=volume.name))

    async def _install_copies(self) -> None:
        """Turn the finished copies of Docker's volumes into pyswarm volumes. Each volume stays on the node that has its
        copy."""
        known = {volume.spec.name: volume for volume in await self._client.volumes()}

        async def install(volume: VolumeCopy) -> None:
            record = known.get(volume.name) if volume.anonymous else known[volume.name]
            labels = dict(record.spec.labels) if record else {ANONYMOUS: ""}
            if kept := (await self._send_command(volume, ask.SettleVolume(name=volume.name, labels=labels)))[
                "kept"
            ]:
                self._report(
                    f"The previous data of pyswarm's volume {volume.name} on {volume.node} is kept as {kept}"
                )
            if record and not volume.per_node:
                await self._client.bind(record, self._record.engine(volume.node).node_id)

        await for_all(self._volumes, install)

    async def _wait_until_healthy(self, timeout: float | None) -> float:
        """Wait until all services are healthy and have kept running for PROBATION seconds. Returns the monotonic time
        at which they became healthy."""
        services = [
            each for stack in self._record.group for each in await self._client.services(_label(stack))
        ]
        ids = [service.id for service in services if not service.spec.stopped]
        watch = _FirstHealthy(self._clock)
        converging = converged(self._client, Wait(services=ids, timeout=timeout), self._clock, watch)
        async with run_concurrently(converging, self._fail_once_unhealthy(ids)) as (waited, failed):
            await until_first(waited, failed)
            await (waited if waited.done() else failed)
        before = await self._running_tasks()
        await asyncio.sleep(watch.since + PROBATION - self._clock.monotonic())
        after = await self._running_tasks()
        if gone := sorted({name for id, name in before.items() if id not in after}):
            raise Unavailable(f"{', '.join(gone)} stopped within {PROBATION:g} s of starting")
        return watch.since

    async def _fail_once_unhealthy(self, service_ids: list[str]) -> None:
        """Raise Unavailable for a project's unhealthy container. Nothing stops it, so the wait would only time out."""
        while True:
            await asyncio.sleep(1)
            for task in await self._client.tasks([("service", id) for id in service_ids]):
                if task.status.health == "unhealthy" and not DEPENDS_ON_HEALTH.holds(task):
                    raise Unavailable(f"{task.service_name} fails its health check")

    async def _running_tasks(self) -> dict[str, str]:
        """Return the service names of the tasks that run and are not unhealthy, by task id."""
        tasks = [task for stack in self._record.group for task in await self._client.tasks(_label(stack))]
        return {task.id: task.service_name for task in tasks if running(task) and not runs_unhealthy(task)}

    async def _revert_after_failure(self, cause: Exception) -> PyswarmError:
        """Move the stacks back to Docker after a failed migration. Returns the error that the caller should raise."""
        self._report(f"{self._names} cannot be migrated: {cause}\nReturning to Docker")
        try:
            try:
                await self.revert(copy_back=True, urgent=True)
            except PyswarmError as error:
                if self._record.phase != Phase.RETURNING:
                    raise
                self._report(
                    f"warning: the data written in pyswarm cannot be copied back: {str(error).splitlines()[0]}"
                )
                await self.revert(copy_back=False)
        except (PyswarmError, OSError) as error:
            return PyswarmError(
                f"the migration of {self._names} failed, and so did the return to Docker: {error}"
            )
        return PyswarmError(
            f"{self._names} was not migrated, and Docker runs it again: {str(cause).splitlines()[0]}"
        )

    # ---------------------------------------------------------------------------------- back to Docker

    async def revert(self, *, copy_back: bool, urgent: bool = False) -> None:
        """Return the stacks to Docker, from any phase of the migration.

        With `copy_back`, the volume data written under pyswarm is copied back to Docker. Normally, most of it is copied
        while pyswarm still runs the stacks, to keep the downtime short. Set `urgent` if the stacks are down anyway:
        they are then stopped before anything is copied.
        """
        copied: Sequence[VolumeCopy] = ()
        if self._record.phase in (Phase.STARTING, Phase.MIGRATED):
            if not self._record.suffix:
                now = datetime.fromtimestamp(self._clock.now(), UTC)
                self._record = replace(self._record, suffix=f".kept-{now:%Y%m%d-%H%M%S}")
                self._enter(self._record.phase)
            if not urgent:
                copied = await self._prepare_return(copy_back=copy_back)
            self._enter(Phase.RETURNING)
        try:
            await self._return(copied, copy_back=copy_back)
        except PyswarmError as error:
            hint = f"Fix that, and run `pyswarm migrate --back {self._names}`"
            if self._record.phase == Phase.RETURNING and copy_back:
                hint += "; with --discard-changes, Docker continues with the data that it had before the migration"
            raise reworded(error, f"{error}\n{self._names} may be down. {hint}") from None
        await self._docker.wait_until_serving()
        self._report(f"Docker runs {self._names} again")

    async def _prepare_return(self, *, copy_back: bool) -> Sequence[VolumeCopy]:
        """Prepare to reverse a migration: check that Docker can run the stacks again.

        With `copy_back`, volumes that have changed since the migration are also copied back to Docker, while pyswarm
        still runs the stacks. Returns the volumes that were copied.
        """
        try:
            removed, restarted = await self._docker.survey()
            if removed:
                raise Conflict(
                    f"Docker no longer has {', '.join(removed)}, so there is nothing to go back to"
                )
            if missing := await asyncio.to_thread(self._docker.missing_bind_sources):
                raise Conflict(
                    f"Docker's containers mount {', '.join(missing)}, which no longer exists: restore it first"
                )
            await self._report_new_volumes()
            if not copy_back:
                return ()
            if restarted:
                raise Conflict(
                    f"Docker runs {', '.join(restarted)} again, so both Docker and pyswarm may have new data. "
                    "To copy pyswarm's data back, stop it in Docker first. "
                    "To keep Docker's data, add --discard-changes"
                )
            await self._check_homes()
            changed = await self._changed_volumes()
            for volume in changed:
                self._report(f"Copying volume {volume.name} on {volume.node} to Docker")
                await self._copy_out(volume, "1")
            await for_all(changed, lambda each: self._copy_out(each, "2", since="1"))
        except PyswarmError as error:
            raise reworded(error, f"{self._names} stays in pyswarm: {error}") from None
        return changed

    async def _return(self, copied: Sequence[VolumeCopy], *, copy_back: bool) -> None:
        if self._record.phase == Phase.RETURNING:
            await self._stop_pyswarm()
            spares: list[Spare] = []
            if copy_back:
                await self._check_homes()
                spares = await self._fill_spares(copied)
            else:
                await self._report_discarded()
            self._record = replace(self._record, spares=tuple(spares))
            self._enter(Phase.SWAPPING)
        if self._record.phase == Phase.SWAPPING:
            await for_all(self._record.spares, self._swap)
        unfinished = self._record.phase == Phase.STOPPING
        self._enter(Phase.RESUMING)
        self._report(f"Starting {self._names} in Docker")
        await self._docker.resume()
        self._journal.remove(self._record)
        if unfinished:
            await self._discard_copies()

    async def _check_homes(self) -> None:
        """Raise Conflict if a pyswarm volume was removed, or is no longer on the machine of its Docker original."""
        for volume in (each for each in self._volumes if not each.per_node):
            try:
                home = (await self._client.get(Volume, volume.name)).node_id
            except NotFound:
                if volume.anonymous:  # it may never have had a record
                    continue
                raise Conflict(
                    f"volume {volume.name} was removed, so its changes cannot be copied back"
                ) from None
            if home not in ("", self._record.engine(volume.node).node_id):
                host = (await self._client.get(Node, home)).description.hostname
                raise Conflict(
                    t"volume {volume.name} is now on node {host}, but the original Docker volume is on node "
                    t"{volume.node}: first run `pyswarm volume move {volume.name} {volume.node}`"
                )

    async def _changed_volumes(self, volumes: Sequence[VolumeCopy] | None = None) -> list[VolumeCopy]:
        volumes = self._volumes if volumes is None else volumes
        unchanged = await for_all(
            volumes, lambda each: self._send_command(each, ask.CompareDockerVolume(**self._pair(each)))
        )
        return [volume for volume, is_same in zip(volumes, unchanged, strict=True) if not is_same]

    async def _copy_out(
        self, volume: VolumeCopy, number: str, since: str = "", *, final: bool = False
    ) -> Spare:
        """Run one pass of copying a volume from pyswarm back to Docker.

        The data goes into a new Docker volume (the spare), which is later swapped with Docker's original volume.
        `number` identifies this pass. If `since` names an earlier pass, only the changes made after it are copied.
        """
        name = volume.docker_name + self._record.suffix
        request = ask.ExportDockerVolume(
            **self._pair(volume), spare=name, number=number, since=since, final=final
        )
        return Spare(volume=volume, name=name, inode=await self._send_command(volume, request))

    async def _fill_spares(self, copied: Sequence[VolumeCopy]) -> list[Spare]:
        """Run the final pass of copying each changed pyswarm volume back to Docker, when a migration is reversed.

        Each copy goes into a new Docker volume (a spare), which is later swapped with Docker's original volume. The
        volumes in `copied` were already copied while the stacks were running, so only their latest changes are sent.
        """
        changed = [
            *copied,
            *await self._changed_volumes([each for each in self._volumes if each not in copied]),
        ]
        self._report("Copying the last changes" if changed else "No volume has changed since the migration")
        return await for_all(
            changed, lambda each: self._copy_out(each, "3", "2" if each in copied else "", final=True)
        )

    async def _report_new_volumes(self) -> None:
        """Warn of volumes that have no counterpart in Docker, such as those that a later deploy has added."""
        tasks = [task for stack in self._record.group for task in await self._client.tasks(_label(stack))]
        hosts = {engine.node_id: engine.name for engine in self._record.engines}
        elsewhere = {
            volume.spec.name
            for volume in await self._client.volumes()
            if volume.spec.driver.options.get("device")
        }
        written = {
            (name, hosts.get(task.node_id, task.node_id))
            for task in filter(running, tasks)
            for mount in mounts_of(task)
            if not mount.read_only and (name := volume_name(task, mount)) and name not in elsewhere
        }
        for name, host in sorted(written - {(volume.name, volume.node) for volume in self._volumes}):
            self._report(
                f"warning: volume {name} on {host} did not come from Docker, so its data stays in pyswarm"
            )

    async def _report_discarded(self) -> None:
        """Warn about each volume that has changed in pyswarm, when the stacks return to Docker without copying their
        data back."""
        for volume in self._volumes:
            try:
                if not await self._changed_volumes([volume]):
                    continue
                state = "has changed"
            except PyswarmError:
                state = "may have changed"
            self._report(
                f"warning: volume {volume.name} on {volume.node} {state} since the migration. Docker continues "
                "without these changes; they remain in pyswarm's volume"
            )

    async def _swap(self, spare: Spare) -> None:
        volume, socket = spare.volume, self._record.engine(spare.volume.node).socket
        await self._send_command(
            volume,
            ask.SwapDockerVolume(
                socket=socket, docker_name=volume.docker_name, spare=spare.name, inode=spare.inode
            ),
        )
        self._report(
            f"Docker's volume {volume.docker_name} on {volume.node} now has the data from pyswarm; its previous data "
            f"is kept as {spare.name}"
        )

    async def _stop_pyswarm(self) -> None:
        """Remove the stacks, which keeps their volumes, and wait until their containers are gone."""
        self._report(f"Stopping {self._names} in pyswarm")
        tasks = {stack.name: await self._client.tasks(_label(stack)) for stack in self._record.group}
        for name in (*tasks, *tasks):  # twice, because a network stays while another stack uses it
            with suppress(NotFound):
                await self._client.remove_stack(name)
        for name, service_tasks in tasks.items():
            ids = {task.service_id for task in service_tasks}
            await wait_until_gone(self._client, name, self._report, self._clock, services=ids)
            await node_client.removal(self._client, service_tasks)

    def _enter(self, phase: Phase) -> None:
        self._record = self._journal.write(replace(self._record, phase=phase))


def _label(stack: Stack) -> list[tuple[str, str]]:
    return [stack_filter(stack.name)]


def _plan_invariants(group: Group) -> object:
    """Return the parts of a migration plan that must stay the same while the volumes are being copied.

    The copies depend on these parts, and so does reversing the migration with `--back`.
    """
    return [
        (
            (stack.services, stack.volumes, stack.held, stack.blockers, stack.compose_file),
            [(container["Id"], container["State"]["Running"]) for container in stack.containers],
        )
        for stack in group
    ]
