"""Everything that a release offered to programs and scripts works in every later release. tests/surface.py records
it."""

from __future__ import annotations

import gzip
import importlib
import inspect
import json
from pathlib import Path

import pytest

from tests import surface

RELEASES = sorted((Path(__file__).parents[1] / "fixtures").glob("surface-*.json.gz"))


@pytest.fixture(params=RELEASES, ids=lambda path: path.name.removesuffix(".json.gz"))
def release(request):
    return json.loads(gzip.decompress(request.param.read_bytes()))


def test_commands_and_their_flags(release):
    now = surface.commands()
    missing = {
        name: sorted(set(flags) - set(now.get(name, ()))) for name, flags in release["commands"].items()
    }
    assert {name: flags for name, flags in missing.items() if flags or name not in now} == {}


def test_routes_and_methods(release):
    assert set(release["routes"]) <= set(surface.routes())
    assert set(release["methods"]) <= set(surface.methods())


def resolved(path):
    module, _, name = path.partition(":")
    value = importlib.import_module(module)
    for part in name.split("."):
        value = inspect.getattr_static(value, part) if inspect.isclass(value) else getattr(value, part)
    return value


def takes(now, before):
    """Return whether every call that was valid for the old signature is still valid."""
    if now is None or before is None:
        return True
    names = {each.strip("*!") for each in now}
    # a Protocol's implicit parameters are ignored
    known = {each.strip("!") for each in before if not each.startswith("*")}
    rest = any(each.startswith("*") for each in now)
    return (rest or known <= names) and not any(
        each.endswith("!") and each.strip("!") not in known for each in now
    )


def test_functions_and_classes(release):
    broken = []
    for path, parameters in release["functions"].items():
        try:
            if not takes(surface.parameters(resolved(path)), parameters):
                broken.append(f"{path} takes other arguments")
        except (ImportError, AttributeError) as error:
            broken.append(f"{path}: {error}")
    assert broken == []


def test_the_check_detects_incompatible_signatures():
    assert takes(["a!", "b"], ["a!"])
    assert not takes(["a!", "b!"], ["a!"])
    assert not takes(["a!"], ["a!", "b"])
    assert takes(["*values"], ["a!", "b"])
    assert takes([], ["*args", "**kwargs"])
