"""Copies the finished image out of a build sandbox, whose files are not trusted."""

import hashlib
import io
import json
import os
import tarfile
from pathlib import Path
from typing import IO

from node_agent.images.transfer.archive import INDEX
from node_agent.storage import confined
from pyswarm.errors import Invalid

_MAX_INDEX_SIZE, _MAX_CONFIG_SIZE = 1024 * 1024, 4 * 1024 * 1024
_MARK = "pyswarm: built in a sandbox"


def copy_image(source: Path, target: Path) -> str:
    """Copy the image in the archive `source` to a new archive, keeping only its configuration and layers.

    Any tags that the sandbox gave it are dropped. Returns the id that the image has in the sandbox, which differs
    from the copy's. This call blocks. Raises Invalid.
    """
    try:
        with (
            confined.entry(source) as entry,
            confined.open_regular(entry) as file,
            tarfile.open(fileobj=file, mode="r:") as given,
            tarfile.open(target, "w") as clean,
        ):
            (image,) = json.loads(_member(given, INDEX).read(_MAX_INDEX_SIZE))
            wanted = [image["Config"], *(image["Layers"] or ())]
            names = {name: f"file{number}" for number, name in enumerate(dict.fromkeys(wanted))}
            digests = {name: _digest(_member(given, name)) for name in names}
            layers = [digests[name] for name in wanted[1:]]
            for name, new in names.items():
                member = _member(given, name)
                _add(clean, new, _trusted_config(member, layers) if name == wanted[0] else member)
            index = [{"Config": names[wanted[0]], "Layers": [names[name] for name in wanted[1:]]}]
            _add(clean, INDEX, io.BytesIO(json.dumps(index).encode()))
            return hashlib.sha256(_member(given, wanted[0]).read(_MAX_CONFIG_SIZE)).hexdigest()
    except (
        OSError,
        tarfile.TarError,
        ValueError,
        KeyError,
        TypeError,
        AttributeError,
        RecursionError,
    ) as error:
        raise Invalid(f"the sandboxed build produced no usable image: {error}") from None


def _digest(file: io.BufferedReader) -> str:
    return f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"


def _trusted_config(file: IO[bytes], layers: list[str]) -> IO[bytes]:
    """Return the image's configuration with the layers' true digests, and a marker entry at the end of its history.

    buildah does not read a layer whose digest it knows, so a false digest would bring in another image's files.

    The marker shows where the image was built. It is part of the image's id, so a change would restart its services.
    """
    given = json.loads(file.read(_MAX_CONFIG_SIZE))
    config = {key: value for key, value in given.items() if key.casefold() != "history"}  # Go ignores case
    config |= {key: {"type": "layers", "diff_ids": layers} for key in given if key.casefold() == "rootfs"}
    if history := given.get("history"):
        config["history"] = [
            *history,
            {"created": given.get("created"), "created_by": _MARK, "empty_layer": True},
        ]
    return io.BytesIO(json.dumps(config).encode())


def _member(archive: tarfile.TarFile, name: str) -> io.BufferedReader:
    file = archive.extractfile(name)
    if not isinstance(file, io.BufferedReader):
        raise ValueError(f"{name} in the image archive is not a file")
    return file


def _add(archive: tarfile.TarFile, name: str, file: IO[bytes]) -> None:
    entry = tarfile.TarInfo(name)
    entry.size = file.seek(0, os.SEEK_END)
    file.seek(0)
    archive.addfile(entry, file)
