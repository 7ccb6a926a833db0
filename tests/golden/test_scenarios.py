"""Runs text scenarios. Each block has commands, `----` and the expected output; blocks are separated by empty lines. A
final line for each service shows what a command that waits for it would report.

Rewrite the expected parts with `pytest tests/golden --rewrite`, and review the difference.
"""

from pathlib import Path

import pytest

from tests.golden.scenario_files import SEPARATOR, blocks
from tests.golden.stage import Stage

HERE = Path(__file__).parent


def play(text: str) -> str:
    """Run the scenario, and return its text with the actual output in place of the expected output."""
    stage = Stage()
    out: list[str] = []
    for lines, _ in blocks(text):
        commands = [line for line in lines if line and not line.startswith("#")]
        stage.do(*commands)
        shown = [SEPARATOR, stage.table()] if commands else []
        out.append("\n".join([*lines, *shown]))
    return "\n".join(("\n\n".join(out), *filter(None, [stage.ends()]))) + "\n"


@pytest.mark.parametrize("path", sorted(HERE.glob("*.txt")), ids=lambda path: path.stem)
def test_scenario(path: Path, request: pytest.FixtureRequest) -> None:
    expected = path.read_text()
    happened = play(expected)
    if request.config.getoption("--rewrite", default=False):
        path.write_text(happened)
        return
    assert happened == expected
