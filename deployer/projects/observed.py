"""A project at one moment: its file, and its objects in the cluster. Plans are made from nothing else."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, cast

from deployer.projects.containers import Container, containers, is_one_off, service_containers, short_name
from deployer.projects.errors import UnknownService
from pyswarm.docker import container_state
from pyswarm.errors import Invalid, NotFound
from pyswarm.identity.stack_names import member_name
from pyswarm.objects import Config, Network, Secret, Service, Task, Volume
from pyswarm.specs import Dependency

if TYPE_CHECKING:
    from compose.project import Project

Order = Mapping[str, Collection[str]]
"""For the id of each service, the ids of those whose turn comes first. The keys are in such an order too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Resources:
    """The objects other than services and tasks. A command reads only those that its plan needs."""

    networks: Sequence[Network] = ()
    secrets: Sequence[Secret] = ()
    configs: Sequence[Config] = ()
    volumes: Sequence[Volume] = ()
    """Those of the whole cluster."""
    all_services: Sequence[Service] = ()
    """Those of the whole cluster, any of which may have joined one of the project's networks."""
    missing_paths: Collection[str] = ()
    """Those of the bind sources that must exist, which the project's node lacks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Observed:
    name: str
    project: Project | None = None
    """The loaded project, or None if there is no Compose file and only the project's name is known."""
    by_name_only: bool = False
    """Whether the project was named with -p and without -f. The file in this directory may then be another's."""
    services: Sequence[Service] = ()
    tasks: Sequence[Task] = ()

    def loaded(self) -> Project:
        """Return the loaded project. Raises Invalid if there is no Compose file."""
        if self.project is None:
            raise Invalid(f"project {self.name}: this command needs the Compose file: specify it with -f")
        return self.project

    def deployed(self, name: str) -> Service | None:
        """Return the service with this full name."""
        return next((service for service in self.services if service.spec.name == name), None)

    def chosen(self, names: Sequence[str], *, one_offs: bool = False) -> list[Service]:
        """Return the project's deployed services with these names, or all of them if `names` is empty. Raises NotFound
        for a name that is neither deployed nor in the Compose file.
        """
        known = {short_name(each) for each in self.services}
        declared = (
            {*self.project.services, *self.project.disabled} if self.project is not None else set[str]()
        )
        for name in names:
            if name not in known | declared:
                raise UnknownService(name)
        return [
            each
            for each in self.services
            if (not names or short_name(each) in names) and (one_offs or not is_one_off(each))
        ]

    def targets(
        self, names: Sequence[str], *, one_offs: bool = False, orphans: bool = False
    ) -> list[Service]:
        """Like `chosen`, for a command that changes containers. A service of an inactive profile must be named, and so
        must one that is not in the file, unless `orphans` is set."""
        chosen = self.chosen(names, one_offs=one_offs)
        if names or self.project is None:
            return chosen
        spared = set(self.project.disabled)
        if not orphans and not self.by_name_only:
            spared.update(map(short_name, self.orphans()))
        return [service for service in chosen if short_name(service) not in spared]

    def running(self, name: str, index: int) -> Container:
        """Return the running container of a service's replica number `index`. If `index` is 0, return its first running
        replica, or else a running one-off container. Raises NotFound.
        """
        for service in sorted(self.chosen([name], one_offs=not index), key=is_one_off):
            for container in containers([service], self.tasks):
                if container_state.state(container.task) == "running" and index in (0, container.task.slot):
                    return container
        message = f'service "{name}" is not running'
        raise NotFound(message + (f" container #{index}" if index else ""))

    def orphans(self, *, one_offs: bool = False) -> list[Service]:
        """Return the project's deployed services that are not in its Compose files, and optionally its one-offs."""
        if self.project is None:
            return []
        declared = {*self.project.services, *self.project.disabled}
        return [s for s in self.services if (one_offs if is_one_off(s) else short_name(s) not in declared)]

    def containers_of(self, service: Service) -> list[Container]:
        return service_containers(service, self.tasks)

    def has_finished(self, service: Service) -> bool:
        members = self.containers_of(service)
        return bool(members) and all(container.has_finished for container in members)

    def can_resume(self, service: Service) -> bool:
        """Return whether the managers start the service's containers again when it is no longer marked as stopped.
        Those without a `replica_container`, such as a stack's, have to be replaced."""
        return all(container.task.replica_container for container in self.containers_of(service))

    def dependencies(self, service: Service) -> list[Dependency]:
        """Return the service's `depends_on` as it was deployed, and the file's other entries: `up --no-deps` stores
        none."""
        found, own = list(service.spec.depends_on), short_name(service)
        stored = {dependency.service for dependency in found}
        for key in self.project.dependencies(own) if self.project else ():
            if (name := member_name(self.name, key)) not in stored:
                entry = self.loaded().services[own].depends_on[key]  # slow at first: it builds the models
                condition = cast("Any", entry.condition)
                found.append(
                    Dependency(
                        service=name, condition=condition, restart=entry.restart, required=entry.required
                    )
                )
        return found

    def with_dependencies(self, services: Sequence[Service]) -> list[Service]:
        """Return the services and their dependencies within the project, dependencies first."""
        left = {each.spec.name: each for each in (*self.services, *services)}
        found: list[Service] = []

        def visit(name: str) -> None:
            if (service := left.pop(name, None)) is not None:
                for dependency in self.dependencies(service):
                    visit(dependency.service)
                found.append(service)

        for service in reversed(services):
            visit(service.spec.name)
        return found

    def start_order(self, services: Sequence[Service]) -> Order:
        """Put each service after those that it depends on, directly or through others. A cycle is cut anywhere."""
        ids = {service.id for service in services}
        order: dict[str, set[str]] = {}
        for service in self.with_dependencies(services):
            if service.id in ids:
                order[service.id] = {each.id for each in self.with_dependencies([service])} & order.keys()
        return order

    def stop_order(self, services: Sequence[Service]) -> Order:
        """Put each service after those that depend on it."""
        starts = self.start_order(services)
        return {id: {other for other in starts if id in starts[other]} for id in reversed(list(starts))}

    def with_restarting_dependents(self, services: Sequence[Service]) -> list[Service]:
        """Return the services and those that were deployed to restart with them."""
        chosen = {service.spec.name: service for service in services}
        for service in self.with_dependencies(self.chosen(())):
            if restarts_with(service, chosen):
                chosen[service.spec.name] = service
        return list(chosen.values())


def restarts_with(service: Service, names: Collection[str]) -> bool:
    return any(dependency.restart and dependency.service in names for dependency in service.spec.depends_on)
