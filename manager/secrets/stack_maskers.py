"""Keeps each stack's masker for its logs, labels, statuses and other text. Does no I/O.

A variable that names an image, a domain or a schedule is a setting, and readers need it whole. Only a generated value
is masked there too, and nothing in an object's name."""

from collections.abc import Sequence
from contextlib import suppress

from manager.core.factory import ObjectFactory
from manager.core.sealed import inputs_of
from manager.core.state import Changed, View
from manager.secrets.known_values import masker_for
from pyswarm.docker.labels import LENT_TO
from pyswarm.errors import Fatal
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Config, GitSource, Network, Secret, Service, StackRevision, StackVariables, Volume
from pyswarm.rules.masking import Masker
from pyswarm.rules.secrets.values import list_settings
from pyswarm.rules.users.label_registry import LABELS

_MEMBERS = (Service, Network, Volume, Secret, Config)
_MAX_KEPT = 10_000
"""A request may name any stack, also one that does not exist."""


class StackMaskers:
    """Making a masker decodes all of a stack's revisions, so each is kept until its stack changes."""

    def __init__(self, factory: ObjectFactory) -> None:
        self._factory = factory
        self._maskers: dict[str, Masker] = {}

    def get(self, view: View, stack: str) -> Masker:
        if stack not in self._maskers:
            if len(self._maskers) >= _MAX_KEPT:
                self._maskers.clear()
            masker = masker_for(view, self._factory, stack)
            self._maskers[stack] = masker.without(self._list_public(view, stack)) if masker else masker
        return self._maskers[stack]

    def observe(self, revision: int, changes: Sequence[Changed]) -> None:
        for changed in filter(_affects_masker, changes if self._maskers else ()):
            for obj in filter(None, (changed.before, changed.after)):
                self._maskers.pop(stack_of(obj), None)
                if isinstance(obj, Secret) and LENT_TO in obj.spec.labels:
                    self._maskers.clear()

    def _list_public(self, view: View, stack: str) -> list[str]:
        specs = [member.spec for kind in _MEMBERS for member in view.stack(stack).members(kind)]
        settings = [text for spec in specs for text in list_settings(spec)]
        settings += (text for spec in specs for key, text in spec.labels.items() if key in LABELS)
        settings += (image for revision in view.revisions(stack) for image in revision.images)
        settings += (view.hostname(node.id) for node in view.nodes())
        generated = Masker()
        with suppress(Fatal):  # as in `masker_for`
            generated = Masker(variables=inputs_of(view, self._factory, stack).generated_values().values())
        return [stack, *(spec.name for spec in specs), *map(generated.mask_text, set(settings))]


def _affects_masker(changed: Changed) -> bool:
    before, after = changed.before, changed.after
    if isinstance(before, _MEMBERS) and isinstance(after, _MEMBERS):
        return before.spec != after.spec
    if isinstance(before, StackRevision) and isinstance(after, StackRevision):
        return (before.content, before.images) != (after.content, after.images)
    if isinstance(before, GitSource) and isinstance(after, GitSource):
        return before.inputs != after.inputs
    return isinstance(changed.obj, (*_MEMBERS, StackVariables, GitSource, StackRevision))
