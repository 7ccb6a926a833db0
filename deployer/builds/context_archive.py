"""Packs a build context into a tar archive, leaving out what `.dockerignore` excludes."""

import io
import shutil
import tarfile
import tempfile
from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from pathlib import Path
from typing import IO

from pyswarm.host import user_files
from pyswarm.host.listed_files import add_to_archive
from pyswarm.host.spooling import spool_directory
from pyswarm.images.dockerignore import ignore_file_of, included, require_directories
from pyswarm.images.instructions import MAX_DOCKERFILE
from pyswarm.remote.node_client import CHUNK


def members(context: Path, dockerfile: str, withheld: Collection[Path] = ()) -> Iterator[Path]:
    """Yield the context's files and directories, sorted. The Dockerfile and the ignore files are always included."""
    name = dockerfile or "Dockerfile"
    always = (name, f"{name}.dockerignore", ".dockerignore")
    return included(context, ignore_file_of(context, dockerfile), always, withheld)


def pack(
    context: Path,
    dockerfile: str,
    extra: Path | None = None,
    extra_contexts: Sequence[tuple[str, Path]] = (),
    withheld: Collection[Path] = (),
) -> IO[bytes]:
    """Pack a build context into a tar archive, and return it as a temporary file that is deleted on close.

    `extra` is a Dockerfile from outside the context. It is added under the name `dockerfile`. `extra_contexts` lists
    additional contexts as (folder in the archive, path on disk). No context gets the `withheld` paths.
    """
    require_directories(context, extra_contexts)
    context = context.resolve()
    file = tempfile.TemporaryFile(dir=spool_directory())  # noqa: SIM115 - the caller closes it
    try:
        with tarfile.open(fileobj=file, mode="w", format=tarfile.PAX_FORMAT) as tar:
            ignore_file = ignore_file_of(context, str(extra or dockerfile))
            paths = (
                included(context, ignore_file, (), withheld)
                if extra
                else members(context, dockerfile, withheld)
            )
            for path in paths:
                add_to_archive(tar, path, path.relative_to(context).as_posix())
            if extra is not None:
                _add_file(tar, dockerfile, user_files.read(extra, MAX_DOCKERFILE))
                # The user's rules are already applied, so the node must drop only these two files.
                _add_file(tar, f"{dockerfile}.dockerignore", f"{dockerfile}*".encode())
            for folder, given in extra_contexts:
                source = given.resolve()
                for path in (source, *members(source, "", withheld)):
                    add_to_archive(tar, path, (folder / path.relative_to(source)).as_posix())
        file.seek(0)
    except BaseException:
        file.close()
        raise
    return file


def pack_stream(stream: IO[bytes], dockerfile: str) -> tuple[IO[bytes], str]:
    """Return the archive for `image build -`, and its Dockerfile's name. The stream is an archive or a Dockerfile."""
    start = stream.read(tarfile.BLOCKSIZE)
    is_archive = start[257:262] == b"ustar" or start[:2] == b"\x1f\x8b"
    text = b"" if is_archive else start + user_files.read_stream(stream, "the Dockerfile", MAX_DOCKERFILE)
    file = tempfile.TemporaryFile(dir=spool_directory())  # noqa: SIM115 - the caller closes it
    if is_archive:
        file.write(start)
        shutil.copyfileobj(stream, file)
    else:
        with tarfile.open(fileobj=file, mode="w") as tar:
            _add_file(tar, "Dockerfile", text)
    file.seek(0)
    return file, dockerfile if is_archive else "Dockerfile"


def _add_file(tar: tarfile.TarFile, name: str, content: bytes) -> None:
    info = tarfile.TarInfo(name)
    info.size = len(content)
    tar.addfile(info, io.BytesIO(content))


async def read_chunks(file: IO[bytes]) -> AsyncIterator[bytes]:
    """Yield the file's bytes in chunks for streaming."""
    while data := file.read(CHUNK):
        yield data
