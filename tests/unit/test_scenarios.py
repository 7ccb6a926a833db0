"""The differences from Docker Compose that the scenarios accept are real, and the manual lists them."""

from pathlib import Path

import pytest

from tests.scenarios.play import SCENARIOS

MANUAL = Path(__file__).parents[2] / "docs" / "concepts" / "workloads.md"


@pytest.mark.parametrize("name", SCENARIOS)
def test_each_kept_difference_is_recorded_and_has_a_row_in_the_manual(name):
    scenario = SCENARIOS[name]
    table = MANUAL.read_text().partition("## Differences from Docker Compose")[2]
    assert [row for row in scenario.script["kept"] if f"\n| {row} |" not in table] == []
    assert [key for key, answer in scenario.kept.items() if scenario.recorded[key] == answer] == []
