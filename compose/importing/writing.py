"""Writes an edited document as YAML, with the comments, order, quoting and anchors of the parts that did not change.

It patches ruamel.yaml's nodes, which hold each scalar as it was written, so `0755` and `on` keep their meaning."""

import copy
import io
import re
import warnings
from contextlib import suppress
from typing import Any  # ruamel.yaml's nodes are untyped

from ruamel.yaml import YAML, MappingNode, ScalarNode, SequenceNode
from ruamel.yaml.anchor import Anchor
from ruamel.yaml.tokens import CommentToken

from compose.errors import Source
from compose.importing.document import Data, Document
from compose.read import resolve_plain

_TAG = "tag:yaml.org,2002:"
_AMBIGUOUS = re.compile(r"(?i:y|n|yes|no|on|off)|[0-9:]+")
"""Strings that YAML 1.1 reads as booleans or numbers."""
_UNWRITABLE_FOLD = re.compile(r"(?<!\S)\a|\a(?! \S)")
"""ruamel.yaml marks each line break of a folded scalar with BEL, but can write only those between two words."""


def write(document: Document) -> str:
    """Return the document's text. If the loader would read other data from it, the layout is given up."""
    if document.data == document.original:
        return document.source.text
    text = document.source.text.replace("\r\n", "\n")
    # ruamel.yaml reads some unusual YAML differently from the loader, which leads to errors of any type.
    with suppress(Exception), warnings.catch_warnings():
        warnings.simplefilter("ignore")  # ruamel.yaml warns about an anchor that is defined again
        text = _serialize(_Patcher().patch(YAML().compose(text), document.original, document.data))
        if Document(Source(document.source.name, text)).data == document.data:
            return text
    document.not_converted(document.source.name, "the comments, anchors and YAML tags are left out")
    return _serialize(_build(document.data))


def _serialize(root: Any) -> str:
    yaml, output = YAML(), io.StringIO()
    yaml.indent(mapping=2, sequence=4, offset=2)
    yaml.width = 1 << 30
    yaml.serialize(root, output)
    return output.getvalue()


def _build(value: Any) -> Any:
    if isinstance(value, dict):
        return MappingNode(_TAG + "map", [(_build(key), _build(child)) for key, child in value.items()])
    if isinstance(value, list):
        return SequenceNode(_TAG + "seq", [_build(child) for child in value])
    if value is None:
        return ScalarNode(_TAG + "null", "")
    if not isinstance(value, str):
        return YAML().representer.represent_data(value)
    if "\n" in value and value.replace("\n", "").replace("\t", "").isprintable() and not value[0].isspace():
        return ScalarNode(_TAG + "str", value, style="|")
    quoted = not value.isprintable() or resolve_plain(value) != value or _AMBIGUOUS.fullmatch(value)
    return ScalarNode(_TAG + "str", value, style='"' if quoted else None)


class _Patcher:
    """Copies nodes in the file's order, with their edits. An alias remains if it still equals its anchor."""

    def __init__(self) -> None:
        self._anchored: dict[Any, tuple[Any, Any]] = {}
        """The copy and the new data of each node that has an anchor."""

    def patch(self, node: Any, old: Any, new: Any) -> Any:
        """Return a node for the data `new`, made from the node of the data `old`."""
        if node in self._anchored and self._anchored[node][1] == new:
            return self._anchored[node][0]
        patched = copy.copy(node)
        patched.anchor, patched.comment = None, copy.deepcopy(node.comment)
        if isinstance(old, dict) and isinstance(new, dict) and old and new:
            patched.value = self._entries(node, old, new)
            _move_closing_comment(node, patched)
        elif isinstance(old, list) and isinstance(new, list) and old and new:
            patched.value = self._items(node.value, old, new)
            _move_closing_comment(node, patched)
        elif old != new and isinstance(old, str) and isinstance(new, str) and node.style != ">":
            patched.value, patched.style = new, node.style or _build(new).style
        elif old != new:
            comment, patched = patched.comment, _build(new)
            if (
                isinstance(node, ScalarNode)
                and isinstance(patched, ScalarNode)
                and node.style not in ("|", ">")
            ):
                patched.comment = comment
        elif isinstance(node, ScalarNode) and node.style == ">":
            patched.value = _UNWRITABLE_FOLD.sub("", node.value)
        if node.anchor and node not in self._anchored:
            anchor: Any = Anchor()
            anchor.value, anchor.always_dump = node.anchor, True
            patched.anchor = anchor
            self._anchored[node] = patched, new
        return patched

    def _entries(self, node: Any, old: Data, new: Data) -> list[Any]:
        entries: list[Any] = []
        inherited: Data = {}
        for key, child in node.value:
            if key.value in new:
                entries.append((self.patch(key, "", ""), self.patch(child, old[key.value], new[key.value])))
            elif key.value == "<<":
                sources = child.value if isinstance(child, SequenceNode) else [child]
                known = [self._anchored[source] for source in sources if source in self._anchored]
                merged = {name: value for _, data in reversed(known) for name, value in data.items()}
                if merged and merged.keys() <= new.keys():  # a merge cannot leave a key out
                    inherited, aliases = merged, [alias for alias, _ in known]
                    several = SequenceNode(_TAG + "seq", aliases, flow_style=True)
                    entries.append((self.patch(key, "", ""), several if aliases[1:] else aliases[0]))
        written = {key.value for key, _ in entries} | {key for key in inherited if inherited[key] == new[key]}
        return entries + [(_build(key), _build(new[key])) for key in new if key not in written]

    def _items(self, nodes: list[Any], old: list[Any], new: list[Any]) -> list[Any]:
        if len(new) >= len(old):
            return [*map(self.patch, nodes, old, new, strict=False), *map(_build, new[len(old) :])]
        unchanged = {repr(item): node for item, node in zip(old, nodes, strict=True)}
        return [self.patch(unchanged.get(repr(item)) or _build(item), item, item) for item in new]


def _children(node: Any) -> list[Any]:
    return [child for _, child in node.value] if isinstance(node, MappingNode) else node.value


def _last_scalar(node: Any) -> Any:
    """Return the one-line scalar that ends a node, or None."""
    if isinstance(node, ScalarNode):
        return node if node.style not in ("|", ">") and node.value and not node.anchor else None
    return None if node.flow_style or node.anchor or not node.value else _last_scalar(_children(node)[-1])


def _move_closing_comment(original: Any, patched: Any) -> None:
    """Keep the comments and blank lines that follow a collection at its end.

    ruamel.yaml attaches them to the last scalar, although they introduce the next entry."""
    before, after = _last_scalar(original), _last_scalar(patched)
    if not (before and after and before.comment and (token := before.comment[0])):
        return
    if not (following := token.value.partition("\n")[2]):
        return
    for scalar in map(_last_scalar, _children(patched)):
        if (
            scalar
            and scalar.comment
            and (held := scalar.comment[0])
            and held.start_mark.index == token.start_mark.index
        ):
            held.value = held.value.partition("\n")[0] + "\n"
    own = after.comment[0] if after.comment else None
    after.comment = [CommentToken((own.value if own else "\n") + following, (own or token).start_mark), None]
