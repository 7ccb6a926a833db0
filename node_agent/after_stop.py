"""The `ExecStopPost` command of the agent's systemd unit: `python -m node_agent.after_stop STATE_DIR`.

At a machine shutdown, the agent stops the containers (`node_agent.shutdown`). It cannot if it has crashed, or if it is
still starting and does not handle signals yet. This command then runs another agent to stop them. systemd runs it
whenever the agent exits, so it imports little.
"""

import os
import sys

from pyswarm.host import daemons, supervisor


def main() -> None:
    exited_normally = os.environ.get("EXIT_STATUS") == "0"  # see systemd.exec(5)
    if not exited_normally and daemons.is_shutting_down():
        os.execv(sys.executable, [sys.executable, "-m", supervisor.MODULES["agent"], sys.argv[1], "--stop"])


if __name__ == "__main__":
    main()
