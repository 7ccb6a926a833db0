"""A read-only registry on loopback that holds back layers, as a slow link would."""

import gzip
import io
import json
import platform
import secrets
import shutil
import tarfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from pyswarm.rules.tasks.constraints import normal_architecture
from tests.archives import digest_of
from tests.threaded_server import in_thread

OCI = "application/vnd.oci.image"
LAYER = f"{OCI}.layer.v1.tar+gzip"


class SlowRegistry(ThreadingHTTPServer):
    """Serves the repository `app`. `delay` is called before each layer is sent."""

    def __init__(self, delay: Callable[[], object]) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.delay = delay
        self.files: dict[str, tuple[str, bytes]] = {}
        """Media type and content, by digest or tag."""

    def new_image(self) -> str:
        """Add a busybox image with a layer that no node has yet, and return its name."""
        tag = secrets.token_hex(4)
        layer = _layer(tag)
        config = {
            "os": "linux",
            "architecture": normal_architecture(platform.machine()),
            "config": {"Env": ["PATH=/bin"]},
            "rootfs": {"type": "layers", "diff_ids": [digest_of(layer)]},
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": f"{OCI}.manifest.v1+json",
            "config": self._add(f"{OCI}.config.v1+json", json.dumps(config).encode()),
            "layers": [self._add(LAYER, gzip.compress(layer, 1))],
        }
        data = json.dumps(manifest).encode()
        self._add(f"{OCI}.manifest.v1+json", data)
        self.files[tag] = self.files[digest_of(data)]
        return f"127.0.0.1:{self.server_port}/app:{tag}"

    def _add(self, media_type: str, data: bytes) -> dict[str, object]:
        self.files[digest_of(data)] = media_type, data
        return {"mediaType": media_type, "digest": digest_of(data), "size": len(data)}


class _Handler(BaseHTTPRequestHandler):
    server: SlowRegistry
    timeout = 30

    def handle(self) -> None:
        """Hang up on clients that try TLS first."""
        if self.rfile.peek(1)[:1].isalpha():
            super().handle()

    def do_GET(self) -> None:
        name = self.path.rpartition("/")[2]
        found = self.server.files.get(name) if name else ("application/json", b"{}")
        if found is None:
            self.send_error(404)
            return
        media_type, data = found
        if media_type == LAYER:
            self.server.delay()
        self.send_response(200)
        self.send_header("Content-Type", media_type)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Docker-Content-Digest", digest_of(data))
        self.end_headers()
        self.wfile.write(data if self.command == "GET" else b"")

    do_HEAD = do_GET

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextmanager
def slow_registry(delay: Callable[[], object]) -> Iterator[SlowRegistry]:
    with in_thread(SlowRegistry(delay)) as registry:
        yield registry


def _layer(version: str) -> bytes:
    busybox = shutil.which("busybox")
    assert busybox, "busybox is not installed: apt-get install busybox-static"
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w", dereference=True) as tar:
        tar.add(busybox, "bin/busybox")
        for program in ("sh", "sleep", "cat"):
            link = tarfile.TarInfo(f"bin/{program}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            tar.addfile(link)
        tar.addfile(tarfile.TarInfo(f"version-{version}"))
    return data.getvalue()
