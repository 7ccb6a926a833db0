"""Tests share code through support modules, and fixtures through `conftest.py`."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
IMPORT = re.compile(r"^ *(?:from tests\b\S* import (?:\([^)]*\)|.*)|import tests\b.*)", re.MULTILINE)
FIXTURE = re.compile(r"^@(?:pytest\.|pytest_asyncio\.)?fixture\b", re.MULTILINE)


@pytest.fixture(scope="module")
def sources() -> dict[Path, str]:
    return {
        path.relative_to(ROOT): path.read_text()
        for directory in ("tests", "benchmarks", "scripts")
        for path in (ROOT / directory).rglob("*.py")
    }


def test_nothing_imports_a_test_module(sources):
    test_modules = {path.stem for path in sources if path.match("test_*.py")}
    imports = [
        f"{path}: {statement}"
        for path, source in sources.items()
        for statement in IMPORT.findall(source)
        if test_modules.intersection(re.findall(r"\w+", statement))
    ]
    assert imports == [], "move the shared code to a support module"


def test_support_modules_define_no_fixtures(sources):
    support_modules = [path for path in sources if not path.name.startswith(("test_", "conftest."))]
    with_fixtures = [path for path in support_modules if FIXTURE.search(sources[path])]
    assert with_fixtures == [], "move the fixtures to the nearest conftest.py"
