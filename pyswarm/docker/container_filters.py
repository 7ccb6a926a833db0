"""The container filters of `docker ps`. Does no I/O.

If a key has several values, one must match; for labels, all must."""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from pyswarm.docker import container_state
from pyswarm.docker.container_state import STATES, State, health, state
from pyswarm.docker.filters import by_key, met
from pyswarm.docker.human import image
from pyswarm.docker.labels import carries, of_container
from pyswarm.docker.names import part_of
from pyswarm.docker.ports import among
from pyswarm.docker.replica_names import listed_name
from pyswarm.errors import Invalid, NotFound
from pyswarm.identity.container_ids import container_id, container_name
from pyswarm.images.references import familiar, tagged
from pyswarm.objects import Task
from pyswarm.specs import PortConfig

Ports = Sequence[tuple[int, str]]
"""A list of (port number, protocol)."""
Place = tuple[float, str]
"""A container's sort key in a newest-first list, used to evaluate the `before` and `since` filters."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Traits:
    """The attributes of a container that filters match against."""

    id: str
    name: str
    state: State
    aliases: Collection[str] = ()
    """The container's other names."""
    image: str = ""
    """The image as in the spec, with its digest."""
    image_id: str = ""
    """The image id without `sha256:`, or "" if it is unknown."""
    exit_code: int = 0
    health: str = ""
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    networks: Mapping[str, str] = field(default_factory=dict[str, str])
    """Network names by id."""
    mounts: Collection[str] = ()
    """The sources and targets of the container's mounts."""
    published: Ports = ()
    exposed: Ports = ()
    is_task: bool = True
    """Whether the container is a task of a service, as opposed to a standalone container."""


def traits(task: Task, networks: Mapping[str, str]) -> Traits:
    """Return the attributes of a task's container that filters match against. `networks` maps network ids to names."""
    status, spec = task.status, task.spec.container
    return Traits(
        id=container_id(task),
        name=listed_name(task),
        aliases=(container_name(task),),
        state=state(task),
        image=spec.image,
        image_id=status.image_id,
        exit_code=container_state.last_exit_code(task),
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
    """Return the container's ports that are reached through the routing mesh."""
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
    """Match a regular expression against each name, with or without its leading slash."""
    return any(part_of(value, name) or part_of(value, f"/{name}") for name in (found.name, *found.aliases))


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
"""The filters that select by position relative to another container: `before` and `since`."""
_VALUES: Mapping[str, Sequence[str]] = {
    "status": STATES,
    "health": ("starting", "healthy", "unhealthy", "none"),
    "is-task": ("true", "1", "false", "0"),
}


# ------------------------------------------------------------------------------------------- all of them


def check(pairs: Sequence[tuple[str, str]], more: Sequence[str] = ()) -> None:
    """Raise Invalid for an unknown filter key or an invalid value. `more` lists additional keys that the caller
    handles."""
    by_key(pairs, sorted({*_MATCHERS, *PLACES, *more}))
    for key, value in pairs:
        if key in _VALUES and value not in _VALUES[key]:
            raise Invalid(f"invalid filter '{key}={value}': choose one of {', '.join(_VALUES[key])}")
        if key == "exited" and not value.removeprefix("-").isdecimal():
            raise Invalid(f"invalid filter 'exited={value}': the value must be a numeric exit code")


def any_state(pairs: Sequence[tuple[str, str]]) -> bool:
    """Return whether the filters imply `--all`, so that containers that are not running are listed too.

    Only a `status` filter implies `--all`. The `exited` and `before` filters deliberately do not: such a listing is
    often used to remove containers, so listing more of them would be dangerous."""
    return any(key == "status" for key, _ in pairs)


def chosen[T](found: Sequence[T], traits: Callable[[T], Traits], pairs: Sequence[tuple[str, str]]) -> list[T]:
    """Return the containers (ordered newest first) that pass all filters. Raises NotFound if `before` or `since` names
    an unknown container."""
    every, between = [traits(each) for each in found], Between(pairs)
    for index, each in enumerate(every):
        between.see(each, (index, ""))
    first, last = between.bounds()
    return [found[i] for i, each in enumerate(every) if first < (i, "") < last and passes(each, pairs)]


def passes(found: Traits, pairs: Sequence[tuple[str, str]]) -> bool:
    """Return whether a container passes all filters except `before` and `since`."""
    return met(by_key(pairs), lambda key, value: key not in _MATCHERS or _MATCHERS[key](found, value))


class Between:
    """Finds the range of containers that the `before` and `since` filters of `docker ps` select.

    Each of these filters names a container, whose position in the newest-first list is one end of the range. Call `see`
    for every container, in any order, and then call `bounds` to get the range.
    """

    def __init__(self, pairs: Sequence[tuple[str, str]]) -> None:
        self.named = [pair for pair in pairs if pair[0] in PLACES]
        self._by_name: dict[str, Place] = {}
        self._by_id: dict[str, Place] = {}

    def see(self, found: Traits, place: Place) -> None:
        for _, ref in self.named:
            if ref.removeprefix("/") in (found.name, *found.aliases):
                self._by_name[ref] = min(place, self._by_name.get(ref, place))
            elif found.id.startswith(ref):
                self._by_id[ref] = min(place, self._by_id.get(ref, place))

    def bounds(self) -> tuple[Place, Place]:
        """Return the two list positions between which the selected containers lie, both exclusive.

        Raises NotFound if a `before` or `since` filter names a container that was never passed to `see`.
        """
        first, last = (-math.inf, ""), (math.inf, "")
        positions = self._by_id | self._by_name  # a name such as `db` may also begin another container's id
        for key, ref in self.named:
            if (position := positions.get(ref)) is None:
                raise NotFound(f"No such container: {ref}")
            first, last = (max(first, position), last) if key == "before" else (first, min(last, position))
        return first, last
