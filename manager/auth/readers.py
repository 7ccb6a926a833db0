"""Renders messages for one reader: a part that refers to an object which she may not see becomes `(hidden)`.

A message is stored once, with its references, and no text is searched. See `pyswarm.status.phrases`. Does no I/O."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import cast

from manager.auth.rbac import viewer_of
from manager.core.state import View
from pyswarm import specs
from pyswarm.errors import PyswarmError, reworded
from pyswarm.next_steps import select_shown
from pyswarm.objects import (
    KINDS,
    GitSource,
    Kind,
    Object,
    Reason,
    Reference,
    StackPreviews,
    StackRevision,
    StackVariables,
    Task,
    TaskStatus,
    UpdateStatus,
    Volume,
    VolumeBackups,
    VolumeMove,
)
from pyswarm.objects.volume_operations import Restore
from pyswarm.plumbing.message import Message
from pyswarm.status import scopes, wording
from pyswarm.status.phrases import HIDDEN, Phrase, hide
from pyswarm.status.stored_phrases import render_phrases
from pyswarm.transport.wire import fields_of

_TEXTS_OF_REASONS: dict[type, dict[str, Sequence[str]]] = {
    Task: {"waiting_for": ["waiting_reason"]},
    TaskStatus: {"err": ["reason"]},
    UpdateStatus: {"message": ["reason", "stop_first"]},
    Volume: {"trouble": ["move_reason"], "copy_trouble": ["copy_reason"]},
    VolumeBackups: {"trouble": ["reason"]},
    VolumeMove: {"error": []},  # the next round turns it into a reason
}
"""The fields that repeat the texts of reasons, with the fields of those reasons."""


@dataclass(frozen=True, slots=True)
class Reader:
    view: View
    sees: Callable[[Object], bool]

    @classmethod
    def of_stacks(cls, view: View, stacks: Iterable[str]) -> Reader:
        """Return a viewer of these stacks and their previews."""
        return cls(view, viewer_of(view, stacks).sees)

    def render[T](self, value: T) -> T:
        """Render every message in a reply or an object, however deep it lies."""
        return cast("T", self._render(value))

    def render_error(self, error: PyswarmError) -> PyswarmError:
        text = str(error)
        return reworded(error, self._render_text(text)) if isinstance(text, Phrase) else error

    def _render(self, value: object) -> object:
        match value:
            case Phrase():
                return self._render_text(value).text
            case tuple():
                return tuple(map(self._render, cast("tuple[object, ...]", value)))
            case Reason():
                return self._render_reason(value)
            case GitSource() | StackPreviews() | StackRevision():
                return render_phrases(self._render_fields(value), lambda text: self._render_text(text).text)
            case Volume():
                return self._render_fields(
                    replace(value, settings_from=self._name_volume(value.settings_from))
                )
            case VolumeMove(operation=Restore() as restore):
                group = tuple(map(self._name_volume, restore.expected_group))
                return self._render_fields(value.with_operation(replace(restore, expected_group=group)))
            case Message():
                return self._render_fields(value)
            case _:
                return value

    def _render_fields[T](self, message: T) -> T:
        changed: dict[str, object] = {}
        for name in _list_fields(type(message)):
            old = getattr(message, name)
            if old and type(old) is not str and (new := self._render(old)) != old:
                changed[name] = new
        for name, sources in _TEXTS_OF_REASONS.get(type(message), {}).items():
            if text := getattr(message, name):
                reasons: list[Reason] = [
                    getattr(message, field) for field in sources if getattr(message, field)
                ]
                is_their_text = text == "".join(reason.text for reason in reasons)
                rendered = "".join(self._render_reason(reason).text for reason in reasons)
                changed[name] = rendered if is_their_text else HIDDEN
        return replace(message, **changed) if changed else message  # pyright: ignore[reportArgumentType] - a message

    def _render_reason(self, reason: Reason) -> Reason:
        """Render the arguments too, because clients word a reason anew from them."""
        arguments = list(reason.arguments)
        for index, argument in enumerate(arguments):
            if (value := self._render_text(scopes.read_argument(reason.code, argument))) != argument.value:
                arguments[index] = replace(argument, value=value.text, parts=value.parts)
        causes = tuple(map(self._render_reason, reason.causes))
        rendered = replace(reason, arguments=tuple(arguments), causes=causes)
        if reason.code in wording.TEXT:
            return reason if rendered == reason else replace(rendered, text=wording.text(rendered))
        text = self._render_text(scopes.read_wording(reason))
        if text == reason.text:
            return rendered
        steps = select_shown(text, reason.next_steps)
        return replace(rendered, text=text.text, parts=text.parts, next_steps=steps)

    def _render_text(self, text: Phrase) -> Phrase:
        return hide(text, self._may_see)

    def _may_see(self, reference: Reference) -> bool:
        # An object may be lent, or have changed stacks. Of one that is gone, only its stack is known.
        obj = self.view.get(cast("Kind", reference.kind), reference.id) if reference.kind in KINDS else None
        return self.sees(obj or StackVariables(id=reference.stack))

    def _name_volume(self, name: str) -> str:
        volume = self.view.by_name(Volume, name)
        return name if not name or (volume is not None and self.sees(volume)) else HIDDEN


@cache
def _list_fields(cls: type) -> Sequence[str]:
    """Return the fields that are or may contain messages. A spec has only what its user wrote."""
    return [
        field.name
        for field in fields_of(cls)
        if field.item is str or (issubclass(field.item, Message) and field.item.__module__ != specs.__name__)
    ]
