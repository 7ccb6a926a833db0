"""A real image registry on the laptop's address, which the servers use as their mirror."""

import gzip
import json
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

from tests.archives import digest_of, tar_of
from tests.e2e.cluster import until
from tests.e2e.ssh_site import address_of
from tests.routines import downloads

ADDRESS = f"{address_of(254)}:5000"
URL = f"http://{ADDRESS}"


@contextmanager
def serving(directory: Path) -> Iterator[None]:
    """Run the registry. This thread must be in the laptop's network, as must those that push."""
    directory.mkdir()
    config, log = directory / "config.yml", directory / "log"
    storage = {"filesystem": {"rootdirectory": str(directory)}}
    config.write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": ADDRESS}}))
    with (
        log.open("w") as output,
        subprocess.Popen(["docker-registry", "serve", config], stdout=output, stderr=output) as process,
    ):
        try:
            until(lambda: "listening on" in log.read_text(), "the registry listens")
            yield
        finally:
            process.kill()


def push(reference: str) -> None:
    """Push one of the prepared images."""
    name, tag = reference.split(":")
    image = downloads.image(reference)
    manifest = json.loads((image / "manifest.json").read_text())
    for blob in (manifest["config"], *manifest["layers"]):
        _push_blob(name, _read_blob(image, blob))
    _push_manifest(name, tag, manifest)


def push_release(name: str, tag: str, files: Mapping[str, str]) -> None:
    """Push a prepared image with one more layer, as its vendor would for a new version."""
    image = downloads.first_release(name)
    manifest = json.loads((image / "manifest.json").read_text())
    config = json.loads(_read_blob(image, manifest["config"]))
    layer = tar_of({path: text.encode() for path, text in files.items()})
    config["rootfs"]["diff_ids"].append(digest_of(layer))
    config["history"].append({"created": config["created"], "created_by": "COPY . /"})
    manifest["layers"].append(manifest["layers"][-1] | _push_blob(name, gzip.compress(layer, mtime=0)))
    manifest["config"] |= _push_blob(name, json.dumps(config).encode())
    _push_manifest(name, tag, manifest)


def _read_blob(image: Path, descriptor: dict) -> bytes:
    return (image / descriptor["digest"].removeprefix("sha256:")).read_bytes()


def _push_blob(name: str, data: bytes) -> dict:
    digest = digest_of(data)
    upload = _send("POST", f"{URL}/v2/library/{name}/blobs/uploads/", b"")
    _send("PUT", f"{upload}&digest={digest}", data)
    return {"digest": digest, "size": len(data)}


def _push_manifest(name: str, tag: str, manifest: dict) -> None:
    url = f"{URL}/v2/library/{name}/manifests/{tag}"
    _send("PUT", url, json.dumps(manifest).encode(), manifest["mediaType"])


def _send(method: str, url: str, body: bytes, content_type: str = "application/octet-stream") -> str:
    """Return the response's `Location`."""
    request = Request(url, body, {"Content-Type": content_type}, method=method)
    with build_opener(ProxyHandler({})).open(request, timeout=120) as response:
        return response.headers["Location"]
