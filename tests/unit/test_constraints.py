"""The pinned dependencies meet the project's requirements on every supported system."""

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).parents[2]
LINES = [line for line in (ROOT / "constraints.txt").read_text().splitlines() if not line.startswith("#")]


def select(lines: list[str], **environment: str) -> list[Requirement]:
    return [each for each in map(Requirement, lines) if not each.marker or each.marker.evaluate(environment)]


@pytest.mark.parametrize(
    ("system", "machine"), [("linux", "x86_64"), ("darwin", "arm64"), ("darwin", "x86_64")]
)
def test_the_pins_meet_the_projects_requirements(system: str, machine: str) -> None:
    platform = {"sys_platform": system, "platform_machine": machine}
    versions = {pin.name: str(pin.specifier).removeprefix("==") for pin in select(LINES, **platform)}
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    for required in select(project["dependencies"], **platform):
        if version := versions.get(canonicalize_name(required.name)):
            assert version in required.specifier, required
