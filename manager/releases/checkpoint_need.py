"""Decides whether a deploy may migrate its stack's data, and so starts with a checkpoint. Does no I/O."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from manager.core.state import View
from manager.data.restore_points.checkpoint_plan import (
    CheckpointPlan,
    find_unsettled,
    list_database_services,
    names_of,
    plan_checkpoint,
)
from manager.releases.scope import Baseline
from manager.releases.views import views
from pyswarm.api import DeployRequest, DeployResponse
from pyswarm.objects import Reason
from pyswarm.rules.data.mounts import share_data
from pyswarm.rules.stacks import checkpoints
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.specs import ServiceSpec


def plan_for_migration(view: View, request: DeployRequest, before: Baseline) -> CheckpointPlan | None:
    """Return the checkpoint that the deploy gets if a `pre_deploy` command is due. `view` must not have its changes."""
    is_disposable = request.preview or view.stack(request.stack).preview
    if is_disposable or not any(spec.pre_deploy for spec in (*request.services, *before.running.values())):
        return None
    return plan_checkpoint(view, request.stack, request.services)


def plan_for_new_image(view: View, stack: str, before: Baseline) -> CheckpointPlan | None:
    """Return the checkpoint that a deploy gets if a new image may migrate at its start. It waits for nothing."""
    live = before.revision
    if view.stack(stack).preview or live is None or not list_database_services(view, stack):
        return None
    plan = plan_checkpoint(view, stack)
    if in_progress(live) and views(live).guarded:  # this deploy takes that rollback over, and so cannot wait
        return plan.without(
            dict.fromkeys(names_of(plan.volumes), f"revision {live.number} may still be rolled back")
        )
    return plan.without(find_unsettled(plan))


def list_risks(stack: str, plan: CheckpointPlan) -> list[Reason]:
    return [checkpoints.describe_risk(stack, text) for text in plan.obstacles if plan.migrates]


def add_to_response(response: DeployResponse, stack: str, plan: CheckpointPlan) -> DeployResponse:
    """Return the response with the plan, and with a risk for the data that a migration would find unsaved."""
    risks = list_risks(stack, plan)
    checkpoint = plan.summarize(is_accepted=plan.migrates)
    # A checkpoint that is taken says itself what it lacks.
    gaps = () if checkpoint.volumes or risks else checkpoints.list_gaps(checkpoint)
    return replace(
        response,
        checkpoint=replace(checkpoint, migrates=plan.migrates),
        other_risks=tuple(dict.fromkeys((*response.other_risks, *risks))),
        warnings=tuple(dict.fromkeys((*response.warnings, *gaps))),
    )


def updates_database_user(
    before: Baseline, after: Sequence[ServiceSpec], databases: Collection[str], unbuilt: Collection[str]
) -> bool:
    """Return whether a service that can reach one of these services' databases gets a new image.

    An address may be in the image or in a file, so a common network is enough. `unbuilt` images count as new."""
    owners = [spec for spec in (*before.running.values(), *after) if spec.name in databases]

    def has_new_image(spec: ServiceSpec) -> bool:
        old, image = before.running.get(spec.name), spec.task.container.image
        return old is None or old.task.container.image != image or image.partition("@")[0] in unbuilt

    return any(_can_reach(spec, owner) for spec in after if has_new_image(spec) for owner in owners)


def _can_reach(spec: ServiceSpec, owner: ServiceSpec) -> bool:
    networks, owner_networks = ({net.target for net in each.task.networks} for each in (spec, owner))
    # Without networks of its own, a service uses the node's or another service's.
    shares_network = not networks or not owner_networks or bool(networks & owner_networks)
    depends = any(dependency.service == owner.name for dependency in spec.depends_on)
    return shares_network or depends or share_data(spec, owner)
