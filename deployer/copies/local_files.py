"""Tells where a copy's files come from, and which of them its mounts and builds would get. Blocking."""

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from compose.builds import Build
from compose.paths import is_remote
from compose.project import Project
from compose.tree import Node, mapping, sequence
from deployer import git_queries
from deployer.binds.project_files import ProjectFiles
from deployer.builds.context_reads import context_reads
from deployer.builds.secret_files import is_secret
from deployer.loading import PREVIEW_FILES
from pyswarm import sops
from pyswarm.errors import Invalid
from pyswarm.images.dockerignore import dockerfile_text, excluded, ignore_file_of, patterns_in

_DOTENV = re.compile(r"\.env(\..+)?(?<!\.example)(?<!\.sample)(?<!\.template)(?<!\.dist)")


class Origins:
    """Answers questions about a project's files, by their absolute paths."""

    def __init__(self, project: Project) -> None:
        self._tree = project.tree
        self._directory = Path(os.path.realpath(project.directory))

    def is_local(self, path: str, data: bytes) -> bool:
        """Return whether a file is neither committed nor encrypted. Whoever writes a branch can read the committed
        files anyway, and a file that a preview can decrypt was encrypted for it."""
        return os.path.realpath(path) not in self._committed and not sops.is_encrypted(sops.text_of(data))

    def is_ignored_file(self, path: str) -> bool:
        real = Path(os.path.realpath(path))
        return real.is_file() and not self.ignored.isdisjoint(map(str, (real, *real.parents)))

    @cached_property
    def service_env_files(self) -> set[str]:
        return _paths(self._list_entries("env_file", "path"))

    @cached_property
    def preview_files(self) -> set[str]:
        """The files that the Compose file for previews names."""
        declared = (
            file for kind in ("secrets", "configs") for file in mapping(self._tree.get(kind)).values()
        )
        named = (
            *(file.get("file") for file in declared),
            *self._list_entries("env_file", "path"),
            *self._list_entries("volumes", "source"),
        )
        return _paths(node for node in named if node and Path(node.pos.source.name).name in PREVIEW_FILES)

    def _list_entries(self, attribute: str, key: str) -> list[Node | None]:
        services = mapping(self._tree.get("services")).values()
        return [entry.get(key) for service in services for entry in sequence(service.get(attribute))]

    @cached_property
    def _committed(self) -> frozenset[str]:
        return git_queries.committed_paths(self._directory)

    @cached_property
    def ignored(self) -> frozenset[str]:
        return git_queries.ignored_paths(self._directory)


def _paths(nodes: Iterable[Node | None]) -> set[str]:
    return {os.path.normpath(node.text()) for node in nodes if node is not None}


def is_dotenv(path: str) -> bool:
    """Return whether a file's name is `.env`, or one like `.env.local` that is no template."""
    return _DOTENV.fullmatch(Path(path).name) is not None


def list_shipped(files: ProjectFiles) -> set[str]:
    """Return the real paths of all that the bundles hold."""
    return {
        str(source)
        for bundle in files.bundles
        for source in bundle.sources.values()
        if isinstance(source, Path)
    }


def is_copied(files: ProjectFiles, real_path: str) -> bool:
    """Return whether a volume would be filled from a directory with this file."""
    return any(Path(real_path).is_relative_to(os.path.realpath(copy.source)) for copy in files.copies)


def list_contexts(build: Build) -> Iterator[tuple[str, Path]]:
    """Yield the build's local contexts with their names. That of the main one is ""."""
    for name, location in (("", build.context), *build.additional_contexts.items()):
        if not is_remote(location) and Path(location).is_absolute():
            yield name, Path(location).resolve()


def is_read(build: Build, real_path: str) -> bool:
    """Return whether the build's Dockerfile reads the file from one of its contexts."""
    if is_secret(build, Path(real_path)):
        return False
    with suppress(OSError, Invalid):  # the build reports what it cannot read or parse
        for name, context in list_contexts(build):
            if Path(real_path).is_relative_to(context):
                path = Path(real_path).relative_to(context).as_posix()
                rules = patterns_in(ignore_file_of(context, "" if name else build.dockerfile))
                if not excluded(path, rules) and _may_read(build, name, path):
                    return True
    return False


def _may_read(build: Build, context: str, path: str) -> bool:
    if is_remote(build.context) and not build.dockerfile_inline:
        return True  # its Dockerfile is not here
    text = build.dockerfile_inline or dockerfile_text(Path(build.context), build.dockerfile)
    reads = context_reads(text, build.args, build.target).get(context)
    return reads is not None and reads.includes(path)
