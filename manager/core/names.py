"""Turns the references in messages into names for their reader. Does no I/O.

A message refers to an object by its name or id, as an administrator reads it, and its author need not think of roles.
Every reply and error of the Control service passes `Names`, which looks the references up. An object that the reader
may not see becomes `(hidden)`, and so do its details in the same message, such as its paths and constraints.

Stored messages therefore have one form, which managers of any version write and every reader gets in her own way."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, cached_property
from itertools import filterfalse
from typing import TypeVar, cast

from manager.core.state import View, named_volumes
from pyswarm import specs
from pyswarm.api import NodeReply
from pyswarm.docker.labels import PROJECT_LABEL
from pyswarm.errors import PyswarmError, reworded
from pyswarm.objects import (
    Config,
    Network,
    Node,
    Object,
    Reason,
    Secret,
    Service,
    StackRevision,
    StackVariables,
    Task,
    Volume,
    kind_of,
    unique_name,
)
from pyswarm.plumbing.message import Message, own_fields
from pyswarm.rules.tasks import constraints
from pyswarm.rules.volumes.volume_titles import bound_path
from pyswarm.transport.wire import fields_of

T = TypeVar("T")

HIDDEN_NAME = "(hidden)"
"""Stands for a name that the user's roles do not show."""

MESSAGE_FIELDS = frozenset(
    {
        *("message", "err", "error", "prune_error", "failure", "problem", "refusal", "obstacle", "remedy"),
        *("trouble", "copy_trouble", "warning", "warnings", "plain_warnings", "notes", "left_data"),
        *("headlines", "new_warnings", "update_warnings", "update_obstacles", "undone_changes"),
        *("waiting_for", "settings_from", "backup_group"),
    }
)
"""The fields of replies that hold a message or a reference as plain text. A `Reason` is found in any field."""
_COMMIT_SUBJECT = (StackRevision, "message")
"""This field has a user's own text."""

_ORDINARY_WORDS = """
    a all an and any are as at be by can for from has if in is it its new no not of old on one only or other so that
    the this to up use with
    address admin agent api app backup backups build cache certificate check cluster command commit compose config
    container copy cron data database default deploy disk dns docker domain error file files git health hidden host
    image ingress job key label leader local log login logs manager memory mount name network node operator password
    path port preview project proxy pyswarm registry release replica repository restore role secret server service
    stack start state status stop storage swarm sync task test update user version volume web worker
"""
_VOCABULARY = frozenset(_ORDINARY_WORDS.split())
"""Words of our own sentences that someone may also choose as a name. They refer to an object only after its kind, as
in "service backup", or as a reason's argument of that kind. Any other word is always looked up."""

_NAMED = (Service, Volume, Network, Secret, Config)
_WORD = re.compile(r"\w(?:[\w.-]*\w)?")
_AFTER_KIND = re.compile(
    r"(?<!pyswarm )\b(?=(service|volume|network|secret|config|stack|project)(?:s|\(s\))?:? '?([\w.-]+(?:, [\w.-]+)*))"
)
_TASK_SUFFIX = re.compile(r"\.(\d+|\w{25})(\..*)?$")


class Names:
    """Renders messages for one reader. What her `request` or her services name is no secret to her, and hiding it would
    tell her that such an object exists."""

    def __init__(self, view: View, sees: Callable[[Object], bool], request: object = None) -> None:
        self._view = view
        self._sees = sees
        self._request = request
        self._hidden_by_text: dict[str, set[str]] = {}

    def in_text(self, text: str) -> str:
        return _hide(text, self._find_hidden(text))

    def in_error(self, error: PyswarmError) -> PyswarmError:
        text = self.in_text(str(error))
        return error if text == str(error) else reworded(error, text)

    def in_reason(self, reason: Reason) -> Reason:
        """Render the arguments too, because clients word a reason anew from them."""
        texts = [part.text for part in reason.walk()]
        texts += [
            f"{argument.name} {argument.value}" for part in reason.walk() for argument in part.arguments
        ]
        return _hide_in_reason(reason, self._find_hidden("\n".join(texts)))

    def in_reply(self, reply: T) -> T:
        """Render every message in a reply, however deep it lies."""
        return cast("T", self._render(reply))

    def _render(self, value: object) -> object:
        match value:
            case str():
                return self.in_text(value)
            case tuple():
                return tuple(map(self._render, cast("tuple[object, ...]", value)))
            case Reason():
                return self.in_reason(value)
            case NodeReply(kind="error"):
                return NodeReply.of_error(self.in_error(value.error()))
            case Message():
                fields = {name: getattr(value, name) for name in _list_message_fields(type(value))}
                rendered = {name: self._render(old) for name, old in fields.items() if old}
                changed = {name: new for name, new in rendered.items() if new != fields[name]}
                return replace(value, **changed) if changed else value
            case _:
                return value

    def _find_hidden(self, text: str) -> set[str]:
        if text not in self._hidden_by_text:
            self._hidden_by_text[text] = set(self._list_hidden(text))
        return self._hidden_by_text[text]

    def _list_hidden(self, text: str) -> Iterator[str]:
        """Yield the parts of a message that the reader may not see."""
        with_kind = {
            (kind.replace("project", "stack"), name.rstrip("."))
            for kind, names in _AFTER_KIND.findall(text)
            for name in names.split(", ")
        }
        for word in set(_WORD.findall(text)):
            objects = self._look_up(word)
            if any(map(self._sees, objects)):
                yield from (path for path in self._list_binds_beside(word) if path not in self._known_values)
                continue
            kinds = {kind_of(obj) for obj in objects} | (
                {"stack"} if self._is_in_hidden_stack(word) else set()
            )
            if not kinds:
                continue
            is_certain = not word.isalpha() or any((kind, word) in with_kind for kind in kinds)
            if not is_certain and (word in _VOCABULARY or word in self._known_words):
                continue
            if word not in (self._known_values if word.isalpha() else self._known_words):
                yield word
            for obj in objects:
                yield from set(self._list_details(obj)) - self._known_values - _VOCABULARY - {"", "/"}

    def _look_up(self, word: str) -> list[Object]:
        """Return the objects that have this name or id. A task's name stands for its service."""
        view = self._view
        found: list[Object | None] = [view.by_name(kind, word) or view.get(kind, word) for kind in _NAMED]
        found += [view.get(Task, word), view.service_named(_TASK_SUFFIX.sub("", word))]
        return [obj for obj in found if obj is not None]

    def _is_in_hidden_stack(self, word: str) -> bool:
        """Return whether the word is the name of a hidden stack, or of a member that it may have had."""
        prefixes = (word[:index] for index, char in enumerate(word) if char == "_")
        stacks = [word, *(prefix for prefix in prefixes if prefix not in _VOCABULARY)]
        for stack in sorted(
            stacks, key=len, reverse=True
        ):  # `shop_test_db` is rather of `shop_test` than of `shop`
            if self._sees(StackVariables(id=stack)):  # a user sees a stack's records if she has a role for it
                return False
            if any(self._view.stack(stack).members(kind) for kind in _NAMED):
                return True
        return False

    def _list_binds_beside(self, volume_name: str) -> Iterator[str]:
        """Yield the relative binds that hidden services use together with a volume. A message calls such a volume by
        its path, which many stacks may have."""
        for service in filterfalse(self._sees, self._view.services_with_volume(volume_name)):
            volumes = (self._view.by_name(Volume, name) for name in named_volumes(service.spec.task))
            yield from filter(None, (bound_path(volume) for volume in volumes if volume))

    def _list_details(self, obj: Object) -> Iterator[str]:
        """Yield the settings of an object that a message about it may quote."""
        if isinstance(obj, Volume):
            yield bound_path(obj) or ""
            yield obj.owner.path if obj.owner else ""
        if isinstance(obj, Service):
            task = obj.spec.task
            for constraint in constraints.parse_all(task.placement.constraints):
                yield from (
                    str(constraint),
                    f"{constraint.key.removeprefix('node.labels.')}={constraint.value}",
                )
            yield from (task.container.image, task.container.labels.get(PROJECT_LABEL, ""))
            for route in obj.routes:
                yield from (route.host, route.address)
            for place in (*task.container.mounts, *obj.contents):
                yield from (place.source, place.target)
            for volume in self._view.inherited_volumes(obj.spec.name):
                yield from self._list_details(volume)

    @cached_property
    def _known_values(self) -> set[str]:
        view = self._view
        services = [service.spec for service in view.services() if self._sees(service)]
        hostnames = [view.hostname(node.id) for node in view.nodes()]
        return set(_list_strings([self._request, services, hostnames]))

    @cached_property
    def _known_words(self) -> set[str]:
        return {word for value in self._known_values for word in _WORD.findall(value)}


@cache
def _list_message_fields(cls: type) -> Sequence[str]:
    """Return the fields that are or may contain messages. A spec has only what its user wrote."""
    return [
        field.name
        for field in fields_of(cls)
        if (field.name in MESSAGE_FIELDS and (cls, field.name) != _COMMIT_SUBJECT)
        or (issubclass(field.item, Message) and field.item.__module__ != specs.__name__)
    ]


def _list_strings(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, Message):
        yield from _list_strings([getattr(value, field.name) for field in own_fields(value)])
    elif isinstance(value, Mapping):
        yield from _list_strings(list(cast("Mapping[str, str]", value).items()))
    elif isinstance(value, list | tuple):
        for item in cast("Iterable[object]", value):
            yield from _list_strings(item)


def _hide(text: str, parts: set[str]) -> str:
    if not parts:
        return text
    longest_first = "|".join(map(re.escape, sorted(parts, key=len, reverse=True)))
    return re.sub(rf"(?<![\w.-])(?:{longest_first})(?![.-]*\w)", HIDDEN_NAME, text)


def _hide_in_reason(reason: Reason, parts: set[str]) -> Reason:
    if not parts:
        return reason
    return replace(
        reason,
        text=_hide(reason.text, parts),
        arguments=tuple(
            replace(argument, value=_hide(argument.value, parts)) for argument in reason.arguments
        ),
        causes=tuple(_hide_in_reason(cause, parts) for cause in reason.causes),
    )


def display_name(obj: Object) -> str:
    """Return the name by which users know the object."""
    if isinstance(obj, Node):
        return obj.spec.name or obj.description.hostname
    if isinstance(obj, Task):
        return f"{obj.service_name}.{obj.slot or obj.node_id}"
    return unique_name(obj) or obj.id
