"""The filters of containers, as docker has them for `ps`; pure.

Of several values of a key one has to match, of labels all.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TypeVar

from pyswarm.docker.filters import by_key, met
from pyswarm.docker.human import image
from pyswarm.docker.labels import carries, of_container
from pyswarm.docker.names import part_of
from pyswarm.docker.ports import among
from pyswarm.errors import Invalid, NotFound
from pyswarm.images.references import familiar, tagged
from pyswarm.objects import Task
from pyswarm.specs import PortConfig
from pyswarm.status.container_state import STATES, State, health, state

Ports = Sequence[tuple[int, str]]
"""Number and protocol of each."""
Place = tuple[float, str]
"""What a list is sorted by."""
T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class Traits:
    """What a container is chosen by."""

    id: str
    name: str
    state: State
    image: str = ""
    """As its spec has it, with its digest."""
    image_id: str = ""
    """Without `sha256:`; "" where it is not known."""
    exit_code: int = 0
    health: str = ""
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    networks: Mapping[str, str] = field(default_factory=dict[str, str])
    """Names by id."""
    mounts: Collection[str] = ()
    """Sources and targets."""
    published: Ports = ()
    exposed: Ports = ()
    is_task: bool = True
    """Whether it is a service's."""


def traits(task: Task, networks: Mapping[str, str]) -> Traits:
    """Of a service's container; `networks` are names by id."""
    status, spec = task.status, task.spec.container
    return Traits(
        id=task.id,
        name=task.name,
        state=state(task),
        image=spec.image,
        image_id=status.image_id,
        exit_code=status.exit_code or 0,
        health=health(status),
        labels={**task.service_labels, **of_container(task)},
        networks={each.network_id: networks.get(each.network_id, "") for each in task.networks},
        mounts=[text for mount in spec.mounts for text in (mount.source, mount.target)],
        published=published(status.ports),
        exposed=exposed((*status.ports, *meshed(task))),
    )


def published(ports: Sequence[PortConfig]) -> Ports:
    return [(port.published_port, port.protocol) for port in ports]


def exposed(ports: Sequence[PortConfig]) -> Ports:
    return [(port.target_port, port.protocol) for port in ports]


def meshed(task: Task) -> Sequence[PortConfig]:
    """The ports that the routing mesh reaches the container at."""
    return [port for port in task.endpoint.ports if port.publish_mode == "ingress"]


# ------------------------------------------------------------------------------------------- one filter each


def _ancestor(found: Traits, value: str) -> bool:
    id = value.removeprefix("sha256:")
    return (
        value in (found.image, found.image.partition("@")[2])
        or familiar(tagged(value)) == familiar(tagged(image(found.image)))
        or (len(id) >= 4 and found.image_id.startswith(id))
    )


def _name(found: Traits, value: str) -> bool:
    """A regular expression, with or without the slash."""
    return part_of(value, found.name) or part_of(value, f"/{found.name}")


def _network(found: Traits, value: str) -> bool:
    return any(value == name or id.startswith(value) for id, name in found.networks.items())


_MATCHERS: Mapping[str, Callable[[Traits, str], bool]] = {
    "ancestor": _ancestor,
    "exited": lambda found, value: found.state == "exited" and str(found.exit_code) == value,
    "expose": lambda found, value: among(found.exposed, value),
    "health": lambda found, value: (found.health or "none") == value,
    "id": lambda found, value: found.id.startswith(value),
    "is-task": lambda found, value: found.is_task == (value in ("true", "1")),
    "label": lambda found, value: carries(found.labels, value),
    "name": _name,
    "network": _network,
    "publish": lambda found, value: among(found.published, value),
    "status": lambda found, value: found.state == value,
    "volume": lambda found, value: value in found.mounts,
}
PLACES = ("before", "since")
"""Those that name another container."""
_VALUES: Mapping[str, Sequence[str]] = {
    "status": STATES,
    "health": ("starting", "healthy", "unhealthy", "none"),
    "is-task": ("true", "1", "false", "0"),
}


# ------------------------------------------------------------------------------------------- all of them


def check(pairs: Sequence[tuple[str, str]], more: Sequence[str] = ()) -> None:
    """Raise Invalid for a key that containers cannot be filtered by, and for a value that it cannot have. `more` are
    keys that somebody else answers."""
    by_key(pairs, sorted({*_MATCHERS, *PLACES, *more}))
    for key, value in pairs:
        if key in _VALUES and value not in _VALUES[key]:
            raise Invalid(f"invalid filter '{key}={value}': choose one of {', '.join(_VALUES[key])}")
        if key == "exited" and not value.removeprefix("-").isdecimal():
            raise Invalid(f"invalid filter 'exited={value}': write an exit code")


def any_state(pairs: Sequence[tuple[str, str]]) -> bool:
    """Whether the filters mean containers that do not run, too. To ask for an exit code, or for what was made before
    another container, does not: what is listed is often removed."""
    return any(key == "status" for key, _ in pairs)


def chosen(found: Sequence[T], traits: Callable[[T], Traits], pairs: Sequence[tuple[str, str]]) -> list[T]:
    """Those that pass all filters, of containers of which the newest comes first. Raises NotFound for one that `before`
    or `since` names."""
    every, between = [traits(each) for each in found], Between(pairs)
    for index, each in enumerate(every):
        between.see(each, (index, ""))
    first, last = between.bounds()
    return [found[i] for i, each in enumerate(every) if first < (i, "") < last and passes(each, pairs)]


def passes(found: Traits, pairs: Sequence[tuple[str, str]]) -> bool:
    """Whether a container passes the filters, but for `PLACES`."""
    return met(by_key(pairs), lambda key, value: key not in _MATCHERS or _MATCHERS[key](found, value))


class Between:
    """What `before` and `since` leave of a list that has the newest first. It is shown all containers, in any order."""

    def __init__(self, pairs: Sequence[tuple[str, str]]) -> None:
        self.named = [pair for pair in pairs if pair[0] in PLACES]
        self._places: dict[str, Place] = {}

    def see(self, found: Traits, place: Place) -> None:
        for _, ref in self.named:
            if found.id.startswith(ref) or ref.removeprefix("/") == found.name:
                self._places[ref] = min(place, self._places.get(ref, place))

    def bounds(self) -> tuple[Place, Place]:
        """Neither belongs to it. Raises NotFound for a container that is named, and was not seen."""
        first, last = (-math.inf, ""), (math.inf, "")
        for key, ref in self.named:
            if (place := self._places.get(ref)) is None:
                raise NotFound(f"No such container: {ref}")
            first, last = (max(first, place), last) if key == "before" else (first, min(last, place))
        return first, last
