"""Keeps a project from being deployed to a cluster other than those that its Compose file names."""

from compose.errors import ComposeErrors, Problem
from compose.tree import below, sequence
lazy from compose.project import Project
lazy from pyswarm.client import Client


async def check_cluster(client: Client, project: Project | None) -> None:
    """Raise ComposeErrors if the top-level `x-pyswarm.cluster` does not have the id of the client's cluster."""
    if project is None or (node := below(project.tree, "x-pyswarm", "cluster")) is None:
        return
    allowed = [entry.value for entry in sequence(node) or [node] if isinstance(entry.value, str)]
    cluster = (await client.info()).cluster
    actual = cluster.id if cluster is not None else "unknown"
    if actual not in allowed:
        message = (
            f"this project is for cluster {' or '.join(allowed) or '(no id given)'}, but this one is {actual}: "
            "select another context, or add this id to the file"
        )
        raise ComposeErrors([Problem(message, *project.place("x-pyswarm", "cluster"))])
