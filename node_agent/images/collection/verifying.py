"""Compares an unpacked layer with the archive that it came from. Blocking.

A layer that fails is deleted, so unusual archives pass, and errors that say nothing about the layer are raised."""

import gzip
import hashlib
import json
import os
import posixpath
import re
import stat
import zlib
from contextlib import suppress
from pathlib import Path

from node_agent.images.store.image_files import FILE_ENTRY, entry_name, layer_archive
from node_agent.images.store.image_store import Layer

_LINK = re.compile(rb"[A-Z0-9]{26}")
_LOWER = re.compile(rb"l/[A-Z0-9]{26}(:l/[A-Z0-9]{26})*")
_DAMAGE = (FileNotFoundError, gzip.BadGzipFile, EOFError, zlib.error, ValueError, KeyError, TypeError)


def is_mountable(directory: Path, *, has_parent: bool) -> bool:
    """Return whether the files from which the overlay driver assembles a layer's mount are intact."""
    with suppress(FileNotFoundError):
        return bool(
            (directory / "diff").is_dir()
            and _LINK.fullmatch((directory / "link").read_bytes())
            and (not has_parent or _LOWER.fullmatch((directory / "lower").read_bytes()))
        )
    return False


def is_intact(layer: Layer, *, read_content: bool) -> bool:
    """Return whether all of a layer's files are complete and, with `read_content`, whether its digest matches."""
    with suppress(*_DAMAGE):
        with gzip.open(layer.tar_split) as lines:
            sizes = {
                posixpath.normpath("/" + entry_name(entry).lstrip("/")): entry["size"]
                for entry in map(json.loads, lines)
                if entry["type"] == FILE_ENTRY and entry.get("size")
            }
        # A whiteout's content is not unpacked, so an archive that has any cannot be rebuilt.
        whiteouts = {name for name in sizes if "/.wh." in name}
        root = layer.directory.resolve()
        return (
            layer.tar_split.stat().st_size > 0
            and not any(_is_short(f"{root}{name}", sizes[name]) for name in sizes.keys() - whiteouts)
            and (not read_content or bool(whiteouts) or _digest_matches(layer))
        )
    return False


def _is_short(path: str, size: int) -> bool:
    try:
        status = os.lstat(path)
    except NotADirectoryError:  # a later entry replaced its directory
        return False
    except FileNotFoundError:
        return os.path.realpath(path) == path  # otherwise it was unpacked through a symbolic link
    return stat.S_ISREG(status.st_mode) and status.st_size < size and os.path.realpath(path) == path


def _digest_matches(layer: Layer) -> bool:
    digest, size = hashlib.sha256(), 0
    try:
        for piece in layer_archive(layer):
            digest.update(piece)
            size += len(piece)
    except ValueError:  # the archive writes through a symbolic link, so it cannot be rebuilt
        return True
    # Sparse files are rebuilt with their holes filled, which gives another archive.
    return size != layer.size or layer.digest == f"sha256:{digest.hexdigest()}"
