"""Carries out a plan step by step, or in a dry run describes it."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field

from deployer.projects import provider, steps
from deployer.projects import specs as local
from deployer.projects.actions import images, resources, starts, stops
from deployer.projects.actions.deploy import deploy
from deployer.projects.events import Status
from deployer.projects.scope import Scope
from deployer.projects.steps import Step
from pyswarm.api import RemoveRequest, Write
from pyswarm.client import update_request


@dataclass(slots=True)
class Outcome:
    """What the steps of a plan have found out."""

    hook_failures: list[str] = field(default_factory=list[str])
    provided: provider.Provided = field(default_factory=provider.Provided)
    recreated: Collection[str] = ()
    """The names of the services whose containers a deploy has replaced."""


async def apply(scope: Scope, plan: Sequence[Step]) -> Outcome:
    """Run the steps in order. The user is asked about the risks of all of them before the first."""
    if writes := [write for step in plan for write in _risky_writes(scope, step)]:
        await scope.client.expect(writes)
    outcome = Outcome()
    for step in plan:
        if isinstance(step, Status):
            scope.display.show(step)
        elif isinstance(step, steps.Warn):
            scope.display.warn(step.text)
        elif not scope.options.dry_run:
            await _run(scope, step, outcome)
        elif isinstance(step, steps.Deploy):
            outcome.recreated = await deploy(scope, step, only_check=True)
        else:
            for status in steps.describe(step):
                scope.display.show(status)
    return outcome


def _risky_writes(scope: Scope, step: Step) -> Iterator[Write]:
    match step:
        case steps.Remove(order=order):
            yield from (RemoveRequest(kind="service", ref=id) for id in order)
        case steps.Deploy(checkable=specs):
            yield scope.request(specs)
        case steps.Start(members=members):
            for member in members.values():
                if member.count is not None:
                    yield update_request(
                        member.service, local.with_replicas(member.service.spec, member.count)
                    )
        case _:
            pass


async def _run(scope: Scope, step: steps.Action, outcome: Outcome) -> None:
    match step:
        case steps.PullImage():
            await images.pull(scope, step)
        case steps.BuildImages():
            await images.build(scope, step)
        case steps.PushImage():
            await images.push(scope, step)
        case steps.RunProvider(service=name, command=command):
            variables = await provider.run(scope.observed.loaded(), name, command, scope.display)
            outcome.provided.variables[name] = variables
        case steps.Deploy():
            outcome.recreated = await deploy(scope, step, only_check=False)
        case steps.Amend():
            await scope.amend(step.service, step.change)
        case steps.Start():
            await starts.start(scope, step)
        case steps.Restart():
            await starts.restart(scope, step)
        case steps.Pause():
            await stops.pause(scope, step)
        case steps.Signal():
            await stops.signal(scope, step)
        case steps.Stop():
            outcome.hook_failures += await stops.stop(scope, step)
        case steps.Remove():
            await stops.remove(scope, step)
        case steps.RemoveNetwork():
            await resources.remove_network(scope, step)
        case steps.RemoveUnused():
            await resources.remove_unused(scope, step)
        case steps.RemoveVolume():
            await resources.delete_volume(scope, step)
        case steps.RemoveImage():
            await images.remove(scope, step)
