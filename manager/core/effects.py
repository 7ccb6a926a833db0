"""What the rows of the table of effects yield, and how they word it."""

from collections.abc import Iterable
from dataclasses import dataclass

from pyswarm.api.risks import EffectKind
from pyswarm.identity.mentions import display_name, mention
from pyswarm.objects import Object, Volume
from pyswarm.rules.volumes import volume_owners
from pyswarm.status.phrases import Phrase, join, phrase

MAX_LISTED = 20
"""The most names in one list."""


@dataclass(frozen=True, slots=True)
class Draft:
    """An `Effect`, before it is rendered for its reader."""

    kind: EffectKind
    text: str
    sized: Volume | None = None
    """The volume whose present size follows the text."""


def quote_name(obj: Object) -> Phrase:
    name = volume_owners.display_name(obj) if isinstance(obj, Volume) else display_name(obj)
    return mention(obj, f"`{name}`")


def list_names(objects: Iterable[Object]) -> Phrase:
    return list_quoted(map(quote_name, objects))


def list_quoted(names: Iterable[str]) -> Phrase:
    ordered = sorted(set(names))
    more = f" and {len(ordered) - MAX_LISTED} more" if len(ordered) > MAX_LISTED else ""
    return phrase("{}{}", join(", ", ordered[:MAX_LISTED]), more)
