"""`python -m cli.machine.halt`, before the program is removed: this node's daemons and containers end, all else stays.

Once the program is back, `pyswarm start` brings the node back too.
"""

from __future__ import annotations

import sys

from cli.machine import leaving
from pyswarm.host import daemons, nodeconfig, telemetry, tmpfs


def halt() -> None:
    state, _ = nodeconfig.directories()
    config = nodeconfig.load(state)
    daemons.stop(config)
    leaving.take_down(config, purge=False)
    tmpfs.remove(config.run)


if __name__ == "__main__":
    sys.exit(telemetry.exit_code(halt))
