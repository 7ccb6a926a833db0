"""Finds the changes that give a volume several writers."""

from collections.abc import Collection
from dataclasses import replace

from manager.core.staged import Staged
from manager.mounts.mount_contents import find_contents
from pyswarm.docker.labels import is_compose_run
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import is_project_service
from pyswarm.objects import Reason, Service
from pyswarm.rules.data.contents import server_contents
from pyswarm.rules.volumes.volume_writers import added_writers, lasting_specs
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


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
