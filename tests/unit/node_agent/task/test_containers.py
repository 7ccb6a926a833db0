"""Reading a container's processes and file changes from the machine."""

import os
from pathlib import Path

import pytest

from node_agent.container_operations import differences, ps_table, table
from pyswarm.errors import Invalid

OUTPUT = """\
    PID TTY      CMD
      7 ?        sh -c sleep 1
     12 ?        [kworker/0:1]
"""


def test_only_the_containers_processes_are_shown() -> None:
    assert table(OUTPUT, [7, 99]) == {"titles": ["PID", "TTY", "CMD"], "rows": [["7", "?", "sh -c sleep 1"]]}
    with pytest.raises(Invalid, match="PID"):
        table("CMD\nsh\n", [7])


def test_links_of_an_image_are_not_followed(tmp_path: Path) -> None:
    """The image has a link where the container has made a directory."""
    upper, lower, elsewhere = (tmp_path / name for name in ("upper", "lower", "elsewhere"))
    (upper / "link").mkdir(parents=True)
    (upper / "link" / "file").touch()
    lower.mkdir()
    elsewhere.mkdir()
    (elsewhere / "file").touch()
    (lower / "link").symlink_to(elsewhere)
    assert list(differences(upper, lower, ())) == [("/link", 0), ("/link/file", 1)]
    assert list(differences(upper, lower, ("/link/file",))) == [], (
        "paths created only as mount points are not changes"
    )


@pytest.mark.parametrize("arguments", ["-o pid,ppid,args", "aux", "-ef --forest", "-eo pid --sort pid"])
async def test_ps_lists_a_process_of_any_user_and_terminal(arguments):
    pid = os.getpid()
    listing = await ps_table(arguments, [1, pid])
    assert {int(row[listing["titles"].index("PID")]) for row in listing["rows"]} == {1, pid}
