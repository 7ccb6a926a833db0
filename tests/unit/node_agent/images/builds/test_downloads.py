"""The downloads of ADD."""

import hashlib
import stat
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest

from node_agent.images.builds.copy.downloads import fetch
from pyswarm.errors import Invalid, Unavailable
from pyswarm.images.access import RegistryAccess


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", "9" if self.path == "/cut" else "4")
        self.send_header("Last-Modified", "Thu, 01 Jan 1970 00:01:00 GMT")
        self.end_headers()
        self.wfile.write(b"data")


@pytest.fixture
def url() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.timeout = 30
        serving = Thread(target=server.handle_request)
        serving.start()
        yield f"http://127.0.0.1:{server.server_port}"
        serving.join()


@pytest.mark.parametrize(("path", "name"), [("/x/a%20b?c", "a b"), ("/", "__unnamed__"), ("/..%2Fa", "a")])
def test_name_mode_and_time(url: str, tmp_path: Path, path: str, name: str) -> None:
    checksum = f"sha512:{hashlib.sha512(b'data').hexdigest()}"
    file = fetch(url + path, checksum, tmp_path, RegistryAccess()).path
    assert (file.name, stat.S_IMODE(file.stat().st_mode), file.stat().st_mtime) == (name, 0o600, 60)


def test_a_wrong_checksum_fails(url: str, tmp_path: Path) -> None:
    with pytest.raises(Invalid, match="digest mismatch"):
        fetch(url, "sha256:" + "0" * 64, tmp_path, RegistryAccess())


def test_a_cut_off_download_fails(url: str, tmp_path: Path) -> None:
    with pytest.raises(Unavailable, match="closed before the response was complete"):
        fetch(f"{url}/cut", None, tmp_path, RegistryAccess())


def test_an_error_omits_the_login(url: str, tmp_path: Path) -> None:
    with pytest.raises(Unavailable, match=f"^cannot download {url}/cut:"):
        fetch(url.replace("//", "//ann:hunter2@") + "/cut", None, tmp_path, RegistryAccess())
