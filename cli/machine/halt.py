"""Stops this node's daemons and containers before the package is removed: `python -m cli.machine.halt`.

The node's state stays, so `pyswarm start` brings the node back after the package is installed again.
"""

import sys

from node_admin import teardown
from pyswarm.host import daemons, nodeconfig, telemetry, tmpfs


def halt() -> None:
    state, _ = nodeconfig.directories()
    config = nodeconfig.load(state)
    daemons.stop(config)
    teardown.take_down(config, purge=False)
    tmpfs.remove(config.run)


if __name__ == "__main__":
    sys.exit(telemetry.exit_code(halt))
