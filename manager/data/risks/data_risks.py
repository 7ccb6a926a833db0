"""Finds the changes that discard or hide a service's data."""

from collections.abc import Iterable, Iterator

from manager.core.staged import Staged, list_created_services, list_drained, list_queued
from manager.core.state import View
from manager.data.volumes.users import users
from manager.mounts.mount_contents import find_contents
from pyswarm.identity.mentions import mention
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import SWARM, workload_of
from pyswarm.objects import Reason, Service, Task, Volume
from pyswarm.objects.anonymous_volumes import DISCARD_LABEL, clean_path, unwritten_paths
from pyswarm.rules.data.mounts import is_lasting_database
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.rules.tasks.states import is_job, live
from pyswarm.rules.tasks.up_to_date import Matcher
from pyswarm.rules.volumes.generations import has_data
from pyswarm.rules.volumes.volume_titles import describe_volume
from pyswarm.specs import VolumeSpec
from pyswarm.status.phrases import phrase
from pyswarm.status.risks import RiskCode, new_risk


def find_discarded_databases(staged: Staged) -> Iterator[Reason]:
    """Find the databases in anonymous volumes that end with their tasks, as those of a Swarm service do."""
    for service, tasks in _list_ended_tasks(staged):
        if is_job(service) or workload_of(service.spec) is not SWARM:
            continue
        anonymous = {
            path
            for task in tasks
            if live(task) and task.status.started_at and DISCARD_LABEL not in task.spec.container.labels
            for path in unwritten_paths(task)
        }
        contents = filter(is_lasting_database, find_contents(staged.view, service.spec) if anonymous else ())
        if paths := ", ".join(content.target for content in contents if content.target in anonymous):
            name, paths = mention(service), mention(service, paths)
            advice = f"If it is disposable, give its containers the label `{DISCARD_LABEL}=true`"
            if stack_of(service):  # Docker's client drops this key, but sends the label
                advice += ", which `x-pyswarm: {keep_anonymous_volumes: false}` does in pyswarm's own deploys"
            text = phrase(
                "service {} would start without the database in its anonymous volume at {}, which becomes a restore "
                "point (`pyswarm volume backups`). Only a named volume outlasts a task of a Swarm service. {}",
                name,
                paths,
                advice,
            )
            yield new_risk(RiskCode.DATABASE_LEFT_BEHIND, text, service=name, paths=paths)


def _list_ended_tasks(staged: Staged) -> Iterator[tuple[Service, Iterable[Task]]]:
    """Yield each service as it was before the change, with those of its tasks that the change may end."""
    view = staged.view
    for before, after in staged.updated(Service):
        tasks = view.tasks_of_service(before.id)
        if after.pending_delete:
            # It starts empty only if the deploy has renamed it.
            if staged.deployed and not before.pending_delete and list_created_services(staged):
                yield before, tasks
        elif before.spec == after.spec or DISCARD_LABEL in after.spec.task.container.labels:
            continue
        elif after.spec.stopped or after.replicas < before.replicas:
            yield before, tasks
        else:
            matcher = Matcher(view, after)
            yield before, (task for task in tasks if not matcher.clean(task))
    emptied = (*list_drained(staged), *(node for node, _ in list_queued(staged)))
    evicted = (task for node in emptied for task in view.tasks_of_node(node.id))
    for task in (*evicted, *_list_stopped_for_volumes(staged)):
        if service := view.get(Service, task.service_id):
            yield service, [task]


def _list_stopped_for_volumes(staged: Staged) -> Iterator[Task]:
    """Yield the tasks that stop for a move, restore, copy or replacement, as they were before the change."""
    view = staged.view
    for before, after in staged.updated(Volume):
        # On a lost node, their data is out of reach already.
        if before.move or not after.move or not view.is_ready(before.node_id):
            continue
        paused = after.replacement.paused if after.replacement else ()
        tasks = (
            *users(view, before.spec.name, before.node_id),
            *(task for id in paused for task in view.tasks_of_service(id)),
        )
        yield from (task for task in map(staged.tx.original, tasks) if isinstance(task, Task))


def find_hidden_data(staged: Staged) -> Iterator[Reason]:
    """Find the changes to a volume's settings that put other storage under its name."""
    for before, after in staged.updated(Volume):
        if hiding := _find_hiding_setting(staged.view, before, after.spec):
            setting, place = hiding
            text = (
                f"{describe_volume(before)}: with the change to `{setting}`, new tasks may start without its data, "
                f"which stays {place}. Keep the setting as it was, or copy the data to its new place first"
            )
            yield new_risk(RiskCode.VOLUME_DATA_HIDDEN, text, volume=before.spec.name, setting=setting)


def _find_hiding_setting(view: View, volume: Volume, spec: VolumeSpec) -> tuple[str, str] | None:
    """Return the setting of `spec` that leads away from the volume's data, and where that data is."""
    if has_data(volume):
        place = f"on {view.hostname(volume.node_id)}"
        if _device_of(spec):
            return "driver_opts", place
        has_other_nodes = any(node.id != volume.node_id for node in view.nodes())
        return ("per_node", place) if spec.per_node and not volume.spec.per_node and has_other_nodes else None
    device = _device_of(volume.spec)
    if not device or not volume.uses or volume.spec.driver.options.get("type") == "tmpfs":
        return None
    # A share may have a new address for the same files, so only a node's directories are compared.
    is_other_directory = clean_path(bound_device(spec.driver)) != clean_path(bound_device(volume.spec.driver))
    return ("driver_opts", f"in {device}") if is_other_directory or not _device_of(spec) else None


def _device_of(spec: VolumeSpec) -> str:
    return spec.driver.options.get("device") or spec.driver.options.get("type", "")
