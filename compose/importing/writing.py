"""Writes an edited document as YAML, with the comments, order, quoting and anchors of the parts that did not change.

It patches ruamel.yaml's nodes, which hold each scalar as it was written, so `0755` and `on` keep their meaning."""

from __future__ import annotations

import copy
import io
import re
import warnings
from contextlib import suppress
from typing import Any  # ruamel.yaml's nodes are untyped

from ruamel.yaml import YAML, MappingNode, ScalarNode, SequenceNode, YAMLError

from compose.errors import ComposeErrors, Source
from compose.importing.document import Data, Document
from compose.read import resolve_plain

_TAG = "tag:yaml.org,2002:"
_AMBIGUOUS = re.compile(r"(?i:y|n|yes|no|on|off)|[0-9:]+")
"""Strings that YAML 1.1 reads as booleans or numbers."""


def write(document: Document) -> str:
    """Return the document's text. If the loader would read other data from it, the layout is given up."""
    if document.data == document.original:
        return document.source.text
    text = document.source.text.replace("\r\n", "\n")
    with suppress(YAMLError, ComposeErrors, LookupError, NotImplementedError), warnings.catch_warnings():
        warnings.simplefilter("ignore")  # ruamel.yaml warns about an anchor that is defined again
        text = _serialize(_patch(YAML().compose(text), document.original, document.data))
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
    if not isinstance(value, str):
        return YAML().representer.represent_data(value)
    if "\n" in value and value.replace("\n", "").replace("\t", "").isprintable() and not value[0].isspace():
        return ScalarNode(_TAG + "str", value, style="|")
    quoted = not value.isprintable() or resolve_plain(value) != value or _AMBIGUOUS.fullmatch(value)
    return ScalarNode(_TAG + "str", value, style='"' if quoted else None)


def _patch(node: Any, old: Any, new: Any) -> Any:
    """Return a node for `new`, made from the node of `old`. Aliases share nodes, so `node` is never changed."""
    if old == new:
        return node
    patched = copy.copy(node)
    patched.anchor = None
    if isinstance(old, dict) and isinstance(new, dict) and old and new:
        patched.value = _patch_entries(node.value, old, new)
    elif isinstance(old, list) and isinstance(new, list) and old and new:
        patched.value = _patch_items(node.value, old, new)
    elif isinstance(old, str) and isinstance(new, str) and node.style != ">":
        patched.value, patched.style = new, node.style or _build(new).style
    else:
        return _build(new)
    return patched


def _patch_entries(entries: list[Any], old: Data, new: Data) -> list[Any]:
    written = {key.value for key, _ in entries}
    # A key that a merge supplies can be removed only by writing out the others.
    keeps_merge = old.keys() <= new.keys()
    kept = [
        (key, _patch(child, old.get(key.value), new.get(key.value)))
        for key, child in entries
        if key.value in new or (key.value == "<<" and keeps_merge)
    ]
    merged = {key for key in old if keeps_merge and old[key] == new[key]}
    return kept + [(_build(key), _build(new[key])) for key in new if key not in written and key not in merged]


def _patch_items(nodes: list[Any], old: list[Any], new: list[Any]) -> list[Any]:
    unchanged = {repr(item): node for item, node in zip(old, nodes, strict=True)}
    if len(new) < len(old):
        return [unchanged.pop(repr(item), None) or _build(item) for item in new]
    return [*map(_patch, nodes, old, new), *map(_build, new[len(old) :])]
