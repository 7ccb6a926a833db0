"""Finds a project's provider services. `deployer.projects.provider` runs their programs. Does no I/O."""

from collections.abc import Sequence

lazy from compose.project import Project


def providers(project: Project, names: Sequence[str] | None = None) -> list[str]:
    """Return the provider services among `names` and their dependencies, in dependency order."""
    found: dict[str, None] = {}

    def visit(name: str) -> None:
        if name in found:
            return
        for other in sorted(project.dependencies(name)):
            visit(other)
        if project.has_provider(name):
            found[name] = None

    for name in sorted(project.services if names is None else names):
        visit(name)
    return list(found)
