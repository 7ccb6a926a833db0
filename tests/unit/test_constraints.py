"""The pinned dependencies install on every supported Python, not only on the one that runs the tests."""

import tomllib
from importlib.metadata import distributions
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

ROOT = Path(__file__).parents[2]
LINES = [line for line in (ROOT / "constraints.txt").read_text().splitlines() if not line.startswith("#")]
PINS = {line.partition(";")[0] for line in LINES}


@pytest.mark.parametrize("python", ["3.11.2", "3.13.5"], ids=["Debian 12", "Debian 13"])
def test_the_installed_pins_support(python: str) -> None:
    unsupported = [
        each.name
        for each in distributions()
        if f"{each.name}=={each.version}" in PINS
        and python not in SpecifierSet(each.metadata.get("Requires-Python", ""))
    ]
    assert not unsupported, "run `make constraints` with the oldest supported Python"


@pytest.mark.parametrize(
    ("system", "machine"), [("linux", "x86_64"), ("darwin", "arm64"), ("darwin", "x86_64")]
)
def test_the_pins_meet_the_projects_requirements(system: str, machine: str) -> None:
    def select(lines: list[str]) -> list[Requirement]:
        platform = {"sys_platform": system, "platform_machine": machine}
        return [
            entry for entry in map(Requirement, lines) if not entry.marker or entry.marker.evaluate(platform)
        ]

    versions = {pin.name.lower(): str(pin.specifier).removeprefix("==") for pin in select(LINES)}
    for required in select(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]):
        if version := versions.get(required.name.lower()):
            assert version in required.specifier, required
