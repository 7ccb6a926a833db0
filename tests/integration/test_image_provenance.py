"""Whether an image is a registry's or the cluster's own does not depend on the compression of its layers."""

import asyncio
import json
import subprocess
import urllib.request
from contextlib import aclosing

import pytest

from node_agent.images.transfer.wire_format import PROOF, Download
from pyswarm.api.node_commands import BackUpImage, RestoreImage
from pyswarm.images.access import RegistryAccess
from pyswarm.remote.node_client import ask
from tests.integration.image_lab import another, built, link_to, open_images
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root


def send(method, url, data=b"", media_type="application/octet-stream"):
    request = urllib.request.Request(url, data, {"Content-Type": media_type}, method=method)
    with urllib.request.urlopen(request, timeout=DEADLINE) as response:
        return response.headers


@pytest.fixture
async def pulled(lab, images, registry, tmp_path):
    """The pinned name of an uncompressed image, pulled into the lab's store from a mirror of Docker Hub."""
    async with another(lab, 9, None) as publisher:
        await built(lab, publisher)
        async with aclosing(publisher.transfer.copies.export("demo:1")) as pieces:
            await Download(tmp_path).receive(pieces, lambda _: None)
    url = f"http://{registry.address}/v2/library/plain"
    for blob in tmp_path.glob("?" * 64):  # a push would compress them
        upload = send("POST", f"{url}/blobs/uploads/")["Location"]
        send("PUT", f"{upload}&digest=sha256:{blob.name}", blob.read_bytes())
    manifest = (tmp_path / "manifest.json").read_bytes()
    stored = send("PUT", f"{url}/manifests/1", manifest, json.loads(manifest)["mediaType"])
    reference = f"plain:1@{stored['Docker-Content-Digest']}"
    # The proxy does not exist, so that nothing can fall back to Docker Hub itself.
    access = RegistryAccess(mirrors=[f"http://{registry.address}"], proxy="http://127.0.0.1:1")
    await open_images(lab.paths, access=access).transfer.pulls.pull("plain:1")
    return reference


def names_of(images, reference):
    return images.store.library.get(reference).names


@pytest.mark.extended
@pytest.mark.parametrize("by_earlier_release", [False, True])
async def test_copies_of_a_pulled_image_are_not_builds(lab, images, pulled, by_earlier_release):
    if by_earlier_release:
        (images.store.library.buildah.conf / "provenance.json").unlink(missing_ok=True)
    restarted = open_images(lab.paths)
    async with (
        another(lab, 2, restarted.transfer.copies.export) as second,
        another(lab, 3, second.transfer.copies.export) as third,
    ):
        for node in (restarted, second, third):
            await node.for_tasks.ensure(pulled, "build", "")
            assert node.transfer.lookups.built_here("plain:1") is None
            assert node.transfer.lookups.built_here(pulled) is None


@pytest.mark.extended
@pytest.mark.parametrize(
    ("name", "stored"), [("plain", "docker.io/library/plain:1"), ("mine", "localhost/mine:1")]
)
async def test_a_restored_image_is_the_registrys_only_under_the_name_that_it_has_there(
    lab, pulled, name, stored
):
    reference = pulled.replace("plain", name)
    repository = {"to": str(lab.directory / f"backups-{name}"), "secret": "RESTIC_PASSWORD=test"}
    init = ["restic", "init", "--no-cache", "--repo", repository["to"]]
    await asyncio.to_thread(subprocess.run, init, env={"RESTIC_PASSWORD": "test"}, check=True)
    source = link_to(open_images(lab.paths), lab.paths).client
    saved = await ask(source, BackUpImage(reference=reference, series="test", **repository))
    async with another(lab, 2, None) as second:
        request = RestoreImage(reference=reference, snapshot=saved["snapshot"], **repository)
        await ask(link_to(second, lab.paths).client, request)
        assert names_of(second, reference) == (stored,)


async def test_the_copy_of_a_loaded_image_is_not_a_registrys(lab, images, tmp_path):
    await built(lab, images)
    archive = tmp_path / "demo.tar"
    await images.store.library.buildah.run("push", "demo:1", f"docker-archive:{archive}:demo:1")
    async with another(lab, 2, None) as second, another(lab, 3, second.transfer.copies.export) as third:
        await second.transfer.archives.load(archive)
        reference = f"demo:1@{second.store.library.get('demo:1').digest}"
        await third.for_tasks.ensure(reference, "build", "")
        assert names_of(third, reference) == ("localhost/demo:1",)


@pytest.mark.extended
async def test_a_copy_from_an_earlier_release_is_named_as_before(lab, images, registry):
    await built(lab, images)
    build_digest = images.store.library.get("demo:1").digest
    await images.store.library.tag("demo:1", f"{registry.address}/demo:1")
    pushed_digest = await images.transfer.pushes.push(f"{registry.address}/demo:1")

    async def export_without_record(reference, have):
        async for name, data in images.transfer.copies.export(reference, have):
            if not name.startswith(PROOF) or "schemaVersion" in json.loads(data):
                yield name, data

    for digest, stored in (build_digest, "localhost/demo:1"), (pushed_digest, "docker.io/library/demo:1"):
        async with another(lab, 2, export_without_record) as second:
            await second.for_tasks.ensure(f"demo:1@{digest}", "build", "")
            assert names_of(second, digest) == (stored,)


@pytest.mark.extended
async def test_an_archive_of_a_pulled_image_needs_no_registry_where_it_is_loaded(lab, images, pulled):
    source, archive = open_images(lab.paths), lab.directory / "pulled.tar"
    await source.transfer.archives.save(["plain:1"], archive)
    async with another(lab, 2, source.transfer.copies.export) as second:
        await second.transfer.archives.load(archive)
        assert second.transfer.lookups.loaded_here(pulled) is not None
    assert source.transfer.lookups.loaded_here(pulled) is None
