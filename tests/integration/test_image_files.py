"""A stack's volume follows its image until somebody writes to it. Real files, and no containers."""

import asyncio
import errno
import mmap
import os
import shutil
import subprocess
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from node_agent.interfaces import ImageConfig
from node_agent.storage import mounts
from node_agent.task_storage.image_files import refill
from node_agent.task_storage.storage import Storage
from pyswarm.errors import Invalid
from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.identity.stack_names import stack_labels
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import Node, Task
from pyswarm.objects.anonymous_volumes import generated_name
from pyswarm.specs import PROJECT_LABEL, ContainerSpec, Mount, TaskSpec
from tests.integration.image_lab import *  # noqa: F403  fixtures
from tests.integration.image_lab import Lab

pytestmark = pytest.mark.root

IMAGES = {
    "one": {"a.css": "1", "css/site.css": "1", "gone/old": "1", "kind": "1", "z.css": "1"},
    "two": {"a.css": "2", "css/site.css": "2", "new/deep/file": "2", "kind/file": "2", "z.css": "2"},
    "server": {"index.html": "welcome"},
    "bare": {},
    "hidden": {".manifest-1": "1", "a.css": "1"},
}
ASSETS = Mount(source="assets", target="/static")
READING = replace(ASSETS, read_only=True)
STACK = {**stack_labels("shop"), DEFAULTS_LABEL: "compose"}


class Shop:
    """Starts and ends the tasks of a stack, as far as their storage is concerned."""

    def __init__(self, lab: Lab) -> None:
        self.lab, self.ids = lab, count(1)
        self.storage = Storage(lab.paths, Node(id="node1"))
        self.newest: dict[str, str] = {}
        self.data = lab.paths.state / "volumes/assets/_data"
        for image, files in IMAGES.items():
            (lab.directory / image).mkdir()
            for name, content in files.items():
                path = lab.directory / image / "static" / name
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(content)
                os.utime(path, (0, 0))  # as in a reproducible build

    async def prepare(self, image: str, *mounted: Mount, service: str = "app", **fields: Any) -> str:
        """Prepare a task. Each has a newer spec than the one before, unless it is given a `spec_version`."""
        number = next(self.ids)
        container = ContainerSpec(mounts=mounted or (ASSETS,), **fields.pop("container", {}))
        fields = {"spec_version": number, "service_labels": STACK, **fields}
        spec = TaskSpec(container=container)
        task = Task(id=f"t{number}", service_id=service, service_name=service, slot=1, spec=spec, **fields)
        await self.storage.prepare(
            task, ImageConfig(id=image, digest=image), self.lab.directory / image, {}, {}, {}
        )
        return task.id

    async def start(
        self, image: str, *mounted: Mount, service: str = "app", stop_first: bool = True, **fields: Any
    ) -> str:
        task_id = await self.prepare(image, *mounted, service=service, **fields)
        if stop_first and service in self.newest:
            await self.storage.release(self.newest[service], keep_layer=True)
        self.newest[service] = task_id
        await self.storage.refill_volumes(task_id)
        return task_id

    def files(self) -> dict[str, str]:
        paths = (path for path in self.data.rglob("*") if path.is_file())
        return {str(path.relative_to(self.data)): path.read_text() for path in paths}


@pytest.fixture
async def shop(lab: Lab) -> AsyncIterator[Shop]:
    shop = Shop(lab)
    yield shop
    for task_id in await shop.storage.known():
        await shop.storage.forget(task_id)


async def test_a_volume_follows_an_update_and_a_rollback_in_place(shop: Shop) -> None:
    old = await shop.start("one")
    os.chown(shop.lab.directory / "two/static", 7, 8)
    mounted = [(shop.data / name).stat().st_ino for name in (".", "css")]
    new = await shop.prepare("two")
    assert shop.files() == IMAGES["one"], "a prepared task may never start"
    await shop.storage.release(old, keep_layer=True)
    await shop.storage.refill_volumes(new)
    assert shop.files() == IMAGES["two"]
    assert shop.data.stat().st_uid == 7 and not (shop.data / "gone").exists()
    await shop.storage.release(new, keep_layer=True)
    await shop.start("one")
    assert shop.files() == IMAGES["one"]
    assert [(shop.data / name).stat().st_ino for name in (".", "css")] == mounted


async def test_the_newest_running_version_counts(shop: Shop) -> None:
    await shop.start("one")
    new = await shop.start("two", stop_first=False)
    shop.storage = Storage(shop.lab.paths, Node(id="node1"))  # the agent restarts
    await shop.start("one", spec_version=1, stop_first=False)
    assert shop.files() == IMAGES["two"] | {"gone/old": "1"}
    await shop.storage.release(new, keep_layer=True)  # it has failed, and the old tasks stay
    assert shop.files() == IMAGES["one"]


@pytest.mark.parametrize(("image", "kept"), [("one", {"gone/old": "1"}), ("hidden", {})])
async def test_an_old_versions_files_stay_until_it_ends(shop: Shop, image: str, kept: dict[str, str]) -> None:
    old = await shop.start(image)
    await shop.start("two", stop_first=False)
    assert shop.files() == IMAGES["two"] | kept
    await shop.storage.release(old, keep_layer=True)
    assert shop.files() == IMAGES["two"]


async def test_the_first_of_two_services_with_one_image_brings_the_new_files(shop: Shop) -> None:
    await shop.start("one", service="worker")
    await shop.start("one")
    await shop.start("two")
    assert shop.files() == IMAGES["two"] | {"gone/old": "1"}
    await shop.start("one", service="worker", spec_version=1)  # a restart
    assert shop.files() == IMAGES["two"]
    await shop.start("two", service="worker")
    assert shop.files() == IMAGES["two"]


async def test_a_service_that_always_starts_first_gets_its_own_files(shop: Shop) -> None:
    shutil.copytree(shop.lab.directory / "one", shop.lab.directory / "rebuilt")
    await shop.start("one", service="worker")
    await shop.start("rebuilt")
    await shop.start("rebuilt", service="worker")
    await shop.start("two")
    assert shop.files()["a.css"] == "2"


async def test_a_volume_follows_a_renamed_service(shop: Shop) -> None:
    old = await shop.start("one")
    shutil.copytree(shop.lab.directory / "one", shop.lab.directory / "rebuilt")
    await shop.start("rebuilt", service="backend")
    await shop.storage.release(old, keep_layer=True)
    await shop.start("two", service="backend")
    assert shop.files() == IMAGES["two"]


async def test_a_rollback_needs_no_room_after_a_copy_has_failed(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fill_disk(*_: Path) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    await shop.start("one")
    monkeypatch.setattr(refill, "copy_durably", fill_disk)
    with pytest.raises(Invalid, match="No space"):
        await shop.start("two")
    await shop.start("one")
    assert shop.files() == IMAGES["one"]


@pytest.mark.parametrize(
    ("mount", "dependencies", "provider"),
    [(READING, (), "two"), (ASSETS, ("app",), "two"), (ASSETS, (), "server")],
)
async def test_one_of_two_services_provides_the_files(
    shop: Shop, mount: Mount, dependencies: tuple[str, ...], provider: str
) -> None:
    await shop.start("server", mount, service="web", dependencies=dependencies)
    await shop.start("one")
    await shop.storage.forget("t2")
    await shop.storage.forget(await shop.start("two"))
    assert shop.files() == IMAGES[provider]
    await shop.start("server", mount, service="web", dependencies=dependencies)
    assert shop.files() == IMAGES[provider]


@pytest.mark.parametrize(
    ("image", "mount", "fields"),
    [
        ("bare", ASSETS, {}),
        ("two", replace(ASSETS, volume_no_copy=True), {}),
        ("two", replace(ASSETS, volume_subpath="css"), {}),
        ("two", ASSETS, {"service_labels": {}}),
        (
            "two",
            ASSETS,
            {"service_labels": stack_labels("shop"), "container": {"labels": {PROJECT_LABEL: "shop"}}},
        ),
        ("two", ASSETS, {"service_labels": {**STACK, ONE_OFF_LABEL: "app"}}),
    ],
    ids=["no files", "nocopy", "subpath", "no stack", "compose", "pre_deploy"],
)
async def test_some_tasks_leave_the_files_alone(
    shop: Shop, image: str, mount: Mount, fields: dict[str, Any]
) -> None:
    await shop.start("one")
    await shop.start(image, mount, **fields)
    assert shop.files() == IMAGES["one"]
    await shop.start("two", READING)
    assert shop.files() == IMAGES["two"]


async def test_a_volume_that_pre_deploy_has_filled_follows_its_service(shop: Shop) -> None:
    await shop.start("one", service="job", service_labels={**STACK, ONE_OFF_LABEL: "app"})
    await shop.start("two")
    assert shop.files() == IMAGES["two"]


async def test_an_anonymous_volume_that_others_share_follows_too(shop: Shop) -> None:
    name = generated_name(
        await shop.start("one", Mount(target="/static"), container={"shared_with": ("web",)}), "/static"
    )
    shop.data = shop.data.parents[1] / name / "_data"
    await shop.start("two", replace(ASSETS, source=name))
    assert shop.files() == IMAGES["two"]


def write_in_disguise(data: Path) -> None:
    (data / "z.css").write_text("x")
    os.utime(data / "z.css", (0, 0))


def write_through_mmap(data: Path) -> None:
    with (data / "z.css").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        mapped[:1] = b"x"


def restore(data: Path) -> None:
    subprocess.run(["cp", "-a", data, data.with_name("arriving")], check=True)
    mounts.exchange(data, data.with_name("arriving"))


WRITES: dict[str, Callable[[Path], object]] = {
    "create": lambda data: (data / "gone/upload").write_text("x"),
    "delete": lambda data: (data / "z.css").unlink(),
    "chown": lambda data: os.chown(data / "z.css", 7, 7),
    "same size and time": write_in_disguise,
    "mmap": write_through_mmap,
}
OTHER_DOUBTS: dict[str, Callable[[Path], object]] = {
    "create and delete": lambda data: ((data / "x").touch(), (data / "x").unlink()),
    "chown to the same owner": lambda data: os.chown(data / "css", 0, 0),
    "restore": restore,
    "no record": lambda data: data.with_name("image-source.json").unlink(),
    "damaged record": lambda data: data.with_name("image-files.json").write_text("{"),
}


@pytest.mark.parametrize("change", WRITES | OTHER_DOUBTS)
async def test_a_written_volume_is_data(shop: Shop, monkeypatch: pytest.MonkeyPatch, change: str) -> None:
    await shop.start("one")
    await asyncio.sleep(0.02)  # file timestamps advance in ticks
    (WRITES | OTHER_DOUBTS)[change](shop.data)
    written = shop.files()
    monkeypatch.setattr(refill, "_fingerprint", None)  # finding that out reads no file
    await shop.start("two")
    assert shop.files() == written


@pytest.mark.parametrize("step", ["copy_durably", "_replace_file"])
@pytest.mark.parametrize("change", WRITES)
async def test_a_write_during_the_refill_stays(
    shop: Shop, monkeypatch: pytest.MonkeyPatch, change: str, step: str
) -> None:
    await shop.start("one")
    original, name, written = getattr(refill, step), "gone/upload" if change == "create" else "z.css", []

    def look() -> tuple[str, int] | None:
        path = shop.data / name
        return (path.read_text(), path.stat().st_uid) if path.exists() else None

    def write_first(*arguments: Any) -> None:
        if not written:
            WRITES[change](shop.data)
            written.append(look())
        original(*arguments)

    monkeypatch.setattr(refill, step, write_first)
    await shop.start("two")
    assert [look()] == written
    after = shop.files()
    await shop.start("server")
    assert shop.files() == after


async def test_a_writer_that_opens_a_file_during_its_swap_keeps_it(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    await shop.start("one")
    exchange = mounts.exchange

    def open_first(path: Path, other: Path) -> None:
        monkeypatch.setattr(mounts, "exchange", exchange)
        with pytest.raises(BlockingIOError):  # without O_NONBLOCK, it would wait
            os.open(path, os.O_WRONLY | os.O_NONBLOCK)
        exchange(path, other)

    monkeypatch.setattr(mounts, "exchange", open_first)
    await shop.start("two")
    assert shop.files()["a.css"] == "1"


async def test_a_file_that_is_mapped_for_writing_delays_the_refill(shop: Shop) -> None:
    old = await shop.start("one")
    with (shop.data / "z.css").open("r+b") as file:
        mapped = mmap.mmap(file.fileno(), 0, trackfd=False)
    with mapped:
        await shop.start("two", stop_first=False)
        assert shop.files() == IMAGES["one"]
    await shop.storage.release(old, keep_layer=True)
    assert shop.files() == IMAGES["two"]


@pytest.mark.parametrize(("image", "is_written"), [("one", False), ("two", False), ("two", True)])
async def test_a_refill_goes_on_after_a_power_cut(
    shop: Shop, monkeypatch: pytest.MonkeyPatch, image: str, is_written: bool
) -> None:
    await shop.start("one")
    with monkeypatch.context() as power_cut, pytest.raises(TypeError):
        power_cut.setattr(refill, "remove_tree", lambda path: None)
        power_cut.setattr(Path, "rmdir", None)
        await shop.start("two")
    assert shop.files() not in IMAGES.values()
    if is_written:
        write_in_disguise(shop.data)
    interrupted = shop.files()
    await shop.start(image)
    assert shop.files() == (interrupted if is_written else IMAGES[image])


async def test_paths_that_containers_mount_stay_in_place(shop: Shop) -> None:
    await shop.start("one", ASSETS, Mount(type="tmpfs", target="/static/media/cache"))
    await shop.start("bare", replace(ASSETS, volume_subpath="z.css"), service="editor")
    await shop.start("bare", replace(READING, volume_subpath="gone"), service="web")
    (shop.data / "media/cache").mkdir(parents=True)  # as the OCI runtime does
    await shop.start("two")
    assert shop.files() == IMAGES["two"] | {"z.css": "1"}
    assert (shop.data / "media/cache").is_dir() and (shop.data / "gone").is_dir()


@pytest.mark.parametrize("change", ["restore", "no record", *WRITES])
async def test_a_volume_that_arrives_with_exactly_the_images_files_follows(shop: Shop, change: str) -> None:
    await shop.start("one")
    (WRITES | OTHER_DOUBTS)[change](shop.data)
    if change in WRITES:
        restore(shop.data)
    arrived = shop.files()
    await shop.start("one")
    await shop.start("two")
    assert shop.files() == (arrived if change in WRITES else IMAGES["two"])


async def test_a_volume_that_arrives_with_a_mount_point_follows(shop: Shop) -> None:
    uploads = Mount(source="uploads", target="/static/media/uploads")
    await shop.start("one", ASSETS, uploads)
    (shop.data / "media/uploads").mkdir(parents=True)  # as the OCI runtime does
    restore(shop.data)
    await shop.start("one", ASSETS, uploads)
    await shop.start("two", ASSETS, uploads)
    assert shop.files() == IMAGES["two"]
