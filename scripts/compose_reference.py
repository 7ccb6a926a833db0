"""Lists the attributes of a Compose file from the loader's own tables, for `generate_docs.py` and the tests."""

from collections.abc import Iterator
from typing import Any

from compose.schema import PROJECT
from compose.shapes import Custom, ListOf, MapOf, NumberOrObj, Obj, Shape, ShortOrObj
from compose.support import SUPPORT


def attributes() -> Iterator[tuple[str, Shape[Any]]]:
    """Yield the path and shape of every attribute. In a path, `*` stands for any name or list index."""
    yield from _below(PROJECT, "", ())


def _below(shape: Shape[Any], path: str, trail: tuple[Shape[Any], ...]) -> Iterator[tuple[str, Shape[Any]]]:
    if shape in trail:
        return
    trail = (*trail, shape)
    if isinstance(shape, Obj):
        for key, child in shape.fields.items():
            item_path = f"{path}.{key}" if path else key
            yield item_path, child
            yield from _below(child, item_path, trail)
    elif isinstance(shape, (ListOf, MapOf)):
        yield from _below(shape.inner, f"{path}.*", trail)
    elif isinstance(shape, (ShortOrObj, Custom, NumberOrObj)) and shape.inner is not None:
        yield from _below(shape.inner, path, trail)


def table() -> str:
    """Return a Markdown table of the Compose attributes that pyswarm does not support exactly as specified.

    A sentence above the table says how many attributes do work as specified.
    """
    rows = ["| attribute | in a stack |", "|---|---|"]
    plain = 0
    for path, _ in attributes():
        support = SUPPORT.get(path)
        if path == "version":
            rows.append("| `version` | obsolete: ignored, with a warning |")
        elif support is not None:
            kind = "" if support.kind == "differs" else f"**{support.kind}**: "
            rows.append(f"| `{path}` | {kind}{support.text} |")
        elif not _parent_unsupported(path):
            plain += 1
    introduction = (
        f"{plain} attributes of the Compose Specification work as specified. The following work differently "
        "or not at all:"
    )
    return "\n".join([introduction, "", *rows])


def _parent_unsupported(path: str) -> bool:
    """Return whether a parent attribute is unsupported, which makes this one unsupported too."""
    steps = path.split(".")
    above = (SUPPORT.get(".".join(steps[:count])) for count in range(1, len(steps)))
    return any(support is not None and support.kind != "differs" for support in above)
