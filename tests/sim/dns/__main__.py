"""`python -m tests.sim.dns` takes the same options as `python -m tests.sim`."""

import sys

from tests.sim.__main__ import main
from tests.sim.dns.history import STEPS_PER_HISTORY, play

if __name__ == "__main__":
    sys.exit(main("tests.sim.dns", play, STEPS_PER_HISTORY))
