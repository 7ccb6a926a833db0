"""Runs a deploy on a terminal of 80 columns. PYSWARM_UPDATE_SCREENS rewrites the screens in tests/golden/screens."""

import os
import pty
import re
import select
import subprocess
import sys
import termios
from contextlib import suppress
from pathlib import Path

SCREENS = Path(__file__).parents[2] / "golden" / "screens"


def screen(output: str) -> str:
    """Return what a terminal shows after this output, which redraws only whole lines."""
    lines = [""]
    for up, text in re.findall(r"\x1b\[(\d+)A|\x1b\[[?\d;]*[a-zA-Z]|([^\x1b]+)", output.replace("\r", "")):
        if up:
            lines[-1 - int(up) :] = [""]
        else:
            lines[-1:] = (lines[-1] + text).split("\n")
    return "\n".join(lines)


def deploy_on_terminal(swarm) -> str:
    """Return the screen when the deploy ends or, if it says that it waits, the part above the bars."""
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(theirs, (24, 80))
    command = [sys.executable, "-m", "cli.main", "--run-dir", str(swarm.run_dir), "stack", "deploy", "shop"]
    env = {**os.environ, "TERM": "xterm", "COLUMNS": "80", "LINES": "24"}
    output = b""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=theirs, stderr=theirs, env=env) as deploy:
        os.close(theirs)
        with suppress(OSError):  # the command has ended
            while not re.search(rb"(?s)Ctrl-C.*\] ", output) and select.select([ours], [], [], 60)[0]:
                output += os.read(ours, 1 << 16)
        deploy.kill()
    os.close(ours)
    shown = screen(output.decode())
    return shown.partition("shop_web  [")[0] if "Ctrl-C" in shown else shown


def assert_golden(name: str, shown: str) -> None:
    golden = SCREENS / f"{name}.txt"
    if os.environ.get("PYSWARM_UPDATE_SCREENS"):
        golden.write_text(shown)
    assert shown == golden.read_text()
    assert max(map(len, shown.splitlines())) <= 80
