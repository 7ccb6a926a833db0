"""Prevents a Compose project that is deployed from a git checkout from reading files outside that checkout."""

import errno
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from compose.builds import Build, in_order
from compose.convert import StackSpecs
from compose.files import DISK
from compose.paths import is_remote
from compose.start import DEFAULT_FILES, OVERRIDE_FILES
from pyswarm.errors import Invalid
from pyswarm.images.build_network import BuildNetwork
from pyswarm.images.dockerignore import DOCKERFILES
from pyswarm.objects import GitSettings

_URLS = ("https://", "http://", "docker-image://")


@dataclass(frozen=True, slots=True)
class Checkout:
    """A commit's files, for the Compose loader (`compose.files.Files`). Files outside `root` cannot be read, not even
    through a symbolic link."""

    root: Path
    supplied: Mapping[str, bytes] = field(default_factory=dict[str, bytes])
    """Files that stand in for missing ones, by their paths from `root`. They stay in memory, so that they reach neither
    a build context nor a bound directory."""
    missing: list[str] = field(default_factory=list[str])
    """The paths that the loader tried to read and that do not exist."""

    def stand_in(self, path: str) -> bytes | None:
        return None if DISK.has(path) else self.supplied.get(os.path.relpath(path, self.root))

    def contains(self, path: str | Path) -> bool:
        return "\0" not in str(path) and Path(os.path.realpath(path)).is_relative_to(
            os.path.realpath(self.root)
        )

    def read(self, path: str, limit: int) -> bytes:
        if not self.contains(path):
            raise PermissionError(errno.EACCES, "it is outside the repository")
        if (data := self.stand_in(path)) is not None:
            return data[:limit]
        if not DISK.has(path):
            self.missing.append(path)
        return DISK.read(path, limit)

    def has(self, path: str) -> bool:
        return self.contains(path) and (DISK.has(path) or self.stand_in(path) is not None)

    def is_file(self, path: str) -> bool:
        return self.contains(path) and (DISK.is_file(path) or self.stand_in(path) is not None)

    def compose_files(self, settings: GitSettings) -> list[str]:
        """Return the names of the Compose files to load. Raises Invalid if there are none."""
        if settings.files:
            return list(settings.files)
        main, override = (
            [name for name in names if self.is_file(str(self.root / settings.path / name))][:1]
            for names in (DEFAULT_FILES, OVERRIDE_FILES)
        )
        if not main:
            location = f"the directory {settings.path}" if settings.path else "its top directory"
            raise Invalid(
                f"the repository has no Compose file in {location}: choose a directory with --path, or a file with -c"
            )
        return main + override

    def advice(self) -> list[str]:
        """Return what may explain a file that the loader has missed."""
        has_submodules = self.missing and self.has(str(self.root / ".gitmodules"))
        return ["the repository has submodules, which are not fetched"] if has_submodules else []

    def check(self, specs: StackSpecs, *, privileged: bool) -> None:
        """Raise Invalid for builds that reach outside the repository, and for volumes whose device is in it."""
        problems = [
            f"services.{build.service}.build: {problem}"
            for build in in_order(specs.builds)
            for problem in self._build_problems(build, privileged)
        ]
        problems += [
            f"volume {volume.name} binds {device}, but the nodes have no checkout of the repository: mount that "
            "path directly in the services"
            for volume in specs.volumes
            if Path(device := volume.driver.options.get("device", "")).is_relative_to(self.root)
        ]
        if problems:
            raise Invalid("\n".join(problems))

    def _build_problems(self, build: Build, privileged: bool) -> list[str]:
        problems = (
            ["`ssh` is not allowed in a deploy from git, because it would use the manager's own keys"]
            if build.ssh
            else []
        )
        if BuildNetwork.parse(build.network) is BuildNetwork.HOST and not privileged:
            problems.append("network: host needs a repository that was connected with --privileged")
        names = (*DOCKERFILES, *filter(None, [build.dockerfile]))
        read = ("", ".dockerignore", *names, *(f"{name}.dockerignore" for name in names))
        for context in (build.context, *build.additional_contexts.values()):
            if context.startswith(_URLS):
                outside = build.dockerfile.startswith("/") or ".." in build.dockerfile.split("/")
                problems += (
                    [f"{build.dockerfile} is outside {context}"]
                    if outside and context == build.context
                    else []
                )
            elif is_remote(context) or "://" in context or not Path(context).is_absolute():
                problems.append(f"{context} is neither in the repository nor an http(s) URL")
            elif escaping := [path for name in read if not self.contains(path := Path(context, name))]:
                problems.append(f"{escaping[0]} is outside the repository")
        local = build.dockerfile and not build.context.startswith(_URLS)
        if local and not problems and not DISK.is_file(str(Path(build.context, build.dockerfile))):
            # Otherwise the build would look for the Dockerfile in this process's working directory
            problems.append(f"{Path(build.context, build.dockerfile)} does not exist")
        return problems
