"""Measure the time that an already open SSH connection adds to a command: `python -m benchmarks.ssh` (as root).

The control API is served by the test manager of `tests/unit/cli_manager.py`. The same client calls it alternately
through its local socket and through an SSH context, which uses a real sshd on loopback.
"""

import os
import statistics
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from tests.integration.ssh_servers import Servers

RUNS = 15
COMMANDS = ("service ls", "node ls", "info")


def _milliseconds(servers: Servers, line: str) -> float:
    began = time.perf_counter()
    servers.pyswarm(*line.split())
    return 1000 * (time.perf_counter() - began)


def main() -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as name, ExitStack() as stack:
        servers = Servers(Path(name), stack)
        local = f"--context default --run-dir {servers.start(1).run_dir}"
        servers.use_context()
        servers.answering()
        print(f"{'median, ms':12}{'socket':>8}{'ssh':>8}{'added':>8}")
        for command in COMMANDS:
            lines = (f"{local} {command}", command)
            runs = [[_milliseconds(servers, line) for line in lines] for _ in range(RUNS)]
            direct, over_ssh = map(statistics.median, zip(*runs, strict=True))
            print(f"{command:12}{direct:8.0f}{over_ssh:8.0f}{over_ssh - direct:8.0f}")
        print(f"load average: {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
