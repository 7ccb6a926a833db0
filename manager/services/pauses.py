"""Predicts, for plans, whether an update leaves a service without a running task, and why. Does no I/O."""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.services.rollouts.capacity import CapacityCheck
from manager.tasks import overlaps
from manager.tasks.slots import ServiceContext, group
from pyswarm.api import DeployAction
from pyswarm.objects import Service, Task
from pyswarm.rules.services.rollouts import rollout_config, rolls_back
from pyswarm.rules.tasks.states import is_job, live
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def with_pause(tx: Transaction, action: DeployAction) -> DeployAction:
    """Return a staged deploy's action with its `pause`."""
    service = (
        tx.view.get(Service, action.id) if (action.kind, action.action) == ("service", "update") else None
    )
    return replace(action, pause=explain_pause(tx.view, service, tx.now) or "") if service else action


def explain_pause(view: View, service: Service, now: float) -> str | None:
    """Return why the service pauses on its way to its spec, or None if it does not. The setting that avoids the pause
    is named only if nothing else stands in its way."""
    context, config = ServiceContext(view, service, now), rollout_config(service)
    tasks = list(filter(live, view.tasks_of_service(service.id)))
    if is_job(service) or service.spec.stopped or not tasks or any(map(context.clean, tasks)):
        return None
    if 0 < config.parallelism < len(group(tasks)):
        return None
    if obstacle := _find_data_obstacle(context, tasks) or _find_lack_of_room(context, tasks):
        return obstacle
    if context.starts_first:
        return None
    setting = "rollback_config" if rolls_back(service) else "update_config"
    advice = f"`{setting}: {{order: start-first}}` avoids that"
    if context.exclusive_volume:
        return f"it has a volume; {advice}, if two tasks may share it"
    return f"it stops first; {advice}"


def _find_data_obstacle(context: ServiceContext, tasks: list[Task]) -> str | None:
    if not context.exclusive_volume:
        # The order would be overruled or, if replicas share the database, be unsafe, so it must not be recommended.
        is_unsafe = not context.starts_first and overlaps.has_database(context.view, context.service)
        return reason(Code.VOLUME_HOLDS_DATABASE).text if is_unsafe else None
    obstacle = overlaps.find_obstacle(context.view, context.service, tasks)
    return obstacle.text if obstacle else None


def _find_lack_of_room(context: ServiceContext, tasks: list[Task]) -> str | None:
    capacity = CapacityCheck(context)
    slots = group(tasks).values()
    if not all(capacity.reason_while_running(slot) and capacity.fits_in_place(slot) for slot in slots):
        return None
    if any(
        port.publish_mode == "host" and port.published_port for port in context.service.spec.endpoint.ports
    ):
        return "the new task needs the old one's host port"
    return "there is no room for the new task beside the old one"
