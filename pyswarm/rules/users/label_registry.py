"""Lists every label and name that pyswarm acts on, and who may set it. Does no I/O.

`manager.auth.claims` enforces these tables, and the manual's are generated from them."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Literal

from pyswarm.docker.replica_names import numbered_name
from pyswarm.identity.workloads import HAS_COMPOSE_NAMES
from pyswarm.specs import ServiceSpec

Place = Literal["service", "container", "network", "volume", "secret", "config", "node"]
"""What carries a label. The labels in a mount count as its volume's."""


class Setter(Enum):
    """Who may set a label or name, and to which values. Limits on values bind only the operators of single stacks."""

    OPERATOR = "Operator"
    OWN_STACK = "Operator, to the stack's name"
    OWN_OBJECT = "Operator, to a name in the stack"
    FREE_DNS_NAME = "Operator, except to another stack's full name"
    FREE_CONTAINER_NAME = "Operator, except to an id or a name in use outside the stack"
    CLUSTER_OPERATOR = "Operator of the whole cluster"
    ADMIN = "Administrator"
    MANAGERS = "The managers, who overwrite other values"


@dataclass(frozen=True, slots=True)
class Label:
    places: tuple[Place, ...]
    """Where the label has an effect. Anywhere else it is plain text."""
    setter: Setter
    effect: str
    """What pyswarm does with it. The manual sends its readers here for this."""


@dataclass(frozen=True, slots=True)
class Name:
    values: Callable[[ServiceSpec], Iterable[str]]
    setter: Setter


def _labels(places: tuple[Place, ...], setter: Setter, effects: Mapping[str, str]) -> dict[str, Label]:
    return {key: Label(places, setter, effect) for key, effect in effects.items()}


LABELS: Mapping[str, Label] = {
    **_labels(
        ("service", "container", "network", "volume", "secret", "config"),
        Setter.OWN_STACK,
        {
            "com.docker.stack.namespace": "Names its stack",
            "com.docker.compose.project": "Names its Compose project",
        },
    ),
    "pyswarm.backup": Label(
        ("service", "container", "volume"),
        Setter.OPERATOR,
        "With `false`, keeps a volume, or the directories that it binds, out of the cluster's backups",
    ),
    "pyswarm.lent-to": Label(
        ("network", "volume", "secret", "config"), Setter.OPERATOR, "Lets the listed stacks see and use it"
    ),
    "pyswarm.container-name": Label(
        ("service",), Setter.FREE_CONTAINER_NAME, "Holds `container_name`, a name on the Docker socket"
    ),
    "pyswarm.one-off-of": Label(
        ("service",), Setter.OWN_OBJECT, "Names the service whose registry login and node it uses"
    ),
    **_labels(
        ("service",),
        Setter.OPERATOR,
        {
            "com.docker.stack.image": "Holds the image as the Compose file names it",
            "pyswarm.config-hash": "Holds the result of `compose config --hash`",
            "pyswarm.defaults": "Selects the rules of a Compose-style stack",
            "pyswarm.implicit-restart": "Marks the restart policy as a default",
            "pyswarm.remove-on-exit": "Holds the `--rm` of `compose run -d`",
            "pyswarm.successor": "Names the Compose service that took over its volume",
            "pyswarm.owners": "Lists the mounts that follow the owners of the project's files",
            "pyswarm.bind.nodes": "Lists the nodes that have each mounted path",
            "pyswarm.bind.no-backup": "Lists the mounts of nodes' directories that have `backup: false`",
            "pyswarm.bind.pinned": "Keeps it on its node, even for read-only paths",
            "pyswarm.bind.shared": "Holds `shared_binds: true`",
        },
    ),
    "com.docker.compose.network": Label(("network",), Setter.OPERATOR, "Holds its key in the Compose file"),
    "com.docker.compose.version": Label(
        ("service", "container", "network"), Setter.OPERATOR, "Holds the version of `pyswarm compose`"
    ),
    "pyswarm.migrated": Label(("service", "secret"), Setter.OPERATOR, "Marks it as handled by `migrate`"),
    **_labels(
        ("service", "container"),
        Setter.OPERATOR,
        {
            "com.docker.compose.service": "Names its service in the project",
            "com.docker.compose.oneoff": "Marks a container of `compose run`",
            "com.docker.compose.image": "Holds the image's id",
            "pyswarm.mounted-images": "Holds the ids of the images that it mounts",
            "com.docker.compose.config-hash": "Shows `pyswarm.config-hash` in `inspect`",
            "com.docker.compose.container-number": "Gives `migrate` the replica's number",
            "com.docker.compose.depends_on": "Gives `migrate` the dependencies",
            "com.docker.compose.project.config_files": "Lists the project's Compose files",
            "com.docker.compose.project.environment_file": "Lists the project's env files",
            "com.docker.compose.project.working_dir": "Names the project's directory",
        },
    ),
    **_labels(
        ("container",),
        Setter.CLUSTER_OPERATOR,
        {
            f"com.docker.swarm.{field}": "Identifies a task; overwritten on real tasks"
            for field in ("node.id", "service.id", "service.name", "task", "task.id", "task.name")
        },
    ),
    **_labels(
        ("container",),
        Setter.OPERATOR,
        {
            "pyswarm.visible-to": "Lists the stacks that may see and use an image committed from it",
            "pyswarm.anonymous-volume.discard": "Holds `keep_anonymous_volumes: false`",
            "pyswarm.anonymous-volume.hand-over": "Gives what a `pre_deploy` command writes to its service",
            "pyswarm.anonymous-volume.renewed": "Counts the uses of `--renew-anon-volumes`",
        },
    ),
    **_labels(
        ("volume",),
        Setter.MANAGERS,
        {
            f"pyswarm.anonymous-volume.{field}": f"Shows the {field} of an inherited volume"
            for field in ("service", "replica", "path")
        },
    ),
    "pyswarm.anonymous-volume.left-on": Label(
        ("volume",), Setter.CLUSTER_OPERATOR, "Lists the lost nodes that have earlier data"
    ),
    **_labels(
        ("volume",),
        Setter.OWN_OBJECT,
        {
            "pyswarm.slot-of": "Names the volume whose settings this per-slot volume follows",
            "pyswarm.kept-of": "Names the volume whose earlier data it holds",
        },
    ),
    **_labels(
        ("volume",),
        Setter.OPERATOR,
        {
            "com.docker.volume.anonymous": "Marks it as anonymous",
            "pyswarm.kept-cause": "Says why that earlier data is kept",
            "pyswarm.kept-source": "Names the bind or the anonymous volume whose earlier files it holds",
            "pyswarm.kept-path": "Names the directory of those files in the bind",
            "pyswarm.bind.path": "Names the project path that it holds",
            "pyswarm.bind.file": "Marks it as holding a single file",
            "pyswarm.bind.sends": "Records what a deploy sends of each path",
            "pyswarm.bind.unfinished": "Marks an unfinished first copy",
            "pyswarm.bind.per-node-until-changed": "Gives it a home node once its file changes",
        },
    ),
    "pyswarm.version-of": Label(("secret", "config"), Setter.OWN_OBJECT, "Names what it is a version of"),
    "pyswarm.git-credentials": Label(("secret",), Setter.OPERATOR, "Lets the web UI remove a git login"),
    "pyswarm.dns-provider": Label(("secret",), Setter.ADMIN, "Marks it as created by `domain dns`"),
    "pyswarm.container": Label(("config",), Setter.CLUSTER_OPERATOR, "Removes it with the named container"),
    **_labels(
        ("node",),
        Setter.ADMIN,
        {
            "pyswarm.dns": "Sets its addresses in DNS records",
            "pyswarm.docker-socket": "Lets a worker's containers mount the Docker socket",
        },
    ),
}

NAMES: Mapping[str, Name] = {
    "numbered container name": Name(
        lambda spec: [numbered_name(spec.labels, spec.name, 1)] if HAS_COMPOSE_NAMES.holds(spec) else [],
        Setter.FREE_DNS_NAME,
    ),
    "host name": Name(lambda spec: [spec.task.container.hostname], Setter.FREE_DNS_NAME),
    "network alias": Name(
        lambda spec: (alias for network in spec.task.networks for alias in network.aliases),
        Setter.FREE_DNS_NAME,
    ),
}
"""The names that lead to a service's containers, other than its own name, its labels and its domains."""


def setter_of(place: str, key: str) -> Setter:
    """Return who may set the label `key` in this place."""
    label = LABELS.get(key)
    return label.setter if label is not None and place in label.places else Setter.OPERATOR


def inheritable(image_labels: Mapping[str, str]) -> dict[str, str]:
    """Return the labels that a stack's container takes from its image: those that any operator could set on it."""
    return {
        key: value for key, value in image_labels.items() if setter_of("container", key) is Setter.OPERATOR
    }
