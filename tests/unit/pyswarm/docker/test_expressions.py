"""Name filters have Docker's syntax, and no pattern can make them take unbounded time."""

import pytest

from pyswarm.docker.names import part_of


@pytest.mark.parametrize(
    "expression", ["eb", "^web_[0-9]+$", "db|web", "[[:alpha:]]_", "w(?i:EB)", r"\pL_\d\z"]
)
def test_a_name_filter_has_gos_syntax(expression):
    assert part_of(expression, "web_1")
    assert not part_of(expression, "12")


@pytest.mark.parametrize("expression", ["(a+)+$", "(a|aa)*b", ".*" * 30 + "b", "((a{99}){99}){99}"])
def test_patterns_with_exponential_backtracking_end(expression):
    assert not part_of(expression, "a" * 60 + "-")


@pytest.mark.parametrize("expression", ["(", "a)", "[", "*", "\\", "(?=a)", "\udcff", "\ud800", "(" * 999])
def test_an_invalid_pattern_silently_matches_nothing(expression, capfd):
    assert not part_of(expression, "a")
    assert capfd.readouterr().err == ""
