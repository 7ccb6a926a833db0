"""Bundles and project volumes, written to a real disk and mounted by the real kernel."""

import asyncio
import hashlib
import json
import os
import shutil
import subprocess
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from node_agent.bundles.cache import UnpackedBundle
from node_agent.interfaces import ImageConfig, Launch, ProjectFileConflict
from node_agent.storage import mounts
from node_agent.task.lifecycle import start_error
from node_agent.task_storage.project import record, tree
from node_agent.task_storage.project.delivery import Delivery
from node_agent.task_storage.storage import Storage
from pyswarm.errors import Invalid
from pyswarm.objects import Node, Task
from pyswarm.rules.bundles.bundle_format import Entry
from pyswarm.specs import ContainerSpec, FileOwner, Mount, TaskSpec
from pyswarm.status.codes import Code
from tests.integration.image_lab import *  # noqa: F403  fixtures
from tests.integration.image_lab import Lab

pytestmark = pytest.mark.root

IMAGE = ImageConfig(id="i", digest="sha256:i")
Files = Mapping[str, str | tuple[str, int]]
"""The text of each file below `content`, with or without a mode. The name "" makes `content` itself a file."""


class Site:
    """A node's storage, with the project path `./site`."""

    def __init__(self, lab: Lab) -> None:
        self.directory = lab.directory
        self.storage = Storage(lab.paths, Node(id="node1"))
        self.root = lab.paths.state / "volumes/site/_data"
        self.content = self.root / "content"
        self.bundles: dict[str, UnpackedBundle] = {}
        self._numbers = count(1)
        (self.directory / "lower").mkdir()

    def bundle(self, files: Files) -> str:
        bundle_id = hashlib.sha256(repr(files).encode()).hexdigest()
        root, entries = self.directory / bundle_id, dict[str, Entry]()
        for relative, value in files.items():
            text, mode = (value, 0o644) if isinstance(value, str) else value
            name, *parents = tree.lineage(f"content/{relative}".rstrip("/"))
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
            (root / name).chmod(mode)
            entries |= {parent: Entry(name=parent, kind="directory", mode=0o755) for parent in parents[::-1]}
            entries[name] = Entry(
                name=name, kind="file", mode=mode, digest=hashlib.sha256(text.encode()).hexdigest()
            )
        self.bundles[bundle_id] = UnpackedBundle(id=bundle_id, root=root, entries=tuple(entries.values()))
        return bundle_id

    def volume(self, files: Files | None = None, **changes: Any) -> Mount:
        mount = Mount(source="site", target="/site", volume_subpath="content", project_path="./site")
        return replace(mount, bundle=self.bundle(files) if files else "", **changes)

    def shipped(self, files: Files, **changes: Any) -> Mount:
        return self.volume(files, type="bundle", source="", read_only=True, **changes)

    def task(self, *wanted: Mount, service: str = "web") -> Task:
        spec = TaskSpec(container=ContainerSpec(mounts=wanted))
        return Task(id=f"t{next(self._numbers)}", service_name=service, spec=spec)

    async def prepare(self, task: Task) -> Launch:
        rootfs, binds = await self.storage.prepare(task, IMAGE, self.directory / "lower", {}, {}, {})
        return Launch(task=task, image=IMAGE, rootfs=rootfs, mounts=binds)

    async def start(self, *wanted: Mount, uid: int = 0, service: str = "web") -> Path:
        """Return what a container would see in its outermost mount."""
        launch = await self.prepare(self.task(*wanted, service=service))
        await self.storage.mount_project_files(replace(launch, user=(uid, uid, ())), self.bundles)
        return Path(launch.mounts[0].source)

    async def check(self, mount: Mount) -> None:
        await self.storage.check_project_files(self.task(mount), self.bundles)


@pytest.fixture
async def site(lab: Lab) -> AsyncIterator[Site]:
    site = Site(lab)
    yield site
    for task_id in await site.storage.known():
        await site.storage.forget(task_id)


def texts(root: Path) -> dict[str, str]:
    return {str(path.relative_to(root)): path.read_text() for path in root.rglob("*") if path.is_file()}


def owner_and_mode(path: Path) -> tuple[int, int]:
    return path.stat().st_uid, path.stat().st_mode & 0o7777


async def test_a_user_reads_a_private_file_of_a_bundle_that_other_tasks_share(site: Site, lab: Lab) -> None:
    mount = site.shipped({"key": ("secret", 0o600)})
    for uid in (1000, 1001, 0):
        seen = await site.start(mount, uid=uid)
        assert (
            await asyncio.to_thread(subprocess.check_output, ["cat", "key"], cwd=seen, user=uid) == b"secret"
        )
        assert owner_and_mode(seen / "key") == (uid, 0o600)
    for task_id in ("t1", "t2", "t3"):
        await site.storage.release(task_id, keep_layer=False)
        assert not mounts.mounts_below(lab.paths.task_run(task_id))
        assert not list(lab.paths.task_state(task_id).rglob("key"))
    assert texts(site.bundles[mount.bundle].root) == {"content/key": "secret"}


@pytest.mark.parametrize("kind", ["bundle", "volume"])
async def test_nested_mounts_find_mount_points_below_a_read_only_mount(site: Site, kind: str) -> None:
    outer = site.shipped({"a": "1"}) if kind == "bundle" else site.volume({"a": "1"}, read_only=True)
    file = site.volume({"": "x"}, source="file", target="/site/etc/file")
    seen = await site.start(outer, file, Mount(type="tmpfs", target="/site/tmp"))
    assert (seen / "etc/file").is_file() and (seen / "tmp").is_dir()
    assert texts(site.bundles[outer.bundle].root) == {"content/a": "1"}


async def test_what_a_root_service_created_passes_to_the_user_who_writes_there(site: Site) -> None:
    mount = site.volume({"key": ("1", 0o600)})
    database = site.volume(volume_subpath="content/var/db", target="/db")
    await site.start(mount, database, service="root")
    (site.content / "roots").touch()
    await site.start(replace(mount, read_only=True), uid=101, service="proxy")
    await site.start(mount, uid=1000)
    await site.start(database, uid=999, service="db")
    await site.start(replace(mount, read_only=True), uid=101, service="proxy")
    owners = {"": 1000, "key": 1000, "var": 1000, "var/db": 999, "roots": 0}
    assert {name: (site.content / name).stat().st_uid for name in owners} == owners
    os.chown(site.content / "key", 33, 33)
    await site.start(site.volume({"key": ("2", 0o600), "new": ("", 0o775)}), service="root")
    assert owner_and_mode(site.content / "key") == (33, 0o600)
    assert owner_and_mode(site.content / "new") == (1000, 0o775)


@pytest.mark.parametrize("kind", ["shipped", "volume"])
async def test_files_get_their_given_owners(site: Site, kind: str) -> None:
    files = {"key": ("1", 0o600), "lib/a": "1", "lib/mine": "1", "other": "1"}
    owners = (
        FileOwner(name="key", uid=999),
        FileOwner(name="lib", uid=33, gid=34),
        FileOwner(name="lib/mine"),
    )
    await site.start(getattr(site, kind)(files))
    seen = await site.start(getattr(site, kind)(files, owners=owners))
    expected = {"key": 999, "lib": 33, "lib/a": 33, "lib/mine": 0, "other": 0}
    assert {name: (seen / name).stat().st_uid for name in expected} == expected
    assert owner_and_mode(seen / "key") == (999, 0o600) and (seen / "lib/a").stat().st_gid == 34
    assert {path.stat().st_uid for path in site.bundles[site.bundle(files)].root.rglob("*")} == {0}


async def test_a_prepared_directory_keeps_its_owner_and_mode_until_a_container_sets_them(site: Site) -> None:
    mount = site.volume(owners=(FileOwner(uid=33, gid=33),), directory_mode=0o777)
    assert owner_and_mode(await site.start(mount)) == (33, 0o777)
    assert owner_and_mode(await site.start(replace(mount, read_only=True), uid=101, service="a")) == (
        33,
        0o777,
    )
    assert owner_and_mode(await site.start(replace(mount, directory_mode=0o770), uid=7)) == (7, 0o770)
    os.chown(site.content, 70, 70)
    site.content.chmod(0o700)
    assert owner_and_mode(await site.start(mount, uid=8)) == (70, 0o700)


async def test_an_update_changes_only_what_the_project_changed_and_rolls_back(site: Site) -> None:
    old = {"same": "1", "edit": "1", "old/a": "1", "old/b": "1", "run": "1", "dir/x": "1", "file": "1"}
    new = site.volume({"same": "1", "edit": "2", "run": ("1", 0o755), "dir": "2", "file/x": "2"})
    await site.start(site.volume(old))
    written = dict.fromkeys(("same", "old/b", "run", "made"), "mine")
    for name, text in written.items():
        (site.content / name).write_text(text)
    await site.check(new)
    await site.prepare(site.task(new))
    assert texts(site.content) == old | written, "nothing changes before the task starts"
    assert texts(await site.start(new)) == {"edit": "2", "dir": "2", "file/x": "2"} | written
    assert owner_and_mode(site.content / "run") == (0, 0o755)
    await site.check(site.volume(old))
    assert texts(await site.start(site.volume(old))) == old | written


async def test_a_volume_can_hold_a_single_file(site: Site) -> None:
    for text in ("1", "2"):
        assert (await site.start(site.volume({"": text}))).read_text() == text


@pytest.mark.parametrize(
    ("on_conflict", "expected"), [("keep", {"a": "mine"}), ("replace", {"a": "2", "a.container-1": "mine"})]
)
async def test_a_conflict_fails_the_check_until_the_mount_settles_it(
    site: Site, on_conflict: str, expected: Files
) -> None:
    await site.start(site.volume({"a": "1"}))
    (site.content / "a").write_text("mine")
    new = site.volume({"a": "2"})
    assert texts(await site.start(new, service="migrate")) == {"a": "mine"}
    with pytest.raises(ProjectFileConflict) as raised:
        await site.check(new)
    why = start_error(raised.value)
    assert (why.code, why.argument("path")) == (Code.PROJECT_FILE_CONFLICT, "./site/a")
    await site.check(replace(new, on_conflict=on_conflict))
    assert texts(await site.start(replace(new, on_conflict=on_conflict))) == expected
    await site.check(site.volume({"a": "2", "b": "3"}))


@pytest.mark.parametrize("steps", range(4))
@pytest.mark.parametrize("then", [{"a": "1", "b": "1", "gone": "1"}, {"a": "3", "b": "2"}])
async def test_any_bundle_can_follow_an_interrupted_one(
    site: Site, monkeypatch: pytest.MonkeyPatch, steps: int, then: Files
) -> None:
    await site.start(site.volume({"a": "1", "b": "1", "gone": "1"}))
    install, calls = Delivery._install, count()

    def install_then_fail(*arguments: Any) -> bool:
        installed = install(*arguments)
        if next(calls) == steps:
            raise OSError(5, "interrupted")
        return installed

    monkeypatch.setattr(Delivery, "_install", install_then_fail)
    with pytest.raises(Invalid, match="interrupted"):
        await site.start(site.volume({"a": "2", "added": "2", "b": "2"}))
    await site.check(site.volume(then))
    assert texts(await site.start(site.volume(then))) == then


async def test_concurrent_starts_leave_one_whole_bundle(site: Site) -> None:
    versions = [{str(name): text for name in range(20)} for text in "123"]
    await asyncio.gather(*(site.start(site.volume(files)) for files in versions))
    assert texts(site.content) in versions


async def test_a_restart_reads_only_the_summary(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.start(site.volume({"a": "1"}), uid=1000)
    monkeypatch.delattr(record, "read_delivered")
    monkeypatch.delattr(record, "write_summary")
    assert texts(await site.start(site.volume({"a": "1"}), uid=1000)) == {"a": "1"}


@pytest.mark.parametrize("on_conflict", ["", "keep", "replace"])
async def test_a_containers_symlinks_and_pipes_are_not_opened(site: Site, on_conflict: str) -> None:
    await site.start(site.volume({"dir/a": "1", "dir/b": "1", "link": "1", "pipe": "1"}))
    outside = Path(shutil.move(site.content / "dir", site.directory / "outside"))
    for name in ("link", "pipe"):
        (site.content / name).unlink()
    (site.content / "dir").symlink_to(outside)
    (site.content / "link").symlink_to(outside / "a")
    os.mkfifo(site.content / "pipe")
    await site.start(
        site.volume({"dir/a": "2", "link": ("1", 0o600), "pipe": "2"}, on_conflict=on_conflict), uid=7
    )
    assert texts(outside) == {"a": "1", "b": "1"}
    assert owner_and_mode(outside / "a") == (0, 0o644)
    assert (site.content / "dir").is_symlink() == (on_conflict != "replace")


@pytest.mark.parametrize("damaged", ["{", "[1]", json.dumps({"content/../../empty": [[tree.EMPTY_FILE, 0]]})])
async def test_a_damaged_record_costs_no_file(site: Site, damaged: str) -> None:
    await site.start(site.volume({"a": "1"}))
    (site.root.parent / "empty").touch()
    for path in (site.root / ".pyswarm").iterdir():
        path.write_text(damaged)
    assert texts(await site.start(site.volume({"b": "2"}))) == {"a": "1", "b": "2"}
    assert (site.root.parent / "empty").exists()


@pytest.mark.parametrize(("name", "is_file"), [("", True), ("a", False)])
async def test_only_a_containers_change_of_a_single_file_counts(site: Site, name: str, is_file: bool) -> None:
    assert not await site.storage.has_changed_file("site")
    for text in ("1", "2"):
        seen = await site.start(site.volume({name: text}))
        assert not await site.storage.has_changed_file("site")
    (seen / name).write_text("mine")
    assert await site.storage.has_changed_file("site") == is_file
