"""The steps of a plan. Each says what is to be done, and leaves no choice to `deployer.projects.apply`."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deployer.projects.containers import Container, short_name
from deployer.projects.events import Status
from deployer.projects.observed import Order
from deployer.projects.service_images import ServiceImage
from pyswarm.objects import Kind, Network, Service, Task, Volume
from pyswarm.specs import Dependency, ServiceSpec

if TYPE_CHECKING:
    from compose.convert import Build, StackSpecs

PROVIDER_PROGRESS = {
    "up": ("Creating", "Created"),
    "stop": ("Stopping", "Stopped"),
    "down": ("Removing", "Removed"),
}
"""The status before and after each command of a provider."""


@dataclass(frozen=True, slots=True)
class Warn:
    text: str


@dataclass(frozen=True, slots=True)
class PullImage:
    image: ServiceImage
    quiet: bool = False
    """Leave out the progress of its layers."""


@dataclass(frozen=True, slots=True)
class BuildImages:
    builds: Sequence[Build]
    names: Sequence[str]
    """Their images, as the file names them."""
    quiet: bool = False
    for_deploy: bool = False
    """Have the images removed once they are superseded."""


@dataclass(frozen=True, slots=True)
class PushImage:
    name: str


@dataclass(frozen=True, slots=True)
class RunProvider:
    service: str
    command: str


@dataclass(frozen=True, slots=True)
class Deploy:
    """Creates and recreates containers, without starting them."""

    specs: StackSpecs
    checkable: StackSpecs
    """The specs as the managers can check them before the plan's earlier steps have run."""
    grace: float | None


@dataclass(frozen=True, slots=True)
class Amend:
    service: Service
    change: Callable[[ServiceSpec], ServiceSpec]


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceStart:
    """One service's part of a `Start` or a `Restart`."""

    service: Service
    conditions: Sequence[Dependency]
    """What has to hold first."""
    is_needed: bool
    """Whether the managers have to start anything. Otherwise the starts that are under way are only awaited."""
    starting: Sequence[str]
    """The names of the containers that start."""
    running: Sequence[Container]
    exited: Sequence[Task]
    """The containers that have exited by themselves, and can start one by one."""
    earlier: Collection[str]
    """The ids of the tasks for which this start does not answer."""
    replaces: bool = False
    """Replace the containers, because they cannot start again."""
    rereads_files: bool = False
    """Let an edited secret or config take effect, which needs new containers."""
    count: int | None = None
    """A new number of replicas."""


@dataclass(frozen=True, slots=True)
class Start:
    members: Mapping[str, ServiceStart]
    """By the service's id."""
    order: Order
    healthy: bool = False
    """Wait at the end until all containers are healthy, or have completed if a service awaits that."""
    timeout: float | None = None

    @property
    def services(self) -> list[Service]:
        return [self.members[id].service for id in self.order]


@dataclass(frozen=True, slots=True)
class Restart:
    """Restarts the running containers, and starts the others."""

    members: Mapping[str, ServiceStart]
    order: Order
    grace: float | None
    rereads_files: bool
    """Let an edited secret or config take effect in running containers too."""


@dataclass(frozen=True, slots=True)
class Pause:
    container: Container
    paused: bool


@dataclass(frozen=True, slots=True)
class Signal:
    containers: Sequence[Container]
    name: str


@dataclass(frozen=True, slots=True)
class Stop:
    services: Mapping[str, Service]
    """By id."""
    order: Order
    grace: float | None


@dataclass(frozen=True, slots=True)
class Remove:
    services: Mapping[str, Service]
    order: Order
    grace: float | None
    volumes: bool
    """Delete the containers' anonymous volumes too."""


@dataclass(frozen=True, slots=True)
class RemoveNetwork:
    """Removes a network whose settings have changed. Its stopped services stay, and so keep their volumes."""

    network: Network
    services: Sequence[Service]


@dataclass(frozen=True, slots=True)
class RemoveUnused:
    """Removes a network, secret or config, unless it is still in use."""

    kind: Kind
    id: str
    name: str


@dataclass(frozen=True, slots=True)
class RemoveVolume:
    volume: Volume


@dataclass(frozen=True, slots=True)
class RemoveImage:
    name: str


Action = (
    PullImage
    | BuildImages
    | PushImage
    | RunProvider
    | Deploy
    | Amend
    | Start
    | Restart
    | Pause
    | Signal
    | Stop
    | Remove
    | RemoveNetwork
    | RemoveUnused
    | RemoveVolume
    | RemoveImage
)
Step = Action | Status | Warn
"""A `Status` or a `Warn` is only shown, also in a dry run."""


def describe(step: Action) -> list[Status]:
    """Return the lines that stand for a step in a dry run. Only the managers can say what a `Deploy` changes."""
    match step:
        case PullImage(image=image):
            return [Status("Image", image.name, "Pulling")]
        case BuildImages(names=names):
            return [Status("Image", name, "Building") for name in names]
        case PushImage(name=name):
            return [Status("Image", name, "Pushing")]
        case RunProvider(service=name, command=command):
            return [Status("Service", name, PROVIDER_PROGRESS[command][0])]
        case Start(members=members, order=order):
            return [Status("Container", name, "Starting") for id in order for name in members[id].starting]
        case Restart(members=members, order=order):
            return [Status("Service", short_name(members[id].service), "Restarting") for id in order]
        case Pause(container=container, paused=paused):
            return [Status("Container", container.name, "Pausing" if paused else "Unpausing")]
        case Signal(containers=containers):
            return [Status("Container", container.name, "Killing") for container in containers]
        case Stop(services=services, order=order):
            return [Status("Service", short_name(services[id]), "Stopping") for id in order]
        case Remove(services=services, order=order):
            return [Status("Service", short_name(services[id]), "Removing") for id in order]
        case RemoveNetwork(network=network):
            return [Status("Network", network.spec.name, "Removing")]
        case RemoveUnused(kind=kind, name=name):
            return [Status(kind.capitalize(), name, "Removing")]
        case RemoveVolume(volume=volume):
            return [Status("Volume", volume.spec.name, "Removing")]
        case RemoveImage(name=name):
            return [Status("Image", name, "Removing")]
        case Deploy() | Amend():
            return []
