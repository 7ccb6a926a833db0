"""Fixtures with real containers and real images, in scratch directories."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Iterator
from pathlib import Path

import pytest

from node_agent.images.assembly import Images
from node_agent.interfaces import Paths
from node_agent.runtime.oci import Conmon
from node_agent.storage import mounts
from pyswarm.host import tmpfs
from pyswarm.transport.pki import KeyPair
from tests.etcd_rig import Group, new_root
from tests.integration import proxy_rig
from tests.integration.containers import APPLETS, Make
from tests.integration.image_lab import BUSYBOX, DOCKERFILE, Lab, open_images


@pytest.fixture
def scratch() -> Iterator[Path]:
    """A scratch directory on a tmpfs. Afterwards it is unmounted and removed."""
    directory = Path(tempfile.mkdtemp(prefix="psrt-", dir="/dev/shm"))
    yield directory
    shutil.rmtree(directory)


@pytest.fixture
def rootfs(scratch: Path) -> Path:
    """A root file system that contains only busybox."""
    if not BUSYBOX.exists():
        pytest.fail("busybox is not installed: apt-get install busybox-static")
    root = scratch / "rootfs"
    for name in ("bin", "sbin", "etc", "proc", "sys", "dev", "tmp", "root"):
        (root / name).mkdir(parents=True)
    (root / "tmp").chmod(0o1777)
    shutil.copy(BUSYBOX, root / "bin/busybox")
    for applet in APPLETS.split():
        (root / "bin" / applet).symlink_to("busybox")
    (root / "etc/passwd").write_text("root:x:0:0:root:/root:/bin/sh\napp:x:1000:1001:app:/tmp:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\napp:x:1001:\nextra:x:2000:app\n")
    return root


@pytest.fixture
def paths(scratch: Path) -> Paths:
    return Paths(state=scratch / "state", run=scratch / "run", cgroup_parent=f"/{scratch.name}")


@pytest.fixture
async def runtime(paths: Paths) -> AsyncIterator[Conmon]:
    """The runtime. When the test ends, its remaining containers are removed, and the fixture checks that none is
    left."""
    wanted = os.environ.get("PYSWARM_TEST_RUNTIME")
    runtime = Conmon(paths, prefer_crun=wanted != "runc")
    assert runtime.uses_crun or wanted != "crun", "crun does not work on this machine"
    yield runtime
    for task_id in await runtime.known():
        await runtime.delete(task_id)
    runtime.close()
    assert runtime.remove_parent()
    assert not [d for d in runtime.layout.directories(paths.cgroup_parent) if Path(d).exists()]


@pytest.fixture
def make(rootfs: Path, paths: Paths) -> Make:
    return Make(rootfs, paths)


@pytest.fixture
def lab() -> Generator[Lab]:
    """Empty scratch paths. Afterwards everything is unmounted and the directory is removed."""
    directory = Path(tempfile.mkdtemp(prefix="psimg-", dir="/var/tmp"))
    lab = Lab(directory, Paths(state=directory / "state", run=directory / "run"))
    tmpfs.ensure(lab.paths.run)
    lab.context.mkdir()
    if not BUSYBOX.exists():
        pytest.fail("busybox is not installed: apt-get install busybox-static")
    shutil.copy(BUSYBOX, lab.context / "busybox")
    (lab.context / "Dockerfile").write_text(DOCKERFILE)
    yield lab
    left = [target for target in mounts.mounts_below(directory) if target != str(lab.paths.run)]
    tmpfs.remove(lab.paths.run)
    mounts.unmount_below(directory)
    shutil.rmtree(directory)
    assert not left, f"still mounted: {left}"


@pytest.fixture
async def images(lab: Lab) -> AsyncGenerator[Images]:
    """An image store, which is unmounted and removed afterwards."""
    images = open_images(lab.paths)
    yield images
    await images.stop(remove=True)


@pytest.fixture
def small_disk(lab: Lab) -> Generator[None]:
    lab.paths.state.mkdir()
    subprocess.run(["mkfs.ext4", "-q", "-m0", "-N4096", lab.directory / "disk", "128M"], check=True)
    subprocess.run(["mount", "-o", "loop", lab.directory / "disk", lab.paths.state], check=True)
    yield
    mounts.unmount(lab.paths.state)


@pytest.fixture
async def rig(tmp_path: Path) -> AsyncIterator[proxy_rig.Rig]:
    async with proxy_rig.running(tmp_path) as made:
        yield made


@pytest.fixture(scope="module")
def root() -> KeyPair:
    return new_root()


@pytest.fixture
async def group(tmp_path: Path, root: KeyPair) -> AsyncGenerator[Group]:
    group = Group(tmp_path, root)
    try:
        yield group
    finally:
        await group.close()
