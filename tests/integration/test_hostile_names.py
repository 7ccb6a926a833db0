"""The agent works in a container's directories while another process swaps their names for links and devices.

The markers lie outside: a directory, of which inotify reports every use, and the file behind a loop device."""

from __future__ import annotations

import ctypes
import hashlib
import io
import os
import stat
import subprocess
import sys
import tarfile
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from node_agent.archive import archive_helper
from node_agent.archive.archive_helper import HelperError
from node_agent.archive.container_rootfs import Target
from node_agent.archive.files import Files
from node_agent.bundles.cache import UnpackedBundle
from node_agent.interfaces import BindMount
from node_agent.runtime import users
from node_agent.storage.project.volume import ProjectVolume
from node_agent.storage.tree_copy import link_tree
from node_agent.task.containers import differences
from node_agent.volumes import LocalVolume, VolumeStore, copy_tree, empty_directory, tree_size
from node_agent.volumes.programs import jailed, wait_for_success
from pyswarm.bundle_format import Entry
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.host import durable
from pyswarm.specs import Mount

pytestmark = pytest.mark.root

ROUNDS = 15
NAMES = [f"{directory}/{number}" for directory in "abc" for number in range(5)]
SECRET = b"root:x:4242:4242:the node's secret"
UPLOADED = b"new" * len(SECRET)
IN_ALL_EVENTS = 0xFFF

SWAPPER = """
import ctypes, itertools, os, sys, time
from contextlib import suppress

root, spare, *decoys = sys.argv[1:]
libc, turns, serial = ctypes.CDLL(None), itertools.cycle(decoys), itertools.count()

def visit(directory):
    names = {name: f"{spare}/{next(serial)}" for name in os.listdir(directory)}
    for decoy in names.values():
        os.link(next(turns), decoy, follow_symlinks=False)
    for _ in range(4):
        for name, decoy in names.items():
            libc.renameat2(-100, decoy.encode(), directory, name.encode(), 2)  # RENAME_EXCHANGE
        time.sleep(0.00005)  # waking up interrupts the agent at a random point, even on one core
    for name, decoy in names.items():
        with suppress(OSError):
            os.unlink(decoy)
        with suppress(OSError):
            child = os.open(name, os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=directory)
            visit(child)
            os.close(child)

top = os.open(root, os.O_DIRECTORY)
print(flush=True)
while True:
    visit(top)
"""


def populate(root: Path, content: bytes) -> Path:
    for name in NAMES:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(content)
    return root


class Node:
    """A volume that a hostile container mounts, and the markers outside it."""

    def __init__(self, directory: Path, device: str) -> None:
        self.directory = directory
        self.store = VolumeStore(directory / "volumes")
        self.store.create(LocalVolume(name="data"))
        self.data = self.store.data("data")
        self.outside = populate(directory / "outside", SECRET * 1000)
        (self.outside / "a/secret-name").touch()
        self.device = Path(device).stat().st_rdev

    def make_device(self, path: Path) -> None:
        path.parent.mkdir(exist_ok=True)
        os.mknod(path, stat.S_IFBLK | 0o666, self.device)

    @contextmanager
    def swapping(self):
        decoys = [self.directory / name for name in ("file-link", "directory-link", "device", "pipe")]
        decoys[0].symlink_to(self.outside / "a/0")
        decoys[1].symlink_to(self.outside / "a")
        self.make_device(decoys[2])
        os.mkfifo(decoys[3])
        (self.directory / "spare").mkdir()
        argv = [sys.executable, "-S", "-c", SWAPPER, self.data, self.directory / "spare", *decoys]
        with subprocess.Popen(argv, stdout=subprocess.PIPE) as swapper:
            try:
                swapper.stdout.readline()
                yield
                assert swapper.poll() is None
            finally:
                swapper.kill()

    def files(self, root: Path, *mounts: BindMount) -> Files:
        paths = SimpleNamespace(root=root, mounts=mounts)
        return Files(SimpleNamespace(files=lambda target: nullcontext(paths)))


@pytest.fixture
def node(tmp_path: Path):
    disk, content = tmp_path / "disk", (SECRET + b"\n").ljust(4096, b"\n")
    disk.write_bytes(content)
    with ExitStack() as stack:
        device = subprocess.check_output(["losetup", "--find", "--show", disk], text=True).strip()
        stack.callback(subprocess.run, ["losetup", "--detach", device], check=True)
        node, libc = Node(tmp_path, device), ctypes.CDLL(None)
        events = stack.enter_context(open(libc.inotify_init1(os.O_NONBLOCK), "rb", buffering=0))
        for directory in (node.outside, node.outside / "a"):
            assert libc.inotify_add_watch(events.fileno(), bytes(directory), IN_ALL_EVENTS) > 0
        yield node
        assert events.read(4096) is None, "a marker was opened or changed"
        assert Path(device).read_bytes() == content, "the device was written to"


def archive_of(names: list[str]) -> bytes:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name in names:
            member = tarfile.TarInfo(name)
            member.size = len(UPLOADED)
            tar.addfile(member, io.BytesIO(UPLOADED))
    return archive.getvalue()


async def upload(files: Files, path: str, names: list[str]) -> None:
    async def pieces():
        yield archive_of(names)

    await files.write(Target(), path, pieces(), options=())


def test_filling_a_volume(node: Node) -> None:
    image = populate(node.directory / "image", b"seed")
    with node.swapping():
        for _ in range(ROUNDS):
            with suppress(PyswarmError):
                empty_directory(node.data)
            node.store.fill("data", image, "/")


def test_filling_leaves_a_name_that_a_container_took_first(node: Node) -> None:
    image = populate(node.directory / "image", b"seed")
    (image / "file").write_text("seed")
    (image / "link").symlink_to(node.outside / "a/0")
    os.lchown(image / "link", 7, 8)
    (node.data / "file").symlink_to(node.outside / "a/0")
    (node.data / "a").symlink_to(node.outside / "a")
    node.store.fill("data", image, "/")
    assert (node.data / "file").is_symlink() and (node.data / "b/0").read_text() == "seed"
    assert (node.data / "link").lstat().st_uid == 7


def test_merging_into_a_project_volume(node: Node) -> None:
    mount = Mount(source="data", target="/site", volume_subpath="content", on_conflict="replace")
    with node.swapping():
        for number in range(ROUNDS):
            root, content = node.directory / f"bundle{number}", str(number).encode()
            populate(root / "content", content)
            digest = hashlib.sha256(content).hexdigest()
            entries = [
                Entry(name=f"content{name}", kind="directory", mode=0o755) for name in ("", "/a", "/b", "/c")
            ]
            entries += [
                Entry(name=f"content/{name}", kind="file", mode=0o644, digest=digest) for name in NAMES
            ]
            bundle = UnpackedBundle(id=digest, root=root, entries=tuple(entries))
            with suppress(OSError, Invalid):
                ProjectVolume(node.data, "web", [mount], bundle).prepare((number, number))


def test_writing_a_record(node: Node) -> None:
    with node.swapping():
        for _ in range(5 * ROUNDS):
            with suppress(OSError):
                durable.write(node.data / "summary.json", b"{}")


@pytest.mark.parametrize("copy", [copy_tree, link_tree])
def test_copying_a_layer_or_a_replica(node: Node, copy) -> None:
    populate(node.data, b"own")
    with node.swapping():
        for number in range(ROUNDS):
            (target := node.directory / f"copy{number}").mkdir()
            with suppress(PermissionError):  # a file became a directory, which cannot be linked
                copy(node.data, target)
            copied = [Path(parent, name) for parent, _, names in os.walk(target) for name in names]
            assert {path.read_bytes() for path in copied if stat.S_ISREG(path.lstat().st_mode)} <= {b"own"}


def test_listing_and_measuring_a_layer(node: Node) -> None:
    populate(node.data, b"own")
    with node.swapping():
        for _ in range(5 * ROUNDS):
            assert tree_size(node.data) < len(SECRET) * 1000
            assert "secret-name" not in str(list(differences(node.data, node.directory / "spare", ())))


def test_cp_in_both_directions(node: Node) -> None:
    """Runs without the helper's chroot and its start-up time, so that there are many attempts."""
    archive = archive_of(list("01234567"))
    archive_helper.write(str(node.data), io.BytesIO(archive), keep=False)
    with node.swapping():
        for _ in range(6 * ROUNDS):
            with suppress(OSError, HelperError):
                archive_helper.write(str(node.data), io.BytesIO(archive), keep=False)
            with suppress(OSError):
                archive_helper.read(str(node.data), downloaded := io.BytesIO())
            assert SECRET not in downloaded.getvalue()


@pytest.mark.parametrize("option", ["ro", "rro"])
async def test_cp_does_not_write_to_a_device_on_a_read_only_mount(node: Node, option: str) -> None:
    node.make_device(node.data / "disk")
    (root := node.directory / "root").mkdir()
    files = node.files(root, BindMount(source=str(node.data), target="/v", options=(option,)))
    with pytest.raises(Invalid, match="Not a regular file"):
        await upload(files, "/v", ["disk"])
    with pytest.raises(Invalid, match="is marked read-only"):
        await upload(files, "/v", ["new"])


async def test_cp_overwrites_a_mounted_file_but_no_file_of_the_kernel(node: Node) -> None:
    (hosts := node.directory / "hosts").write_text("old content")
    files = node.files(
        node.data,
        BindMount(source=str(hosts), target="/etc/hosts", options=()),
        BindMount(source="/proc", target="/proc", options=()),
    )
    await upload(files, "/etc", ["hosts"])
    assert hosts.read_bytes() == UPLOADED
    assert UPLOADED in b"".join([piece async for piece in files.read(Target(), "/etc/")])
    with pytest.raises(Invalid, match="Not a regular file"):
        await upload(files, f"/proc/{os.getpid()}", ["comm"])
    with pytest.raises(Invalid, match="symbolic links"):
        [piece async for piece in files.read(Target(), f"/proc/{os.getpid()}/root{node.outside}/a/0")]


def test_a_device_is_no_passwd_file(node: Node) -> None:
    node.make_device(node.data / "etc/passwd")
    assert users.read_inside(str(node.data), "etc/passwd") == ""


async def test_the_programs_of_a_volume_transfer_cannot_open_a_device(node: Node) -> None:
    node.make_device(node.data / "disk")
    async with jailed(node.data, node.directory, "head", "-c1", "disk") as process:
        with pytest.raises(Invalid, match="Permission denied"):
            await wait_for_success(process)
