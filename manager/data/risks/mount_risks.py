"""Finds what a change to services does to their data."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from manager.core.staged import Staged
from manager.data.volumes.left_data import review
from manager.mounts.mount_contents import find_contents
from pyswarm.docker.labels import is_compose_run
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import HAS_REVISIONS, is_project_service, recorded_stack
from pyswarm.objects import Reason, Service, Task, Volume
from pyswarm.rules.data.contents import server_contents
from pyswarm.rules.data.mounts import is_worth_keeping, written_sources
from pyswarm.rules.data.versions import list_data_directories
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes.left_data import MountTable, outside_volumes
from pyswarm.rules.volumes.volume_writers import added_writers, lasting_specs
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.risks import RiskCode

FIRST_WRITES = 60.0
"""Seconds for which a new task's empty mount proves nothing: it may be creating its data, and its node looks only every
few seconds."""


def find_added_writers(staged: Staged) -> list[Reason]:
    """Find the volumes to which several tasks can now write."""
    changed = staged.changed(Service)
    written = lasting_specs(after for _, after in changed if after)
    if not staged.deployed and not any(spec.task.container.mounts for spec in written):
        return []
    services = list(staged.view.services())
    if not staged.deployed and all(spec.standalone for spec in written):
        # Among themselves, containers share volumes as in Docker.
        services = [service for service in services if not service.spec.standalone or service.spec in written]
    originals = (service for service in map(staged.tx.original, services) if isinstance(service, Service))
    # A container is created stopped, and Docker's clients show warnings only for its creation.
    created = {after.spec.name for before, after in changed if after and not before}
    wanted = [
        replace(spec, stopped=False) if spec.name in created else spec for spec in lasting_specs(services)
    ]
    contents = (content for service in services for content in find_contents(staged.view, service.spec))
    databases = {content.source for content in server_contents(contents) if content.source}
    risks = added_writers(lasting_specs(originals), wanted, list(staged.view.volumes()), databases)
    if written and all(is_compose_run(spec.labels) for spec in written):
        # A single command is meant to work on its service's files.
        return [risk for risk in risks if risk.code == Code.SECOND_DATABASE_SERVER]
    return [_with_rename_advice(staged, risk, created) for risk in risks]


def _with_rename_advice(staged: Staged, risk: Reason, created: Collection[str]) -> Reason:
    """Name the option that removes a service's old self, if a stack's new service is a second server."""
    name, volume = risk.argument("service"), risk.argument("volume")
    service = staged.view.service_named(name) if name in created else None
    if (
        risk.code != Code.SECOND_DATABASE_SERVER
        or service is None
        or service.replicas > 1
        or not stack_of(service)
    ):
        return risk
    option = "--remove-orphans" if is_project_service(service.spec) else "--prune"
    return reason(Code.SECOND_DATABASE_SERVER, volume=volume, service=name, option=option)


def find_left_data(staged: Staged) -> Iterator[Reason]:
    """Find the data that services no longer have at its path. Whoever removes a service by name expects that, so a
    removal counts only as part of a deploy."""
    stacks = {staged.deployed} if staged.deployed else set[str]()
    for before, after in staged.updated(Service):
        has_other_mounts = before.spec.task.container.mounts != after.spec.task.container.mounts
        if has_other_mounts and HAS_REVISIONS.holds(after.spec):
            stacks.add(recorded_stack(after.spec))
    for stack in sorted(stacks):
        yield from _find_left_by(staged, stack)


def _find_left_by(staged: Staged, stack: str) -> Iterator[Reason]:
    view = staged.view
    left = review(view, {stack}, staged.tx.now).left
    remaining = [s.spec for s in view.services() if recorded_stack(s.spec) == stack and not s.pending_delete]
    for before, after in staged.updated(Service):
        if recorded_stack(before.spec) == stack:
            successors = remaining if after.pending_delete else [after.spec]
            notices = outside_volumes(before.spec, successors, view.tasks_of_service(before.id), view.nodes())
            # A bind whose files are made anew may move to the path at which the new image wants them.
            moved = written_sources(after.spec, "bind") if staged.is_being_replaced(after) else ()
            left += (notice for notice in notices if notice.argument("source") not in moved)
    if staged.find_restore():  # its plan lists the volumes that stay unused
        left = [notice for notice in left if notice.code != Code.DATA_LEFT_IN_VOLUME]
    for notice in left:
        is_harmless = _is_harmless(staged, stack, notice, remaining)
        yield replace(notice, code=RiskCode.DATA_UNUSED.value) if is_harmless else notice


def _is_harmless(staged: Staged, stack: str, notice: Reason, remaining: Sequence[ServiceSpec]) -> bool:
    """Return whether nobody will miss the left data, so that a warning suffices."""
    # A preview starts empty anyway, and its volumes end with it.
    if staged.view.stack(stack).preview or _holds_nothing(staged, notice):
        return True
    if notice.code == Code.DATA_LEFT_IN_TRASH:  # it will be deleted
        return False
    is_removed = all(spec.name != notice.argument("service") for spec in remaining)
    return is_removed and not _is_replaced(staged, notice)


def _is_replaced(staged: Staged, notice: Reason) -> bool:
    """A service that is created meanwhile may be the removed one under a new name, and would start empty."""
    created = (after.spec for before, after in staged.changed(Service) if after and not before)
    has_path = any(MountTable(spec.task.container.mounts).at(notice.argument("path")) for spec in created)
    return has_path or _has_likely_successor(staged, notice)


def _holds_nothing(staged: Staged, notice: Reason) -> bool:
    """Return whether the nodes know that the mount which a service leaves is empty, or only a cache."""
    view, path = staged.view, notice.argument("path")
    service = view.service_named(notice.argument("service"))
    tasks = list(filter(running, view.tasks_of_service(service.id) if service else ()))

    def is_known_empty(task: Task) -> bool:
        content = next((content for content in task.status.contents if content.target == path), None)
        has_settled = staged.tx.now - task.status.started_at > FIRST_WRITES and view.is_ready(task.node_id)
        return has_settled and content is not None and not is_worth_keeping(content)

    return bool(tasks) and all(map(is_known_empty, tasks))


def _has_likely_successor(staged: Staged, notice: Reason) -> bool:
    """Before its first start, any new service counts as a successor, because its image may have a volume at the path.
    That is far-fetched if the removed service had a named volume there, and the new one mounts nothing."""
    successor = staged.view.service_named(notice.argument("heir"))
    volume = staged.view.by_name(Volume, notice.argument("volume"))
    if successor is None or volume is None or volume.owner is not None:
        return successor is not None
    path = notice.argument("path")
    return bool(MountTable(successor.spec.task.container.mounts).at(path)) or path in list_data_directories(
        successor.spec.task
    )
