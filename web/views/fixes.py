"""Choose the buttons that the web UI offers for a problem. `static/fixes.js` draws them and carries them out."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from pyswarm.diagnosis.explanations import Answer, can_roll_back
from pyswarm.diagnosis.health import Health
from pyswarm.identity.workloads import recorded_stack
from pyswarm.next_steps import steps_of
from pyswarm.objects import Node, NodeState, Reason, Service, Volume
from pyswarm.status.codes import Code

Fix = tuple[str, str]
"""One button: its action, and the name or id of the object that the action applies to ("" if it needs no object)."""

_NODE_LOST = (Code.NODE_DOWN, Code.NODE_DISCONNECTED, Code.NODE_GONE)
_NODE_INACTIVE = (Code.NODE_DRAINED, Code.NODE_PAUSED)
_BY_CODE: Mapping[str, tuple[str, str]] = {
    Code.DEPENDENCY_UNMET: ("open_service", "service"),
    Code.INSUFFICIENT_CPU: ("add_node", ""),
    Code.INSUFFICIENT_MEMORY: ("add_node", ""),
    Code.CONSTRAINT_UNMET: ("open_nodes", ""),
    Code.NODE_DRAINED: ("open_nodes", ""),
    Code.NODE_PAUSED: ("open_nodes", ""),
    Code.NODE_UNHEALTHY: ("open_nodes", ""),
    Code.DISK_FULL: ("open_images", ""),
}
"""Maps a reason code (why a service is unhealthy) to the button that the web UI offers for it, as (action, argument
name). The reason's argument of that name identifies the object to act on; the name is "" if the action needs no object.
"""
_BY_COMMAND: Mapping[str, str] = {
    "logs": "open_logs",
    "service logs": "open_logs",
    "stack logs": "open_logs",
    "stack history": "open_history",
    "stack deploy-log": "open_history",
    "stack restore": "open_history",
    "stack rollback": "roll_back_stack",
    "service rollback": "roll_back",
    "node update --availability active": "activate_node",
    "volume backup": "back_up_volume",
}
"""The action that does what a next step does, for the step's first argument."""


def for_advice(texts: Iterable[str]) -> list[Fix]:
    """Return a button for each next step that the web UI can take."""
    fixes: list[Fix] = []
    for step in steps_of(*texts):
        for command, action in _BY_COMMAND.items():
            before, found, arguments = step.partition(f"pyswarm {command} ")
            if found and not before and "--" not in arguments:  # no button has these options
                fixes.append((action, arguments.split()[0]))
    return list(dict.fromkeys(fixes))


def with_advice(fixes: Sequence[Fix], answer: Answer) -> Sequence[Fix]:
    """Add the buttons for a diagnosis's advice. The failed task's log has a button of its own."""
    present = {action for action, _ in fixes} | ({"open_logs"} if answer.log_of else set[str]())
    return [*fixes, *(fix for fix in for_advice(answer.todo) if fix[0] not in present)]


def for_service(service: Service, health: Health) -> Sequence[Fix]:
    if health.level != "unhealthy":
        return ()
    if waiting := [found for each in health.reasons if (found := each.find(Code.WAITING_FOR_VOLUME_NODE))]:
        return list(dict.fromkeys(fix for each in waiting for fix in _for_volume_node(each)))
    fixes: list[Fix] = []
    for found in (cause for each in health.reasons for cause in each.walk()):
        if found.code in (Code.IMAGE_UNAVAILABLE, Code.REGISTRY_DENIED):
            fixes.append(("change_image", service.id))
        elif found.code in _BY_CODE:
            action, argument = _BY_CODE[found.code]
            fixes.append((action, found.argument(argument)))
    if can_roll_back(service):
        stack = recorded_stack(service.spec)
        fixes.append(("roll_back_stack", stack) if stack else ("roll_back", service.id))
    return list(dict.fromkeys(fixes))


def _for_volume_node(waiting: Reason) -> Iterator[Fix]:
    volume, cause = waiting.argument("volume"), waiting.causes[0].code if waiting.causes else ""
    if cause == Code.NODE_EXPECTED_BACK:
        return
    if cause in _NODE_LOST:
        yield "fail_over", volume
        yield "restore_volume", volume
        return
    if cause in _NODE_INACTIVE:
        yield "activate_node", waiting.argument("node")
    yield "move_volume", volume


def for_node(node: Node) -> Sequence[Fix]:
    if node.status.state == NodeState.DOWN:
        return [("remove_node", node.id)]
    return [("open_images", node.id)] if node.is_short_of_space else ()


def for_volume(volume: Volume, health: Health) -> Sequence[Fix]:
    failed = any(each.code == Code.BACKUP_FAILED for each in health.reasons)
    return [("back_up_volume", volume.id)] if failed else ()
