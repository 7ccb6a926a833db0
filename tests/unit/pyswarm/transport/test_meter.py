"""The bytes and rate of a transfer."""

from types import SimpleNamespace

from pyswarm.transport.meter import TransferMeter


def test_reports_are_paced_and_a_new_attempt_has_its_own_rate():
    shown = []
    meter = TransferMeter(
        shown.append, clock=SimpleNamespace(monotonic=iter([0, 0.5, 2, 59, 60, 61]).__next__)
    )
    for done in (0, 1_000_000, 3_000_000, 0, 0, 500_000):
        meter.update(done)
    assert shown == ["3MB, 1.5MB/s", "500kB, 500kB/s"]
