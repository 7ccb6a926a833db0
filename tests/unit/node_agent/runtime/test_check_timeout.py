"""The timeout of a health check, with a shell in place of the OCI runtime."""

import os
from pathlib import Path

from node_agent.runtime.execs import Command, Exec


async def test_a_slow_start_does_not_count_towards_the_timeout(tmp_path: Path) -> None:
    slow_runtime = "sleep 0.1; echo connecting; echo $$ > new; mv new pid; exec sleep 1000"
    pidfile = tmp_path / "pid"
    command = Command(
        ("/bin/sh", "-c", slow_runtime, "container"),
        dict(os.environ),
        pidfile,
        processes=lambda: [int(pidfile.read_text())] if pidfile.exists() else [],
    )
    result = await Exec(command, terminal=False, stdin=False).output(100, timeout=0.02)
    assert result == (124, b"Health check exceeded timeout (20ms): connecting\n")
