"""Words each decision about a relative bind as one line."""

from __future__ import annotations

from deployer.binds.decisions import Decision, Facts, InVolume, OnNode, Shipped
from deployer.binds.declared import Bind


def describe(bind: Bind, decision: Decision, facts: Facts, sent: str) -> str:
    """`sent` describes the bundle that has the bind's files, such as "3 files, 12kB"."""
    match decision:
        case OnNode(source, why):
            mode = "copy" if bind.writable else "files"
            convertible = not (bind.mode or facts.old_nodes or facts.contents[bind.path].kind == "special")
            hint = f" (`--bind {bind.path}={mode}` converts it)" if convertible else ""
            return f"stays a bind mount of {source}, because {why}{hint}"
        case Shipped():
            return f"shipped read-only ({sent})"
        case InVolume(root, sends, per_node, copy_from):
            existing = facts.deployed.volumes.get(root)
            volume = f"{'' if existing else 'new '}volume {facts.deployed.volume_name(root)}"
            volume = volume if root == bind.path else f"part of {volume}"
            if copy_from:
                return f"{volume}, with a copy of {copy_from}"
            if sends == "nothing":
                return f"data in {volume}"
            if root != bind.path:
                return f"shipped into {volume}"
            where = " on each node" if (existing.per_node if existing else per_node) else ""
            return f"shipped into {volume}{where} ({sent})"


def left_out(bind: Bind, decision: Decision, facts: Facts) -> str:
    """Return a warning about content that the user may expect the services to see, or ""."""
    content = facts.contents[bind.path]
    if isinstance(decision, Shipped) and (root := facts.deployed.volume_holding(bind.path)) == bind.path:
        volume = facts.deployed.volume_name(root)
        return f"{bind.path} is read-only now: whatever containers wrote there stays in the unused volume {volume}"
    if (
        isinstance(decision, Shipped)
        and content.kind == "missing"
        and not facts.deployed.is_converted(bind.path)
    ):
        return f"{bind.path} does not exist, so its services get an empty directory"
    if not isinstance(decision, InVolume) or bind.mode:
        return ""
    if volume := facts.deployed.replaced_volume(bind, decision.root):
        return f"{bind.path} starts as a new volume: the data that its services have used so far stays in {volume}"
    remedy = f"`--bind {bind.path}=files` sends it"
    if content.ignored:
        example = "" if content.ignored == "." else f", such as {content.ignored},"
        return f"what git ignores in {bind.path}{example} is not sent: {remedy}"
    if decision.sends == "nothing" and content.entries:
        return (
            f"the local content of {bind.path} is not sent, because it was first deployed as data: {remedy}"
        )
    return ""


def stops_first(bind: Bind, decision: Decision) -> str:
    """Return a warning if the bind's volume keeps a service from updating in the order that it asks for, or ""."""
    if not isinstance(decision, InVolume) or decision.per_node or decision.sends == "nothing":
        return ""
    for service, mount in bind.uses:
        starts_first = service.update is not None and service.update.order == "start-first"
        if starts_first and service.mode.replicas == 1 and not mount.read_only:
            return f"{service.name} updates stop-first, because it may write to {bind.path}: add `:ro` if it does not"
    return ""
