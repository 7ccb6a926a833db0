"""The order in which a node tries managers when they redirect to each other."""

import pytest

from pyswarm.api import NodeReply
from pyswarm.errors import Unavailable, reworded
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
def test_a_redirect_is_followed_next_and_no_manager_is_tried_twice(pointers, asked):
    search, found = LeaderSearch(["a", "b", "a", "c"]), []
    for address in search:
        found.append(address)
        search.refused(turn_to(pointers[address]) if address in pointers else Unavailable("no answer"))
    assert found == asked.split()


def test_a_redirect_is_followed_in_any_wording():
    sent = NodeReply.of_error(reworded(turn_to("10.0.0.1:2378"), "ask the leader"))
    search = LeaderSearch([])
    search.refused(sent.error())
    assert list(search) == ["10.0.0.1:2378"]
