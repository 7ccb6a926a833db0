"""Checks whether this version of pyswarm may read and write the stored cluster state, by the schema number in the
cluster record. Does no I/O.

New fields and kinds of object do not need a new schema number: missing fields read as their defaults, and unknown
fields are preserved (`pyswarm.plumbing.message`). A new number is needed only when an older pyswarm would do harm with
a newer one's data. The leader may store a new number only once all managers support it."""

from collections.abc import Iterable

from pyswarm import __version__
from pyswarm.errors import Conflict, Fatal
from pyswarm.objects import SCHEMA_VERSION, Cluster, Object


def refuse_newer(objects: Iterable[Object]) -> None:
    """Raise Fatal if the cluster record has a newer schema than this version supports."""
    for obj in objects:
        if isinstance(obj, Cluster) and obj.schema_version > SCHEMA_VERSION:
            raise Fatal(
                f"the cluster's state has schema {obj.schema_version}, written by a newer pyswarm, and this version "
                f"({__version__}) reads only schemas up to {SCHEMA_VERSION}: "
                "install the version that the other managers run"
            )


def check_joining_manager(cluster: Cluster | None, schema_version: int) -> None:
    """Raise Conflict if a manager that reads schemas up to `schema_version` could not read this cluster's state."""
    if cluster is not None and schema_version < cluster.schema_version:
        raise Conflict(
            f"this node cannot be a manager, because the cluster's state has schema {cluster.schema_version}, and "
            f"the node reads only schemas up to {schema_version}: upgrade it first"
        )
