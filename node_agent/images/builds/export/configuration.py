"""Writes the configuration of a built image. Does no I/O.

All times come from the base image and the cached layers, so an unchanged build gives the same image id."""

import json
from collections.abc import Sequence
from dataclasses import dataclass

from node_agent.images.builds.layers.snapshot import Layer
from node_agent.images.builds.plan.steps import Stage
from node_agent.images.store.image_store import StoredImage
from node_agent.images.store.lineage import Config
from pyswarm.plumbing.clock import rfc3339


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    text: str
    layer: Layer | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class BuiltImage:
    base: StoredImage | None
    history: Sequence[HistoryEntry]
    """All steps since `base`, including those of the stages that `stage` is based on."""
    stage: Stage
    platform: str | None
    """The platform that the build request names."""

    @property
    def layers(self) -> Sequence[Layer]:
        return [entry.layer for entry in self.history if entry.layer]


def equals_base(image: BuiltImage, base: Config) -> bool:
    """Return whether a build changes nothing in the base image with this configuration."""
    same_platform = _platform(image, base).items() <= base.items()
    return same_platform and not image.history and image.stage.config == base.get("config")


def image_configuration(
    image: BuiltImage, base: Config, shipped: Sequence[Layer], digests: Sequence[str]
) -> bytes:
    """`base` is the base image's configuration. `digests` are those of its layers, and then of the `shipped` ones."""
    created = base.get("created") or rfc3339(0)
    # A history is optional, but if there is one, it must have an entry for each layer.
    history: list[Config] = list(
        base.get("history") or [{"created": created}] * (len(digests) - len(shipped))
    )
    shipped_layers = set(shipped)
    for entry in image.history:
        if entry.layer:
            created = rfc3339(entry.layer.created)
        empty = {} if entry.layer in shipped_layers else {"empty_layer": True}
        history.append({"created": created, "created_by": entry.text, **empty})
    optional = {
        "author": image.stage.author or base.get("author"),
        "parent": image.base and f"sha256:{image.base.id}",
    }
    configuration = {
        **_platform(image, base),
        **{key: value for key, value in optional.items() if value},
        "created": created,
        "config": image.stage.config,
        "rootfs": {"type": "layers", "diff_ids": digests},
        "history": history,
    }
    return json.dumps(configuration, sort_keys=True, separators=(",", ":")).encode()


def _platform(image: BuiltImage, base: Config) -> Config:
    """As in BuildKit, the requested platform wins, even after `FROM --platform=$BUILDPLATFORM`."""
    keys = ["os", "architecture", "variant"]
    inherited = {key: base[key] for key in keys if base.get(key)}
    wanted = dict(zip(keys, (image.platform or image.stage.platform).split("/"), strict=False))
    if "architecture" in inherited and (image.platform is None or wanted.items() <= inherited.items()):
        return inherited
    return wanted
