"""Name filters match like Python's `re`, and no pattern can make them take unbounded time."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyswarm.docker.names import part_of

EXPRESSIONS = st.recursive(
    st.sampled_from(("a", "b", ".", "[ab]", "[^a]", r"\d", r"\.", "^", "$", "")),
    lambda parts: st.one_of(
        st.builds("{}{}".format, parts, parts),
        st.builds("{}|{}".format, parts, parts),
        st.builds("({}){}".format, parts, st.sampled_from(("", "*", "+", "?", "*?", "{2}", "{1,2}", "{2,}"))),
    ),
    max_leaves=8,
)


@given(EXPRESSIONS, st.text("ab1.", max_size=6))
def test_matches_like_python(expression, name):
    assert part_of(expression, name) == (re.search(expression, name) is not None)


@pytest.mark.parametrize("expression", ["(a+)+$", "(a|aa)*b", ".*" * 30 + "b", "((a{99}){99}){99}"])
def test_patterns_with_exponential_backtracking_are_fast(expression):
    assert not part_of(expression, "a" * 60 + "-")


@pytest.mark.parametrize("expression", ["(", "a)", "[", "*", "\\", "[[:alpha:]]", "(" * 999])
def test_an_invalid_pattern_matches_nothing(expression):
    assert not part_of(expression, "a")
