"""In which order a node asks managers, when they point at each other."""

from __future__ import annotations

import pytest

from pyswarm.errors import Unavailable
from pyswarm.transport.leader_search import LeaderSearch, turn_to


@pytest.mark.parametrize(
    ("pointers", "asked"),
    [
        ({}, "a b c"),
        ({"a": "c"}, "a c b"),
        ({"a": "new"}, "a new b c"),
        ({"a": "b", "b": "a", "c": "c"}, "a b c"),
    ],
)
def test_the_leader_that_is_named_comes_next_and_nobody_twice(pointers, asked):
    search, found = LeaderSearch(["a", "b", "a", "c"]), []
    for address in search:
        found.append(address)
        search.refused(turn_to(pointers[address]) if address in pointers else Unavailable("no answer"))
    assert found == asked.split()


def test_the_words_of_the_first_release_are_understood():
    search = LeaderSearch([])
    search.refused(Unavailable("manager 10.0.0.1:2378 leads: turn to it"))
    assert list(search) == ["10.0.0.1:2378"]
