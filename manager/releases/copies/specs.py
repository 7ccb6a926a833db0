"""Turns a stack's specs into those of its temporary copy, with objects and hosts of its own. Does no I/O."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from hashlib import sha256

from manager.auth import privileges
from pyswarm.api import RevisionContent
from pyswarm.docker.labels import LENT_TO
from pyswarm.errors import Invalid, NotFound
from pyswarm.host import oom_score
from pyswarm.identity.stack_names import member_key, member_name, stack_labels
from pyswarm.objects import Preview
from pyswarm.rules.containers import docker_socket
from pyswarm.rules.stacks import previews
from pyswarm.rules.stacks.preview_fields import OPT_OUT_LABELS, keep_listed
from pyswarm.rules.tasks.route_ports import published_port
from pyswarm.rules.volumes.directories import written_path, written_paths
from pyswarm.specs import (
    VERSION_OF_LABEL,
    Mount,
    NetworkAttachmentSpec,
    NetworkSpec,
    Route,
    ServiceSpec,
    VolumeSpec,
    with_container,
)

_DROPPED_LABELS = (
    LENT_TO,
    VERSION_OF_LABEL,
    "pyswarm.config-hash",
    "pyswarm.bind.nodes",
    "pyswarm.bind.pinned",
)
_PROJECT_LABEL = "com.docker.compose.project"


def select_services(specs: Sequence[ServiceSpec], names: Iterable[str]) -> set[str]:
    """Return these names, and those of all services that they need."""
    by_name, selected = {spec.name: spec for spec in specs}, list(names)
    for name in selected:
        spec = by_name[name]
        needed = (partner.service for partner in (*spec.depends_on, *spec.task.container.volume_sources))
        selected += (other for other in needed if other in by_name and other not in selected)
    return set(selected)


def keep_services(specs: Sequence[ServiceSpec], names: Collection[str]) -> list[ServiceSpec]:
    """Return the services of these names, which no longer wait for the others."""
    return [
        replace(spec, depends_on=tuple(other for other in spec.depends_on if other.service in names))
        for spec in specs
        if spec.name in names
    ]


@dataclass(frozen=True, slots=True)
class Conversion:
    """Converts the services of `content`, and collects the networks and volumes that they need."""

    copy: Preview
    content: RevisionContent
    networks: dict[str, NetworkSpec] = field(default_factory=dict[str, NetworkSpec])
    volumes: dict[str, VolumeSpec] = field(default_factory=dict[str, VolumeSpec])
    left_out: list[str] = field(default_factory=list[str])

    def convert_name(self, name: str) -> str:
        return member_name(self.copy.stack, member_key(self.copy.of, name))

    def relabel(self, labels: Mapping[str, str]) -> dict[str, str]:
        kept = {
            key: text for key, text in keep_listed(labels, "labels").items() if key not in _DROPPED_LABELS
        }
        project = {_PROJECT_LABEL: self.copy.stack} if _PROJECT_LABEL in kept else {}
        return kept | project | stack_labels(self.copy.stack)

    def choose_services(self, only: Iterable[str]) -> set[str]:
        """Return the original's services that the copy has: all that it can run, or those that `only` needs."""
        specs, stack = self.content.services, self.copy.of
        names = {spec.name for spec in specs}
        wanted = [name if name in names else member_name(stack, name) for name in only]
        for name in sorted(set(wanted) - names):
            listed = ", ".join(member_key(stack, spec.name) for spec in specs)
            raise NotFound(f"stack {stack} has no service {member_key(stack, name)}, only {listed}")
        chosen = select_services(specs, wanted) if wanted else names
        for spec in specs:
            if spec.name in chosen and (obstacle := _find_obstacle(spec)):
                self.left_out.append(f"{member_key(stack, spec.name)} is left out: a copy {obstacle}")
                chosen.remove(spec.name)
        return chosen

    def choose_scrubs(self) -> set[str]:
        """Return the original's services that have a scrub, and those that they need."""
        names = [spec.name for spec in self.content.services if spec.scrub]
        chosen = self.choose_services(names) if names else set[str]()
        for name in sorted(set(names) - chosen):
            raise Invalid(f"a copy cannot run {name}, which has a scrub: to go without that, add --no-scrub")
        return chosen

    def convert_service(self, spec: ServiceSpec) -> ServiceSpec:
        container = spec.task.container
        spec = with_container(
            spec,
            labels=self.relabel(container.labels) | OPT_OUT_LABELS,
            mounts=tuple(self._convert_mounts(spec)),
            volume_sources=tuple(
                replace(s, service=self.convert_name(s.service)) for s in container.volume_sources
            ),
            shared_with=tuple(map(self.convert_name, container.shared_with)),
            oom_score_adj=oom_score.COPY,  # otherwise the kernel would pick production's larger twin
        )
        networks = tuple(self._convert_network(spec.name, network) for network in spec.task.networks)
        spec = replace(
            spec,
            name=self.convert_name(spec.name),
            labels=self.relabel(spec.labels) | OPT_OUT_LABELS,
            task=replace(spec.task, networks=networks, log_driver=None),
            depends_on=tuple(
                replace(other, service=self.convert_name(other.service)) for other in spec.depends_on
            ),
            domains=tuple(self._convert_routes(spec)),
            asked="",
            maintenance_page="",
        )
        return previews.restricted_service(spec, self.copy, is_own=lambda _: True)

    def _convert_network(self, service: str, attachment: NetworkAttachmentSpec) -> NetworkAttachmentSpec:
        """Return an attachment to a network of the copy, on which the original's names lead to the copy."""
        declared = next((n for n in self.content.networks if n.name == attachment.target), NetworkSpec())
        name = self.convert_name(attachment.target)
        self.networks[name] = NetworkSpec(
            name=name,
            labels=self.relabel(declared.labels),
            internal=declared.internal,
            attachable=declared.attachable,
        )
        names = (*attachment.aliases, service, f"{self.copy.of}-{member_key(self.copy.of, service)}-1")
        return NetworkAttachmentSpec(target=name, aliases=tuple(dict.fromkeys(names)))

    def _convert_mounts(self, spec: ServiceSpec) -> Iterator[Mount]:
        written = written_paths(m for service in self.content.services for m in service.task.container.mounts)
        for mount in spec.task.container.mounts:
            if (path := written_path(replace(mount, read_only=False))) and path in written:
                volume = self._add_volume(
                    self.convert_name(f"dir-{sha256(path.encode()).hexdigest()[:8]}"), {}
                )
                yield Mount(source=volume.name, target=mount.target, read_only=mount.read_only)
            elif mount.type not in privileges.MOUNTS:
                key = member_key(self.copy.of, spec.name)
                self.left_out.append(f"{key} lacks {mount.target}: a copy gets no access to its node")
            elif mount.type == "volume" and mount.source:
                declared = next((v.labels for v in self.content.volumes if v.name == mount.source), {})
                volume = self._add_volume(
                    self.convert_name(mount.source), {**mount.volume_labels, **declared}
                )
                yield replace(mount, source=volume.name, volume_labels=volume.labels, volume_driver=None)
            else:
                yield replace(mount, volume_labels=mount.volume_labels and self.relabel(mount.volume_labels))

    def _add_volume(self, name: str, labels: Mapping[str, str]) -> VolumeSpec:
        volume = previews.restricted_volume(VolumeSpec(name=name, labels=self.relabel(labels)))
        if "{{" not in name:  # the nodes expand a template
            self.volumes[name] = volume
        return volume

    def _convert_routes(self, spec: ServiceSpec) -> Iterator[Route]:
        if not self.copy.settings.domain:
            return
        routes = (route for service in self.content.services for route in service.domains)
        hosts = previews.map_hosts([route.host for route in routes if not route.redirect], self.copy)
        for route in spec.domains:
            if not route.redirect:
                # The proxies guard it as the original's route, without its passwords.
                route = replace(route, basic_auth="", port=route.port or published_port(spec))
                yield previews.own_route(route, hosts[route.host], self.copy)


def _find_obstacle(spec: ServiceSpec) -> str | None:
    if spec.cron:
        return "has no scheduled jobs"
    if docker_socket.mounted(spec.task.container):
        return "does not get Docker's socket"
    task = keep_listed(replace(with_container(spec, mounts=()).task, log_driver=None))
    access = privileges.of_task(task)
    return f"gets no access to its node ({', '.join(access)})" if access else None
