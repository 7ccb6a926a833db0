"""Decides whether a deploy may migrate its stack's data, and so starts with a checkpoint. Does no I/O."""

from collections.abc import Collection, Sequence

from manager.core.state import View
from manager.data.restore_points.checkpoint_plan import (
    NO_DATABASE,
    list_database_services,
    plan_checkpoint,
)
from manager.releases.scope import Baseline
from manager.releases.views import views
from pyswarm.objects import Checkpoint, Volume
from pyswarm.rules.data.contents import holds_database
from pyswarm.rules.data.mounts import share_data
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.specs import ServiceSpec


def plan(view: View, stack: str, before: Baseline) -> Checkpoint | None:
    """Return the checkpoint that a deploy would get if it needed one. `view` must not have the deploy's changes.

    A new stack has nothing to return to, and a preview's data is disposable."""
    live = before.revision
    if view.stack(stack).preview:
        return None
    if live is None:
        has_left_data = any(holds_database(volume.contents) for volume in view.stack(stack).members(Volume))
        return Checkpoint(obstacle="the stack has no revision to return to") if has_left_data else None
    if not list_database_services(view, stack):
        return Checkpoint(obstacle=NO_DATABASE)
    if in_progress(live) and views(live).guarded:  # this deploy takes that rollback over, and so cannot wait
        return Checkpoint(obstacle=f"revision {live.number} may still be rolled back")
    return plan_checkpoint(view, stack).summarize()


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
