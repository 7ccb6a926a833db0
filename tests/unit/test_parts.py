"""`make test-all` runs in parts, and remembers what has passed. A small project with real make and pytest plays it."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests import parts

pytestmark = pytest.mark.needs("git", "make")

ROOT = Path(__file__).parents[2]
PYTEST = (
    f"PYTHONPATH={ROOT} PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 {sys.executable} -B -m pytest -q -o timeout=300"
    " -p no:cacheprovider -p pytest_timeout -p xdist.plugin -p tests.parts"
)
TESTS = """
import pathlib, time, pytest

@pytest.fixture(autouse=True)
def note(request):
    with open("build/ran", "a") as file:
        print(request.node.name, file=file)
    yield
    assert request.node.name != "test_last" or not pathlib.Path("build/broken").exists()

def test_slow():
    time.time = lambda now=time.time: now() + 1000

@pytest.mark.timeout(900)
def test_patient(): pass

def test_last(): pass
"""


@pytest.fixture
def checkout(tmp_path):
    (tmp_path / "Makefile").write_text(f"one:\n\t@{PYTEST} $(ARGS)\ntwo:\n\t@{PYTEST} -n 1 -k last $(ARGS)\n")
    (tmp_path / "test_it.py").write_text(TESTS)
    (tmp_path / ".gitignore").write_text("build/\n__pycache__/\n")
    identity = ("-c", "user.name=test", "-c", "user.email=test@example.test", "-c", "commit.gpgsign=false")
    for command in (("init", "-q"), ("add", "."), (*identity, "commit", "-qm", "first")):
        subprocess.run(["git", *command], cwd=tmp_path, check=True)
    (tmp_path / "build").mkdir()
    return tmp_path


def ran(checkout):
    """Return the tests that have run since the last call."""
    log = checkout / "build/ran"
    names = log.read_text().split()
    log.write_text("")
    return names


def test_a_test_that_might_outlast_its_part_runs_in_the_next_and_none_runs_twice(checkout):
    assert parts.run(checkout, ["one", "two"], parts=1) == 1
    assert ran(checkout) == ["test_slow", "test_last"]
    assert parts.run(checkout, ["one", "two"]) == 0
    assert ran(checkout) == ["test_patient", "test_last"]
    assert parts.run(checkout, ["one", "two"]) == 0
    assert ran(checkout) == []


def test_a_failure_ends_the_run_and_stays_in_the_report(checkout, capsys):
    (checkout / "build/broken").touch()
    assert parts.run(checkout, ["one", "two"]) == 1
    assert ran(checkout) == ["test_slow", "test_last"]
    (checkout / "build/broken").unlink()
    capsys.readouterr()
    assert parts.run(checkout, ["one"]) == 0
    assert ran(checkout) == ["test_patient", "test_last"]
    assert "has failed: test_it.py::test_last" in capsys.readouterr().out


def test_an_edit_or_a_new_file_makes_another_checkout(checkout):
    ids = [parts.checkout_id(checkout)]
    for name, text in (("test_it.py", ""), ("new.py", "a"), ("new.py", "b"), ("build/ignored", "")):
        (checkout / name).write_text(text)
        ids.append(parts.checkout_id(checkout))
    assert len(set(ids)) == 4 and ids[-1] == ids[-2]


def test_every_timeout_fits_into_a_part():
    """A part needs up to four minutes to install packages and collect its tests."""
    sources = (path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    timeouts = [
        int(seconds) for source in sources for seconds in re.findall(r"mark\.timeout\((\d+)\)", source)
    ]
    assert min(timeouts) > 0 and max(timeouts) <= parts.PART - 240


@pytest.mark.parametrize(
    ("suite", "source", "name"),
    [
        ("one", "def test_last():\n    {check}", "test_it.py::test_last"),
        ("two", "{check}\ndef test_last(): pass", "test_it.py"),
    ],
    ids=["test", "module"],
)
def test_a_skipped_test_has_not_run_until_a_later_run_passes_it(checkout, capsys, suite, source, name):
    check = "os.path.exists('build/program') or pytest.skip('no program', allow_module_level=True)"
    (checkout / "test_it.py").write_text("import os, pytest\n" + source.format(check=check))
    (checkout / "test_other.py").write_text("def test_last(): pass")
    assert parts.run(checkout, [suite]) == 0
    report = capsys.readouterr().out
    assert "incomplete  1 passed, 1 not run" in report
    assert f"not run: {name}\n" in report

    (checkout / "build/program").touch()
    assert parts.run(checkout, [suite]) == 0
    report = capsys.readouterr().out
    assert "passed      2 passed" in report
    assert "not run" not in report
