"""What a deploy of a stack asks of the managers, and what they say to it before anything changes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from compose.convert import StackSpecs, convert_stack
from compose.plan import StackPlan, StackState, Versions, plan_stack, versions_in
from compose.project import Project
from pyswarm.api import DeployRequest, DeployResponse
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.images.references import tagged
from pyswarm.objects import Config, Network, Secret, Service, Volume
from pyswarm.specs import STACK_LABEL, ServiceSpec, with_container


class Managers(Protocol):
    """Those who are asked: `pyswarm.client.Client`."""

    async def deploy(self, request: DeployRequest) -> DeployResponse: ...
    async def services(self, filters: Sequence[tuple[str, str]] = ()) -> tuple[Service, ...]: ...
    async def networks(self) -> tuple[Network, ...]: ...
    async def volumes(self) -> tuple[Volume, ...]: ...
    async def secrets(self) -> tuple[Secret, ...]: ...
    async def configs(self) -> tuple[Config, ...]: ...


def specs_of(project: Project, stack: str) -> StackSpecs:
    """What the stack is to be. Raises ComposeErrors."""
    specs = convert_stack(project, stack)
    return replace(specs, services=tuple(map(with_tag, specs.services)))


def with_tag(spec: ServiceSpec) -> ServiceSpec:
    """With docker's default tag, so that the image can be told from its pinned form."""
    return with_container(spec, image=tagged(spec.task.container.image))


def request_of(specs: StackSpecs, *, prune: bool = False, resolve_image: str = "always") -> DeployRequest:
    return DeployRequest(
        stack=specs.stack,
        services=specs.services,
        networks=specs.networks,
        volumes=specs.volumes,
        secrets=specs.secrets,
        configs=specs.configs,
        prune=prune,
        resolve_image=resolve_image,
    )


async def check(managers: Managers, request: DeployRequest, volumes: Sequence[str]) -> None:
    """Ask the managers whether the whole is valid, and the external `volumes` are there. Raises Invalid with all that
    is wrong."""
    there = {each.spec.name for each in await managers.volumes()} if volumes else set[str]()
    problems = [
        f"volume {name} is external and does not exist: create it with `pyswarm volume create {name}`"
        for name in volumes
        if name not in there
    ]
    try:
        await managers.deploy(replace(request, dry_run=True, resolve_image="never"))
    except Invalid as error:
        raise Invalid("\n".join((str(error), *problems))) from None
    if problems:
        raise Invalid(f"stack {request.stack}: " + "\n".join(problems))


@dataclass(frozen=True, slots=True)
class Planned:
    plan: StackPlan
    warnings: tuple[str, ...] = ()
    """What the managers have to say to it."""
    refused: str = ""
    """Why they would refuse the deploy: the plan shows what is meant all the same."""


Planner = Callable[[StackSpecs, StackState, bool, Versions], Awaitable[StackPlan]]
"""`plan_stack`, somewhere else."""


async def planned(
    managers: Managers, specs: StackSpecs, prune: bool, planner: Planner | None = None
) -> Planned:
    """What the deploy would change. Raises Invalid for services that wait for each other."""
    versions: Versions = {}
    warnings: tuple[str, ...] = ()
    refused = ""
    try:
        request = request_of(specs, resolve_image="never")
        answer = await managers.deploy(replace(request, dry_run=True))
        versions, warnings = versions_in(request, answer), answer.warnings
    except PyswarmError as error:
        refused = str(error)
    current = StackState(
        services=await managers.services(),
        networks=await managers.networks(),
        volumes=await managers.volumes(),
        secrets=await managers.secrets(),
        configs=await managers.configs(),
    )
    given = specs, current, prune, versions
    return Planned(await planner(*given) if planner else plan_stack(*given), warnings, refused)


async def waited_for(managers: Managers, request: DeployRequest, answer: DeployResponse) -> tuple[str, ...]:
    """Ids of the services that a deploy is done with when they have converged: those that it did not change too."""
    found = [
        each for each in answer.actions if each.kind == "service" and each.action != "remove" and each.id
    ]
    if len(found) >= len(request.services):
        return tuple(each.id for each in found)
    wanted = {each.name for each in request.services}
    mine = await managers.services([("label", f"{STACK_LABEL}={request.stack}")])
    return tuple(each.id for each in mine if each.spec.name in wanted)
