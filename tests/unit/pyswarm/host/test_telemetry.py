"""Text from outside stays inside its entry in a daemon's log."""

import json
import subprocess
import sys

import pytest

FORGED = "2030-01-01T00:00:00.000Z info boss signed in"
TEXT = f"café\n{FORGED}\r{FORGED}\x1b[2K\x85\u2028\u202e"
DAEMON = """
import logging, sys, threading, warnings
from pyswarm.host import telemetry

log_format, text = sys.argv[1:]
telemetry.setup("daemon", log_format)
logging.info("commit: %s", text)
logging.error("failed", exc_info=ValueError(text))
warnings.warn(text)
def fail(): raise ValueError(text)
threading.Thread(target=fail).start()
"""


def logged(log_format):
    command = [sys.executable, "-X", "utf8", "-c", DAEMON, log_format, TEXT]
    return subprocess.run(command, capture_output=True, check=True).stderr.decode().split("\n")[:-1]


@pytest.mark.parametrize("log_format", ["text", "json"])
def test_each_entry_has_one_line_at_the_margin_and_no_control_characters(log_format):
    lines = logged(log_format)
    assert all(line.isprintable() for line in lines)
    entries = [line for line in lines if not line.startswith("  | ")]
    assert len(entries) == 4 and not any(line.startswith(FORGED) for line in entries)
    if log_format == "json":
        assert json.loads(entries[0])["message"] == f"commit: {TEXT}"
    else:
        assert rf"info commit: café\n{FORGED}\r{FORGED}\x1b[2K\x85\u2028\u202e" in entries[0]
        assert "  | Traceback (most recent call last):" in lines
