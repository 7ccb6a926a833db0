"""The record of what the agent has put into a project volume.

It lies in the volume, beside `content`, so moves, replicas and backups carry it. A container that mounts the whole
volume can change it, so it is not trusted. A damaged record counts as empty: all files then count as a container's."""

import json
from collections.abc import Generator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from node_agent.storage import confined
from node_agent.task_storage.project import tree
from pyswarm.errors import Invalid
from pyswarm.host import durable, presence
from pyswarm.rules.bundles.names import CONTENT

_DIRECTORY = ".pyswarm"
_SUMMARY = "summary.json"
_DELIVERED = "delivered.json"
_MAX_BYTES = 128 << 20
_DAMAGE = (ValueError, TypeError, KeyError, AttributeError, RecursionError)


class Version(NamedTuple):
    """One state of a file, directory or symlink."""

    fingerprint: str
    mode: int


Delivered = dict[str, list[Version]]
"""The version that was delivered under each name. An interrupted delivery leaves several candidates."""
ABSENT = Version("", 0)
"""The candidate for a name that an interrupted delivery may have removed, or not yet created."""


class Claim(NamedTuple):
    """The non-root user who owns what the agent puts below a subpath."""

    uid: int
    gid: int
    service: str
    writes: bool


@dataclass(slots=True, kw_only=True)
class Summary:
    """The small part of the record, which is all that a restart reads."""

    bundle: str = ""
    """The bundle that was applied last; "" while one is being applied."""
    conflicts: list[str] = field(default_factory=list[str])
    """The names that it left alone because of a conflict that no `on_conflict` settled."""
    history: dict[str, list[str]] = field(default_factory=dict[str, list[str]])
    """The bundles that each service has started with, oldest first."""
    claims: dict[str, Claim] = field(default_factory=dict[str, Claim])
    """By subpath."""
    subpaths: list[str] = field(default_factory=list[str])
    """The subpaths that tasks have mounted. Such a directory is never removed, since a container may be using it."""
    created: list[str] = field(default_factory=list[str])
    """The directories that were created for subpaths."""
    owners: dict[str, tree.Owner] = field(default_factory=dict[str, tree.Owner])
    """The owners that the user gave to files, as in `tree.owners_of`."""
    modes: dict[str, int] = field(default_factory=dict[str, int])
    """The `directory_mode` that was last applied, by subpath."""

    def claim_on(self, name: str) -> Claim | None:
        """Return the innermost claim that covers a name. Writers take precedence over readers."""
        claims = [self.claims[subpath] for subpath in tree.lineage(name) if subpath in self.claims]
        return max(claims, key=lambda claim: claim.writes, default=None)

    def owner(self, name: str, default: tree.Owner = tree.ROOT) -> tree.Owner:
        """Return a name's owner: a non-root user who writes there, else the given owner, else a reader."""
        claim, given = self.claim_on(name), tree.given_owner(self.owners, name)
        if claim is not None and (claim.writes or not given[0]):
            return claim.uid, claim.gid
        return default if self.owners.keys().isdisjoint(tree.lineage(name)) else given


def is_content(name: str) -> bool:
    """Return whether `name` is `content` or a normalized path below it."""
    parts = name.split("/")
    return parts[0] == CONTENT and "\0" not in name and {"", ".", ".."}.isdisjoint(parts)


def read_summary(root: Path) -> Summary:
    with suppress(*_DAMAGE):
        stored = _read(root, _SUMMARY)
        return Summary(
            bundle=str(stored["bundle"]),
            conflicts=list(filter(is_content, stored["conflicts"])),
            history={service: list(bundles) for service, bundles in stored["history"].items()},
            claims={
                subpath: Claim(int(uid), int(gid), str(service), bool(writes))
                for subpath, (uid, gid, service, writes) in stored["claims"].items()
            },
            subpaths=list(filter(is_content, stored["subpaths"])),
            created=list(filter(is_content, stored["created"])),
            owners={name: (int(uid), int(gid)) for name, (uid, gid) in stored.get("owners", {}).items()},
            modes={subpath: int(mode) for subpath, mode in stored.get("modes", {}).items()},
        )
    return Summary()


def read_delivered(root: Path) -> Delivered:
    with suppress(*_DAMAGE):
        return {
            name: [Version(str(fingerprint), int(mode)) for fingerprint, mode in versions]
            for name, versions in _read(root, _DELIVERED).items()
            if is_content(name)
        }
    return {}


def write_summary(root: Path, summary: Summary) -> None:
    with directory(root) as path:
        durable.write(path / _SUMMARY, json.dumps(asdict(summary)).encode())


def write_delivered(root: Path, delivered: Delivered) -> None:
    with directory(root) as path:
        durable.write(path / _DELIVERED, json.dumps(delivered).encode())


@contextmanager
def directory(root: Path) -> Generator[Path]:
    """Yield a pinned path to the record's directory, which is created if necessary."""
    with suppress(FileExistsError):
        (root / _DIRECTORY).mkdir(0o700)
        durable.sync(root)
    with confined.pinned(root, f"{_DIRECTORY}/.") as path:
        if path is None:
            raise Invalid(f"{root / _DIRECTORY} is not a directory: remove it")
        yield path


def _read(root: Path, name: str) -> Any:  # JSON, which the callers check
    with confined.pinned(root, f"{_DIRECTORY}/{name}") as path:
        if path is None or not presence.is_file(path):
            return {}
        with confined.open_regular(path) as file:
            return json.loads(file.read(min(path.stat().st_size, _MAX_BYTES)))
