"""Finds the files that a project declares as secrets, which no build context may hold. Blocking."""

from pathlib import Path

from compose.builds import Build
from compose.paths import is_remote
from pyswarm.errors import Invalid


def locate_secrets(build: Build) -> frozenset[Path]:
    """Return the paths to withhold from the build's contexts, as a walk that follows no link meets them.

    A secret that is a link gives two paths: its target, and the link itself, which changes with the target's name."""
    declared = [Path(file) for file in build.secret_files if "\0" not in file]
    targets = (path.resolve() for path in declared)
    links = (path.parent.resolve() / path.name for path in declared)
    return frozenset((*targets, *links))


def is_secret(build: Build, path: Path) -> bool:
    """Return whether the path leads to a secret's file, or into a secret's directory."""
    return any(map(path.resolve().is_relative_to, locate_secrets(build)))


def explain_missing_source(build: Build, source: str) -> str | None:
    """Return the cause and the fix if a step lacks `source`, a path in one of the contexts, because it is a secret."""
    if not any(is_secret(build, context / source) for context in _list_local_contexts(build)):
        return None
    return (
        f"The Compose file declares {source} as a secret, so it is left out of the build context: list the secret "
        "in `build.secrets` and read it with `RUN --mount=type=secret`, or list it in the service's `secrets`"
    )


def refuse_unfiltered_secrets(build: Build) -> None:
    """Raise Invalid if the node would copy a secret. With a URL as the main context, the client sends no files, and
    the node reads the additional directories whole."""
    if not is_remote(build.context):
        return
    for context in _list_local_contexts(build):
        if secrets := sorted(path for path in locate_secrets(build) if path.is_relative_to(context)):
            raise Invalid(
                f"the additional context {context} holds the secret {secrets[0]}, which a build from a URL cannot "
                "leave out: move the secret out of that directory"
            )


def _list_local_contexts(build: Build) -> list[Path]:
    locations = (build.context, *build.additional_contexts.values())
    return [Path(location).resolve() for location in locations if location.startswith("/")]
