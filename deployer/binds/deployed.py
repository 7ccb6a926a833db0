"""What the cluster remembers about a stack's project paths, in its mounts and its volumes' labels. Does no I/O."""

import hashlib
import json
import posixpath
import re
from collections.abc import Mapping, Sequence
from typing import Literal

from deployer.binds.declared import Bind, below
from pyswarm.identity.stack_names import stack_of
from pyswarm.rules.bundles.names import CONTENT, PATH_LABEL
from pyswarm.specs import ServiceSpec, VolumeSpec

Sends = Literal["nothing", "files", "everything"]
"""What deploys send for a path. Unlike `files`, `everything` includes databases and the files that git ignores."""
SENDS_LABEL = "pyswarm.bind.sends"
"""A JSON object with the `Sends` of each project path in a volume."""


class Deployed:
    def __init__(self, stack: str, running: Sequence[ServiceSpec], volumes: Sequence[VolumeSpec]) -> None:
        self._stack = stack
        self._mounts = [(spec.name, mount) for spec in running for mount in spec.task.container.mounts]
        self.volumes: Mapping[str, VolumeSpec] = {
            volume.labels[PATH_LABEL]: volume
            for volume in volumes
            if PATH_LABEL in volume.labels
            and stack_of(volume) == stack
            and volume.name
            == self.volume_name(volume.labels[PATH_LABEL])  # not a replica's own, or a kept copy
        }
        """The volumes by project path. They outlive the stack."""
        self._foreign = [
            (stack_of(volume), volume.labels[PATH_LABEL])
            for volume in volumes
            if PATH_LABEL in volume.labels and stack_of(volume) not in ("", stack)
        ]

    def other_stacks_with(self, path: str) -> list[str]:
        """Return the other stacks that have a volume for this path outside their projects, or for one around or in it.

        The cluster does not know where projects are, so `../media` and `../../media` count as the same path."""
        own = _outside_name(path)
        others = ((stack, _outside_name(other)) for stack, other in self._foreign)
        return sorted(
            {
                stack
                for stack, other in others
                if own and other and (own.startswith(other) or other.startswith(own))
            }
        )

    def volume_name(self, path: str) -> str:
        """Return `shop_bind-data` for `./data`. A path that a name cannot spell out gets a digest, to stay unique."""
        slug = re.sub(r"[^A-Za-z0-9_.-]+", "-", path)[-40:].strip(".-") or "project"
        digest = hashlib.sha256(path.encode(errors="surrogateescape")).hexdigest()[:8]
        return f"{self._stack}_bind-{slug}" + ("" if path == f"./{slug}" else f"-{digest}")

    def volume_holding(self, path: str) -> str:
        """Return the project path of the innermost volume that holds `path`, or ""."""
        return max((root for root in self.volumes if below(path, root) is not None), key=len, default="")

    def sends_in(self, root: str) -> dict[str, Sends]:
        return json.loads(self.volumes[root].labels.get(SENDS_LABEL, "{}")) if root in self.volumes else {}

    def sends(self, path: str) -> Sends | None:
        """Return what earlier deploys sent into a volume for this path; None if it was never bound in a volume."""
        return self.sends_in(self.volume_holding(path)).get(path)

    def bundle(self, path: str, root: str) -> str:
        """Return the id of the running bundle that has `path`, in a tree that starts at `root`; "" if there is none."""
        subpath = content_path(path, root)
        mounts = (m for _, m in self._mounts if (m.project_path, m.volume_subpath) == (path, subpath))
        return next((mount.bundle for mount in mounts if mount.bundle), "")

    def on_conflict(self, path: str, bundle: str) -> str:
        """Return the `on_conflict` with which this bundle is deployed at `path`. It lasts until the files change."""
        mounts = (m for _, m in self._mounts if bundle and (m.project_path, m.bundle) == (path, bundle))
        return max((mount.on_conflict for mount in mounts), default="")

    def is_converted(self, path: str) -> bool:
        return bool(self.volume_holding(path)) or any(mount.project_path == path for _, mount in self._mounts)

    def node_source(self, bind: Bind) -> str:
        """Return the path on the nodes that the running services bind in place of this one, or "".

        It differs from `bind.source` if the stack was deployed from another directory."""
        tail = "".join(f"/{name}" for name in bind.path.split("/") if name not in (".", "..", "~"))
        places = {(service.name, mount.target) for service, mount in bind.uses}
        services, targets = ({place[n] for place in places} for n in (0, 1))
        candidates: list[tuple[bool, bool, str]] = []
        for service, mount in self._mounts:
            source, same_place = posixpath.normpath(mount.source), (service, mount.target) in places
            related = same_place or (tail and (mount.target in targets or service in services))
            if mount.type == "bind" and (source == bind.source or (related and source.endswith(tail))):
                candidates.append((source == bind.source, same_place, mount.source))
        return max(candidates)[2] if candidates else ""


def content_path(path: str, root: str) -> str:
    """Return where a project path is within the volume or bundle of `root`."""
    return f"{CONTENT}/{below(path, root)}".rstrip("/")


def _outside_name(path: str) -> str:
    """Return `media/` for `../media` or `~/media`, and "" for a path in the project."""
    names = path.split("/")
    return "" if names[0] == "." else "".join(f"{name}/" for name in names if name not in ("..", "~"))
