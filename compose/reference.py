"""Generates the attribute table in `docs/reference/compose-file.md` from the loader's own tables.

`python -m compose.reference docs/reference/compose-file.md` writes it between the two markers in that file."""

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from compose.schema import PROJECT
from compose.shapes import Custom, ListOf, MapOf, NumberOrObj, Obj, Shape, ShortOrObj
from compose.support import SUPPORT

BEGIN = "<!-- attributes: made by `python -m compose.reference` -->"
END = "<!-- attributes end -->"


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


def written(document: str) -> str:
    """Return the Markdown `document` with the generated table of Compose attributes between its `BEGIN` and `END`
    markers."""
    head, _, rest = document.partition(BEGIN)
    _, _, tail = rest.partition(END)
    return f"{head}{BEGIN}\n\n{table()}\n\n{END}{tail}"


def main(path: str) -> None:
    """Regenerate the table of Compose attributes in the Markdown file at `path`."""
    file = Path(path)
    file.write_text(written(file.read_text()))


if __name__ == "__main__":
    main(sys.argv[1])
