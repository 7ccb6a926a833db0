"""The recorded durations fit CI's budget. No test here reads a clock, so a slow machine cannot fail them."""

from collections import Counter
from pathlib import Path

import pytest

from tests import durations

ROOT = Path(__file__).parents[2]
WORKERS = 3
"""On two cores."""
MINUTES = {"test": 5, "test-long": 42}
"""What the recorded modules may take. The other stages get the rest of the 50 minutes."""


@pytest.mark.parametrize("suite", MINUTES)
def test_a_suite_fits_its_budget(suite):
    seconds = durations.recorded()[suite].values()
    minutes = max(sum(seconds) / WORKERS, *seconds) / 60
    assert minutes <= MINUTES[suite], "share a cluster, or mark a variant as `extended`"


def test_the_recorded_modules_exist():
    modules = [module for suite in durations.recorded().values() for module in suite]
    assert [module for module in modules if not (ROOT / module).exists()] == []


def test_only_slow_modules_without_a_record_are_named():
    known = next(iter(durations.recorded()["test-long"]))
    measured = {"test-long": Counter({known: 99, "slow.py": 20, "short.py": 6}), "test": Counter({known: 30})}
    assert sorted(durations.unrecorded(measured)) == sorted([("slow.py", 20), (known, 30)])
