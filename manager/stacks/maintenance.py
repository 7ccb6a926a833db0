"""Decides which sites show a maintenance page. Does no I/O.

Only a user's choice is stored. That pyswarm has stopped a service for its data is read from its tasks and volumes, so
no failure, interrupted command or change of leader can leave a page behind."""

from collections.abc import Callable, Iterator, Sequence
from typing import Literal

from manager.core.state import View
from manager.mounts.volume_affinity import in_final_sync
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import MaintenancePage, Service, Task, Volume, volume_name
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.objects.volume_operations import Restore
from pyswarm.rules.databases.database_users import uses_database
from pyswarm.rules.domains.maintenance_page import render
from pyswarm.rules.tasks.states import age_order, fits_nowhere, is_job, live, running, slot_key

Stop = Literal["new data", "move"]
"""Why pyswarm has stopped a service."""


def find_stop(view: View, service: Service) -> Stop | None:
    """Return why no task of the service runs, if pyswarm has stopped it for its data.

    That lasts until the first task after the operation runs or fails."""
    if is_job(service) or service.pending_delete:
        return None
    tasks = view.tasks_of_service(service.id)
    if any(live(task) and running(task) for task in tasks):
        return None
    successors = (task for task in tasks if live(task) and not fits_nowhere(task))
    stops = {stop for task in successors for stop in _list_stops(view, task, tasks)}
    return "new data" if "new data" in stops else "move" if stops else None


def _list_stops(view: View, successor: Task, tasks: Sequence[Task]) -> Iterator[Stop]:
    earlier = [task for task in tasks if not live(task) and slot_key(task) == slot_key(successor)]
    if earlier and max(earlier, key=age_order).stopped_by_replacement:
        yield "new data"
    for mount in mounts_of(successor):
        volume = view.by_name(Volume, volume_name(successor, mount))
        if volume and (stop := _find_operation(volume, successor.meta.created_at)):
            yield stop


def _find_operation(volume: Volume, since: float) -> Stop | None:
    """Return the operation that keeps tasks from the volume, or has done so after this time."""
    if in_final_sync(volume) or isinstance(volume.operation, Restore):
        return "new data" if volume.gets_new_data else "move"
    is_replaced = volume.generation is not None and volume.generation.origin in ("restore", "copy")
    if is_replaced and since <= max(volume.replaced_at, default=0.0):
        return "new data"
    aborted_at = volume.move_reason.since if volume.move_reason else 0.0
    return "move" if since <= max(volume.moved_at, aborted_at) else None


def find_page(view: View, site: Service, stop_of: Callable[[Service], Stop | None]) -> MaintenancePage | None:
    """Return the page that a service's visitors get now, if any. `stop_of` gives the results of `find_stop`."""
    if site.maintenance:
        return MaintenancePage(html=render(site.spec.maintenance_page, site.maintenance.message))
    members = view.stack(stack_of(site)).members(Service) if stack_of(site) else [site]
    if not any(map(stop_of, members)):
        return None
    stops = set(filter(None, map(stop_of, _with_needed(site, members))))
    if not stops:
        return None
    # Most moves end within the time for which a request can wait, and then cost none.
    return MaintenancePage(html=render(site.spec.maintenance_page, ""), holds_requests=stops == {"move"})


def _with_needed(site: Service, members: Sequence[Service]) -> list[Service]:
    """Return the site and the members of its stack that it needs, directly or through each other."""
    found, others = [site], [member for member in members if member.id != site.id]
    for user in found:
        optional = {entry.service for entry in user.spec.depends_on if not entry.required}
        for other in list(others):
            if other.spec.name not in optional and uses_database(user.spec, other.spec):
                found.append(other)
                others.remove(other)
    return found


def maintenance_warnings(view: View, stack: str) -> Iterator[str]:
    """Yield a deploy's warning if visitors will not see its release."""
    if any(each.maintenance and not each.pending_delete for each in view.stack(stack).members(Service)):
        yield f"visitors get the maintenance page until you run `pyswarm stack maintenance off {stack}`"
