"""The stored log completes a migration's streamed output."""

import pytest

from deployer.pre_deploy import missed_lines


@pytest.mark.parametrize(
    ("stored", "shown", "last", "missed"),
    [("abab", 2, "b", "ab"), ("ab", 0, "", "ab"), ("a-xyz", 24, "x", "yz"), ("", 3, "c", "")],
)
def test_only_the_missed_lines_are_added(stored, shown, last, missed):
    assert missed_lines(list(stored), shown, last) == list(missed)
