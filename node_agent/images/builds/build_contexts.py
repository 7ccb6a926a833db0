"""Provides a build's Dockerfile, and its contexts as private directories without ignored files."""

import tempfile
from dataclasses import dataclass, replace
from pathlib import Path

from node_agent.images.builds.context_files import ContextFiles
from node_agent.images.builds.copy.contexts import adopt_context, copy_context, normalize_root
from node_agent.images.builds.copy.source_tree import SourceTree
from node_agent.images.builds.plan.steps import FromContext
from node_agent.images.builds.remote_context import fetch_context, is_remote
from node_agent.threads import in_thread
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.access import RegistryAccess
from pyswarm.images.dockerignore import DOCKERFILES, dockerfile_text, ignore_file_names, ignore_file_of


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildContexts:
    request: BuildImage
    own: bool
    """Whether the main context was uploaded or fetched for this build, which may therefore change it."""
    mirror: ContextFiles | None
    scratch: Path
    access: RegistryAccess

    async def fetch_main(self) -> BuildContexts:
        """Return the contexts with a directory as the main one, which the other methods need."""
        if not is_remote(self.request.context):
            return self
        root = await self._fetch(self.request.context)
        return replace(self, request=replace(self.request, context=str(root)), own=True)

    async def read_dockerfile(self) -> str:
        """Return the Dockerfile. Call this before `prepare`, which deletes it if it is ignored."""
        request = self.request
        read = _own_dockerfile if self.own else dockerfile_text
        return request.dockerfile_inline or await in_thread(read, Path(request.context), request.dockerfile)

    async def prepare(self, context: FromContext) -> SourceTree:
        request = self.request
        location = request.context if context.name is None else request.additional_contexts[context.name]
        if is_remote(location):
            root = await self._fetch(location)
            await in_thread(adopt_context, root, None)
            return SourceTree(root)
        return await in_thread(self._prepare_directory, Path(location), is_main=context.name is None)

    def _prepare_directory(self, location: Path, *, is_main: bool) -> SourceTree:
        root, dockerfile = location.resolve(), self.request.dockerfile
        if not root.is_dir():
            raise Invalid(f"the build context {location} is not a directory")
        if self.mirror and root.is_relative_to(self.mirror.root.resolve()):
            normalize_root(root)
            return SourceTree(location, files=self.mirror)
        if is_main and self.own:
            adopt_context(root, SourceTree(root).first_file(ignore_file_names(dockerfile)))
            return SourceTree(root)
        copy = self._new_directory() / "context"
        copy_context(root, ignore_file_of(root, dockerfile) if is_main else None, copy)
        return SourceTree(copy)

    async def _fetch(self, url: str) -> Path:
        return await fetch_context(url, await in_thread(self._new_directory), self.access)

    def _new_directory(self) -> Path:
        return Path(tempfile.mkdtemp(dir=self.scratch))


def _own_dockerfile(context: Path, dockerfile: str) -> str:
    """Like `dockerfile_text`, for an uploaded or fetched context, whose links must not lead to the node's files."""
    root = context.resolve()
    if (path := SourceTree(root).first_file((dockerfile,) if dockerfile else DOCKERFILES)) is None:
        raise Invalid(f"Cannot locate specified Dockerfile: {dockerfile or 'Dockerfile'}")
    return dockerfile_text(root, str(path.relative_to(root)))
