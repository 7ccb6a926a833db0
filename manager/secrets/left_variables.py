"""Finds the deploys that would get the variables of a removed stack of their name. Does no I/O.

Those variables stay stored, because the data that the removal keeps may need them."""

from collections.abc import Iterable, Iterator

from manager.core.factory import ObjectFactory
from manager.core.sealed import inputs_of, unpack
from manager.core.staged import Staged
from manager.core.state import View
from pyswarm.api import DeployRequest
from pyswarm.identity.stack_names import owner_of, shared_name
from pyswarm.images import references
from pyswarm.objects import Reason, Volume
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_writers import mounts_volume
from pyswarm.specs import ServiceSpec
from pyswarm.status.risks import RiskCode, new_risk


def select_used(view: View, factory: ObjectFactory, request: DeployRequest) -> dict[str, list[str]]:
    """Return the left variables that the deploy uses, by the name under which they are stored."""
    preview, sources = view.stack(request.stack).preview, request.release.sources
    owner = shared_name(preview.of) if preview else request.stack
    record = view.stack(owner).variables
    if sources is None or record is None or not record.left:
        return {}
    stored = inputs_of(view, factory, owner).variables
    own = inputs_of(view, factory, request.stack).variables if preview else {}
    # A plan may have new values that are not stored yet.
    used = [
        name
        for name in sources.stored_variables
        if name in record.left and name not in own and f"variable {name}" not in request.release.git_given
        if sources.variables.get(name) in (None, stored.get(name))
    ]
    return {owner: used}


def find_inherited(staged: Staged) -> Iterator[Reason]:
    request = staged.request
    if request is None or request.release.sources is None:
        return
    for owner, names in select_used(staged.view, staged.factory, request).items():
        kept = _list_kept_volumes(staged, owner)
        # The old data needs the old values, and whoever mounts it can read more than they would tell.
        mounts_old_data = any(mounts_volume(spec, volume) for spec in request.services for volume in kept)
        if names and not (mounts_old_data or _is_same_app(staged, owner, request.services)):
            yield new_risk(
                RiskCode.VARIABLES_INHERITED,
                _describe(owner, names, kept),
                stack=owner,
                variables=", ".join(names),
            )


def _is_same_app(staged: Staged, stack: str, services: Iterable[ServiceSpec]) -> bool:
    """Return whether the removed stack had just these images, in whatever version."""
    definitions = staged.view.stack(stack).definitions[-1:]
    earlier = (unpack(staged.factory, last.revision.content).services for last in definitions)
    return any(_list_repositories(old) == _list_repositories(services) for old in earlier)


def _list_repositories(services: Iterable[ServiceSpec]) -> set[str]:
    return {references.parse(spec.task.container.image).repository for spec in services}


def _list_kept_volumes(staged: Staged, name: str) -> list[Volume]:
    """Return the volumes that the removed stack has left, without those that its successor has made."""
    stack = staged.view.stack(name)
    removed_at = max((definition.removed_at for definition in stack.definitions), default=0.0)
    since = next((each.started_at for each in stack.revisions if each.started_at > removed_at), staged.tx.now)
    return [
        volume for volume in stack.members(Volume) if volume.meta.created_at < since and not is_kept(volume)
    ]


def _describe(owner: str, names: list[str], kept: list[Volume]) -> str:
    stack = owner_of(owner)
    target = stack if stack == owner else f"--previews {stack}"
    text = (
        f"this deploy would get {', '.join(names)}, which an earlier, removed stack {stack} has left. To keep the old "
        f"values, accept this risk. Otherwise replace them with `pyswarm stack env set {target} NAME=VALUE`, or delete "
        f"them with `pyswarm stack env unset {target} {' '.join(names)}`"
    )
    if kept:
        text += f". The data in volume {', '.join(sorted(map(display_name, kept)))} may need the old values"
    return text
