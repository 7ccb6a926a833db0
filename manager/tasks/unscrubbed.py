"""Decides which services may run while their stack has copied data that its scrubs have yet to clean. Does no I/O.

The mark is on the volumes (`Volume.scrub`), so no change of a service lifts it. See `manager.releases.scrubs`."""

from manager.core.state import View, named_volumes
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import ONE_OFF, workload_of
from pyswarm.objects import Reason, Service
from pyswarm.rules.data.contents import contents_of_service, server_contents
from pyswarm.rules.data.versions import server_of
from pyswarm.rules.services.steps import find_steps
from pyswarm.rules.tasks.states import is_job
from pyswarm.rules.volumes.volume_writers import list_own_words
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

JOB_SUFFIX = "-scrub"


def find_hold(view: View, service: Service) -> Reason | None:
    """Return why the service must not run, if its stack has unscrubbed data."""
    volumes = view.unscrubbed_volumes(stack_of(service))
    if not volumes or _prepares_data(view, service.spec):
        return None
    is_needed = is_database_server(view, service) or _migrates_for_scrub(view, service.spec)
    if is_needed and not opens_node_ports(service.spec):
        return None
    scrub = volumes[0].scrub
    return (scrub and scrub.failure) or reason(Code.WAITING_FOR_SCRUB)


def is_database_server(view: View, service: Service) -> bool:
    """Return whether the service is nothing but a database server. An app or a sidecar may mount its files too."""
    if is_job(service) or service.routes or service.pending_delete:
        return False
    has_files = bool(server_contents(contents_of_service(service)))
    if server_of(service.spec.task):
        return has_files or not list_own_words(service.spec)
    return has_files and any(view.services_depending_on(service.spec.name))


def opens_node_ports(spec: ServiceSpec) -> bool:
    """Return whether the service has ports that, unlike those of the routing mesh, are open whenever it runs."""
    is_published = any(port.publish_mode == "host" for port in spec.endpoint.ports)
    return is_published or spec.task.container.network_mode == "host"


def _migrates_for_scrub(view: View, spec: ServiceSpec) -> bool:
    """Return whether this is a step that a service with a scrub awaits, itself or through others."""
    dependents = list(view.services_depending_on(spec.name))
    if spec.stopped or spec.name not in find_steps(service.spec for service in dependents):
        return False
    for dependent in dependents:
        dependents += [s for s in view.services_depending_on(dependent.spec.name) if s not in dependents]
    return any(service.spec.scrub for service in dependents)


def _prepares_data(view: View, spec: ServiceSpec) -> bool:
    """Return whether this is the job of a migration or a scrub, or one that makes the next data."""
    if workload_of(spec) is not ONE_OFF:
        return False
    scratch = {volume.spec.name for volume in view.scratch_volumes()}
    is_command = "-pre-deploy-" in spec.name or spec.name.endswith(JOB_SUFFIX)
    return is_command or not scratch.isdisjoint(named_volumes(spec.task))
