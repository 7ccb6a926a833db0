"""The symbolic modes of `COPY --chmod`."""

import stat

import pytest

from node_agent.images.builds.plan.modes import apply_mode


@pytest.mark.parametrize(
    ("symbolic", "before", "after"),
    [
        ("+x", 0o640, 0o751),
        ("a=rX", 0o600, 0o444),
        ("a=rX", 0o700, 0o555),
        ("a=rX", stat.S_IFDIR, 0o555),
        ("g=u-w,o=,u+s", 0o707, 0o4750),
    ],
)
def test_symbolic_modes(symbolic: str, before: int, after: int) -> None:
    assert apply_mode(symbolic, before) == after
