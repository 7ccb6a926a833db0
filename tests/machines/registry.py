"""A real image registry on the guests' LAN, with one base image."""

import gzip
import io
import json
import subprocess
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from tests.archives import digest_of
from tests.machines.debian import run
from tests.machines.guest import Lan, until
from tests.machines.images import GATEWAY

ADDRESS = f"{GATEWAY}:5000"
BASE_IMAGE = f"{ADDRESS}/busybox:1"
_API = f"http://{ADDRESS}/v2"
_OCI = "application/vnd.oci.image"
_BUSYBOX = "/bin/busybox"


@contextmanager
def serving(lan: Lan, directory: Path) -> Iterator[None]:
    config = directory / "registry.yml"
    storage = {"filesystem": {"rootdirectory": str(directory / "storage")}}
    config.write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": ADDRESS}}))
    with (directory / "registry.log").open("wb") as log:
        registry = subprocess.Popen(lan.command("docker-registry", "serve", config), stdout=log, stderr=log)
    try:
        until(lambda: lan.get(f"{_API}/"), "the registry answers")
        push_base_image(lan, directory / "upload", {"amd64": _BUSYBOX})
        yield
    finally:
        registry.terminate()
        registry.wait()


def _layer(busybox: str | Path) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        archive.add("/bin/.", "bin", recursive=False)
        archive.add(busybox, "bin/busybox")
        for applet in sorted(set(run(_BUSYBOX, "--list").split()) - {"busybox"}):
            link = tarfile.TarInfo(f"bin/{applet}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            archive.addfile(link)
    return buffer.getvalue()


def push_base_image(lan: Lan, scratch: Path, programs: Mapping[str, str | Path], tag: str = "1") -> None:
    """Push an image with the static busybox of each architecture. Several architectures get an index."""
    curl = lan.command("curl", "-fsS", "--noproxy", "*")

    def put(url: str, media_type: str, data: bytes) -> None:
        scratch.write_bytes(data)
        run(*curl, "-X", "PUT", "-H", f"Content-Type: {media_type}", "--data-binary", f"@{scratch}", url)

    def push_blob(kind: str, data: bytes) -> dict[str, object]:
        location = run(*curl, "-X", "POST", "-w", "%header{location}", f"{_API}/busybox/blobs/uploads/")
        put(f"{location}&digest={digest_of(data)}", "application/octet-stream", data)
        return {"mediaType": f"{_OCI}.{kind}", "digest": digest_of(data), "size": len(data)}

    def push_manifest(kind: str, document: Mapping[str, object]) -> dict[str, object]:
        data = json.dumps(document).encode()
        put(f"{_API}/busybox/manifests/{tag}", f"{_OCI}.{kind}", data)
        return {"mediaType": f"{_OCI}.{kind}", "digest": digest_of(data), "size": len(data)}

    members = []
    for architecture, busybox in programs.items():
        layer = _layer(busybox)
        config = {
            "architecture": architecture,
            "os": "linux",
            "config": {"Env": ["PATH=/bin"]},
            "rootfs": {"type": "layers", "diff_ids": [digest_of(layer)]},
            "history": [{"created": "2025-01-01T00:00:00Z", "created_by": "busybox"}],
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": f"{_OCI}.manifest.v1+json",
            "config": push_blob("config.v1+json", json.dumps(config).encode()),
            "layers": [push_blob("layer.v1.tar+gzip", gzip.compress(layer))],
        }
        platform = {"os": "linux", "architecture": architecture}
        members.append({**push_manifest("manifest.v1+json", manifest), "platform": platform})
    if len(members) > 1:
        index = {"schemaVersion": 2, "mediaType": f"{_OCI}.index.v1+json", "manifests": members}
        push_manifest("index.v1+json", index)
