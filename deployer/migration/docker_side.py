"""Stops the migrated stacks' services and containers in Docker without removing them, and starts them again. Each step
is safe to repeat."""

import asyncio
import copy
import graphlib
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial

from deployer.migration import container_files
from deployer.migration.inventory import RUNNING, SERVICE_ID_LABEL
from deployer.migration.journal import Record
from deployer.migration.plan import MIGRATED_LABEL, Stack, SwarmService
from deployer.migration.project_file import dependencies
from deployer.migration.project_plan import by_service, is_running
from deployer.migration.swarm_plan import active_tasks
from pyswarm.docker.dockerd import Json, filtered
from pyswarm.errors import Conflict, NotFound, PyswarmError, Unavailable
from pyswarm.plumbing.retrying import retry
lazy from pyswarm.client import Client

POLL = 0.1
STOP_MARGIN = 60.0
"""Seconds that Swarm may take to stop a task, in addition to its grace period."""
START_TIMEOUT = 180.0
RETRIES = 20
NOWHERE = "node.id==migrated-to-pyswarm"
"""A constraint that no node meets. It stops a global service, which cannot be scaled."""


def parked(spec: Json) -> Json:
    """Return a copy of a Swarm service's spec, changed so that the service runs no task and publishes no port."""
    spec = copy.deepcopy(spec)
    spec["Labels"] = {**(spec.get("Labels") or {}), MIGRATED_LABEL: "true"}
    spec["EndpointSpec"] = {**(spec.get("EndpointSpec") or {}), "Ports": []}
    if "Replicated" in spec["Mode"]:
        spec["Mode"] = {"Replicated": {"Replicas": 0}}
    else:
        placement = spec["TaskTemplate"].setdefault("Placement", {})
        placement["Constraints"] = [*(placement.get("Constraints") or ()), NOWHERE]
    return spec


def start_order(stack: Stack) -> list[list[Json]]:
    """Group a Compose project's running containers into batches, in start order. A container's dependencies are always
    in an earlier batch."""
    services = by_service([container for container in stack.containers if is_running(container)])
    order = graphlib.TopologicalSorter(
        {name: dependencies(service[0]).keys() & services.keys() for name, service in services.items()}
    )
    order.prepare()
    batches: list[list[Json]] = []
    while ready := order.get_ready():
        batches.append([each for name in sorted(ready) for each in services[name]])
        order.done(*ready)
    return batches


class DockerSide:
    """Stops and starts Docker's services and containers for a group of stacks that are migrated together."""

    def __init__(self, client: Client, record: Record) -> None:
        self._client = client
        self._record = record
        self._call = partial(record.engines[0].call, client)
        self._services = [each for stack in record.group for each in stack.services]
        self._projects = [stack for stack in record.group if stack.containers]

    async def hold_volumes(self) -> None:
        """Keep Swarm from deleting the anonymous volumes of the tasks that will be stopped. This creates placeholder
        containers that mount the volumes and are never started."""
        for held in (each for stack in self._record.group for each in stack.held):
            mounts = [{"Type": "volume", "Source": name, "Target": f"/{name}"} for name in held.volumes]
            body = {
                "Image": held.image,
                "Entrypoint": ["/never-started"],
                "Labels": {MIGRATED_LABEL: "true"},
                "HostConfig": {"Mounts": mounts, "NetworkMode": "none"},
            }
            with suppress(Conflict):  # an earlier run has created it
                await self._record.engine(held.node).call(
                    self._client, "POST", f"/containers/create?name={held.container}", body
                )

    async def stop(self) -> None:
        """Stop the migrated stacks' services and containers in Docker, and wait until none of them is running."""
        for service in self._services:
            await self._update(service, parked)
        for stack in self._projects:
            batches = start_order(stack)
            # With `restart: always`, Docker would start even a stopped container at the next boot.
            await for_all(stack.containers, lambda each: self._set_restart(each, {"Name": "no"}))
            for batch in reversed(batches):
                await for_all(batch, lambda each: self._call("POST", f"/containers/{each['Id']}/stop"))
        await self._wait_until_stopped(self._services)

    async def survey(self) -> tuple[list[str], list[str]]:
        """Check on the Docker services and containers that the migration stopped. Return two lists of names: those that
        have since been removed from Docker, and those that are running again.
        """
        removed, running = list[str](), list[str]()
        for service in self._services:
            try:
                await self._call("GET", f"/services/{service.id}")
                if active_tasks(await self._tasks(service), service.id):
                    running.append(service.spec["Name"])
            except NotFound:
                removed.append(service.spec["Name"])
        for container in (each for stack in self._projects for each in stack.containers if is_running(each)):
            try:
                if is_running(await self._call("GET", f"/containers/{container['Id']}/json")):
                    running.append(container["Name"][1:])
            except NotFound:
                removed.append(container["Name"][1:])
        return removed, running

    def missing_bind_sources(self) -> list[str]:
        """Return the bind sources that the projects' containers need in order to start, and this machine lacks."""
        sources = {
            source
            for stack in self._projects
            for container in filter(is_running, stack.containers)
            for source, _ in container_files.binds(container, {v["Name"]: v for v in stack.docker_volumes})
        }
        return sorted(filter(container_files.is_missing, sources))

    async def resume(self) -> None:
        """Start the Docker services and containers that the migration stopped. Any that the user has replaced in the
        meantime are left alone."""
        services: list[SwarmService] = []
        for service in self._services:
            with suppress(NotFound):
                if _is_parked(await self._call("GET", f"/services/{service.id}")):
                    services.append(service)
        await self._wait_until_stopped(
            services
        )  # or the old task and the new one would write to the same volume
        for service in services:
            await self._update(service, lambda _, spec=service.spec: spec)
        for stack in self._projects:
            await for_all(
                stack.containers, lambda each: self._set_restart(each, each["HostConfig"]["RestartPolicy"])
            )
            for batch in start_order(stack):
                awaited = {
                    name
                    for each in batch
                    for name, condition in dependencies(each).items()
                    if "healthy" in condition
                }
                services_of = by_service(
                    [container for container in stack.containers if is_running(container)]
                )
                with suppress(Unavailable):  # start them anyway; `wait_until_serving` reports it
                    await _poll_until_empty(
                        partial(self._not_healthy, [c for n in awaited for c in services_of.get(n, ())])
                    )
                await for_all(batch, self._start)

    async def wait_until_serving(self) -> None:
        """Wait until the services and containers that the migration stopped are running in Docker again. On timeout,
        raises Unavailable with the names of those that are not."""

        async def missing() -> list[str]:
            found = await self._not_healthy(
                [c for s in self._projects for c in s.containers if is_running(c)]
            )
            wanted = {each.id for each in self._services}
            for service in await self._call("GET", "/services?status=true") if wanted else ():
                counts = service["ServiceStatus"]
                minimum = 1 if "Global" in service["Spec"]["Mode"] else 0
                if service["ID"] in wanted and counts["RunningTasks"] < max(counts["DesiredTasks"], minimum):
                    found.append(service["Spec"]["Name"])
            return found

        await _poll_until_empty(missing)

    async def _tasks(self, service: SwarmService) -> Sequence[Json]:
        return await self._call("GET", filtered("/tasks", service=service.id)) or ()

    async def _update(self, service: SwarmService, change: Callable[[Json], Json]) -> None:
        async def attempt() -> None:  # Swarm rejects the update if the service's status changed after the GET
            found = await self._call("GET", f"/services/{service.id}")
            path = f"/services/{service.id}/update?version={found['Version']['Index']}"
            await self._call("POST", path, change(found["Spec"]))

        await _retry(attempt)

    async def _set_restart(self, container: Json, policy: Json) -> None:
        if container["HostConfig"]["RestartPolicy"]["Name"] not in ("", "no"):
            with suppress(NotFound):
                await self._call("POST", f"/containers/{container['Id']}/update", {"RestartPolicy": policy})

    async def _start(self, container: Json) -> None:
        with suppress(NotFound):  # it is retried, because pyswarm's node may still hold a port
            await _retry(lambda: self._call("POST", f"/containers/{container['Id']}/start"))

    async def _not_healthy(self, containers: Sequence[Json]) -> list[str]:
        found: list[str] = []
        for container in containers:
            with suppress(NotFound):
                state = (await self._call("GET", f"/containers/{container['Id']}/json"))["State"]
                if not state["Running"] or (state.get("Health") or {}).get("Status", "healthy") != "healthy":
                    found.append(container["Name"][1:])
        return found

    async def _wait_until_stopped(self, services: Sequence[SwarmService]) -> None:
        """Wait until the services have no running task.

        Swarm's task list is not enough: if Swarm never saw a task running, it drops the task from the list before the
        container has stopped. So each machine's Docker is also asked for its containers.
        """
        names = {service.id: service.spec["Name"] for service in services}

        async def running() -> list[str]:
            found = {
                service.id for service in services if active_tasks(await self._tasks(service), service.id)
            }
            for engine in (each for each in self._record.engines if each.swarm_id and names and not found):
                containers = await engine.call(
                    self._client, "GET", filtered("/containers/json", label=SERVICE_ID_LABEL)
                )
                found |= {
                    container["Labels"][SERVICE_ID_LABEL]
                    for container in containers
                    if container["State"] in RUNNING
                }
                found &= names.keys()
            return sorted(names[each] for each in found)

        grace = max(stack.stop_grace for stack in self._record.group)
        await _poll_until_empty(running, "stopped", grace + STOP_MARGIN)


def _is_parked(service: Json) -> bool:
    return MIGRATED_LABEL in (service["Spec"].get("Labels") or {})


async def for_all[Item, T](items: Sequence[Item], step: Callable[[Item], Awaitable[T]]) -> list[T]:
    """Run a step for all items concurrently. An error is raised only when all steps have ended."""
    results: list[T] = []
    for result in await asyncio.gather(*map(step, items), return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
        results.append(result)
    return results


async def _retry(attempt: Callable[[], Awaitable[object]]) -> None:
    await retry(
        attempt,
        PyswarmError,
        only_if=lambda error: not isinstance(error, NotFound),
        pause=5 * POLL,
        attempts=RETRIES,
    )


async def _poll_until_empty(
    remaining: Callable[[], Awaitable[list[str]]], state: str = "started", seconds: float = START_TIMEOUT
) -> None:
    """Call `remaining` repeatedly until it returns an empty list of names. If the list is still not empty after
    `seconds`, raises Unavailable with those names."""
    deadline = asyncio.get_running_loop().time() + seconds
    while names := await remaining():
        if asyncio.get_running_loop().time() > deadline:
            raise Unavailable(
                f"timed out after {seconds:g} s waiting for {', '.join(names)} to be {state} in Docker"
            )
        await asyncio.sleep(POLL)
