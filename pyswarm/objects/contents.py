"""What a writable mount holds, as its node has seen it. See `pyswarm.rules.data`."""

from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseFiles(Message):
    """A database's files in a mount."""

    engine: str = ""
    """An `Engine.name` from `pyswarm.rules.data.engines`; "" if the database has not been identified."""
    version: str = ""
    """The version that the files state, such as `16` or `10.11.6`; "" if they state none."""
    path: str = ""
    """Their directory below the mount's target, such as `18/docker`; "" for the target itself."""
    c_library: str = ""
    """That of the PostgreSQL server that last ran on them (`pyswarm.rules.data.c_libraries`); "" if unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MountContent(Message):
    """What a task has found in one of its writable mounts."""

    target: str
    """The normalized path in the container."""
    source: str = ""
    """The mount's `source` in the spec: a volume's name or a path on the node. An anonymous volume has none."""
    subpath: str = "/"
    """The normalized part of the volume that is mounted."""
    has_content: bool = False
    database: DatabaseFiles | None = None
    image: str = ""
    """Only in a volume's record: the image that last opened the database, at `target`. An upgrade needs it."""
    is_on_own_disk: bool = False
    """Whether the mount is of a node's directory that is known not to be shared storage, such as NFS."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PastContent(Message):
    """A database that a volume held before another version took its place."""

    content: MountContent
    until: float
