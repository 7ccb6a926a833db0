"""The documentation's table of service fields in the Engine API matches what the code does with each field."""

import dataclasses
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from hypothesis import Phase, find, settings

from engine_api import structs
from tests.property.engine_values import LEFT_OUT, MOUNTS, ONLY, REFUSED, values
from tests.unit.docker_forms import FORMS
from tests.unit.spec_effects import EFFECTIVE, ONLY_STORED

ROOT = Path(__file__).parents[2]
WITH = {
    "NetworkAttachmentConfig": {"Target": "front"},
    "SeccompOpts": {"Mode": "custom", "Profile": "e30="},
}
"""The fields that an object needs before its other fields have any effect."""
TYPES = {options: kind for kind, options in MOUNTS.items()}


def _tries(form: str) -> Iterator[tuple[str, Any, Any]]:
    """For each field within a form: its path, a value of the form without it, and one with it."""
    if form[0] == "[":
        yield from ((path, [without], [having]) for path, without, having in _tries(form[1:-1]))
        return
    for name, (inner, _) in FORMS[form].items():
        if name in LEFT_OUT.get(form, ()):
            continue
        base = {"Type": TYPES[name]} if name in TYPES else WITH.get(form, {})
        if FORMS.get(inner.strip("[]")):
            for path, without, having in _tries(inner):
                yield f"{name}.{path}", {**base, name: without}, {**base, name: having}
        else:
            some = ONLY[f"{form}.{name}"] if f"{form}.{name}" in ONLY else values(inner)
            yield (
                name,
                base,
                {**base, name: find(some, lambda _: True, settings=settings(phases=[Phase.generate]))},
            )


def _differing(one: Any, other: Any, name: str = "") -> Iterator[str]:
    """Yield the innermost fields in which two specs differ, as `Class.field`."""
    if dataclasses.is_dataclass(one) and dataclasses.is_dataclass(other):
        for field in dataclasses.fields(one):
            yield from _differing(
                getattr(one, field.name), getattr(other, field.name), f"{type(one).__name__}.{field.name}"
            )
    elif isinstance(one, tuple) and isinstance(other, tuple) and len(one) == len(other):
        for pair in zip(one, other, strict=True):
            yield from _differing(*pair, name)
    elif one != other:
        yield name


def test_the_documentation_says_which_fields_of_a_service_have_no_effect():
    """A field that changes nothing here was tried with its default value. test_engine_requests checks that no field is
    dropped."""
    tried, only_shown = set(), []
    for path, without, having in _tries("ServiceSpec"):
        changed = set(_differing(structs.service_spec(without), structs.service_spec(having)))
        tried.add(path)
        assert changed <= EFFECTIVE | ONLY_STORED, f"{path}: add its field to tests/unit/spec_effects.py"
        if changed and not changed & EFFECTIVE:
            only_shown.append(path)
    assert "TaskTemplate.ContainerSpec.Mounts.TmpfsOptions.Mode" in tried
    refused = sorted(named.replace("[0]", "") for kind, _, named in REFUSED if kind == "ServiceSpec")
    table = "\n".join(
        f"| {outcome} | {', '.join(path.removeprefix('TaskTemplate.') for path in paths)} |"
        for outcome, paths in (("are refused", refused), ("are only shown by `inspect`", only_shown))
    )
    assert table in (ROOT / "docs/reference/docker-compatibility.md").read_text(), (
        f"write into docker-compatibility.md:\n{table}"
    )
