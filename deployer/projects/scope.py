"""The project on which a command works: its connection, its options, and the latest snapshot."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from deployer.projects.events import Display, Status
from deployer.projects.observed import Observed
from deployer.projects.options import ProjectOptions
from deployer.projects.specs import with_bound_files
from pyswarm.identity.stack_names import stack_filter
lazy from compose.deployment import request_of
lazy from pyswarm.api import DeployRequest
lazy from pyswarm.objects import Task
lazy from pyswarm.specs import ServiceSpec

if TYPE_CHECKING:
    from compose.convert import StackSpecs
    from compose.project import Project
    from pyswarm.client import Client
    from pyswarm.objects import Service
    from pyswarm.plumbing.clock import Clock


@dataclass(slots=True, kw_only=True)
class Scope:
    client: Client
    clock: Clock
    display: Display
    convert: Callable[[Project], StackSpecs]
    """Converts the project to specs, and shows their warnings. Raises Invalid."""
    options: ProjectOptions = field(default_factory=ProjectOptions)
    observed: Observed
    """Replaced by each `refresh`."""
    _node: str = field(default="", repr=False)
    _written: dict[str, Service] = field(default_factory=dict[str, "Service"], repr=False)
    """The services as this command has changed them, by id."""
    _reading: asyncio.Lock = field(default_factory=asyncio.Lock, repr=False)

    @property
    def name(self) -> str:
        return self.observed.name

    @property
    def project(self) -> Project | None:
        return self.observed.project

    @property
    def services(self) -> Sequence[Service]:
        return self.observed.services

    @property
    def tasks(self) -> Sequence[Task]:
        return self.observed.tasks

    @property
    def label(self) -> list[tuple[str, str]]:
        return [stack_filter(self.name)]

    async def wait_for_change(self) -> None:
        """Wait until something in the project may have changed."""
        await self.client.wait_for_change(*self.label)

    async def refresh(self) -> None:
        """Reload the project's services and tasks from the cluster."""
        services, tasks = await asyncio.gather(
            self.client.services(self.label), self.client.tasks(self.label)
        )
        self.observed = replace(self.observed, services=services, tasks=tasks)

    async def await_snapshot(self) -> None:
        """Wait until the project may have changed, and refresh. Concurrent callers share one refresh."""
        seen = self.observed
        async with self._reading:
            if self.observed is seen:
                await self.wait_for_change()
                await self.refresh()

    def bind_files(self) -> None:
        """Let the services bind the files of their secrets and configs. Only for a client on the project's node."""
        if self.project is not None and (self.project.secrets or self.project.configs):
            project = with_bound_files(self.project, (service.spec for service in self.services))
            self.observed = replace(self.observed, project=project)

    async def node(self) -> str:
        """Return the id of the node that runs the project, which is the connected manager's node."""
        if not self._node:
            self._node = (await self.client.info()).node_id
        return self._node

    async def amend(
        self,
        service: Service,
        change: Callable[[ServiceSpec], ServiceSpec],
        *,
        force: bool = False,
        commanded: bool = False,
    ) -> None:
        """Update a service's spec. Does nothing if the spec is unchanged, unless `force` is set."""
        service = self.latest(service)
        if force or change(service.spec) != service.spec:
            self._written[service.id] = await self.client.amend(
                service, change, force=force, commanded=commanded
            )

    def latest(self, service: Service) -> Service:
        """Return the newest known record of a service. Earlier steps may have changed it since the plan was made."""
        known = (each for each in self.services if each.id == service.id)
        return max(
            (self._written.get(service.id, service), service, *known), key=lambda each: each.meta.version
        )

    def request(self, specs: StackSpecs) -> DeployRequest:
        """Return the request that deploys the specs, or in a dry run only checks them."""
        request = request_of(specs, resolve_image="never")
        return replace(request, dry_run=self.options.dry_run, without_start=True)

    def report(self, kind: str, name: str, text: str) -> None:
        self.display.show(Status(kind, name, text))

    def begin(self, container: str, activity: str) -> bool:
        """Announce work on a container that needs no plan, and return whether to do it."""
        self.report("Container", container, activity)
        return not self.options.dry_run
