"""Builds images from Dockerfiles."""

from __future__ import annotations

import asyncio
import os
import tempfile
from collections.abc import AsyncGenerator, Generator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from weakref import WeakSet

from node_agent.images.builds import dockerfile
from node_agent.images.builds.build_inputs import BuildInputs
from node_agent.images.builds.build_memory import explaining_oom_kills
from node_agent.images.builds.build_node import BuildNode
from node_agent.images.builds.build_output import BuildOutput
from node_agent.images.builds.context_files import ContextFiles
from node_agent.images.builds.dockerfile import mount_targets
from node_agent.images.builds.finished_layers import FinishedLayers
from node_agent.images.builds.flags import build_flags, default_ulimits
from node_agent.images.builds.remote_context import fetch_context, is_remote
from node_agent.images.builds.source_tree import SourceTree
from node_agent.images.builds.stages import StageBuilder
from node_agent.images.builds.step_cache import StepCache
from node_agent.images.store.auth import auths_file
from node_agent.images.store.library import Library
from node_agent.images.store.platforms import normal_platform
from node_agent.images.store.program import Progress
from node_agent.threads import in_thread
from pyswarm.api.node_commands import BuildImage
from pyswarm.concurrency import run_concurrently
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import bases, ignored
from pyswarm.images.dockerignore import (
    DOCKERFILES,
    dockerfile_text,
    ignore_file_names,
    ignore_file_of,
    included,
)
from pyswarm.images.references import insecure, parse


class Builder:
    """Creates container images with buildah, in one local image store."""

    def __init__(self, library: Library, node: BuildNode) -> None:
        self._library = library
        self._buildah = library.buildah
        self._store = library.store
        self._names = library.names
        self._private = library.auth_dir
        self._insecure = library.access.insecure
        self._steps = StepCache(library.buildah.conf / "steps.json", library.store)
        self._node = node
        self._builds = WeakSet[FinishedLayers]()

    async def build(
        self,
        request: BuildImage,
        progress: Progress,
        *,
        own_context: bool = False,
        files: ContextFiles | None = None,
        on_layers: Progress | None = None,
    ) -> str:
        """Build an image from a Dockerfile and return its id. Every line of output goes to `progress`.

        Set `own_context` if the build context is a private copy that this build may modify. Pass `files` if the context
        is a cached copy of a client's directory. Such a copy already lacks the files that `.dockerignore` excludes.
        `on_layers` gets the ids of images whose layers the result will have. Raises Invalid, naming the failed step.
        """
        if len(request.platforms) > 1:
            raise Invalid(
                f"cannot build for several platforms at once ({', '.join(request.platforms)}): "
                "build one image per platform, each with its own tag"
            )
        request = replace(request, platforms=tuple(map(normal_platform, request.platforms)))
        build_flags(request, {})  # refuses invalid options, even if every step is cached
        own_context = own_context or is_remote(request.context)
        async with self._local_context(request) as request:
            text = request.dockerfile_inline or await in_thread(
                _own_dockerfile if own_context else dockerfile_text, Path(request.context), request.dockerfile
            )
            if own_context:
                await asyncio.to_thread(_remove_ignored, Path(request.context), request.dockerfile)
                files = ContextFiles(Path(request.context))
            finished = FinishedLayers(self._store, self._builds)
            build = partial(self._build, progress, finished, files is None)
            stages = StageBuilder(self._library, self._steps, request, files, build, progress, finished)
            inputs = BuildInputs(self._library, self._steps, request, build, stages, progress)
            translation = await inputs.translate(text)
            for warning in (*translation.warnings, *self._node.warnings(request)):
                progress(f"Warning: {warning}")
            async with run_concurrently(finished.report(on_layers)) if on_layers else nullcontext():
                image_id = await stages.target(translation)
        await self._library.provenance.record_made(self._library.get(image_id))
        return image_id

    @asynccontextmanager
    async def _local_context(self, request: BuildImage) -> AsyncGenerator[BuildImage]:
        """Yield the request with a local directory as its build context.

        If the context is a URL, it is first downloaded to a temporary directory.
        """
        if not is_remote(request.context):
            yield request
            return
        async with self._buildah.scratch("context") as work:
            yield replace(
                request, context=str(await fetch_context(request.context, work, self._library.access))
            )

    async def _build(
        self,
        progress: Progress,
        finished: FinishedLayers,
        ignore: bool,
        request: BuildImage,
        translation: dockerfile.Translation,
    ) -> str:
        """Run buildah once. With `ignore`, it applies the context's `.dockerignore`."""
        async with self._buildah.scratch("build") as work:
            output = BuildOutput(translation, progress, finished, mark_errors=request.mark_errors)
            return await self._build_in(work, output, ignore, request, translation)

    async def _build_in(
        self,
        work: Path,
        output: BuildOutput,
        ignore: bool,
        request: BuildImage,
        translation: dockerfile.Translation,
    ) -> str:
        with (
            self._tmpfs_dir() as private,
            auths_file(private, request.auths) as logins,
            _short_path(self._buildah.tmp) if request.ssh else nullcontext(self._buildah.tmp) as tmp,
        ):
            environment = await in_thread(
                self._buildah.trusting, self._insecure_names(request, translation.text), work
            )
            environment["TMPDIR"] = str(tmp)
            argv = [
                "--format=docker",
                *([f"--authfile={logins}"] if request.auths else ()),
                *build_flags(
                    replace(request, args=translation.arguments, limits=self._node.limits(request)),
                    default_ulimits(),
                ),
                *_secrets(request, private),
                *await in_thread(list[str], _files(translation, work)),
                f"--ignorefile={await in_thread(_ignore_file, request if ignore else None, work)}",
                request.context,
            ]
            try:
                async with explaining_oom_kills():
                    printed = await self._buildah.run(
                        "build",
                        *argv,
                        progress=output.stdout,
                        error_output=output.stderr,
                        environment=environment,
                    )
            except Invalid as error:
                hint = ": this node's buildah lacks the flag" if " only supports the --" in str(error) else ""
                raise Invalid(translation.restore_error(str(error)) + hint) from error
            await self._names.given(*(parse(tag).made_name for tag in request.tags))
            return printed.rstrip().rpartition("\n")[2]

    @contextmanager
    def _tmpfs_dir(self) -> Generator[Path]:
        """Yield a directory on the tmpfs for the secrets of one build."""
        self._private.mkdir(parents=True, exist_ok=True, mode=0o700)
        with tempfile.TemporaryDirectory(dir=self._private, prefix="build-") as path:
            yield Path(path)

    def _insecure_names(self, request: BuildImage, text: str) -> Sequence[str]:
        """Return the registries that a build may need and that may be contacted without verified TLS."""
        names = (*bases(text, request.args), *(entry for entry in request.cache_from if "=" not in entry))
        domains: list[str] = []
        for name in names:
            with suppress(Invalid):
                domains.append(parse(name).domain)
        return [domain for domain in dict.fromkeys(domains) if insecure(domain, self._insecure)]


@contextmanager
def _short_path(directory: Path) -> Generator[Path]:
    """Yield a short path to a directory. buildah creates SSH agent sockets below it, whose paths are limited to 107
    bytes."""
    with tempfile.TemporaryDirectory(dir="/run", prefix="pyswarm-build-") as place:
        link = Path(place) / "tmp"
        link.symlink_to(directory)
        yield link


def _files(translation: dockerfile.Translation, work: Path) -> Iterator[str]:
    """Write the Dockerfile and its here-documents into `work`; yield the flags that name them."""
    text = work / "Dockerfile"
    text.write_text(translation.text, errors="surrogateescape")
    yield f"--file={text}"
    documents = work / "heredocs"
    (documents / dockerfile.EMPTY).mkdir(parents=True)
    (documents / dockerfile.EMPTY).chmod(0o755)
    link = documents / mount_targets.LINK
    link.parent.mkdir(parents=True)
    link.parent.chmod(0o755)
    link.symlink_to(mount_targets.LINK_TARGET)
    for name, content in translation.files.items():
        path = documents / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content, errors="surrogateescape")
        path.chmod(0o755)
    yield f"--build-context={dockerfile.CONTEXT}={documents}"


def _ignore_file(request: BuildImage | None, work: Path) -> Path:
    """Write the request's `.dockerignore` patterns to a file for buildah in `work`, and return its path. If `request`
    is None, the file is empty.
    """
    original = ignore_file_of(Path(request.context), request.dockerfile) if request else None
    patterns = ignored(original.read_text(errors="surrogateescape")) if original else ()
    (work / "ignored").write_text(dockerfile.ignore_file(patterns), errors="surrogateescape")
    return work / "ignored"


def _own_dockerfile(context: Path, dockerfile: str) -> str:
    """Like `dockerfile_text`, for an uploaded or fetched context, whose links must not lead to the node's files."""
    root = context.resolve()
    if (path := SourceTree(root).first_file((dockerfile,) if dockerfile else DOCKERFILES)) is None:
        raise Invalid(f"Cannot locate specified Dockerfile: {dockerfile or 'Dockerfile'}")
    return dockerfile_text(root, str(path.relative_to(root)))


def _remove_ignored(context: Path, dockerfile_name: str) -> None:
    """Delete the files that `.dockerignore` excludes from the build context.

    buildah's own support for `.dockerignore` is not enough: it overlooks `!` exceptions that contain wildcards, and it
    leaves excluded files visible to a `RUN --mount` of the build context.
    """
    ignore_file = SourceTree(context).first_file(ignore_file_names(dockerfile_name))
    if ignore_file is None:
        return
    kept = set(included(context, ignore_file))
    for directory, folders, files in os.walk(context, topdown=False):
        for path in (Path(directory, name) for name in (*files, *folders)):
            if path not in kept:
                path.rmdir() if path.is_dir() and not path.is_symlink() else path.unlink()


def _secrets(request: BuildImage, private: Path) -> Iterator[str]:
    for number, secret in enumerate(request.secrets):
        source, name = Path(secret.get("source", "")), secret.get("id", "")
        if (value := secret.get("value")) is not None:
            source = private / str(number)
            source.write_bytes(value.encode(errors="surrogateescape"))
        elif not source.is_file():
            raise Invalid(f"build.secrets[{number}]: there is no file {source} for secret {name}")
        yield f"--secret=id={name},src={source}"
