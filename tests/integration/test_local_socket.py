"""The local socket with real users: root and the group can connect, and others cannot even see it."""

import asyncio
import grp
import subprocess
from pathlib import Path

import pytest

from pyswarm.transport.local_socket import LocalSocket
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root

GROUP = "nogroup"
NOBODY = 65534
PYTHON = "/usr/bin/python3"
"""The tests' own Python may be in a directory that only root can enter."""
ASK = (
    "import socket, sys\n"
    "s = socket.socket(socket.AF_UNIX); s.connect(sys.argv[1]); s.sendall(b'hello\\n')\n"
    "print(s.recv(100).decode().strip())"
)


async def ask(path: Path, gid: int, groups: str = "") -> subprocess.CompletedProcess[str]:
    """Connect as the user `nobody`, with the given group and supplementary groups, and send "hello"."""
    more = f"--groups={groups}" if groups else "--clear-groups"
    command = ["setpriv", f"--reuid={NOBODY}", f"--regid={gid}", more, PYTHON, "-c", ASK, str(path)]
    return await asyncio.to_thread(
        subprocess.run, command, capture_output=True, text=True, check=False, timeout=DEADLINE, cwd="/"
    )


async def test_only_group_members_can_connect(tmp_path: Path) -> None:
    gid = grp.getgrnam(GROUP).gr_gid
    for parent in (tmp_path, *tmp_path.parents):
        if parent.stat().st_uid == 0 and parent != Path("/"):
            parent.chmod(parent.stat().st_mode | 0o011)
    run = tmp_path / "run"
    run.mkdir(mode=0o700)

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(await reader.readline())
        writer.close()

    inner = await asyncio.start_unix_server(echo, str(run / "inner.sock"))
    local = LocalSocket(run / "outer.sock", run / "inner.sock", GROUP)
    await local.start()
    try:
        assert (await ask(run / "outer.sock", gid)).stdout == "hello\n"
        assert (await ask(run / "outer.sock", 1234, groups=str(gid))).stdout == "hello\n"
        stranger = await ask(run / "outer.sock", 1234)
        assert stranger.returncode != 0 and "PermissionError" in stranger.stderr
        assert oct(run.stat().st_mode & 0o777) == "0o710"
    finally:
        await local.stop()
        inner.close()
        await inner.wait_closed()
