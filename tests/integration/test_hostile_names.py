"""pyswarm works in a container's directories while another process swaps their names for links and devices.

The markers lie outside: a directory, of which inotify reports every use, and the file behind a loop device."""

import ctypes
import errno
import hashlib
import io
import os
import shutil
import stat
import subprocess
import sys
import tarfile
import tempfile
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from cli import extraction
from cli.containers import copy as cp
from deployer.binds import bundles
from deployer.binds.archive import archive as archive_of_paths
from deployer.binds.content import DiskReader
from deployer.builds import context_archive
from deployer.builds.context_sync import LocalContext
from node_agent.archive import archive_helper
from node_agent.archive.archive_helper import HelperError
from node_agent.archive.container_rootfs import Target
from node_agent.archive.files import Files
from node_agent.bundles.cache import UnpackedBundle
from node_agent.commands.dockerd import compare_bind, read_secret
from node_agent.commands.paths import PathCommands
from node_agent.container_operations import differences
from node_agent.images.builds import build_contexts
from node_agent.images.builds.plan.steps import FromContext
from node_agent.interfaces import BindMount, Paths
from node_agent.runtime import users
from node_agent.sandbox.result import copy_image
from node_agent.storage import confined
from node_agent.storage.tree_copy import copy_into, copy_tree, link_tree
from node_agent.task_storage.inspection import inspect
from node_agent.task_storage.layers import Layers
from node_agent.task_storage.project.volume import ProjectVolume
from node_agent.volumes.backup import BackupJob
from node_agent.volumes.copy import VolumeReceiver, VolumeSender
from node_agent.volumes.disk import usage
from node_agent.volumes.docker_volumes import DockerVolumes
from node_agent.volumes.kept import KeptVolumes
from node_agent.volumes.programs import jailed, wait_for_success
from node_agent.volumes.store import LocalVolume, VolumeStore, empty_directory, tree_size
from pyswarm.api import node_commands as ask
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Fatal, Invalid, NotFound, PyswarmError
from pyswarm.host import durable
from pyswarm.images.access import RegistryAccess
from pyswarm.plumbing.clock import SystemClock
from pyswarm.restic.repository import Repository, run_restic
from pyswarm.rules.bundles.bundle_format import Entry
from pyswarm.specs import Mount
from tests.recorded_docker import serving
from tests.volume_moves import volume_moves

pytestmark = pytest.mark.root

ROUNDS = 15
TRANSFERS = 2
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
        self.moves = volume_moves(directory / "volumes")
        self.outside = populate(directory / "outside", SECRET * 1000)
        (self.outside / "a/secret-name").touch()
        self.device = Path(device).stat().st_rdev

    def make_device(self, path: Path) -> None:
        path.parent.mkdir(exist_ok=True)
        os.mknod(path, stat.S_IFBLK | 0o666, self.device)

    @contextmanager
    def swapping(self):
        home = Path(tempfile.mkdtemp(dir=self.directory))
        decoys = [home / name for name in ("file-link", "directory-link", "device", "pipe")]
        decoys[0].symlink_to(self.outside / "a/0")
        decoys[1].symlink_to(self.outside / "a")
        self.make_device(decoys[2])
        os.mkfifo(decoys[3])
        (home / "spare").mkdir()
        argv = [sys.executable, "-S", "-c", SWAPPER, self.data, home / "spare", *decoys]
        with subprocess.Popen(argv, stdout=subprocess.PIPE) as swapper:
            try:
                swapper.stdout.readline()
                yield
                assert swapper.poll() is None
            finally:
                swapper.kill()

    def files(self, root: Path, *mounts: BindMount) -> Files:
        paths = SimpleNamespace(root=root, mounts=mounts, task="")
        return Files(SimpleNamespace(files=lambda target: nullcontext(paths)), live=None)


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


def assert_no_secret(root: Path) -> None:
    for parent, _, names in os.walk(root):
        assert "secret-name" not in names
        for path in (Path(parent, name) for name in names):
            assert not stat.S_ISREG(path.lstat().st_mode) or SECRET not in path.read_bytes()


def populate_with_large_files(root: Path) -> None:
    """A transfer sends a large file as blocks, and the others with tar."""
    populate(root, b"own")
    for directory in "abc":
        (root / directory / "0").write_bytes(b"own" * 50_000)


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


def test_filling_a_subpath_stays_in_its_volume(node: Node) -> None:
    image = populate(node.directory / "image", b"seed")
    elsewhere = node.directory / "elsewhere"
    elsewhere.mkdir()
    (node.data / "part").symlink_to(elsewhere)
    node.store.fill_subpath("data", "part", image, "/")
    assert not any(elsewhere.iterdir())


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
            assert inspect(node.data).database is None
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


async def test_the_programs_of_a_volume_transfer_follow_no_link_to_the_nodes_programs(node: Node) -> None:
    (node.data / "a").symlink_to("/usr/bin")
    async with jailed(node.data, node.directory, "head", "-c1", "a/env") as process:
        with pytest.raises(Invalid, match="symbolic links"):
            await wait_for_success(process)


async def test_moving_a_volume(node: Node) -> None:
    populate_with_large_files(node.data)
    other = volume_moves(node.directory / "other")
    with node.swapping():
        for number in map(str, range(TRANSFERS)):
            with suppress(Invalid):
                await other.receive("data", number, "", node.moves.send("data", number, ""), blocks=True)
            assert_no_secret(node.directory / "other")


async def test_receiving_into_a_volume(node: Node) -> None:
    """Only `migrate --back` receives into a directory that a container can mount: a volume of Docker."""
    populate_with_large_files(source := node.directory / "source")
    pieces = [piece async for piece in VolumeSender(source, node.directory / "sent", blocks=True).send("1")]

    async def replay():
        yield "gone", "".join(f"{name}\0" for name in NAMES).encode()
        for piece in pieces:
            yield piece

    populate(node.data, b"old")
    with node.swapping():
        for _ in range(TRANSFERS):
            with suppress(Invalid):
                await VolumeReceiver(node.data, node.directory / "notes", blocks=True).receive(
                    replay(), whole=False
                )


async def test_exporting_a_volume(node: Node) -> None:
    populate_with_large_files(node.data)
    with node.swapping(), suppress(PyswarmError):
        async for _, piece in node.moves.backups.archive({"data": node.data}, nullcontext):
            assert SECRET not in piece


@pytest.mark.skipif(shutil.which("restic") is None, reason="the package restic is needed")
async def test_backing_up_and_restoring_a_volume(node: Node) -> None:
    repository = Repository(
        to=str(node.directory / "backups"), secret="RESTIC_PASSWORD=secret", volume="data"
    )
    populate_with_large_files(node.data)
    (node.data / "link").symlink_to(node.outside / "a")
    node.make_device(node.data / "disk")

    job = BackupJob(repository=repository, data=node.data, expects_repository=False)
    saved = ()
    with node.swapping(), suppress(PyswarmError):  # a container can make its own backup fail
        saved = await node.moves.backups.save([job], nullcontext)
    (backup,) = saved or await node.moves.backups.save([job], nullcontext)
    with node.swapping():
        await node.moves.restore(repository.volume, repository, backup)
        await node.moves.settle("data", {})
    assert_no_secret(node.directory / "volumes")

    (forged := node.directory / "forged").mkdir()
    (forged / "volume").symlink_to(node.outside)
    await run_restic(
        repository, node.directory / "restic", forged, "backup", "--host=pyswarm", "--tag=data", "volume"
    )
    with pytest.raises(NotFound, match="does not contain volume data"):
        await node.moves.restore(repository.volume, repository, "latest")


async def test_keeping_measuring_and_deleting_a_volume(node: Node) -> None:
    kept = KeptVolumes(node.directory / "volumes", SystemClock(), set)
    populate(node.data, b"own")
    node.store.note_origin("data", "web.1:/data")
    with node.swapping():
        for _ in range(ROUNDS):
            node.store.holds_data("data")
            assert await usage(node.data) < 10**6
            kept.keep("data", "discarded")
            (name,) = kept.names()
            node.store.rename(name, LocalVolume(name="data"), keeping=())
        kept.keep("data", "discarded")
        with suppress(Fatal):  # `rm` gives up if the swapper refills a directory
            kept.make_room(1 << 60)
    assert not kept.names()


def test_removing_a_layer_that_is_nested_too_deeply_for_recursion(tmp_path: Path) -> None:
    paths = Paths(state=tmp_path, run=tmp_path / "run")
    (upper := paths.task_state("task") / "upper").mkdir(parents=True)
    subprocess.run(["mkdir", "-p", "deep/" * 1100], cwd=upper, check=True)
    try:
        Layers(paths).remove("task")
        assert not upper.exists()
    finally:
        subprocess.run(["rm", "-rf", upper], check=True)


async def copy_paths(node: Node, name: str, sources: dict[str, str]) -> None:
    await PathCommands(node.moves, None, None)._copy(ask.CopyPaths(name=name, sources=sources), None)


async def test_a_volume_is_not_cloned_through_a_link(node: Node, tmp_path: Path) -> None:
    (tmp_path / "original").mkdir()
    (tmp_path / "original/content").symlink_to(tmp_path)
    await copy_paths(node, "linked", {".": str(tmp_path / "original")})
    request = ask.CloneVolume(name="clone", source="linked", source_subpath="/content")
    with pytest.raises(Invalid, match="cannot copy"):
        await PathCommands(node.moves, None, None)._clone(request, None)


async def test_copying_a_bind_mounts_source_into_a_volume(node: Node) -> None:
    populate(node.data, b"own")
    with node.swapping():
        for number in range(3 * TRANSFERS):
            with suppress(PyswarmError):
                await copy_paths(node, f"copy{number}", {"content": str(node.data)})


async def test_a_copied_link_does_not_redirect_the_next_source(node: Node) -> None:
    (node.data / "a").symlink_to(node.outside / "a")
    (file := node.directory / "file").write_text("own")
    with pytest.raises(Invalid, match="cannot copy"):
        await copy_paths(node, "copy", {"content": str(node.data), "content/a/0": str(file)})


def test_a_copy_keeps_holes(tmp_path: Path) -> None:
    with (tmp_path / "sparse").open("wb") as file:
        file.seek(5 << 20)
        file.write(b"data" * 400_000)
        file.truncate(10 << 20)
    with confined.entry(tmp_path / "sparse") as source:
        copy_into(source, tmp_path, "new/copy")
    assert (tmp_path / "new/copy").read_bytes() == (tmp_path / "sparse").read_bytes()
    assert (tmp_path / "new/copy").stat().st_blocks * 512 < 2 << 20


async def test_migrating_a_volume_of_docker(node: Node) -> None:
    populate_with_large_files(node.data)
    volumes = DockerVolumes(node.directory / "volumes", node.moves, None)
    with serving(lambda *_: {"Driver": "local", "Mountpoint": str(node.data)}) as socket:
        with node.swapping():
            for number in map(str, range(TRANSFERS)):
                with suppress(Invalid):
                    await volumes.copy_in(
                        ask.ImportDockerVolume(socket=socket, name="new", docker_name="data", number=number)
                    )
                assert_no_secret(node.directory / "volumes/new")


def test_migration_reads_the_files_of_a_container(node: Node) -> None:
    (source := node.directory / "source").write_bytes(b"own")
    populate(node.data, b"own")
    script = "import os, sys; os.chroot(sys.argv[1]); print(flush=True); sys.stdin.read()"
    argv = [sys.executable, "-S", "-c", script, node.data]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as container, node.swapping():
        container.stdout.readline()
        for name in NAMES * ROUNDS:
            with suppress(Invalid):
                assert read_secret(container.pid, name) == b"own"
            with suppress(Invalid):
                compare_bind(container.pid, str(source), name)
            assert SECRET.decode() not in users.read_inside(str(node.data), name)


def test_taking_the_result_of_a_sandboxed_build(node: Node) -> None:
    (node.data / "image.tar").write_bytes(archive_of(["other"]))
    with node.swapping():
        for _ in range(20 * ROUNDS):
            with pytest.raises(Invalid, match="no usable image"):
                copy_image(node.data / "image.tar", node.directory / "image.tar")


async def test_links_in_an_uploaded_build_context_stay_inside_it(node: Node) -> None:
    for name in ("Dockerfile", ".dockerignore"):
        (node.data / name).symlink_to(node.outside / "a/0")
    (node.data / "real").write_text("FROM scratch")
    (node.data / "linked").symlink_to("real")
    contexts = build_contexts.BuildContexts(
        request=BuildImage(context=str(node.data)),
        own=True,
        mirror=None,
        scratch=node.directory,
        access=RegistryAccess(),
    )
    await contexts.prepare(FromContext())
    assert build_contexts._own_dockerfile(node.data, "linked") == "FROM scratch"
    with pytest.raises(Invalid, match="Cannot locate"):
        build_contexts._own_dockerfile(node.data, "")


def pack_build_context(directory: Path) -> bytes:
    with context_archive.pack(directory, "") as file:
        return file.read()


def sync_build_context(directory: Path) -> bytes:
    context = LocalContext(directory, "")
    return b"".join(
        context._contents([name for name, entry in context._listing.items() if entry.kind == "file"])
    )


def pack_bundle(directory: Path) -> bytes:
    content = DiskReader(directory)._content("directory", directory, set(), False, True)
    (bundle,) = bundles._scan(
        "shop", {".": {name: path for name, path in content.entries.items() if name}}
    ).values()
    return b"".join(map(bundle.encoded, bundle.chunks))


def pack_data(directory: Path) -> bytes:
    return b"".join(archive_of_paths({"content": str(directory)}))


def pack_for_cp(directory: Path) -> bytes:
    cp.pack(str(directory), "", file := io.BytesIO())
    return file.getvalue()


def test_the_client_unpacks_a_download_of_cp(node: Node) -> None:
    archive = archive_of([f"top/{name}" for name in NAMES])
    populate(node.data, b"own")
    with node.swapping():
        for _ in range(10 * ROUNDS):
            with suppress(OSError, Invalid), tarfile.open(fileobj=io.BytesIO(archive)) as tar:
                extraction.extract(tar, "top", node.data)


@pytest.mark.parametrize(
    "pack", [pack_build_context, sync_build_context, pack_bundle, pack_data, pack_for_cp]
)
def test_the_client_packs_a_project_directory(node: Node, pack, monkeypatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(node.directory / "cache"))
    assert pack(populate(node.data, b"own"))
    with node.swapping():
        for _ in range(6 * ROUNDS):
            with suppress(OSError, PyswarmError):
                assert SECRET not in pack(node.data)


def test_a_name_that_leaves_the_root_during_the_lookup_is_missing(tmp_path, monkeypatch) -> None:
    """The swapping tests hit this moment too seldom, so the kernel's answer is injected."""

    def escaped(*_):
        ctypes.set_errno(errno.EXDEV)
        return -1

    monkeypatch.setattr(confined, "_libc", SimpleNamespace(syscall=escaped))
    with confined.pinned(tmp_path, "moved") as path:
        assert path is None
