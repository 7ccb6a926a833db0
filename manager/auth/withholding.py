"""Withholds values from users who are not operators of an object's stack. Does no I/O.

Every response and stream item of the Control service passes `Withholding.reply`, which finds the specs in it by their
types, so a new method or field needs no code here. `pyswarm.rules.secrets.values` says what stays of a spec. In all
remaining text, the stack's known secrets are masked. Logs are masked where their lines are still whole."""

import hmac
import json
import secrets
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cache
from typing import Any, Literal, get_args, get_origin, get_type_hints

from manager.auth import node_results
from manager.auth.rbac import Access
from manager.core.state import View
from manager.secrets.stack_maskers import StackMaskers
from pyswarm import specs
from pyswarm.api import (
    DeployRequest,
    DeployResponse,
    Filter,
    NodeCommand,
    NodeReply,
    RevisionContent,
    RunningBuild,
    VariablesRequest,
)
from pyswarm.docker.labels import carries
from pyswarm.identity.stack_names import has_stack_label, labels_of, read_stack_label, stack_of
from pyswarm.objects import Argument, Cluster, Node, Object, Service, StackRevision, Task
from pyswarm.objects.kinds import KIND_OF
from pyswarm.plumbing.message import Message, own_fields
from pyswarm.plumbing.url_passwords import mask_passwords
from pyswarm.rules.secrets.values import hide_labels, without_values
from pyswarm.transport.wire import fields_of

# `Any` is used because, like the wire codec, this module is generic over all messages and their fields.

_IDENTIFIERS = frozenset({"id", "code", "addr", "addresses", "subnet", "gateway"})
"""The fields whose text pyswarm makes and clients parse, like those that end in `_id`."""
_REVISION_DIGESTS = ("digest", "protection_digest", "settings_hashes", "bundles", "build_sources")
"""They are unsalted hashes of specs and files. Clients only compare them."""


class Withholding:
    """Prepares the leader's replies for their readers."""

    def __init__(self, maskers: StackMaskers) -> None:
        self._maskers = maskers
        self._key = secrets.token_bytes(32)

    def reply[T](self, access: Access, view: View, request: object, reply: T) -> T:
        """Return a reply without the values that the user may not read. The `request` of a node command is a list."""
        if access.may("operator"):
            return reply
        reader = _Reader(access, view, self._maskers, self._key, _planned_preview(access, request))
        shown: Any
        match request, reply:
            case [NodeCommand() as command], NodeReply():
                shown = reader.node_reply(command, reply)
            case VariablesRequest(for_deploy=True), _:  # its handler has checked the role
                shown = reply
            case DeployRequest(), DeployResponse():  # the actions have her own images, which a rehearsal pins
                shown = reader.value(reply, request.stack)
                shown = replace(shown, actions=reply.actions, unchanged_builds=reply.unchanged_builds)
            case _:
                shown = reader.value(reply, getattr(request, "stack", None) or None)
        return shown

    def selector(self, access: Access, view: View, filters: Sequence[Filter]) -> Callable[[Object], bool]:
        """Return the test for the objects that the user may view, and whose labels match `filters` as she reads them.
        Otherwise a filter would confirm a guess of a masked label."""
        wanted = [item.value for item in filters if item.key == "label"]
        if access.may("operator") or not wanted:
            return access.sees
        reader = _Reader(access, view, self._maskers, self._key)

        def selects(obj: Object) -> bool:
            if isinstance(obj, Node):  # the filter means its engine's labels
                return True
            if not access.sees(obj):
                return False
            labels = reader.labels(obj)
            return all(carries(labels, label) for label in wanted)

        return selects


def _planned_preview(access: Access, request: object) -> str | None:
    """Return the stack of the preview that an operator deploys. No role covers it before it exists."""
    if isinstance(request, DeployRequest) and request.preview:
        return request.stack if access.may("operator", request.preview.stack) else None
    return None


class _Reader:
    """Renders one reply for one user."""

    def __init__(
        self, access: Access, view: View, maskers: StackMaskers, key: bytes, preview: str | None = None
    ) -> None:
        self._access = access
        self._view = view
        self._maskers = maskers
        self._key = key

        def operates(stack: str) -> bool:
            return stack == preview or access.may("operator", stack)

        self._operates = cache(operates)
        self._texts: dict[tuple[str, str], str] = {}
        self._last_specs: dict[tuple[type, str | None], tuple[Message, Message]] = {}
        """The last spec of each type, and its result. A service's tasks follow each other, and have equal specs."""

    def labels(self, obj: Object) -> Mapping[str, str]:
        stack = stack_of(obj)
        return labels_of(obj) if self._operates(stack) else self.value(hide_labels(labels_of(obj)), stack)

    def node_reply(self, command: NodeCommand, reply: NodeReply) -> Any:
        if reply.kind != "result":
            return reply
        result = node_results.filter_result(self._access, self._view, command, reply.text, self.value)
        return reply if result is None else replace(reply, text=json.dumps(result))

    def value(self, value: Any, stack: str | None) -> Any:
        """Render any part of a reply. `stack` is that of the enclosing object or the request, if there is one."""
        if isinstance(value, Message):
            return self._message(value, self._find_stack(value, stack))
        if isinstance(value, str):
            return self._mask(value, stack)
        if isinstance(value, (tuple, list)):
            return type(value)([self.value(item, stack) for item in value])
        if isinstance(value, Mapping):
            return {key: self.value(item, stack) for key, item in value.items()}
        return value

    def _find_stack(self, message: Any, enclosing: str | None) -> str | None:
        if isinstance(message, (Node, Cluster)):
            return ""
        if isinstance(message, Task) and not message.service_labels:  # a brief event leaves them out
            return stack_of(self._view.get(Service, message.service_id) or message)
        if type(message) in KIND_OF:
            return stack_of(message)
        if isinstance(message, (specs.ServiceSpec, specs.NetworkSpec, specs.VolumeSpec)):
            return read_stack_label(message.labels) if has_stack_label(message.labels) else enclosing
        return getattr(message, "stack", None) or enclosing

    def _message(self, message: Any, stack: str | None) -> Any:
        if self._operates(stack or ""):
            holds_no_other_object = type(message) in KIND_OF or _is_spec(message)
            return message if holds_no_other_object else self._fields(message, stack, self.value)
        if _is_spec(message):
            return self._spec(message, stack)
        shown = self._fields(message, stack, self.value)
        match message:
            case RevisionContent():
                return self._mark_changes(message, replace(shown, sources=None), stack)
            case StackRevision():
                digests = {name: getattr(message, name) for name in _REVISION_DIGESTS}
                return replace(shown, **{name: self._rekey(old, stack) for name, old in digests.items()})
            case RunningBuild():
                return node_results.without_arguments(shown)
            case Task():
                return replace(shown, service_labels=hide_labels(shown.service_labels))
            case _:
                return shown

    def _fields(self, message: Any, stack: str | None, render: Callable[[Any, str | None], Any]) -> Any:
        changes = {
            name: new
            for name in _list_text_fields(type(message))
            if (old := getattr(message, name)) and (new := render(old, stack)) != old
        }
        return replace(message, **changes) if changes else message

    def _spec(self, spec: Message, stack: str | None) -> Message:
        key = type(spec), stack
        last = self._last_specs.get(key)
        if last is None or (last[0] is not spec and last[0] != spec):
            last = self._last_specs[key] = spec, self._mask_spec(without_values(spec), stack)
        return last[1]

    def _mask_spec(self, value: Any, stack: str | None) -> Any:
        """Mask the text that has stayed in a spec."""
        if isinstance(value, Message):
            return self._fields(value, stack, self._mask_spec)
        if isinstance(value, tuple):
            return tuple(self._mask_spec(item, stack) for item in value)
        return self.value(value, stack)

    def _mask(self, text: str, stack: str | None) -> str:
        if stack is None or self._operates(stack):
            return text
        if (key := (text, stack)) not in self._texts:
            self._texts[key] = self._maskers.get(self._view, stack).mask_text(mask_passwords(text))
        return self._texts[key]

    def _mark_changes(self, full: Any, shown: Any, stack: str | None) -> Any:
        """Append a tag to whatever was hidden, so that comparing two revisions shows which values differ."""
        if full == shown or not shown:
            return shown
        if isinstance(shown, Message):
            names = (field.name for field in own_fields(shown))
            pairs = {name: (getattr(full, name), getattr(shown, name)) for name in names}
            return replace(shown, **{name: self._mark_changes(*pair, stack) for name, pair in pairs.items()})
        if isinstance(shown, Mapping):
            return {key: self._mark_changes(full[key], item, stack) for key, item in shown.items()}
        if isinstance(shown, tuple):
            last = len(shown) - 1  # it stands for all further words of a command
            parts = full if len(full) == len(shown) else (*full[:last], full[last:])
            return tuple(self._mark_changes(*pair, stack) for pair in zip(parts, shown, strict=True))
        tag = f"#{self._digest(full, stack)[:8]}"
        return shown + (tag.encode() if isinstance(shown, bytes) else tag)

    def _rekey(self, digests: Any, stack: str | None) -> Any:
        if isinstance(digests, Mapping):
            return {key: self._rekey(digest, stack) for key, digest in digests.items()}
        if isinstance(digests, tuple):
            return tuple(self._rekey(digest, stack) for digest in digests)
        return digests and self._digest(digests, stack)

    def _digest(self, value: object, stack: str | None) -> str:
        """Return a digest that is equal for equal values of one stack, and that no reader can compute."""
        return hmac.new(self._key, repr((stack, value)).encode(), "sha256").hexdigest()


def _is_spec(message: Message) -> bool:
    return type(message).__module__ == specs.__name__


@cache
def _list_text_fields(cls: type) -> tuple[str, ...]:
    """Return the fields that are or may contain text which users have a say in."""
    hints = get_type_hints(cls)
    return tuple(
        field.name
        for field in fields_of(cls)
        if (field.item is str or issubclass(field.item, Message))
        and not any(get_origin(hint) is Literal for hint in (hints[field.name], *get_args(hints[field.name])))
        and field.name not in _IDENTIFIERS
        and not field.name.endswith("_id")
        and (cls, field.name) != (Argument, "name")
    )
