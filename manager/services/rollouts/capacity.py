"""Checks, with the scheduler's filters, whether a task of a service's current spec would fit on some node.

An update checks this before it stops a running task, and never stops one whose successor would fit nowhere. Tasks that
have been told to stop are ignored, because their resources will be free soon."""

from collections import Counter
from collections.abc import Collection
from dataclasses import replace

from manager.scheduler.filters import Request, reason_against, request_of
from manager.scheduler.usage import Usage
from manager.tasks.records import blank_task
from manager.tasks.slots import ServiceContext, Slot
from pyswarm.objects import NetworkAttachment, Node, Reason, Task
from pyswarm.rules.tasks.states import is_global, wanted
from pyswarm.status.codes import Code
from pyswarm.status.reasons import no_suitable_node, reason


class CapacityCheck:
    """Checks whether a service's new tasks would fit on a node, using one snapshot of the nodes' free resources."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._search_cache: dict[Request, Reason | None] = {}

    def reason_after_stop(self, slot: Slot) -> Reason | None:
        """Return why no node could run a replacement task for this slot (replica), even after the slot's current tasks
        have stopped. Returns None if some node could."""
        return None if self.fits_in_place(slot) else self.reason_while_running(slot)

    def fits_in_place(self, slot: Slot) -> bool:
        """Return whether a replacement task for this slot (replica) would fit on the node of the current task, once the
        current task has stopped."""
        request = self._request(slot)
        gone = {task.id for task in slot.live}
        for node_id in dict.fromkeys(task.node_id for task in slot.live):
            node = self._context.view.get(Node, node_id)
            if node is not None and not self._reason(request, node, gone):
                return True
        return False

    def reason_while_running(self, slot: Slot) -> Reason | None:
        """Return why no node can run a replacement task for this slot (replica) while the current task is still
        running. Returns None if some node can."""
        request = self._request(slot)
        if is_global(self._context.service):
            node = self._context.view.get(Node, slot.node_id)
            refusal = self._reason(request, node, ()) if node is not None else reason(Code.NODE_GONE)
            return refusal and no_suitable_node({refusal: 1})
        if request not in self._search_cache:
            self._search_cache[request] = self._search(request)
        return self._search_cache[request]

    def _search(self, request: Request) -> Reason | None:
        reasons: Counter[Reason] = Counter()
        for node in self._context.view.nodes():
            refusal = self._reason(request, node, ())
            if refusal is None:
                return None
            reasons[refusal] += 1
        return no_suitable_node(reasons)

    def _request(self, slot: Slot) -> Request:
        """Return the scheduler's placement request for the task that would replace this slot's current task."""
        task = blank_task(self._context.view, self._context.service, slot=slot.number, node_id=slot.node_id)
        networks = tuple(NetworkAttachment(network_id=attachment.target) for attachment in task.spec.networks)
        return request_of(replace(task, networks=networks), self._context.view)

    def _reason(self, request: Request, node: Node, gone: Collection[str]) -> Reason | None:
        view, usages = self._context.view, self._context.usages
        if node.id not in usages:
            usages[node.id] = Usage.of(filter(wanted, view.tasks_of_node(node.id)))
        usage = usages[node.id]
        stopped = [
            task for id in gone if (task := view.get(Task, id)) and task.node_id == node.id and wanted(task)
        ]
        for task in stopped:
            usage.replace(task.id, None)
        refusal = reason_against(request, node, usage)
        for task in stopped:
            usage.replace(task.id, task)
        return refusal
