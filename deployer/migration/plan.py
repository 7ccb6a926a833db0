"""The data classes that describe a planned migration from Docker to pyswarm.

A plan is saved along with the migration's progress, so it must never contain the value of a secret.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from pyswarm.docker.dockerd import Json
from pyswarm.rules.networks import lan_networks

MIGRATED_LABEL = "pyswarm.migrated"
"""The label on a Swarm service that the migration has stopped. It is also set on each secret that is copied to pyswarm,
with the id of the Swarm secret as its value."""
_ANONYMOUS_NAME = re.compile(r"[0-9a-f]{64}")


def is_anonymous(volume: str) -> bool:
    """Return whether Docker generated this volume name. The name is checked because anonymous volumes have no
    identifying label before Docker 23.0."""
    return bool(_ANONYMOUS_NAME.fullmatch(volume))


def anonymous_mounts(container: Json) -> list[Json]:
    """Return a container's mounts of anonymous volumes, sorted by path."""
    found = (mount for mount in container["Mounts"] if is_anonymous(mount.get("Name", "")))
    return sorted(found, key=lambda each: each["Destination"])


def needs_plugin(volume: str, driver: str) -> str:
    """Return the error message for a stack that cannot be migrated because one of its volumes uses a volume plugin."""
    return (
        f"volume {volume} needs the plugin {driver}, and pyswarm has no volume plugins: move its data to a local or "
        "NFS volume"
    )


def is_on_lan(network: Json) -> bool:
    """Return whether a network gives its containers addresses of the machine's own LAN (macvlan or ipvlan)."""
    return network["Driver"] in lan_networks.MODES


def first_health_check_delay(healthcheck: Json, *, in_image: bool = False) -> float:
    """Return the seconds until a container's first health check; 0 if it has none.

    Set `in_image` if the image defines a health check, which applies unless `healthcheck` has its own test.
    """
    healthcheck = healthcheck or {}
    if healthcheck.get("Test") == ["NONE"] or not (healthcheck.get("Test") or in_image):
        return 0.0
    if healthcheck.get("StartPeriod"):
        return (healthcheck.get("StartInterval") or 5e9) / 1e9
    return (healthcheck.get("Interval") or 30e9) / 1e9


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeCopy:
    """One Docker volume on one machine, and the pyswarm volume that gets its data."""

    name: str
    docker_name: str
    node: str
    per_node: bool = False
    """Whether other machines have their own data under this name. Such a volume is not tied to one node."""
    anonymous: bool = False
    """Whether it is an anonymous volume in pyswarm too, as those of a Compose project are."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Image:
    """The image that a service runs."""

    name: str
    digest: str = ""
    """Its digest in the registry, if it is pinned to one."""
    id: str = ""
    """Its id on the machine `node`; "" if the service has no container."""
    node: str = ""

    @classmethod
    def of(cls, reference: str, *, id: str = "", node: str = "") -> Image:
        name, _, digest = reference.partition("@")
        return cls(name=name, digest=digest, id=id, node=node)


@dataclass(frozen=True, slots=True, kw_only=True)
class SecretSource:
    """A Swarm secret, and the running container from which its value is read."""

    name: str
    id: str
    labels: Mapping[str, str]
    node: str
    container: str
    path: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SwarmService:
    """A service of Docker Swarm."""

    id: str
    name: str
    """Its name in pyswarm."""
    spec: Json
    """The Swarm service spec that `migrate --back` restores. It differs from the original in two ways: published ports
    that Swarm assigned automatically are set explicitly, and placement constraints keep the service on the nodes that
    hold its data.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class HeldVolumes:
    """The anonymous volumes of a task, which Swarm would delete together with its container."""

    node: str
    container: str
    """The name of the placeholder container. It is never started, but its mounts keep the volumes in use."""
    image: str
    volumes: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Stack:
    """A Swarm stack, a Swarm service without a stack, or a Compose project."""

    name: str
    kind: Literal["stack", "service", "project"]
    compose_file: str = ""
    """The text of the generated file; "" for a project whose own files are used."""
    services: tuple[SwarmService, ...] = ()
    containers: tuple[Json, ...] = ()
    """A project's containers as `docker inspect` shows them, sorted by number and name."""
    networks: tuple[Json, ...] = ()
    volumes: tuple[VolumeCopy, ...] = ()
    docker_volumes: tuple[Json, ...] = ()
    """A project's named volumes, including those that are not copied, such as NFS volumes."""
    held: tuple[HeldVolumes, ...] = ()
    images: Mapping[str, Image] = field(default_factory=dict[str, Image])
    """Each service's image, by the service's name in pyswarm."""
    secrets: tuple[SecretSource, ...] = ()
    configs: tuple[Json, ...] = ()
    ports: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    """Messages about what changes or is not migrated."""
    blockers: tuple[str, ...] = ()
    """The reasons why it cannot be migrated yet, each with its fix."""
    health_delay: float = 0.0
    """The seconds that its services wait for their first health checks when they start."""
    stop_grace: float = 10.0
    """Seconds that the slowest container may take to stop."""

    @property
    def title(self) -> str:
        kinds = {"stack": "Swarm stack", "service": "Swarm service", "project": "Compose project"}
        return f"{kinds[self.kind]} {self.name}"


Group = tuple[Stack, ...]
"""Stacks that share a network or a volume, and therefore move together."""


def names(group: Group) -> str:
    """Return the names of a group of stacks, separated by spaces, for use as arguments of `pyswarm migrate`."""
    return " ".join(each.name for each in group)


def copies(group: Group) -> tuple[VolumeCopy, ...]:
    """Return the volumes to copy when this group of stacks is migrated, without duplicates."""
    return tuple(dict.fromkeys(each for stack in group for each in stack.volumes))
