"""The response schemas of Docker's Engine API, version 1.51: the types into which clients decode each field.

`docker_forms.txt` has a line for each object. A field is `Name:form`, or `Name?:form` if Docker omits it when it is
empty. The forms are `s` (string), `i` (integer), `b` (boolean), `any`, `[form]` (a list), `{form}` (a map with
arbitrary keys), and the names of other objects.
"""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

_PLAIN: Mapping[str, type] = {"s": str, "i": int, "b": bool}


def _read() -> dict[str, dict[str, tuple[str, bool]]]:
    """Return each field's form and whether it is required, by object and field."""
    text = (Path(__file__).parent / "docker_forms.txt").read_text()
    found: dict[str, dict[str, tuple[str, bool]]] = {}
    for line in re.sub(r"\n +", " ", text).splitlines():
        name, _, fields = line.partition(" = ")
        parts = [field.partition(":") for field in fields.split()]
        found[name] = {field.rstrip("?"): (form, not field.endswith("?")) for field, _, form in parts}
    return found


FORMS = _read()


def problems(value: Any, form: str, where: str = "") -> Iterator[str]:
    """Return the mismatches between a value and its schema that would break a client."""
    if form == "any" or value is None:  # Go writes null for nil, and accepts null for any type
        return
    if form in _PLAIN:
        if type(value) is not _PLAIN[form]:
            yield f"{where}: {value!r} is no {_PLAIN[form].__name__}"
    elif form[0] in "[{":
        if not isinstance(value, list if form[0] == "[" else dict):
            yield f"{where}: {value!r} is no {form}"
            return
        for key, each in enumerate(value) if form[0] == "[" else value.items():
            yield from problems(each, form[1:-1], f"{where}[{key}]")
    elif not isinstance(value, dict):
        yield f"{where}: {value!r} is no object"
    else:
        for name, (inner, always) in FORMS[form].items():
            if name in value:
                yield from problems(value[name], inner, f"{where}.{name}")
            elif always:
                yield f"{where}.{name} is missing"
