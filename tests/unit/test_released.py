"""What the previous release offered to programs and scripts still works. tests/surface.py records it."""

import gzip
import json
import re
from pathlib import Path

import pytest

from pyswarm import __version__
from tests import surface

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def release():
    (recorded,) = (ROOT / "tests/fixtures").glob("surface-*.json.gz")
    return json.loads(gzip.decompress(recorded.read_bytes()))


def changelog():
    return (ROOT / "CHANGELOG.md").read_text().partition(f"\n## {__version__}\n")[2].partition("\n## ")[0]


def test_a_command_and_its_flags_work_as_before_or_it_has_an_upgrade_step(release):
    now = surface.commands()
    missing = {
        name: sorted(set(flags) - set(now.get(name, ()))) for name, flags in release["commands"].items()
    }
    gone = [name.removeprefix("pyswarm ") for name in missing if name not in now]
    assert [name for name in gone if f"**`{name}` is gone" not in changelog()] == []
    assert {name: flags for name, flags in missing.items() if flags and name in now} == {}


def test_routes_and_methods(release):
    assert set(release["routes"]) <= set(surface.routes())
    assert set(release["methods"]) <= set(surface.methods())


def broken_names(before, now):
    """Yield (name,) for a name that is gone, and (name, parameter) for a parameter that is gone or newly required."""
    for path, parameters in before.items():
        name = path.rpartition(".")[2]
        if path not in now:
            yield (name,)
        elif parameters is not None:
            yield from ((name, parameter) for parameter in broken_parameters(parameters, now[path] or ()))


def broken_parameters(before, now):
    gone = {name.strip("!") for name in before} - {name.strip("!") for name in now}
    newly_required = {name.strip("!") for name in now if name.endswith("!") and name not in before}
    return sorted(gone | newly_required)


def test_a_python_name_works_as_before_or_has_an_upgrade_step(release):
    quoted = set(re.findall(r"\w+", " ".join(re.findall(r"`[^`]*`", changelog()))))
    broken = broken_names(release["python"], surface.python_names())
    assert [names for names in broken if not quoted.issuperset(names)] == []


@pytest.mark.parametrize(
    ("now", "broken"),
    [
        ({"m.f": ["a", "b", "c"]}, []),
        ({"m.f": ["a!", "b!", "c!"]}, [("f", "b"), ("f", "c")]),
        ({"m.f": ["a!"]}, [("f", "b")]),
        ({"moved.f": ["a!", "b"]}, [("f",)]),
    ],
)
def test_the_check_detects_incompatible_changes(now, broken):
    assert list(broken_names({"m.f": ["a!", "b"]}, now)) == broken
