"""The timing of the daemons' periodic work."""

from unittest.mock import patch

from hypothesis import given
from hypothesis import strategies as st

from pyswarm.plumbing.clock import in_step


@given(st.floats(0, 1e6), st.sampled_from([1.0, 5.0, 10.0]))
def test_periodic_work_of_all_processes_is_aligned_to_the_same_times(now: float, period: float) -> None:
    with patch("pyswarm.plumbing.clock.time.monotonic", return_value=now):
        pause = in_step(period)
    assert period / 5 <= pause <= period * 1.2
    assert abs((now + pause) / period - round((now + pause) / period)) < 1e-6
