"""`python -m tests.sim.releases` takes the same options as `python -m tests.sim`."""

import sys

from tests.sim.__main__ import main
from tests.sim.releases.history import STEPS_PER_HISTORY, play

if __name__ == "__main__":
    sys.exit(main("tests.sim.releases", play, STEPS_PER_HISTORY))
