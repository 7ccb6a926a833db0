"""Frozen objects that became garbage are collected."""

import subprocess
import sys

SCRIPT = """
import weakref
from manager.leader import gc_tuning

class Cycle:
    def __init__(self):
        self.me = self

baseline = gc_tuning.collect(0)
cycles = [Cycle() for _ in range(baseline // 5)]
first = weakref.ref(cycles[0])
gc_tuning.GcTuner().start()
del cycles
assert first() is not None
gc_tuning.collect(baseline)
assert first() is None
"""


def test_frozen_cycles_are_freed() -> None:
    subprocess.run([sys.executable, "-c", SCRIPT], check=True)  # the collector's state is global
