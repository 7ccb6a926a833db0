"""Decides what each of a project's relative binds becomes on the cluster. Does no I/O.

In order: a path that already works on a node stays there, unless it has another stack's data. A path that nothing
writes to is shipped as a bundle, and any other path is a volume."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

from deployer.binds.colocation import is_spread
from deployer.binds.content import DATABASE_SUFFIXES, Content
from deployer.binds.declared import Bind, below
from deployer.binds.deployed import Deployed, Sends
from deployer.binds.nodes import Presence
from pyswarm.errors import Invalid
from pyswarm.rules.containers.mount_options import FILE_SUFFIXES
from pyswarm.rules.volumes.changed_files import STATIC_SUFFIXES


@dataclass(frozen=True, slots=True)
class OnNode:
    """The path stays a bind mount of `source` on the nodes."""

    source: str
    why: str


@dataclass(frozen=True, slots=True)
class Shipped:
    """The path is a read-only bundle."""


@dataclass(frozen=True, slots=True)
class InVolume:
    root: str
    """The project path that the volume holds: this path, or a directory above it."""
    sends: Sends
    per_node: bool = False
    copy_from: str = ""
    """The absolute path whose content fills the volume once."""


Decision = OnNode | Shipped | InVolume


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    binds: Sequence[Bind]
    contents: Mapping[str, Content]
    """By project path."""
    deployed: Deployed
    on_nodes: Mapping[str, Sequence[Presence]]
    """The nodes that have a bind's source, by that absolute path."""
    taken: Collection[str] = ()
    """The nodes' paths that other stacks write to."""
    is_local: bool = True
    prefers_nodes: bool = False
    """Whether any path that a node has stays a bind, as in Docker's form of the command."""


def decide(facts: Facts) -> dict[str, Decision]:
    """Return the decision for each project path. Raises Invalid with every path for which the user must choose."""
    decisions: dict[str, Decision] = {}
    problems: list[str] = []
    for bind in facts.binds:
        try:
            decisions[bind.path] = _on_node(bind, facts, decisions) or _converted(bind, facts, decisions)
        except Invalid as error:
            problems.append(str(error))
    if problems:
        raise Invalid("\n".join((*problems, "Nothing was changed")))
    return decisions


def is_taken(bind: Bind, facts: Facts) -> bool:
    """Return whether the bind would write to another stack's data if it stayed on its node."""
    return bind.writable and bind.source in facts.taken and facts.contents[bind.path].kind != "special"


def _on_node(bind: Bind, facts: Facts, parents: Mapping[str, Decision]) -> OnNode | None:
    running, converted = facts.deployed.node_source(bind), facts.deployed.is_converted(bind.path)
    if running and (not bind.mode or (bind.mode == "node" and not facts.is_local)):
        moved = (
            not bind.writable
            and facts.on_nodes.get(bind.source)
            and PurePosixPath(running) != PurePosixPath(bind.source)
        )
        return OnNode(bind.source if moved else running, "the stack already binds it there")
    if bind.mode == "node":
        if not facts.is_local:
            raise Invalid(
                f"{bind.path} is not a path on the nodes: write an absolute path in place of `mode: node`"
            )
        return OnNode(bind.source, "you chose so")
    if bind.mode or converted or is_taken(bind, facts):
        return None
    for path, parent in parents.items():
        if isinstance(parent, OnNode) and (rest := below(bind.path, path)):
            return OnNode(f"{parent.source}/{rest}", f"it is inside {path}")
    content = facts.contents[bind.path]
    if content.kind == "special":
        return OnNode(bind.source, "it is a socket or device")
    for node in facts.on_nodes.get(bind.source, ()):
        sent_whole = content.entries and not content.ignored and (node.is_local or not bind.writable)
        if facts.prefers_nodes or (node.has_content and not sent_whole):
            reason = f"{node.hostname} has that path"
            is_unshippable = content.obstacle and not facts.prefers_nodes
            return OnNode(bind.source, f"it {content.obstacle}, and {reason}" if is_unshippable else reason)
    return None


def _converted(bind: Bind, facts: Facts, parents: Mapping[str, Decision]) -> Shipped | InVolume:
    content, deployed = facts.contents[bind.path], facts.deployed
    root, before = _volume_root(bind, facts, parents), deployed.sends(bind.path)
    if content.kind == "file" and content.obstacle and _is_being_copied(bind, root, parents):
        return InVolume(root, "nothing")
    if bind.mode == "copy":
        return _copied(bind, facts, root)
    is_data = before == "nothing" and not content.committed
    if content.obstacle and content.kind != "file" and is_taken(bind, facts):
        is_data = True  # what cannot be sent is the other stack's data
    if bind.mode == "data" or (is_data and bind.mode != "files"):
        return InVolume(root, "nothing")
    if content.obstacle:
        raise _choice_needed(bind, content)
    if content.kind == "missing" and not deployed.is_converted(bind.path) and _looks_like_file(bind):
        raise Invalid(
            f"{bind.path}, which {bind.uses[0][0].name} mounts, does not exist, and seems to be a file: create it. "
            f"If it is a directory for data, add `--bind {bind.path}=data`"
        )
    if not root:
        return Shipped()
    kept = content.kind == "missing" and deployed.bundle(bind.path, root)
    per_node = root == bind.path and _is_per_node(bind, content)
    if bind.mode == "files":
        return InVolume(root, "everything", per_node)
    sends = "files" if content.entries or kept or before == "files" else "nothing"
    return InVolume(root, sends, per_node)


def _volume_root(bind: Bind, facts: Facts, parents: Mapping[str, Decision]) -> str:
    """Return the project path of the volume that holds this bind, or "" if it needs none.

    An existing volume comes first, so that binding a parent or a child of a path never hides its data."""
    content, deployed = facts.contents[bind.path], facts.deployed
    holds_data = bind.writable or bind.mode in ("data", "copy") or deployed.sends(bind.path) == "nothing"
    is_file = content.kind == "file" or (content.kind == "missing" and deployed.bundle(bind.path, bind.path))
    outer = [d.root for path, d in parents.items() if isinstance(d, InVolume) and below(bind.path, path)]
    if is_file and deployed.sends(bind.path) is None and not (outer and _may_join_directory(bind, deployed)):
        return bind.path if holds_data else ""
    existing = deployed.volume_holding(bind.path)
    if holds_data or outer or (existing and not content.entries and not is_file):
        return max((existing, *outer), key=len) or bind.path
    return ""


def _may_join_directory(file: Bind, deployed: Deployed) -> bool:
    """Return whether a file can be in the volume of a directory above it.

    That volume is on one node. A file that is already shipped separately joins on request, as its tasks restart."""
    if any(is_spread(service) for service, _ in file.uses):
        return False
    return file.mode_from_option or not deployed.bundle(file.path, file.path)


def _is_being_copied(bind: Bind, root: str, parents: Mapping[str, Decision]) -> bool:
    outer = (decision for path, decision in parents.items() if below(bind.path, path))
    return any(isinstance(d, InVolume) and d.root == root and d.copy_from for d in outer)


def _copied(bind: Bind, facts: Facts, root: str) -> InVolume:
    running, decision = facts.deployed.node_source(bind), InVolume(root, "nothing")
    if root not in facts.deployed.volumes:
        if not running and not facts.is_local:
            raise Invalid(f"{bind.path}: `mode: copy` needs a deploy from the machine that has the data")
        return replace(decision, copy_from=running or bind.source)
    if bind.mode_from_option or running:
        volume = facts.deployed.volume_name(root)
        raise Invalid(
            t"{bind.path} is not copied, because volume {volume} exists and may hold newer data. Deploy without "
            t"`copy` to keep that data. To replace it, "
            t"first remove the services that use it and run `pyswarm volume rm {volume}`"
        )
    return decision


def _choice_needed(bind: Bind, content: Content) -> Invalid:
    choices = {
        "data": "send nothing: the cluster keeps its own data there",
        "copy": "copy it into a new volume, once; stop whatever writes to it first",
        "files": "send it with every deploy",
    }
    lines = (
        f"\n  --bind {bind.path}={mode:<5}  {text}" for mode, text in choices.items() if mode != bind.mode
    )
    return Invalid(f"{bind.path} {content.obstacle}. Choose what to do with it:{''.join(lines)}")


def _looks_like_file(bind: Bind) -> bool:
    path = PurePosixPath(bind.path)
    suffixes = (*FILE_SUFFIXES, *STATIC_SUFFIXES, ".db", ".sqlite", ".sqlite3")
    return path.suffix.lower() in suffixes or path.name in (".env", ".htpasswd", "Caddyfile")


def _is_per_node(bind: Bind, content: Content) -> bool:
    """Return whether each node keeps its own copy of a writable file, so that its services can run anywhere."""
    if bind.path.lower().endswith(DATABASE_SUFFIXES):
        return False
    spread = any(service.mode.kind == "global" or service.mode.replicas > 1 for service, _ in bind.uses)
    return content.kind == "file" and (spread or bind.path.endswith(STATIC_SUFFIXES))
