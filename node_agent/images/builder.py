"""Building images: a Dockerfile's text and files made ready for buildah, and images of what containers have written."""

from __future__ import annotations

import asyncio
import re
import subprocess
import tarfile
import tempfile
from collections.abc import Awaitable, Callable, Collection, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from node_agent.images import dockerfile
from node_agent.images.auth import auths_file
from node_agent.images.build import build_flags, default_ulimits
from node_agent.images.build_inputs import BuildInputs
from node_agent.images.library import Library
from node_agent.images.program import Progress
from pyswarm.api.node_commands import RED, BuildImage
from pyswarm.clock import RandomIds
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import bases, ignored
from pyswarm.images.references import insecure, parse

_DOCKERFILES = ("Containerfile", "Dockerfile", "dockerfile")
OF_CONTAINER = "made of container "
"""In the history of an image, before the id of the container that it was made of, and that of its image."""
_CHANGES = (
    "",
    "CMD",
    "ENTRYPOINT",
    "ENV",
    "EXPOSE",
    "HEALTHCHECK",
    "LABEL",
    "STOPSIGNAL",
    "USER",
    "VOLUME",
    "WORKDIR",
)
_ENDED = re.compile(r"subprocess exited with status \d+")
"""What buildah says of a failed step on the step's own standard error; the error that is raised says it, too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageMetadata:
    """What is said of an image that is made of files."""

    name: str = ""
    author: str = ""
    comment: str = ""
    instructions: Sequence[str] = ()
    """Lines of a Dockerfile that say how the image is run."""
    platform: str = ""
    """`linux/arm/v7`"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Commit(ImageMetadata):
    """An image to be made of a container."""

    upper: Path
    """The upper directory of the container's overlay."""
    mounted: Collection[str]
    """Paths at which something is mounted in the container: what was made for that is no part of the image."""
    container: str
    """Its id."""


class Builder:
    """Builds into one store."""

    def __init__(self, library: Library) -> None:
        self._library = library
        self._buildah = library.buildah
        self._store = library.store
        self._names = library.names
        self._private = library.auth_dir
        self._insecure = library.insecure

    async def build(self, request: BuildImage, progress: Progress) -> str:
        """Build an image from a Dockerfile; returns its id. Every line that buildah prints goes to `progress`. Raises
        Invalid with the step that failed."""
        if len(request.platforms) > 1:
            raise Invalid(
                f"cannot build for several platforms at once ({', '.join(request.platforms)}): "
                "build one image per platform, each with its own tag"
            )
        text, made = _dockerfile(request), dockerfile.Written("", {}, {})
        if text is not None:
            dockerfile.check(text)
            made = await BuildInputs(self._library, request, partial(self._built, progress)).dockerfile(text)
        for warning in made.warnings:
            progress(f"Warning: {warning}")
        return await self._built(progress, request, made)

    async def _built(self, progress: Progress, request: BuildImage, made: dockerfile.Written) -> str:
        """Without a text, buildah looks for the Dockerfile itself."""
        with (
            self._buildah.scratch("build") as work,
            self._tmpfs_dir() as private,
            auths_file(private, request.auths) as logins,
            _short(self._buildah.tmp) if request.ssh else nullcontext(self._buildah.tmp) as tmp,
        ):
            environment = self._buildah.trusting(self._insecure_names(request, made.text), work)
            environment["TMPDIR"] = str(tmp)
            id_file = work / "iid"
            argv = [
                "build",
                "--format=docker",
                f"--iidfile={id_file}",
                *build_flags(request, default_ulimits()),
                *_secrets(request, private),
            ]
            if request.auths:
                argv.append(f"--authfile={logins}")
            if made.text:
                argv += _files(request, made, work)
            elif request.dockerfile:
                argv.append(f"--file={request.dockerfile}")
            await self._run(argv, request, made, progress, environment)
            await self._names.given(*(parse(tag).made_name for tag in request.tags))
            return id_file.read_text().strip().removeprefix("sha256:")

    async def _run(
        self,
        argv: Sequence[str],
        request: BuildImage,
        made: dockerfile.Written,
        progress: Progress,
        environment: Mapping[str, str],
    ) -> None:
        """buildah speaks of steps as they are written for it."""

        def tell(line: str) -> None:
            progress(made.as_people_wrote(line))

        def complain(line: str) -> None:
            if _ENDED.fullmatch(line) is None:
                tell(f"{RED}{line}" if request.mark_errors else line)

        try:
            await self._buildah.run(
                *argv, request.context, progress=tell, complain=complain, environment=environment
            )
        except Invalid as error:
            newer = (
                ": other flags need a newer buildah on the node"
                if " only supports the --" in str(error)
                else ""
            )
            raise Invalid(made.as_people_wrote(str(error)) + newer) from error

    @contextmanager
    def _tmpfs_dir(self) -> Generator[Path]:
        """A directory on the tmpfs for secret values of one build."""
        self._private.mkdir(parents=True, exist_ok=True, mode=0o700)
        with tempfile.TemporaryDirectory(dir=self._private, prefix="build-") as path:
            yield Path(path)

    def _insecure_names(self, request: BuildImage, text: str) -> Sequence[str]:
        """The registries that a build may need and that may be spoken to without verified TLS."""
        names = (*bases(text, request.args), *(entry for entry in request.cache_from if "=" not in entry))
        domains: list[str] = []
        for name in names:
            with suppress(Invalid):
                domains.append(parse(name).domain)
        return [domain for domain in dict.fromkeys(domains) if insecure(domain, self._insecure)]

    async def commit(self, image_id: str, made: Commit) -> str:
        """Make an image of another one and what a container has written over it; returns its id."""

        async def fill(container: str) -> None:
            await asyncio.to_thread(_copy_layer, made, self._store.written(container))

        return await self._filled(
            image_id, fill, made, f"{OF_CONTAINER}{made.container}; on sha256:{image_id}; "
        )

    async def take(self, files: Path, made: ImageMetadata) -> str:
        """Make an image of a root file system's archive (`docker import`); returns its id."""
        if not await asyncio.to_thread(tarfile.is_tarfile, files):
            raise Invalid("this is no archive of files (tar, which may be compressed by gzip, bzip2 or xz)")

        async def fill(container: str) -> None:
            await self._buildah.run("add", "--quiet", container, str(files), "/")

        return await self._filled("scratch", fill, made)

    async def _filled(
        self, base: str, fill: Callable[[str], Awaitable[None]], made: ImageMetadata, history: str = ""
    ) -> str:
        """An image of `base` and what `fill` writes into a container of it; `history` is noted of that step."""
        configured = await self._configured(base, made.instructions) if made.instructions else ""
        container = f"commit-{RandomIds().new_id()}"
        await self._buildah.run("from", "--pull=never", "--name", container, configured or base)
        try:
            await fill(container)
            said = (
                ("--author", made.author),
                ("--comment", made.comment),
                ("--history-comment", history),
                *zip(("--os", "--arch", "--variant"), made.platform.split("/"), strict=False),
            )
            if words := [word for pair in said if pair[1] for word in pair]:
                await self._buildah.run("config", *words, container)
            image_id = await self._buildah.make_image(
                "commit", "--format=docker", "--identity-label=false", "--quiet", container
            )
        finally:
            await self._buildah.run("rm", container)
            if configured:
                await self._buildah.run("rmi", configured)
        if made.name:
            await self._names.give(image_id, parse(made.name).made_name)
        return image_id

    async def _configured(self, base: str, instructions: Sequence[str]) -> str:
        """The same image, to be run as the instructions say. Raises Invalid for one that would change its files."""
        for each in dockerfile.instructions("\n".join(instructions)):
            if each.word not in _CHANGES and not each.head.upper().lstrip().startswith("ONBUILD"):
                raise Invalid(f"{each.word} is not a valid change command")
        with self._buildah.scratch("commit") as empty:
            text = "\n".join((f"FROM {base}", *instructions, ""))
            return await self.build(BuildImage(context=str(empty), dockerfile_inline=text), lambda line: None)


@contextmanager
def _short(directory: Path) -> Generator[Path]:
    """A short way to a directory: buildah makes sockets for SSH agents below it, whose paths have 107 bytes at most."""
    with tempfile.TemporaryDirectory(dir="/run", prefix="pyswarm-build-") as place:
        link = Path(place) / "tmp"
        link.symlink_to(directory)
        yield link


def _dockerfile(request: BuildImage) -> str | None:
    """The Dockerfile's text; None where buildah fetches it with its context, or finds none."""
    if request.dockerfile_inline:
        return request.dockerfile_inline
    for name in (request.dockerfile,) if request.dockerfile else _DOCKERFILES:
        file = Path(request.context) / name
        if file.is_file():
            return file.read_text(errors="surrogateescape")
    return None


def _files(request: BuildImage, made: dockerfile.Written, work: Path) -> Iterator[str]:
    """Write the Dockerfile, what belongs to it, and what the context is to be without; the flags that name them."""
    text = work / "Dockerfile"
    text.write_text(made.text, errors="surrogateescape")
    yield f"--file={text}"
    if made.files:
        documents = work / "heredocs"
        for name, content in made.files.items():
            path = documents / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(content, errors="surrogateescape")
            path.chmod(0o755)
        yield f"--build-context={dockerfile.CONTEXT}={documents}"
    for name in (f"{request.dockerfile or 'Dockerfile'}.dockerignore", ".dockerignore"):
        file = Path(request.context) / name
        if file.is_file():
            patterns = ignored(file.read_text(errors="surrogateescape"))
            cleaned = work / "ignored"
            cleaned.write_text(dockerfile.ignore_file(patterns), errors="surrogateescape")
            yield f"--ignorefile={cleaned}"
            return


def _secrets(request: BuildImage, private: Path) -> Iterator[str]:
    for number, secret in enumerate(request.secrets):
        source, name = Path(secret.get("source", "")), secret.get("id", "")
        if (value := secret.get("value")) is not None:
            source = private / str(number)
            source.write_bytes(value.encode(errors="surrogateescape"))
        elif not source.is_file():
            raise Invalid(f"build.secrets[{number}]: secret {name}: no file {source}")
        yield f"--secret=id={name},src={source}"


def _copy_layer(made: Commit, target: Path) -> None:
    """Both are upper directories over the same image, so that what hides its files is copied like all else."""
    done = subprocess.run(
        ["cp", "-a", f"{made.upper}/.", target], capture_output=True, text=True, check=False
    )
    if done.returncode:
        raise Invalid(f"cannot copy what the container has written: {done.stderr.strip()}")
    root = target.resolve()
    for path in sorted(made.mounted, reverse=True):
        place = root / path.lstrip("/")
        if place.parent.resolve() != place.parent:
            continue  # a link leads out of the layer
        with suppress(OSError):
            if place.is_dir() and not place.is_symlink():
                place.rmdir()
            elif place.lstat().st_size == 0:
                place.unlink()
