"""Layers, volumes, binds, tmpfs, secrets and configs, mounted by the real kernel."""

import asyncio
import errno
import json
import os
import shutil
import socket
import stat
import subprocess
import threading
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from node_agent.archive.container_rootfs import ContainerFiles, Target, mount_points
from node_agent.docker_socket.engine_socket import renew
from node_agent.interfaces import BindMount, ImageConfig, Paths
from node_agent.storage import mounts
from node_agent.storage.tree_copy import copy_tree
from node_agent.task import written_volumes
from node_agent.task.assigned import AssignedTask
from node_agent.task.records import Records
from node_agent.task_storage import task_mounts as module
from node_agent.task_storage.layers import Layers
from node_agent.task_storage.storage import Storage
from node_agent.volumes.store import LocalVolume, VolumeStore
from pyswarm.docker.labels import KEPT_SOURCE
from pyswarm.errors import Conflict, Fatal, Invalid, NotFound
from pyswarm.host import tmpfs
from pyswarm.host.statfs import filesystem_type
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import (
    Config,
    Node,
    NodeDescription,
    Secret,
    Task,
    TaskState,
    TaskStatus,
    TaskStatusUpdate,
    Volume,
)
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.containers.mount_options import tmpfs as tmpfs_mount
from pyswarm.specs import (
    ConfigSpec,
    ContainerSpec,
    Driver,
    FileReference,
    Mount,
    SecretSpec,
    TaskSpec,
    VolumeSpec,
)
from tests.integration.image_lab import *  # noqa: F403  fixtures
from tests.integration.image_lab import Lab

pytestmark = pytest.mark.root

IMAGE = ImageConfig(id="i", digest="sha256:i")
NODE = Node(id="node1", description=NodeDescription(hostname="host1"))


@pytest.fixture
def lower(lab: Lab) -> Path:
    """An image's root: /data with files of all kinds, passwd, and a symlink that points outside the image."""
    root = lab.directory / "lower"
    (root / "data" / "sub").mkdir(parents=True)
    (root / "data" / "file").write_text("content")
    os.link(root / "data" / "file", root / "data" / "hard")
    (root / "data" / "soft").symlink_to("file")
    os.mkfifo(root / "data" / "pipe")
    (root / "data" / "sub" / "suid").write_text("x")
    os.chown(root / "data" / "sub" / "suid", 7, 8)
    (root / "data" / "sub" / "suid").chmod(0o4755)
    os.setxattr(root / "data" / "file", "user.note", b"kept")
    os.chown(root / "data", 1000, 1001)
    (root / "data").chmod(0o750)
    (root / "etc").mkdir()
    (root / "etc" / "passwd").write_text("root:x:0:0::/root:/bin/sh\napp:x:1000:1001::/home/app:/bin/sh\n")
    (root / "etc" / "group").write_text("root:x:0:\napp:x:1001:\nextra:x:2000:app\nmore:x:3000:\n")
    (root / "out").symlink_to("/etc")
    root.chmod(0o755)
    return root


@pytest.fixture
def storage(lab: Lab) -> Storage:
    return Storage(lab.paths, NODE)


def task(task_id: str = "t1", **container: Any) -> Task:
    return Task(
        id=task_id, service_name="shop_web", slot=3, spec=TaskSpec(container=ContainerSpec(**container))
    )


def names(directory: str) -> list[str]:
    return sorted(path.name for path in Path(directory).iterdir())


async def prepare(
    storage: Storage,
    lower: Path,
    wanted: Task,
    image: ImageConfig = IMAGE,
    secrets: tuple[Secret, ...] = (),
    configs: tuple[Config, ...] = (),
    volumes: tuple[Volume, ...] = (),
) -> tuple[Path, dict[str, BindMount]]:
    root, made = await storage.prepare(
        wanted,
        image,
        lower,
        {secret.id: secret for secret in secrets},
        {config.id: config for config in configs},
        {volume.id: volume for volume in volumes},
    )
    return root, {mount.target: mount for mount in made}


async def test_the_writable_layer_lies_over_the_image(lab: Lab, storage: Storage, lower: Path) -> None:
    root, made = await prepare(storage, lower, task())
    assert made == {}
    (root / "new").write_text("mine")
    (root / "data" / "file").write_text("changed")
    assert (lower / "data" / "file").read_text() == "content"
    assert stat.S_IMODE(root.stat().st_mode) == 0o755
    again, _ = await prepare(Storage(lab.paths, NODE), lower, task())
    assert (again / "new").read_text() == "mine", "the next agent finds the layer unchanged"
    assert await storage.known() == ["t1"]
    await storage.release("t1", keep_layer=True)
    assert not mounts.is_mount(root)
    root, _ = await prepare(storage, lower, task())
    assert (root / "new").read_text() == "mine"
    await storage.release("t1", keep_layer=False)
    assert not root.exists()
    await storage.forget("t1")
    assert await storage.known() == []


async def test_a_container_has_etc_although_its_image_has_none(storage: Storage, lower: Path) -> None:
    shutil.rmtree(lower / "etc")
    root, _ = await prepare(storage, lower, task())
    assert stat.S_IMODE((root / "etc").stat().st_mode) == 0o755
    assert (root / "etc/mtab").readlink() == Path("/proc/mounts")
    await storage.release("t1", keep_layer=False)


async def test_a_projects_stopped_container_keeps_its_files_but_uses_no_volume(
    storage: Storage, lower: Path
) -> None:
    first = replace(task("t1", mounts=(Mount(source="data", target="/v"),)), replica_container="c1")
    root, _ = await prepare(storage, lower, first)
    (root / "written").touch()
    await storage.release("t1", keep_layer=False)
    assert not storage.uses.by_volume().get("data")
    root, _ = await prepare(storage, lower, replace(first, id="t2"))
    assert (root / "written").exists()
    await storage.release("t2", keep_layer=False)


async def test_a_container_keeps_its_files_from_one_run_to_the_next(
    lab: Lab, storage: Storage, lower: Path
) -> None:
    """The files exist before the first run, are shared by everything that mounts them, and are deleted only on
    request."""
    made = replace(task("c1", mounts=(Mount(source="kept", target="/v"),)), layer="c1")
    root, _ = await prepare(storage, lower, made)
    (root / "before").write_text("copied in")
    await storage.release("c1", keep_layer=True)
    assert "c1" not in await storage.known(), "no task owns the layer"
    first, second = (replace(made, id=each) for each in ("t1", "t2"))
    root, _ = await prepare(storage, lower, first)
    assert (root / "before").read_text() == "copied in" and storage.layer_image("c1") == IMAGE.id
    assert "c1" in await storage.known()
    await prepare(storage, lower, second)
    await storage.release("t1", keep_layer=False)
    (root / "after").write_text("of the second")
    await storage.release("t2", keep_layer=False)
    assert not mounts.is_mount(root)
    with pytest.raises(Conflict, match="in use by c1"):
        storage.uses.remove("kept")
    await storage.forget("t1")
    root, _ = await prepare(storage, lower, made)
    assert (root / "after").exists()
    await storage.forget("c1")
    storage.uses.remove("kept")
    assert not lab.paths.task_state("c1").exists()


async def test_files_of_an_unknown_container_that_never_ran_are_removed(
    lab: Lab, storage: Storage, lower: Path
) -> None:
    for container in ("c1", "c2"):
        await prepare(storage, lower, replace(task(container), layer=container))
    os.utime(lab.paths.task_state("c1") / "unused", (0, 0))
    os.utime(lab.paths.task_state("c2") / "unused", (0, 0))
    await storage.forget_strays(["c2"])
    assert not lab.paths.task_state("c1").exists() and lab.paths.task_state("c2").exists()
    await storage.forget("c2")


async def test_a_new_volume_gets_the_images_content(lab: Lab, storage: Storage, lower: Path) -> None:
    wanted = task(mounts=(Mount(source="db", target="/data", volume_labels={"a": "b"}),))
    _, made = await prepare(storage, lower, wanted)
    data = Path(made["/data"].source)
    assert data == lab.paths.state / "volumes" / "db" / "_data"
    assert (data.stat().st_uid, data.stat().st_gid, stat.S_IMODE(data.stat().st_mode)) == (1000, 1001, 0o750)
    assert (data / "file").read_text() == "content"
    assert (data / "file").stat().st_ino == (data / "hard").stat().st_ino
    assert (data / "soft").readlink() == Path("file")
    assert stat.S_ISFIFO((data / "pipe").stat().st_mode)
    suid = (data / "sub" / "suid").stat()
    assert (suid.st_uid, suid.st_gid, stat.S_IMODE(suid.st_mode)) == (7, 8, 0o4755)
    assert os.getxattr(data / "file", "user.note") == b"kept"
    assert (data / "file").stat().st_mtime_ns == (lower / "data" / "file").stat().st_mtime_ns

    (data / "file").write_text("mine")
    await prepare(storage, lower, task("t2", mounts=(Mount(source="db", target="/data", read_only=True),)))
    assert (data / "file").read_text() == "mine", "a volume in use is never filled again"
    (use,) = storage.uses.list()
    assert (use.volume.name, use.tasks, dict(use.volume.labels)) == ("db", ("t1", "t2"), {"a": "b"})
    with pytest.raises(Conflict, match="in use by t1, t2"):
        storage.uses.remove("db")
    for task_id in ("t1", "t2"):
        await storage.release(task_id, keep_layer=False)
    assert storage.uses.size("db") == len("mine") + 1
    assert storage.uses.prune() == [], "named volumes are pruned only with --all"
    assert storage.uses.prune(all_volumes=True) == ["db"]
    with pytest.raises(NotFound):
        storage.uses.inspect("db")


async def test_an_interrupted_copy_is_repeated(lab: Lab, lower: Path) -> None:
    store = VolumeStore(lab.paths.state / "volumes")
    store.create(LocalVolume(name="db"))
    home = lab.paths.state / "volumes" / "db"
    (home / "filling").touch()
    (home / "_data" / "half").write_text("hal")
    _, made = await prepare(
        Storage(lab.paths, NODE), lower, task(mounts=(Mount(source="db", target="/data"),))
    )
    assert names(made["/data"].source) == ["file", "hard", "pipe", "soft", "sub"]
    assert not (home / "filling").exists()
    await Storage(lab.paths, NODE).forget("t1")


async def test_many_tasks_fill_a_volume_once(storage: Storage, lower: Path) -> None:
    wanted = [task(f"t{n}", mounts=(Mount(source="db", target="/data"),)) for n in range(6)]
    await asyncio.gather(*(prepare(storage, lower, each) for each in wanted))
    assert (Path(storage.uses.inspect("db").mountpoint) / "sub" / "suid").exists()
    for each in wanted:
        await storage.forget(each.id)


async def test_a_volume_is_free_before_the_slow_removal_of_its_tasks_layer(
    storage: Storage, lower: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    await prepare(storage, lower, task(mounts=(Mount(source="db", target="/data"),)))
    users, remove = [], Layers.remove

    def removing(layers: Layers, owner: str) -> None:
        users.append(storage.uses.users_of("db"))
        remove(layers, owner)

    monkeypatch.setattr(Layers, "remove", removing)
    await storage.release("t1", keep_layer=False)
    assert users == [()]


async def test_nocopy_links_and_missing_targets(storage: Storage, lower: Path) -> None:
    wanted = task(
        mounts=(
            Mount(source="empty", target="/data", volume_no_copy=True),
            Mount(source="links", target="/out"),
            Mount(source="none", target="/not/there"),
        )
    )
    _, made = await prepare(storage, lower, wanted)
    assert names(made["/data"].source) == []
    assert names(made["/not/there"].source) == []
    assert names(made["/out"].source) == ["group", "passwd"], "the image's /etc, not the host's"
    await storage.forget("t1")


async def test_an_image_subdirectory_can_be_mounted(lab: Lab, storage: Storage, lower: Path) -> None:
    """At this stage, an image mount has already become a bind mount of the image's root."""
    mount = Mount(type="bind", source=str(lower), target="/d", read_only=True, volume_subpath="data")
    _, made = await prepare(storage, lower, task(mounts=(mount,)))
    assert names(made["/d"].source) == names(str(lower / "data"))
    out = replace(mount, volume_subpath="out/hostname")
    with pytest.raises(Invalid, match="cannot access path in bind"):
        await prepare(storage, lower, task("t2", mounts=(out,)))
    await storage.forget("t1")
    await storage.forget("t2")


async def test_anonymous_volumes_are_removed_with_their_task(lab: Lab, storage: Storage, lower: Path) -> None:
    image = replace(IMAGE, volumes=("/data", "/covered"))
    wanted = task(mounts=(Mount(type="tmpfs", target="/covered"), Mount(target="/anon")))
    _, made = await prepare(storage, lower, wanted, image)
    assert made["/covered"].type == "tmpfs"
    assert (Path(made["/data"].source) / "file").exists()
    assert len(storage.uses.list()) == 2
    _, again = await prepare(Storage(lab.paths, NODE), lower, wanted, image)
    assert again["/data"].source == made["/data"].source
    await storage.release("t1", keep_layer=True)
    assert len(storage.uses.list()) == 2
    await storage.forget("t1")
    assert storage.uses.list() == []
    assert storage.uses.kept.list() == [], "an empty volume and a copy of the image are not worth keeping"


async def test_only_a_written_anonymous_volume_is_kept_for_the_next_task(
    storage: Storage, lower: Path
) -> None:
    _, made = await prepare(storage, lower, task(), replace(IMAGE, volumes=("/data",)))
    assert not await storage.keep_if_written(task(), "/data")
    await asyncio.sleep(0.05)  # file timestamps advance in ticks
    upload = Path(made["/data"].source) / "upload"
    upload.write_text("photo")
    assert await storage.keep_if_written(task(), "/data")
    await storage.forget("t1")
    assert upload.read_text() == "photo"


@pytest.mark.parametrize("written", ["upload", "new/[a]/upload", "new/a/app.cfg", "file"])
async def test_a_mount_point_is_no_write_to_an_anonymous_volume(
    storage: Storage, lower: Path, written: str
) -> None:
    wanted = task(
        mounts=(Mount(type="bind", source=str(lower / "etc/passwd"), target="/data/new/[a]/app.cfg"),)
    )
    _, made = await prepare(storage, lower, wanted, replace(IMAGE, volumes=("/data", "/data/cache")))
    data = Path(made["/data"].source)
    await asyncio.sleep(0.05)  # file timestamps advance in ticks
    (data / "cache").mkdir()  # as the OCI runtime does
    (data / "new/[a]").mkdir(parents=True)
    (data / "new/[a]/app.cfg").touch()
    assert not await storage.keep_if_written(wanted, "/data")
    (data / written).parent.mkdir(exist_ok=True)
    (data / written).touch()
    assert await storage.keep_if_written(wanted, "/data")
    await storage.forget("t1")


@pytest.mark.parametrize("name", ["file", "sub/upload"])
async def test_the_first_write_is_reported_without_waiting_for_a_periodic_check(
    lab: Lab, storage: Storage, lower: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    (lower / "data/sub").mkdir(exist_ok=True)
    _, made = await prepare(storage, lower, task(), replace(IMAGE, volumes=("/data",)))
    status = TaskStatus(state=TaskState.RUNNING, started_at=1.0, image_volumes=("/data",))
    replica = replace(task(), service_labels={DEFAULTS_LABEL: "compose"}, status=status)
    reports: asyncio.Queue[TaskStatusUpdate] = asyncio.Queue()
    assigned = AssignedTask(
        replica, status, Records(lab.paths), reports.put_nowait, SystemClock(), reported=False
    )
    watching, holds_data = threading.Event(), VolumeStore.holds_data

    def noting(store: VolumeStore, volume: str) -> bool:
        found = holds_data(store, volume)
        watching.set()
        return found

    monkeypatch.setattr(VolumeStore, "holds_data", noting)
    monkeypatch.setattr(written_volumes, "MIN_PAUSE", 3600.0)
    async with asyncio.timeout(60), run_concurrently(written_volumes.watch(assigned, storage)):
        assert await asyncio.to_thread(watching.wait, 60)
        await asyncio.sleep(0.05)  # file timestamps advance in ticks
        assert reports.empty()
        (Path(made["/data"].source) / name).write_text("photo")
        assert (await reports.get()).status.written_volumes == ("/data",)
    await storage.forget("t1")


async def test_removing_a_layer_keeps_anonymous_volumes(storage: Storage, lower: Path) -> None:
    _, made = await prepare(storage, lower, task(), replace(IMAGE, volumes=("/data",)))
    await storage.remove_layer("t1")
    assert not storage.layers()
    assert (Path(made["/data"].source) / "file").exists()


async def test_an_anonymous_volume_that_was_written_to_leaves_a_restore_point(
    storage: Storage, lower: Path
) -> None:
    _, made = await prepare(storage, lower, task(), replace(IMAGE, volumes=("/data",)))
    await asyncio.sleep(0.05)  # file timestamps advance in ticks
    (Path(made["/data"].source) / "sub" / "suid").write_text("y")
    await storage.release("t1", keep_layer=False)
    (use,) = storage.uses.list()
    assert use.volume.is_kept and use.volume.labels[KEPT_SOURCE].endswith(":/data")
    assert (Path(use.mountpoint) / "sub" / "suid").read_text() == "y"
    assert storage.uses.prune(all_volumes=True) == []


@pytest.mark.parametrize(("depth", "option"), [("top", "ro"), ("whole", "rro")])
async def test_a_bind_is_read_only_at_its_top_or_recursively(
    lab: Lab, storage: Storage, lower: Path, depth: str, option: str
) -> None:
    mount = Mount(type="bind", source=str(lab.directory), target="/b", read_only=True, bind_read_only=depth)
    _, made = await prepare(storage, lower, task(mounts=(mount,)))
    assert made["/b"].options == ("rbind", "rprivate", option)
    await storage.forget("t1")


async def test_binds(lab: Lab, storage: Storage, lower: Path) -> None:
    there = lab.directory / "there"
    there.mkdir()
    wanted = task(
        mounts=(
            Mount(type="bind", source=str(there), target="/b/c", read_only=True, bind_propagation="rslave"),
            Mount(type="bind", source=f"{there}/made", target="/a", bind_non_recursive=True),
        )
    )
    root, made = await storage.prepare(wanted, IMAGE, lower, {}, {}, {})
    assert [mount.target for mount in made] == ["/a", "/b/c"], "shallow targets first"
    assert made[0].options == ("bind", "rprivate")
    assert made[1].options == ("rbind", "rslave", "ro")
    assert (there / "made").is_dir()
    await storage.forget("t1")
    assert not root.exists()


@pytest.mark.parametrize(
    ("mount", "reason"),
    [
        (
            Mount(type="bind", source="/no/such", target="/x", bind_create_host_path=False),
            r'mounts\[0\]: invalid mount config for type "bind": bind source path does not exist: /no/such',
        ),
        (Mount(type="bind", source="relative", target="/x"), r"mounts\[0\]: bind source must be an absolute"),
        (Mount(type="bind", source="/tmp/../etc", target="/x"), "without `..`"),
        (Mount(type="bind", source="/tmp", target="/x", bind_propagation="odd"), "propagation"),
        (Mount(source="../../etc", target="/x"), r"mounts\[0\]: volume name '../../etc' is invalid"),
        (Mount(source="v", target="x"), "must be an absolute path"),
        (Mount(source="v", target="/a/../../x"), "`..` is not allowed"),
        (Mount(source="v", target="/"), "destination can't be '/'"),
        (Mount(source="v", target="/x", volume_driver=Driver(name="netapp")), "netapp"),
        (Mount(source="v", target="/x", volume_driver=Driver(name="local", options={"a": "b"})), "'a'"),
        (Mount(type="cluster", source="v", target="/x"), "'cluster' is not supported"),
        (Mount(source="v", target="/x", volume_subpath="nope"), "subpath 'nope': No such file"),
        (
            Mount(
                source="v",
                target="/x",
                volume_driver=Driver(name="local", options={"type": "nosuchfs", "device": "/dev/null"}),
            ),
            r"mounts\[0\]: volume v: cannot mount /dev/null \(type nosuchfs",
        ),
    ],
)
async def test_bad_mounts_are_named(storage: Storage, lower: Path, mount: Mount, reason: str) -> None:
    with pytest.raises(Invalid, match=reason):
        await prepare(storage, lower, task(mounts=(mount,)))
    await storage.forget("t1")


async def test_a_target_twice(storage: Storage, lower: Path) -> None:
    wanted = task(mounts=(Mount(source="a", target="/x"), Mount(type="tmpfs", target="/x/")))
    with pytest.raises(Invalid, match="duplicate mount point: /x"):
        await prepare(storage, lower, wanted)
    await storage.forget("t1")


async def test_a_stopped_container_stays_mounted_for_its_last_request(
    lab: Lab, storage: Storage, lower: Path
) -> None:
    worker, images = Mock(), AsyncMock()
    worker.controls.run_of.return_value = ""
    images.ensure.return_value, images.mount.return_value = IMAGE, lower
    containers = ContainerFiles(lab.paths, worker, images, storage)
    stopped = Target(container=replace(task("c1"), layer="c1"))
    async with containers.files(stopped) as paths:
        async with containers.files(stopped):
            pass
        assert (paths.root / "data/file").read_text() == "content"
    assert not mounts.is_mount(paths.root)
    await storage.forget("c1")


@pytest.mark.parametrize(
    ("existing", "no_copy", "expected"),
    [([], False, ["group", "passwd"]), ([], True, []), (["own"], False, ["own"])],
)
async def test_an_empty_subpath_is_filled_from_the_image(
    storage: Storage, lower: Path, existing: list[str], no_copy: bool, expected: list[str]
) -> None:
    data = Path(storage.uses.create(LocalVolume(name="v")).mountpoint)
    (data / "part").mkdir()
    for name in existing:
        (data / "part" / name).touch()
    mount = Mount(source="v", target="/etc", volume_subpath="part", volume_no_copy=no_copy)
    await prepare(storage, lower, task(mounts=(mount,)))
    await storage.forget("t1")
    assert (names(str(data)), names(str(data / "part"))) == (["part"], expected)


async def test_a_subpath_cannot_escape_its_volume(lab: Lab, storage: Storage, lower: Path) -> None:
    data = Path(storage.uses.create(LocalVolume(name="v")).mountpoint)
    (data / "in").mkdir()
    (data / "in" / "here").touch()
    (data / "link").symlink_to("/etc")
    (data / "up").symlink_to("../../../..")
    (data / "file").write_text("one")
    wanted = task(
        mounts=(
            Mount(source="v", target="/a", volume_subpath="in"),
            Mount(source="v", target="/b", volume_subpath="file"),
            Mount(source="v", target="/c", volume_subpath="up"),
        )
    )
    _, made = await prepare(storage, lower, wanted)
    _, made = await prepare(Storage(lab.paths, NODE), lower, wanted)
    assert names(made["/a"].source) == ["here"]
    assert Path(made["/b"].source).read_text() == "one"
    assert len(mounts.mounts_below(Path(made["/b"].source))) == 1, (
        "the next agent does not mount the subpath again"
    )
    assert names(made["/c"].source) == ["file", "in", "link", "up"], (
        "a mount without a subpath shows the whole volume"
    )
    await storage.release("t1", keep_layer=False)
    assert (data / "in" / "here").exists()
    with pytest.raises(Invalid, match="subpath 'link'"):
        await prepare(storage, lower, task(mounts=(Mount(source="v", target="/a", volume_subpath="link"),)))
    await storage.forget("t1")


async def test_volumes_with_bind_and_tmpfs_driver_options(lab: Lab, storage: Storage, lower: Path) -> None:
    there = lab.directory / "there"
    there.mkdir()
    spec = VolumeSpec(
        name="bound",
        driver=Driver(name="local", options={"type": "none", "o": "bind,ro", "device": str(there)}),
    )
    ram = Driver(name="local", options={"type": "tmpfs", "device": "tmpfs", "o": "size=1m,uid=1000"})
    first = task(
        mounts=(Mount(source="bound", target="/a"), Mount(source="ram", target="/b", volume_driver=ram))
    )
    _, made = await prepare(storage, lower, first, volumes=(Volume(id="x", spec=spec),))
    assert mounts.is_mount(made["/b"].source)
    assert os.statvfs(made["/b"].source).f_blocks * os.statvfs(made["/b"].source).f_frsize == 1 << 20
    assert Path(made["/b"].source).stat().st_uid == 1000
    with pytest.raises(OSError, match="Read-only"):
        (Path(made["/a"].source) / "x").touch()
    (Path(made["/b"].source) / "kept").touch()
    await prepare(storage, lower, task("t2", mounts=(Mount(source="ram", target="/b"),)))
    await storage.forget("t1")
    assert (Path(made["/b"].source) / "kept").exists(), "another task still uses it"
    assert not mounts.mounts_below(Path(made["/a"].source))
    await storage.forget("t2")
    assert not mounts.mounts_below(lab.paths.state)


async def test_a_volume_is_mounted_with_its_current_options(lab: Lab, storage: Storage, lower: Path) -> None:
    for name in ("old", "new"):
        (lab.directory / name).mkdir()
        (lab.directory / name / name).touch()

    def at(name: str) -> Volume:
        options = {"type": "none", "o": "bind", "device": str(lab.directory / name)}
        return Volume(id="x", spec=VolumeSpec(name="v", driver=Driver(name="local", options=options)))

    mount = (Mount(source="v", target="/v"),)
    _, made = await prepare(storage, lower, task(mounts=mount), volumes=(at("old"),))
    assert names(made["/v"].source) == ["old"]
    _, made = await prepare(storage, lower, task("t2", mounts=mount), volumes=(at("new"),))
    assert names(made["/v"].source) == ["new"]
    _, made = await prepare(storage, lower, task("t3", mounts=mount))
    assert names(made["/v"].source) == ["new"], "a task without a volume spec uses the current options"
    for each in ("t1", "t2", "t3"):
        await storage.forget(each)


async def test_network_shares_get_the_servers_address_and_errors_hide_their_password(
    storage: Storage, lower: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[tuple[str, str]] = []

    def refuse(source: str, target: Path, fstype: str, flags: int, data: str) -> None:
        asked.append((source, data))
        raise OSError(errno.ENODEV, "No such device")

    monkeypatch.setattr("node_agent.storage.mounts.mount", refuse)
    for number, (device, options) in enumerate(
        (
            ("//localhost/films", {"type": "cifs", "o": "username=tv,password=hunter2"}),
            ("localhost:/films", {"type": "nfs", "o": "rw"}),
            (":/films", {"type": "nfs4", "o": "addr=localhost,rw"}),
        )
    ):
        driver = Driver(name="local", options={"device": device, **options})
        with pytest.raises(Invalid, match="No such device") as caught:
            await prepare(
                storage, lower, task(mounts=(Mount(source=f"v{number}", target="/v", volume_driver=driver),))
            )
        assert "hunter2" not in str(caught.value)
    address = socket.getaddrinfo("localhost", None, type=socket.SOCK_STREAM)[0][4][0]
    assert asked == [
        ("//localhost/films", f"username=tv,password=hunter2,addr={address}"),
        ("localhost:/films", f"addr={address}"),
        (":/films", f"addr={address}"),
    ]


@pytest.mark.parametrize(("source", "target"), [("app.conf", "/etc/app.conf"), ("users", "/etc/passwd")])
async def test_a_missing_bind_file_is_not_created_as_a_directory(
    lab: Lab, storage: Storage, lower: Path, source: str, target: str
) -> None:
    missing = lab.directory / source
    with pytest.raises(Invalid, match="bind source path does not exist"):
        await prepare(storage, lower, task(mounts=(Mount(type="bind", source=str(missing), target=target),)))
    assert not missing.exists()


async def test_dockers_socket_leads_to_the_local_manager(lab: Lab, lower: Path) -> None:
    own = lab.directory / "engine.sock"
    storage = Storage(replace(lab.paths, engine_socket=own), NODE)
    wanted = task(
        mounts=(Mount(type="bind", source="/run/docker.sock", target="/var/run/docker.sock", read_only=True),)
    )
    if not Path("/run/docker.sock").exists():
        with pytest.raises(Invalid, match=r"this node has no Docker socket"):
            await prepare(storage, lower, wanted)
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(own))
        _, made = await prepare(storage, lower, wanted)
    assert made["/var/run/docker.sock"].source == str(own)
    assert "rro" in made["/var/run/docker.sock"].options
    await storage.forget("t1")


async def test_dockers_volume_directory_leads_to_pyswarms_without_docker(
    lab: Lab, storage: Storage, lower: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "_DOCKERS_DATA", tmp_path / "docker")
    asked = task(
        mounts=(
            Mount(type="volume", source="data", target="/data"),
            Mount(type="bind", source=str(tmp_path / "docker/volumes"), target="/volumes"),
        )
    )
    _, made = await prepare(storage, lower, asked)
    assert Path(made["/data"].source).is_relative_to(made["/volumes"].source)
    await storage.forget("t1")
    (tmp_path / "docker/volumes").mkdir(parents=True)
    _, made = await prepare(storage, lower, asked)
    assert made["/volumes"].source == str(tmp_path / "docker/volumes"), (
        "Docker's own directory is used if it exists"
    )
    await storage.forget("t1")


def test_a_container_gets_the_socket_of_the_next_manager(tmp_path: Path) -> None:
    own, inside = tmp_path / "engine.sock", tmp_path / "seen.sock"
    inside.touch()
    script = (
        f"mount --bind {own} {inside} && mount -o remount,bind,ro {inside} && echo ready && exec sleep 60"
    )
    with socket.socket(socket.AF_UNIX) as old, socket.socket(socket.AF_UNIX) as new:
        old.bind(str(own))
        container = subprocess.Popen(
            ["unshare", "--mount", "--propagation", "private", "sh", "-c", script], stdout=subprocess.PIPE
        )
        try:
            assert container.stdout is not None
            assert container.stdout.readline() == b"ready\n"
            own.unlink()
            new.bind(str(own))
            new.listen()
            mount = Mount(type="bind", source="/run/docker.sock", target=str(inside), read_only=True)
            wanted = replace(
                task(mounts=(mount,)), status=TaskStatus(state=TaskState.RUNNING, pid=container.pid)
            )
            paths = Paths(state=tmp_path, run=tmp_path, engine_socket=own)
            for _ in range(2):
                renew(paths, [wanted])
            seen = [
                "nsenter",
                "-t",
                str(container.pid),
                "-m",
                "sh",
                "-c",
                f"stat -c %i {inside}; grep {inside} /proc/mounts",
            ]
            number, *lines = subprocess.run(
                seen, capture_output=True, text=True, check=True
            ).stdout.splitlines()
            assert int(number) == own.stat().st_ino
            assert [" ro," in line for line in lines] == [True]
        finally:
            container.kill()
            container.wait()
            container.stdout.close()


async def test_tmpfs_options(storage: Storage, lower: Path) -> None:
    mount = replace(tmpfs_mount("/x:size=4k,mode=700,exec,uid=5"), read_only=True)
    _, made = await prepare(storage, lower, task(mounts=(mount,)))
    assert made["/x"].options == (
        *("nosuid", "nodev", "noexec", "mode=700", "size=4096"),
        *("exec", "uid=5", "ro"),
    )
    await storage.forget("t1")


# ---------------------------------------------------------------------------------- secrets and configs


def secret(name: str, data: bytes = b"geheim", **spec: Any) -> Secret:
    return Secret(id=f"id-{name}", spec=SecretSpec(name=name, data=data, **spec))


def config(name: str, data: bytes = b"setting", **spec: Any) -> Config:
    return Config(id=f"id-{name}", spec=ConfigSpec(name=name, data=data, **spec))


def reference(name: str, **fields: Any) -> FileReference:
    return FileReference(source_id=f"id-{name}", source_name=name, **fields)


async def test_secrets_and_configs_are_files_on_tmpfs(lab: Lab, storage: Storage, lower: Path) -> None:
    wanted = task(
        secrets=(
            reference("pw"),
            reference("key", target="deep/key.pem", uid="1000", gid="1001", mode=0o400),
            reference("abs", target="/etc/app/abs"),
        ),
        configs=(reference("conf"), reference("ini", target="/etc/app.ini", mode=0o640)),
    )
    _, made = await prepare(
        storage,
        lower,
        wanted,
        secrets=(secret("pw"), secret("key"), secret("abs")),
        configs=(config("conf"), config("ini")),
    )
    assert sorted(made) == ["/conf", "/etc/app.ini", "/etc/app/abs", "/run/secrets"]
    shared = Path(made["/run/secrets"].source)
    assert (shared / "pw").read_bytes() == b"geheim"
    assert stat.S_IMODE((shared / "pw").stat().st_mode) == 0o444
    key = (shared / "deep" / "key.pem").stat()
    assert (key.st_uid, key.st_gid, stat.S_IMODE(key.st_mode)) == (1000, 1001, 0o400)
    assert all("ro" in mount.options for mount in made.values())
    for mount in made.values():
        assert filesystem_type(Path(mount.source)) == mounts.TMPFS_MAGIC
    for path in lab.paths.state.rglob("*"):
        assert not path.is_file() or b"geheim" not in path.read_bytes()
    held = os.open(shared, os.O_DIRECTORY)
    await prepare(storage, lower, wanted, secrets=(secret("pw", b"neu"), secret("key"), secret("abs")),
                  configs=(config("conf"), config("ini")))  # fmt: skip
    assert (Path(f"/proc/self/fd/{held}") / "pw").read_bytes() == b"neu", (
        "the update is visible through the existing mount"
    )
    os.close(held)
    await storage.release("t1", keep_layer=False)
    assert not shared.exists()
    await storage.forget("t1")


async def test_templates(storage: Storage, lower: Path) -> None:
    text = b'{{.Service.Name}} {{.Task.Slot}} {{.Node.Hostname}} {{env "A"}} {{secret "pw"}} {{config "c"}}'
    wanted = task(
        env=("A=1",), secrets=(reference("pw"),), configs=(reference("t"), reference("c"), reference("raw"))
    )
    golang = Driver(name="golang")
    _, made = await prepare(
        storage,
        lower,
        wanted,
        secrets=(secret("pw"),),
        configs=(config("t", text, templating=golang), config("c"), config("raw", text)),
    )
    assert Path(made["/t"].source).read_text() == "shop_web 3 host1 1 geheim setting"
    assert Path(made["/raw"].source).read_bytes() == text
    with pytest.raises(Invalid, match=r"config t: .*Nope"):
        await prepare(
            storage,
            lower,
            task("t2", configs=(reference("t"),)),
            configs=(config("t", b"{{.Nope}}", templating=golang),),
        )
    for task_id in ("t1", "t2"):
        await storage.forget(task_id)


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"target": "../../etc/shadow"}, r"secrets\[0\]: invalid target"),
        ({"target": "/a/../../b"}, r"secrets\[0\]: invalid target"),
        ({"uid": "app"}, "uid and gid must be numbers"),
        ({"source_id": "other"}, "have not sent secret pw to this node"),
    ],
)
async def test_bad_files_are_named(
    storage: Storage, lower: Path, fields: dict[str, Any], reason: str
) -> None:
    with pytest.raises(Invalid, match=reason):
        await prepare(
            storage, lower, task(secrets=(replace(reference("pw"), **fields),)), secrets=(secret("pw"),)
        )
    await storage.forget("t1")


async def test_no_secret_without_a_tmpfs(lab: Lab, lower: Path) -> None:
    paths = replace(lab.paths, run=lab.directory / "disk")
    paths.run.mkdir(mode=0o700)
    with pytest.raises(Fatal, match="not a tmpfs"):
        await prepare(Storage(paths, NODE), lower, task())


def test_the_tmpfs_is_private(lab: Lab) -> None:
    run = lab.directory / "own"
    tmpfs.ensure(run)
    (run / "kept").touch()
    tmpfs.ensure(run)
    assert (run / "kept").exists()
    assert filesystem_type(run) == mounts.TMPFS_MAGIC
    assert stat.S_IMODE(run.stat().st_mode) == 0o700
    run.chmod(0o755)
    with pytest.raises(Fatal, match="accessible to other users"):
        mounts.verify_tmpfs(run)
    tmpfs.remove(run)
    assert not run.exists()


# ---------------------------------------------------------------------------------- users


@pytest.mark.parametrize(
    ("spec", "image_user", "expected"),
    [
        ({}, "", ((0, 0, ()), "/root")),
        ({}, "app", ((1000, 1001, (2000,)), "/home/app")),
        ({"user": "1000"}, "root", ((1000, 1001, (2000,)), "/home/app")),
        ({"user": "app:extra"}, "", ((1000, 2000, ()), "/home/app")),
        ({"user": "4711"}, "", ((4711, 0, ()), "/")),
        ({"user": "4711:12"}, "", ((4711, 12, ()), "/")),
        ({"user": "app", "group_add": ("more", "99")}, "", ((1000, 1001, (2000, 3000, 99)), "/home/app")),
        ({"user": "app", "groups": ("3000",)}, "", ((1000, 1001, (2000, 3000)), "/home/app")),
    ],
)
async def test_users(
    storage: Storage, lower: Path, spec: dict[str, Any], image_user: str, expected: object
) -> None:
    assert await storage.resolve_user(task(**spec), replace(IMAGE, user=image_user), lower) == expected


async def test_unknown_users_and_links_out_of_the_image(storage: Storage, lower: Path) -> None:
    with pytest.raises(Invalid, match="unable to find user nobody"):
        await storage.resolve_user(task(user="nobody"), IMAGE, lower)
    with pytest.raises(Invalid, match="unable to find group nogroup"):
        await storage.resolve_user(task(user="app:nogroup"), IMAGE, lower)
    (lower / "etc" / "passwd").unlink()
    (lower / "etc" / "passwd").symlink_to("/etc/passwd")
    with pytest.raises(Invalid, match="unable to find user daemon"):
        await storage.resolve_user(task(user="daemon"), IMAGE, lower)


def test_volume_records(lab: Lab) -> None:
    store = VolumeStore(lab.paths.state / "volumes")
    store.create(LocalVolume(name="v", labels={"a": "b"}))
    assert store.create(LocalVolume(name="v")).labels == {"a": "b"}
    with pytest.raises(Invalid, match="cannot limit a volume's `size`"):
        store.create(LocalVolume(name="w", options={"size": "10m"}))
    record = lab.paths.state / "volumes" / "v" / "volume.json"
    assert json.loads(record.read_text())["name"] == "v"
    record.write_text("{")
    with pytest.raises(Fatal, match="damaged"):
        store.get("v")


def test_copy_tree_of_a_socket_and_devices(lab: Lab) -> None:
    source, target = lab.directory / "s", lab.directory / "t"
    source.mkdir()
    target.mkdir()
    os.mknod(source / "null", stat.S_IFCHR | 0o666, os.makedev(1, 3))
    (source / "broken").symlink_to("/nowhere")
    copy_tree(source, target)
    assert (target / "null").stat().st_rdev == os.makedev(1, 3)
    assert (target / "broken").readlink() == Path("/nowhere")


def test_a_volume_that_fills_the_disk_leaves_nothing(tmp_path: Path) -> None:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64k", "small", str(tmp_path)], check=True)
    try:
        with pytest.raises(OSError, match="No space left"):
            (tmp_path / "rest").write_bytes(bytes(1 << 20))
        volumes = tmp_path / "volumes"
        with pytest.raises(OSError, match="No space left"):
            VolumeStore(volumes).create(LocalVolume(name="data"))
        assert list(volumes.iterdir()) == []
    finally:
        subprocess.run(["umount", str(tmp_path)], check=True)


def test_mount_points_can_contain_any_characters(tmp_path: Path) -> None:
    place = tmp_path / "les données"
    place.mkdir()
    mounts.mount("small", place, "tmpfs")
    try:
        assert str(place) in mount_points(os.getpid())
    finally:
        mounts.unmount(place)
