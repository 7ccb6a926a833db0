"""Builds the request for a stack deploy, and has the managers validate and plan it before anything changes."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Protocol

from compose.convert import StackSpecs, convert_stack
from compose.project import Project
from pyswarm.api import DeployRequest, DeployResponse
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.identity.stack_names import stack_filter
from pyswarm.images.references import tagged
from pyswarm.next_steps import advised, join_advice
from pyswarm.objects import Checkpoint, Config, Network, Reason, Secret, Service, Volume
from pyswarm.rules.databases.dump_setting import keep_dumps
from pyswarm.specs import ServiceSpec, with_container
from pyswarm.status.risks import name_refusing, select_questions
lazy from compose.plan import (
    StackState,
    Versions,
    plan_stack,
    presume_versions,
    versions_in,
    with_pauses,
    with_unknown,
    with_updates,
    without_needed_secrets,
)
lazy from compose.withheld import as_withheld, take_hidden

if TYPE_CHECKING:
    from compose.plan import StackPlan


class Managers(Protocol):
    """The part of `pyswarm.client.Client` that this module uses."""

    async def deploy(self, request: DeployRequest) -> DeployResponse: ...
    async def services(self, filters: Sequence[tuple[str, str]] = ()) -> tuple[Service, ...]: ...
    async def networks(self) -> tuple[Network, ...]: ...
    async def volumes(self) -> tuple[Volume, ...]: ...
    async def secrets(self) -> tuple[Secret, ...]: ...
    async def configs(self) -> tuple[Config, ...]: ...


def specs_of(project: Project, stack: str, *, compose_style: bool = False) -> StackSpecs:
    """Return the stack's specs, with tagged images. Raises ComposeErrors."""
    specs = convert_stack(project, stack, compose_style=compose_style)
    return replace(specs, services=tuple(map(with_tag, specs.services)))


def with_tag(spec: ServiceSpec) -> ServiceSpec:
    """Add `:latest` to a service's image if it has no tag. The image can then be compared with the deployed one, which
    has the form `name:tag@digest`.
    """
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
        built_images=tuple(tagged(each.image) for each in specs.builds),
        previews=specs.previews,
    )


async def check(managers: Managers, request: DeployRequest, volumes: Sequence[str]) -> DeployResponse:
    """Have the managers validate the request, and check that the external `volumes` exist. Returns their answer to
    the dry run, or raises Invalid with all problems."""
    existing = {each.spec.name for each in await managers.volumes()} if volumes else set[str]()
    problems = [
        advised(
            t"volume {name} is external and does not exist: create it with `pyswarm volume create {name}`"
        )
        for name in volumes
        if name not in existing
    ]
    in_stack = await managers.services([stack_filter(request.stack)])
    deployed = {each.spec.name: each.spec for each in in_stack}
    services = tuple(_with_deployed_digests(s, deployed.get(s.name, s)) for s in request.services)
    trial = replace(
        request, services=services, dry_run=True, resolve_image="never", built_images=(), unbuilt_images=()
    )
    try:
        answer = await managers.deploy(trial)
    except Invalid as error:
        raise Invalid(join_advice("\n", (advised(t"{error}"), *problems))) from None
    if problems:
        raise Invalid(f"stack {request.stack}: " + join_advice("\n", problems))
    return answer


def _with_deployed_digests(spec: ServiceSpec, deployed: ServiceSpec) -> ServiceSpec:
    """Give the spec's images the digests that the deployed service has for the same names.

    The check comes before the builds, so it resolves no images. Without its digests, an unchanged service would count
    as changed, and a privileged one would need the admin role. The deploy is authorized with the real digests."""

    def pinned(image: str, current: str) -> str:
        return current if current.startswith(f"{tagged(image)}@") else image

    new, old = spec.task.container, deployed.task.container
    sources = {mount.target: mount.source for mount in old.mounts if mount.type == "image"}
    mounts = (
        replace(m, source=pinned(m.source, sources.get(m.target, ""))) if m.type == "image" else m
        for m in new.mounts
    )
    hook_images = {number: hook.image for number, hook in enumerate(old.pre_start)}
    hooks = (
        replace(hook, image=pinned(hook.image, hook_images.get(number, ""))) if hook.image else hook
        for number, hook in enumerate(new.pre_start)
    )
    return with_container(
        spec, image=pinned(new.image, old.image), mounts=tuple(mounts), pre_start=tuple(hooks)
    )


@dataclass(frozen=True, slots=True)
class Planned:
    plan: StackPlan
    warnings: tuple[str, ...] = ()
    """The managers' warnings about the deploy."""
    refused: str = ""
    """The reason why the managers would refuse the deploy. The plan still shows the intended changes."""
    left_data: tuple[str, ...] = ()
    """Those of the warnings that a terminal asks about, such as data that would stay behind."""
    refusing_risks: tuple[str, ...] = ()
    """The names of the risks that the deploy would have to accept."""
    checkpoint: Checkpoint | None = None
    risks: tuple[Reason, ...] = ()


Planner = Callable[[StackSpecs, "StackState", bool, "Versions"], Awaitable["StackPlan"]]
"""A function that runs `plan_stack` elsewhere, such as in another thread. It passes `reveal` itself."""


async def planned(
    managers: Managers,
    specs: StackSpecs,
    prune: bool,
    planner: Planner | None = None,
    request: DeployRequest | None = None,
    *,
    reveal: bool = False,
    hides_numbers: bool = False,
) -> Planned:
    """Plan what a deploy would change, by asking the managers for a dry run of `request` (default: a plain
    deploy of `specs`). Image tags are resolved to digests as in a real deploy. Only with `reveal` does the plan have
    values, such as those of variables. For `hides_numbers`, see `take_hidden`. Raises Invalid for a dependency cycle.
    """
    request = request or request_of(specs)
    answer, refused = DeployResponse(), ""
    try:
        answer = await managers.deploy(replace(request, prune=prune, dry_run=True))
    except PyswarmError as error:
        refused = str(error)
    current = StackState(
        services=await managers.services(),
        networks=await managers.networks(),
        volumes=await managers.volumes(),
        secrets=await managers.secrets(),
        configs=await managers.configs(),
    )
    warnings = answer.warnings
    stale = request.release.build_sources.keys() - set(answer.unchanged_builds)
    rebuilt = {spec.name for spec in specs.services if stale.intersection(spec.task.container.images)}
    specs, unknown = take_hidden(specs, current, numbers=hides_numbers) if refused else (specs, {})
    if comparable := as_withheld(specs, current):
        specs = comparable  # otherwise every value would count as changed
    if comparable and refused:
        warnings = ("this plan does not compare values: that requires the operator role",)
    versions = presume_versions(specs, current) if refused else versions_in(request, answer)
    specs = _with_kept_protection(specs, answer)
    live = {service.spec.name: service.spec for service in current.services}
    specs = replace(specs, services=tuple(keep_dumps(live.get(spec.name), spec) for spec in specs.services))
    services = {each.name: each for each in answer.actions if each.kind == "service"}
    images = {name: each.image for name, each in services.items() if each.image}
    pinned = (with_container(s, image=images.get(s.name, s.task.container.image)) for s in specs.services)
    given = replace(specs, services=tuple(pinned)), current, prune, versions
    plan = await planner(*given) if planner else plan_stack(*given, reveal=reveal)
    if not refused:
        plan = without_needed_secrets(plan, {each.name for each in answer.actions if each.action == "remove"})
    reasons = {
        ("service", name): "its build's sources have changed, or cannot be compared" for name in rebuilt
    }
    if comparable:  # a deployer reads no values, but the leader has compared them
        updated = {(each.kind, each.name) for each in answer.actions if each.action == "update"}
        unseen = updated & {(each.kind, each.name) for each in plan.changes if each.action == "unchanged"}
        reasons |= dict.fromkeys(unseen, "a hidden value changes")
    for name, action in services.items():
        if action.retry:
            reasons["service", name] = "its failed tasks are retried"
        elif action.migrates:
            reasons["service", name] = "its pre_deploy command runs on the replaced data"
    plan = with_updates(with_unknown(plan, unknown), reasons)
    plan = with_pauses(plan, {name: each.pause for name, each in services.items()})
    plan = replace(plan, dns_records=answer.dns_records)
    at_risk = tuple(risk.text for risk in select_questions(answer.all_risks))
    return Planned(
        plan, warnings, refused, at_risk, name_refusing(answer.all_risks), answer.checkpoint, answer.all_risks
    )


def _with_kept_protection(specs: StackSpecs, answer: DeployResponse) -> StackSpecs:
    if answer.completed is None:
        return specs
    kept = {spec.name: spec for spec in answer.completed.services}
    services = (
        replace(spec, domains=kept[spec.name].domains, endpoint=kept[spec.name].endpoint)
        if spec.name in kept
        else spec
        for spec in specs.services
    )
    volumes = {spec.name: spec for spec in answer.completed.volumes}
    return replace(
        specs, services=tuple(services), volumes=tuple(volumes.get(v.name, v) for v in specs.volumes)
    )
