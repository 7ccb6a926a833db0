"""Masks known values in the logs that nodes send, for viewers and for output that pyswarm forwards."""

import json
from collections import defaultdict
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field, replace
from functools import partial

from manager.auth.rbac import Access
from manager.core.controller import Controller
from manager.core.state import Changed, View
from manager.logs.masked_lines import MaskedLines
from manager.secrets.stack_maskers import StackMaskers
from pyswarm.api import LogMessage, LogsRequest, NodeReply
from pyswarm.identity.stack_names import stack_of
from pyswarm.logs.following import Log
from pyswarm.objects import Cluster, Service, StackRevision
from pyswarm.rules.masking import Masker


def is_masked(request: LogsRequest, access: Access, stack: str) -> bool:
    return request.masked or not access.may("operator", stack)


@dataclass(eq=False)
class MaskedLog:
    """One answer. The logs that need no masking pass untouched."""

    _controller: Controller
    _current: StackMaskers
    _request: LogsRequest
    _access: Callable[[View], Access]
    _stack_of: Callable[[LogMessage], str]
    _maskers: dict[str, Masker] = field(default_factory=dict[str, Masker])
    """By stack. One is empty if the reader may see the stack's values."""
    _up_to_date: set[str] = field(default_factory=set[str])
    """The stacks whose values and readers have not changed since their masker was made."""

    async def of(self, messages: AsyncIterator[LogMessage]) -> Log:
        request = self._request
        is_cut = bool(request.since or request.exact) or request.tail >= 0
        logs: dict[tuple[str, str], MaskedLines] = defaultdict(
            lambda: MaskedLines(may_start_inside_line=is_cut)
        )
        with self._controller.on_change(self._outdates_masker, self._up_to_date.clear):
            async for message in messages:
                if not (message.lines or message.data):
                    yield message
                    continue
                if (stack := self._stack_of(message)) not in self._up_to_date:
                    await self._controller.read(partial(self._update_masker, stack))
                if not (masker := self._maskers[stack]):
                    yield message
                elif masked := logs[stack, message.task_id].add(message, masker):
                    # A node has searched these lines if the reader has lost a role since the request.
                    yield replace(masked, searched=False)
        for (stack, _), lines in logs.items():
            for message in lines.finish(self._maskers[stack]):
                yield replace(message, searched=False)

    def _update_masker(self, stack: str, view: View) -> None:
        # It forgets no value, because tasks still print them while their stack is being removed.
        masker = self._maskers.get(stack, Masker())
        if is_masked(self._request, self._access(view), stack):
            masker |= self._current.get(view, stack)
        self._maskers[stack] = masker
        self._up_to_date.add(stack)

    def _outdates_masker(self, change: Changed) -> bool:
        """A container gets a new value only through its service's spec. A revision says where that came from."""
        before, after = change.before, change.after
        if isinstance(after, Service):
            has_new_values = not isinstance(before, Service) or before.spec.task != after.spec.task
            return has_new_values and stack_of(after) in self._up_to_date
        if isinstance(after, StackRevision):
            return after.stack in self._up_to_date
        return isinstance(after, Cluster)  # it has the users' roles


def mask_health_log(reply: NodeReply, masker: Masker) -> NodeReply:
    """Mask a node's answer to `Health`. The node keeps only the beginning of a check's output."""
    health = json.loads(reply.text)
    for probe in health["Log"]:
        output = masker.mask_part(probe["Output"].encode(errors="replace"), lacks_end=True)
        probe["Output"] = output.decode(errors="replace")
    return replace(reply, text=json.dumps(health))
