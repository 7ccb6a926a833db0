"""Words each decision about a relative bind as one line."""

from deployer.binds.colocation import is_spread
from deployer.binds.decisions import Decision, Facts, InVolume, OnNode, Shipped, is_taken
from deployer.binds.declared import Bind
from pyswarm.rules.data.mounts import is_system_path


def describe(bind: Bind, decision: Decision, facts: Facts, sent: str) -> str:
    """`sent` describes the bundle that has the bind's files, such as "3 files, 12kB"."""
    match decision:
        case OnNode(source, why):
            mode = "copy" if bind.writable else "files"
            convertible = not (bind.mode or facts.contents[bind.path].kind == "special")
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
    if (
        isinstance(decision, Shipped)
        and content.kind == "missing"
        and not facts.deployed.is_converted(bind.path)
    ):
        return f"{bind.path} does not exist, so its services get an empty directory"
    if not isinstance(decision, InVolume) or bind.mode:
        return ""
    remedy = f"`--bind {bind.path}=files` sends it"
    if content.ignored:
        example = "" if content.ignored == "." else f", such as {content.ignored},"
        return f"what git ignores in {bind.path}{example} is not sent: {remedy}"
    if decision.sends == "nothing" and content.entries:
        return (
            f"the local content of {bind.path} is not sent, because it was first deployed as data: {remedy}"
        )
    return ""


def not_shared(bind: Bind, outer: Bind | None, decision: Decision, facts: Facts) -> str:
    """Return a warning that the services of `outer` see another copy of the bind; "" if `outer` is None."""
    if outer is None:
        return ""
    text = (
        f"{bind.path} is separate from its copy in {outer.path}, so a write to one does not reach the other"
    )
    if spread := next((service for service, _ in bind.uses if is_spread(service)), None):
        return f"{text}, because {spread.name} runs on several nodes"
    if not outer.writable:
        return f"{text}. To share it, bind its directory in place of the file"
    if isinstance(decision, OnNode) or not facts.deployed.sends(outer.path):
        return text
    if isinstance(decision, Shipped):
        return f"{text}. `--bind {bind.path}=files` makes its services use the one in {outer.path}"
    return (
        f"{text}. To keep only the one in {outer.path}, remove the services that bind {bind.path}, run "
        f"`pyswarm volume rm {facts.deployed.volume_name(decision.root)}`, and deploy again"
    )


def other_stacks(bind: Bind, decision: Decision, facts: Facts) -> str:
    """Return a warning if other stacks use what may be the same path, and this one gets other files there, or ""."""
    if isinstance(decision, InVolume) and is_taken(bind, facts):
        return (
            f"{bind.path} gets a volume of its own, because another stack writes to {bind.source}. To share that "
            f"directory, deploy with `--bind {bind.path}=node`"
        )
    stacks = () if isinstance(decision, OnNode) else facts.deployed.other_stacks_with(bind.path)
    if not stacks:
        return ""
    return (
        f"{bind.path} is not shared with stack {', '.join(stacks)}, which has a separate volume for it. "
        "To share files between stacks, use an external volume or an absolute path"
    )


def stays_behind(bind: Bind, decision: Decision, facts: Facts) -> str:
    """Return a warning for data that several nodes have separately, where the managers would take it for the node's
    own files and say nothing: in a project below /etc or /tmp, for example."""
    if not isinstance(decision, OnNode) or not bind.writable or not is_system_path(decision.source):
        return ""
    if len(facts.on_nodes.get(bind.source, ())) < 2 or facts.contents[bind.path].kind == "special":
        return ""
    return (
        f"{bind.path} does not move with its tasks to another node. Use a named volume, mount the path read-only, "
        "or constrain its services to one node"
    )


def stops_first(bind: Bind, decision: Decision) -> str:
    """Return a warning if the bind's volume keeps a service from updating in the order that it asks for, or ""."""
    if not isinstance(decision, InVolume) or decision.per_node or decision.sends == "nothing":
        return ""
    for service, mount in bind.uses:
        starts_first = service.update is not None and service.update.order == "start-first"
        if starts_first and service.mode.replicas == 1 and not mount.read_only:
            return f"{service.name} updates stop-first when {bind.path} changes: add `:ro` if it does not write there"
    return ""
