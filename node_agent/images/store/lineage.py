"""Finds the image that another image was built on.

Since 1.37, buildah no longer writes `parent` into an image's configuration. It takes an image's parent to be the one
with the same history except for the last entry, and with the same lower layers. `buildah rmi` deletes unnamed parents
by that rule, so pyswarm must apply it too."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import Invalid

Config = Mapping[str, Any]
_Entry = tuple[float, str, str, str, bool]


class Lineage:
    def __init__(self, configs: Mapping[str, Config]) -> None:
        """Index the configurations of a store's images, given by image id."""
        self._configs = configs
        self._by_last_entry: dict[tuple[int, _Entry], list[str]] = {}
        for id, config in configs.items():
            if history := _history(config):
                self._by_last_entry.setdefault((len(history), _entry(history[-1])), []).append(id)

    def parent(self, config: Config) -> str:
        """Return the id of the parent of the image with this configuration; "" if it is not in the store."""
        stated = str(config.get("parent")).removeprefix("sha256:")
        history = _history(config)[:-1]
        similar = self._by_last_entry.get((len(history), _entry(history[-1])), ()) if history else ()
        matches = [id for id in similar if _extends(config, self._configs[id])]
        if not matches or stated in matches:
            return stated if stated in self._configs else ""
        # With SOURCE_DATE_EPOCH, builds for two platforms can have the same history and layers.
        return max(
            matches, key=lambda id: self._configs[id].get("architecture") == config.get("architecture")
        )


def _extends(child: Config, parent: Config) -> bool:
    lower = _layers(parent)
    return _layers(child)[: len(lower)] == lower and all(
        ours == theirs or _entry(ours) == _entry(theirs)
        for ours, theirs in zip(_history(child), _history(parent), strict=False)
    )


def _history(config: Config) -> Sequence[Config]:
    entries: Sequence[Config | None] = config.get("history") or ()
    return [entry or {} for entry in entries]


def _layers(config: Config) -> Sequence[str]:
    rootfs: Config = config.get("rootfs") or {}
    return tuple(rootfs.get("diff_ids") or ())


def _entry(entry: Config) -> _Entry:
    """Return a history entry in a form that does not depend on the program that wrote it."""
    created = 0.0
    with suppress(Invalid):
        created = max(created, parse_rfc3339(str(entry.get("created"))))  # Go writes a missing time as year 1
    command, author, comment = (str(entry.get(key) or "") for key in ("created_by", "author", "comment"))
    return created, command, author, comment, bool(entry.get("empty_layer"))
