"""The pinned dependencies install on every supported Python, not only on the one that runs the tests."""

from importlib.metadata import distributions
from pathlib import Path

import pytest
from packaging.specifiers import SpecifierSet

PINS = set((Path(__file__).parents[2] / "constraints.txt").read_text().splitlines())


@pytest.mark.parametrize("python", ["3.11.2", "3.13.5"], ids=["Debian 12", "Debian 13"])
def test_the_installed_pins_support(python: str) -> None:
    unsupported = [
        each.name
        for each in distributions()
        if f"{each.name}=={each.version}" in PINS
        and python not in SpecifierSet(each.metadata.get("Requires-Python", ""))
    ]
    assert not unsupported, "run `make constraints` with the oldest supported Python"
