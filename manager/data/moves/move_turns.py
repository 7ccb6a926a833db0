"""Decides whether it is the turn of a volume's tasks to stop for the last pass of its move.

Replicas with volumes of their own take turns by their service's `update_config`. A service and its dependency
(`depends_on`) take turns too, because neither should be down while the dependent's new task has to start."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from manager.core.state import View
from manager.data.volumes.users import users
from manager.mounts.volume_affinity import in_final_sync
from manager.scheduler.usage import volumes_of
from manager.services.rollouts.replacement import patience
from pyswarm.objects import Service, Task, Volume
from pyswarm.rules.services.rollouts import update_settings
from pyswarm.rules.tasks.configured_waits import waits_end
from pyswarm.rules.tasks.states import by_slot, fits_nowhere, live, running, running_since


def may_stop_tasks(view: View, volumes: Sequence[Volume], stopping: Collection[str], now: float) -> bool:
    """Return whether the tasks that use this group of volumes may stop now.

    `stopping` names the volumes that have just got their turn, which `view` does not show yet."""
    tasks = [task for volume in volumes for task in users(view, volume.spec.name, volume.node_id)]
    service_ids = {task.service_id for task in tasks if live(task) and running(task)}
    services = filter(None, (view.get(Service, id) for id in service_ids))
    return all(map(_Turn(view, volumes, stopping, now).has_come, services))


@dataclass(frozen=True, slots=True)
class _Turn:
    """The turn of one group of volumes. A replica is given as the tasks of its slot."""

    view: View
    volumes: Sequence[Volume]
    stopping: Collection[str]
    now: float

    def has_come(self, service: Service) -> bool:
        parallelism = update_settings(service).parallelism
        unavailable = sum(self._uses_a_turn(service, replica) for replica in self._other_replicas(service))
        if parallelism and unavailable >= parallelism:
            return False
        return not any(
            self._is_in_transit(related, replica)
            for related in _dependencies_and_dependents(self.view, service)
            for replica in self._other_replicas(related)
        )

    def _other_replicas(self, service: Service) -> list[list[Task]]:
        """The group does not wait for its own replicas: they may need this very move to run again."""
        own_names = {volume.spec.name for volume in self.volumes}
        replicas = by_slot(self.view.tasks_of_service(service.id))
        return [replica for replica in replicas if own_names.isdisjoint(_volume_names(replica))]

    def _uses_a_turn(self, service: Service, replica: Sequence[Task]) -> bool:
        if self._is_in_transit(service, replica):
            return True
        if _is_starting(replica):  # it is down for another reason, which must not hold the move up for ever
            began_at = min(volume.move.since for volume in self.volumes if volume.move)
            return self.now < max(began_at, waits_end(replica)) + patience(service)
        # Only its start after a move is followed by the delay, and not a restart long after that.
        started_at = max((running_since(task) for task in replica if live(task)), default=0.0)
        has_just_moved = started_at <= self._arrived_at(replica) + patience(service)
        return has_just_moved and self.now < started_at + update_settings(service).delay

    def _is_in_transit(self, service: Service, replica: Sequence[Task]) -> bool:
        """Return whether a replica is in its last pass, or is starting on its new node within the progress deadline."""
        if any(
            in_final_sync(volume) or volume.spec.name in self.stopping for volume in self._volumes_of(replica)
        ):
            return True
        began_at = max(self._arrived_at(replica), waits_end(replica))
        return _is_starting(replica) and self.now < began_at + patience(service)

    def _arrived_at(self, replica: Sequence[Task]) -> float:
        with_volumes = [volume.moved_at for volume in self._volumes_of(replica)]
        without_volumes = [task.meta.created_at for task in replica if task.rollout == "moving"]
        return max((*with_volumes, *without_volumes), default=0.0)

    def _volumes_of(self, replica: Sequence[Task]) -> list[Volume]:
        return [volume for name in _volume_names(replica) if (volume := self.view.by_name(Volume, name))]


def _dependencies_and_dependents(view: View, service: Service) -> list[Service]:
    dependencies = (view.by_name(Service, entry.service) for entry in service.spec.depends_on)
    return [*filter(None, dependencies), *view.services_depending_on(service.spec.name)]


def _volume_names(replica: Sequence[Task]) -> set[str]:
    return {name for task in replica for name in volumes_of(task)}


def _is_starting(replica: Sequence[Task]) -> bool:
    return any(live(task) and not running(task) and not fits_nowhere(task) for task in replica)
