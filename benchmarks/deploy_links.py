"""The setting of `benchmarks/deploy.py --distant`: a laptop that reaches distant nodes through SSH."""

import contextlib
import os
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from cli.machine.lab import Lab
from tests.e2e.cluster import until
from tests.shaper import Shape, shape_link

# A round trip crosses the links of both machines twice.
NODE = Shape(delay=10, up=100, down=100)
LAPTOP = Shape(delay=30, up=10, down=50)
DESCRIPTION = "a laptop 80 ms away with 10 Mbit/s up and 50 down; nodes 40 ms apart at 100 Mbit/s"
Timeline = list[tuple[float, str]]
"""Events with their `time.perf_counter`."""
_BUSY_RATE, _SAMPLE_INTERVAL, _PAUSE = 300_000, 0.1, 0.6
"""A transfer has more bytes per second than the first value, and ends with a pause of the last one's seconds."""


def connect_laptop(
    lab: Lab, stack: contextlib.ExitStack, server_variables: Mapping[str, str], ssh_options: str = ""
) -> dict[str, str]:
    """Shape the lab, whose last machine is the laptop, and start sshd on its first. Return the laptop's environment."""
    *nodes, laptop = lab.machines
    for node in nodes:
        shape_link(lab, node, NODE)
    shape_link(lab, laptop, LAPTOP)
    home = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")))
    stack.callback(laptop.end_processes)  # the shared connections
    for name in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", home / name], check=True)
    variables = " ".join(f"{name}={value}" for name, value in server_variables.items())
    files = {
        "known_hosts": f"{nodes[0].address} {(home / 'host.pub').read_text()}",
        "ssh_config": f"IdentityFile {home}/user\nUserKnownHostsFile {home}/known_hosts\nBatchMode yes\n{ssh_options}",
        "sshd_config": f"ListenAddress {nodes[0].address}\nHostKey {home}/host\nAuthorizedKeysFile {home}/user.pub\n"
        f"StrictModes no\nPidFile none\nMaxSessions 100\nSetEnv HOME={home} {variables}\n",
        "ssh": f'#!/bin/sh\nexec {shutil.which("ssh")} -F {home}/ssh_config "$@"\n',
        "log": "",
    }
    for name, text in files.items():
        (home / name).write_text(text)
    (home / "ssh").chmod(0o755)
    Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)
    command = ["/usr/sbin/sshd", "-D", "-E", f"{home}/log", "-f", f"{home}/sshd_config"]
    stack.callback(stack.enter_context(subprocess.Popen(nodes[0].argv(command))).terminate)
    until(lambda: "Server listening" in (home / "log").read_text(), "sshd listens")
    return {
        "PATH": f"{home}:{os.environ['PATH']}",
        "XDG_RUNTIME_DIR": str(home),
        "PYSWARM_CONFIG": f"{home}/pyswarm",
    }


@contextlib.contextmanager
def record_transfers(timeline: Timeline, title: str, counter: Path) -> Iterator[None]:
    """Add each period in which a link's byte counter grows quickly to the timeline."""
    done, transfers = threading.Event(), list[tuple[float, float, int]]()

    def sample() -> None:
        start, before = time.perf_counter(), int(counter.read_text())
        while not done.wait(_SAMPLE_INTERVAL):
            end, total = time.perf_counter(), int(counter.read_text())
            if total - before > _BUSY_RATE * (end - start):
                size = 0
                if transfers and start - transfers[-1][1] < _PAUSE:
                    start, _, size = transfers.pop()
                transfers.append((start, end, size + total - before))
            start, before = end, total

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
    timeline.extend(
        (start, f"{title} {size / 1e6:.2f} MB in {end - start:.1f} s") for start, end, size in transfers
    )
