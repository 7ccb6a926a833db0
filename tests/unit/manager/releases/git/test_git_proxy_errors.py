"""A fetch that fails at the HTTP proxy says so."""

import asyncio
from pathlib import Path

import pytest

from manager.releases.git.remote import GitFailed, Remote
from pyswarm.objects import GitSettings


@pytest.mark.parametrize("status", [401, 403, 407])
async def test_a_refused_tunnel_names_the_proxy(
    status: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 %d No\r\nContent-Length: 0\r\n\r\n" % status)
        writer.close()

    async with await asyncio.start_server(refuse, "127.0.0.1", 0) as proxy:
        address = f"127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        monkeypatch.setenv("https_proxy", f"http://{address}")
        for name in ("no_proxy", "NO_PROXY"):
            monkeypatch.delenv(name, raising=False)
        with pytest.raises(GitFailed, match="--no-proxy-add"):
            await Remote(GitSettings(url=f"https://{address}/a.git"), tmp_path, {}, "").head()
