"""The check of a real image store at the agent's start, after the kinds of damage that a power cut leaves."""

import hashlib
import json
import shutil
import subprocess
from pathlib import Path

import pytest

from node_agent.images.assembly import Images
from node_agent.images.store.image_store import ImageStore, Layer
from node_agent.images.store.syncing import MARKER
from node_agent.storage import mounts
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from tests.archives import tar_of
from tests.integration.image_lab import *  # noqa: F403  fixtures
from tests.integration.image_lab import Lab, built, open_images

pytestmark = pytest.mark.root


async def _build(lab: Lab, images: Images, name: str) -> Layer:
    """Build and mount an image, and return its top layer."""
    (lab.context / name).write_text(name)
    text = f"FROM scratch\nCOPY Dockerfile /\nCOPY {name} /page\n"
    await images.builds.builder.build(
        BuildImage(context=str(lab.context), dockerfile_inline=text, tags=(name,)), print
    )
    assert (await _page(images, name)).read_text() == name
    image = images.store.library.store.find(name)
    assert image is not None
    return ImageStore(lab.paths.state / "images", lab.directory / "none").layers_of(image)[-1]


async def _page(images: Images, name: str) -> Path:
    return await images.for_tasks.mount(await images.for_tasks.ensure(name, "never", "")) / "page"


async def _restart(lab: Lab, *, reboot: bool = True) -> Images:
    if reboot:
        mounts.unmount_below(lab.paths.state)
        shutil.rmtree(lab.paths.run / "images")
    images = open_images(lab.paths)
    await images.repair()
    return images


async def test_a_damaged_image_is_removed_alone_and_the_same_build_restores_it(
    lab: Lab, images: Images
) -> None:
    await built(lab, images)
    for name, content, marked, reboot in (
        ("diff/page", b"", True, True),
        ("diff/page", b"\0\0\0", False, True),
        ("lower", b"", True, True),
        ("tar-split", b"", False, True),
        ("diff/page", b"", False, False),  # an upgrade from 0.3.0
    ):
        layer = await _build(lab, images, "app")
        page = await _page(images, "app")
        (layer.tar_split if name == "tar-split" else layer.directory.parent / name).write_bytes(content)
        for marker in () if marked else lab.paths.state.glob(f"images/overlay/*/{MARKER}"):
            marker.unlink()
        images = await _restart(lab, reboot=reboot)
        assert reboot or page.exists()
        assert images.store.library.store.find("demo:1") is not None
        with pytest.raises(Invalid, match="copy was damaged"):
            await _page(images, "app")
    await _build(lab, images, "app")


async def test_damaged_indexes_and_locks_lose_no_image(lab: Lab, images: Images) -> None:
    await _build(lab, images, "app")
    for pattern, content in (
        ("*/layers.json", b""),
        ("*/images.json", b'{"a": 1}'),
        ("*/*containers.json", b'[{"id'),
        ("*/*/userdata/buildah.json", b""),
        ("*/*.lock", b"\xff"),
    ):
        paths = list((lab.paths.state / "images").glob(pattern))
        assert paths
        for path in paths:
            path.write_bytes(content)
        images = await _restart(lab)
        assert (await _page(images, "app")).read_text() == "app"
    await images.for_tasks.release(())
    await _build(lab, images, "next")


def _sparse_tar(directory: Path) -> bytes:
    (directory / "page").write_text("x")
    with (directory / "hole").open("wb") as file:
        file.truncate(1 << 20)
    return subprocess.check_output(
        ["tar", "--create", "--sparse", "--format=pax", "page", "hole"], cwd=directory
    )


@pytest.mark.parametrize("sparse", [False, True])
async def test_an_unusual_archive_is_not_taken_for_damage(lab: Lab, images: Images, sparse: bool) -> None:
    odd_names = tar_of({"./page": b"x", ".wh.gone": b"x", "caf\udce9": b"x"})
    layer = _sparse_tar(lab.context) if sparse else odd_names
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    config = json.dumps({"os": "linux", "architecture": "amd64", "rootfs": rootfs}).encode()
    manifest = json.dumps([{"Config": "c.json", "RepoTags": ["odd:1"], "Layers": ["l.tar"]}]).encode()
    archive = lab.directory / "odd.tar"
    archive.write_bytes(tar_of({"l.tar": layer, "c.json": config, "manifest.json": manifest}))
    await images.transfer.archives.load(archive)
    (marker,) = lab.paths.state.glob(f"images/overlay/*/{MARKER}")
    marker.unlink()
    assert (await _page(await _restart(lab), "odd:1")).read_text() == "x"
    assert marker.exists()
