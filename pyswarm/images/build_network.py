"""The network in which a build's steps run."""

from enum import Enum, auto

_TASK_PREFIX = "container:"


class BuildNetwork(Enum):
    """What Compose's `build.network` or `--network` means. Requests carry the user's text, which `parse` reads."""

    OWN = auto()
    """A namespace for the step alone, which reaches what a task without networks reaches."""
    NONE = auto()
    """A namespace with only a loopback."""
    HOST = auto()
    """The node's network."""
    TASK = auto()
    """The namespace of a task on the node."""
    NAMED = auto()
    """Any other name. The Engine API starts a task on that network for the build to join, and a node refuses it."""

    @classmethod
    def parse(cls, text: str) -> BuildNetwork:
        if text.startswith(_TASK_PREFIX):
            return cls.TASK
        return {"": cls.OWN, "default": cls.OWN, "none": cls.NONE, "host": cls.HOST}.get(text, cls.NAMED)

    @property
    def is_isolated(self) -> bool:
        """Whether a step reaches neither the node's loopback nor the cluster's networks. Others need the admin role."""
        return self in (BuildNetwork.OWN, BuildNetwork.NONE)


def format_task_network(task_id: str) -> str:
    """Return the text that selects a task's namespace."""
    return f"{_TASK_PREFIX}{task_id}"


def parse_joined_task(text: str) -> str | None:
    """Return the task or container that the text names, or None unless it stands for `BuildNetwork.TASK`."""
    return text.removeprefix(_TASK_PREFIX) if text.startswith(_TASK_PREFIX) else None
