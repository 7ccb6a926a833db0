"""The steps of a plan. Each says what is to be done, and leaves no choice to `deployer.projects.apply`."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deployer.projects.containers import Container, short_name
from deployer.projects.events import Status
from deployer.projects.service_images import ServiceImage
from pyswarm.objects import Kind, Network, Service, Task, Volume
from pyswarm.specs import ServiceSpec

if TYPE_CHECKING:
    from compose.convert import Build, StackSpecs

Groups = Sequence[Sequence[Service]]
"""Services in the order in which they stop. Those of one group stop together."""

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
    specs: StackSpecs
    checkable: StackSpecs
    """The specs as the managers can check them before the plan's earlier steps have run."""
    forced: Collection[str]
    """The services whose containers are recreated even if nothing has changed."""
    grace: float | None


@dataclass(frozen=True, slots=True)
class Amend:
    service: Service
    change: Callable[[ServiceSpec], ServiceSpec]
    force: bool = False
    """Replace the containers even if the spec stays the same."""


@dataclass(frozen=True, slots=True)
class Scale:
    service: Service
    count: int


@dataclass(frozen=True, slots=True)
class Start:
    service: Service
    resumes: bool
    """Whether its containers can start again. Otherwise they are replaced."""
    only: Sequence[Task] | None = None
    """The exited containers, if others still run."""


@dataclass(frozen=True, slots=True)
class ServiceRestart:
    service: Service
    running: Sequence[Container]
    start: Start | None
    """How to start the containers that do not run, if there are any."""


@dataclass(frozen=True, slots=True)
class Restart:
    members: Sequence[ServiceRestart]
    """These restart together."""
    grace: float | None
    rereads_files: bool
    """Whether an edited secret or config takes effect, which needs new containers."""


@dataclass(frozen=True, slots=True)
class AwaitStart:
    service_ids: Sequence[str]
    healthy: bool = False
    timeout: float | None = None
    before: Mapping[str, Task] | None = None
    """The containers' tasks before the command, by name. With them, new and recreated containers are reported."""
    restarted: Sequence[Task] = ()
    """Tasks that were just restarted. Until the managers know of that, they show the previous processes' health."""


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
    groups: Groups
    grace: float | None


@dataclass(frozen=True, slots=True)
class Remove:
    groups: Groups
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
    | Scale
    | Start
    | Restart
    | AwaitStart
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
        case Start(service=service):
            return [Status("Service", short_name(service), "Starting")]
        case Restart(members=members):
            return [Status("Service", short_name(each.service), "Restarting") for each in members]
        case Pause(container=container, paused=paused):
            return [Status("Container", container.name, "Pausing" if paused else "Unpausing")]
        case Signal(containers=containers):
            return [Status("Container", container.name, "Killing") for container in containers]
        case Stop(groups=groups):
            return [Status("Service", short_name(each), "Stopping") for group in groups for each in group]
        case Remove(groups=groups):
            return [Status("Service", short_name(each), "Removing") for group in groups for each in group]
        case RemoveNetwork(network=network):
            return [Status("Network", network.spec.name, "Removing")]
        case RemoveUnused(kind=kind, name=name):
            return [Status(kind.capitalize(), name, "Removing")]
        case RemoveVolume(volume=volume):
            return [Status("Volume", volume.spec.name, "Removing")]
        case RemoveImage(name=name):
            return [Status("Image", name, "Removing")]
        case Deploy() | Amend() | Scale() | AwaitStart():
            return []
