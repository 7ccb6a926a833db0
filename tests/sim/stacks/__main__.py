"""`python -m tests.sim.stacks` takes the same options as `python -m tests.sim`."""

import sys

from tests.sim.__main__ import main
from tests.sim.stacks.history import play

if __name__ == "__main__":
    sys.exit(main("tests.sim.stacks", play))
