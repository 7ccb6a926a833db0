"""The OCI process object of an exec."""

import pytest

from node_agent.interfaces import ExecRequest
from node_agent.runtime import exec_process

OWN = {"env": [], "capabilities": {"bounding": []}, "consoleSize": {"height": 50, "width": 200}}


@pytest.mark.parametrize(
    ("options", "size"),
    [
        ({"tty": True, "rows": 33, "cols": 111}, {"height": 33, "width": 111}),
        ({"tty": True}, {"height": 24, "width": 80}),
        ({}, None),
    ],
)
def test_a_terminal_has_its_size_before_the_command_starts(options, size) -> None:
    """Otherwise it is 0 by 0 until the runtime resizes it, which also sends the command a SIGWINCH."""
    process = exec_process.build(OWN, ExecRequest(argv=("sh",), **options), 0, ())
    assert process.get("consoleSize") == size
