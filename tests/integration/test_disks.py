"""Which paths lack their disk, with real file systems on loop devices."""

import asyncio
import shutil
import subprocess
import tempfile
import threading
from contextlib import ExitStack, nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from node_agent.commands.paths import PathCommands
from node_agent.interfaces import ImageConfig
from node_agent.storage import mounts
from node_agent.task_storage.disks import path_records
from node_agent.task_storage.disks.guard import DiskGuard
from node_agent.task_storage.disks.path_records import PathRecords
from node_agent.volumes.store import LocalVolume, VolumeStore
from pyswarm.api.node_commands import FindSwapObstacle, ProbePaths, SeedVolume
from pyswarm.errors import Invalid, NotFound
from pyswarm.objects import Task
from pyswarm.plumbing.concurrency import within
from pyswarm.specs import ContainerSpec, Driver, Mount, TaskSpec

pytestmark = [pytest.mark.root]

SIZES = {"ext4": "16M", "xfs": "300M", "btrfs": "120M"}


class Machine:
    def __init__(self, root: Path) -> None:
        self.root, self.state, self.fstab, self.data = root, root / "state", root / "fstab", root / "my data"
        self.data.mkdir()
        self.volumes = VolumeStore(self.state / "volumes")

    @property
    def guard(self) -> DiskGuard:
        """Each call gets a new one, as after a boot."""
        return DiskGuard(PathRecords(self.state, self.fstab), self.volumes, "host1")

    def new_disk(self, name: str = "disk", kind: str = "ext4") -> Path:
        if not shutil.which(f"mkfs.{kind}") or kind not in Path("/proc/filesystems").read_text():
            pytest.skip(f"this machine has no {kind}")
        subprocess.run(["truncate", "-s", SIZES[kind], self.root / name], check=True)
        subprocess.run([f"mkfs.{kind}", "-q", self.root / name], check=True, capture_output=True)
        return self.root / name

    def mount(self, source: Path, target: Path | None = None, option: str = "loop") -> None:
        (target or self.data).mkdir(parents=True, exist_ok=True)
        subprocess.run(["mount", "-o", option, source, target or self.data], check=True)

    def unmount(self, target: Path | None = None) -> None:
        subprocess.run(["umount", target or self.data], check=True)

    def list_in_fstab(self, *lines: str) -> None:
        names = {"data": str(self.data).replace(" ", "\\040"), "root": self.root}
        self.fstab.write_text("".join(f"{line.format_map(names)}\n" for line in lines))

    def run_task(self, path: Path, writes: bool = True) -> None:
        assert asyncio.run(self.guard.record_start([path])) is None
        path.mkdir(parents=True, exist_ok=True)
        if writes:
            (path / "rows").write_text("orders")
        asyncio.run(self.guard.record_end([path]))

    def missing(self, path: Path | None = None) -> tuple[str, Path] | None:
        cause = asyncio.run(self.guard.find_missing([path or self.data]))
        return cause and (cause.argument("problem"), Path(cause.argument("disk")))


@pytest.fixture
def machine():
    root = Path(tempfile.mkdtemp(dir="/var/tmp"))  # a bind below /tmp is not data
    yield Machine(root)
    mounts.unmount_below(root)
    shutil.rmtree(root)


@pytest.mark.parametrize("kind", SIZES)
def test_a_disk_is_missed_and_is_recognized_under_another_device_number(machine, kind):
    disk = machine.new_disk(kind=kind)
    machine.mount(disk)
    machine.run_task(machine.data)
    device = machine.data.stat().st_dev
    assert {path.name for path in machine.data.iterdir()} <= {"rows", "lost+found"}
    (machine.data / "rows").unlink()
    machine.unmount()
    assert machine.missing() == ("gone", machine.data)

    machine.mount(machine.new_disk("other", kind), machine.root / "elsewhere")  # takes the device
    machine.mount(disk)
    assert machine.missing() is None, f"the emptied directory starts, on {device} or not"


@pytest.mark.parametrize("kind", ["ext4", "xfs"])
def test_a_new_disk_in_place_of_the_old_one_is_noticed(machine, kind):
    machine.mount(machine.new_disk(kind=kind))
    machine.run_task(machine.data)
    machine.unmount()
    machine.mount(machine.new_disk("blank", kind))
    assert machine.missing() == ("gone", machine.data)


def test_the_power_may_fail_right_after_the_first_write(machine):
    machine.mount(machine.new_disk())
    asyncio.run(machine.guard.record_start([machine.data]))
    machine.unmount()
    assert machine.missing() == ("gone", machine.data)


def test_a_task_that_outlives_its_disks_mount_does_not_erase_the_record(machine):
    machine.mount(machine.new_disk())
    asyncio.run(machine.guard.record_start([machine.data]))
    machine.unmount()
    asyncio.run(machine.guard.record_end([machine.data]))
    assert asyncio.run(machine.guard.record_start([machine.data])) is not None


def test_a_path_that_never_had_data_may_change_its_disk(machine):
    machine.mount(machine.new_disk())
    machine.run_task(machine.data, writes=False)
    machine.unmount()
    assert machine.missing() is None


def test_a_new_mount_may_cover_a_path_only_with_its_data(machine):
    machine.run_task(machine.data)
    machine.mount(machine.new_disk())
    assert machine.missing() == ("covered", machine.data)
    (machine.data / "rows").write_text("copied")
    assert machine.missing() is None


def test_leftover_directories_beneath_a_disk_are_no_data_and_links_are_followed(machine):
    (machine.data / "db/pgdata").mkdir(parents=True)
    link = machine.root / "link"
    link.symlink_to(machine.data)
    machine.mount(machine.new_disk())
    machine.run_task(link)
    machine.unmount()
    assert machine.missing(link) == ("gone", machine.data)


def test_data_in_memory_is_not_missed(machine):
    mounts.mount("tmpfs", machine.data, "tmpfs")
    machine.run_task(machine.data)
    machine.unmount()
    assert machine.missing() is None


@pytest.mark.parametrize(
    ("line", "waits"),
    [
        ("UUID=1 {data} ext4 defaults,nofail 0 2", True),
        ("  /dev/mapper/crypt\t{data}/\text4\tnoauto", True),
        ("nas:/export {data} nfs", True),
        ("UUID=1 {root}/link ext4 defaults 0 2", True),
        ("#UUID=1 {data} ext4 defaults 0 2", False),
        ("/swapfile {data} swap sw 0 0", False),
        ("UUID=1 {root}/my ext4 defaults 0 2", False),
        ("UUID=1 {data}/db/below ext4 defaults 0 2", False),
        ("UUID=1 / ext4 defaults 0 1", False),
        ("damaged \\000 \\9", False),
    ],
)
def test_an_unmounted_fstab_entry_holds_up_even_the_first_start(machine, line, waits):
    (machine.root / "link").symlink_to(machine.data)
    machine.list_in_fstab(line)
    assert machine.missing(machine.data / "db") == (("not_mounted", machine.data) if waits else None)
    machine.mount(machine.new_disk())
    assert machine.missing(machine.data / "db") is None


def test_a_bind_entry_needs_the_disk_of_its_source(machine):
    machine.list_in_fstab("UUID=1 {data} ext4 nofail", "{data} {root}/srv none bind")
    bound = machine.root / "srv"
    machine.mount(machine.data, bound, "bind")
    assert machine.missing(bound) == ("not_mounted", machine.data)
    machine.mount(machine.new_disk())
    if bound.stat().st_dev != machine.data.stat().st_dev:  # unless the new mount has propagated
        assert machine.missing(bound) == ("not_mounted", bound)
        machine.mount(machine.data, bound, "bind")
    assert machine.missing(bound) is None


def test_a_waiver_lasts_until_a_task_has_had_the_disk_again(machine):
    machine.list_in_fstab("UUID=1 {data} ext4 nofail")
    asyncio.run(machine.guard.waive([machine.data], "/another/disk"))
    assert machine.missing() is not None
    asyncio.run(machine.guard.waive([machine.data], str(machine.data)))
    machine.run_task(machine.data, writes=False)
    assert machine.missing() is None

    machine.mount(machine.new_disk())
    machine.run_task(machine.data)
    machine.unmount()
    assert machine.missing() == ("not_mounted", machine.data)


@pytest.mark.parametrize("on_disk", ["volumes", "volumes/db/_data"])
def test_a_volume_misses_the_disk_of_its_own_directory(machine, on_disk):
    machine.mount(machine.new_disk(), machine.state / on_disk)
    machine.run_task(machine.volumes.data("db"))
    machine.unmount(machine.state / on_disk)
    assert machine.missing(machine.volumes.data("db")) == ("gone", machine.state / on_disk)
    assert (machine.missing(machine.volumes.data("new")) is None) == (on_disk != "volumes")


def test_volumes_on_the_state_directorys_disk_leave_no_record(machine):
    machine.run_task(machine.volumes.data("db"))
    assert not (machine.state / "disks").exists()


def test_each_kind_of_mount_has_its_path(machine):
    machine.volumes.create(LocalVolume(name="local", options={"o": "bind", "device": "/srv/local"}))
    declared = (
        Mount(type="bind", source="/srv/media/", target="/media", read_only=True),
        Mount(type="bind", source="/etc/localtime", target="/etc/localtime"),
        Mount(source="bound", target="/a", volume_driver=Driver(options={"o": "bind", "device": "/srv/a"})),
        Mount(source="nfs", target="/b", volume_driver=Driver(options={"type": "nfs", "device": ":/b"})),
        Mount(source="local", target="/c"),
        Mount(source="named", target="/d"),
        Mount(type="tmpfs", target="/e"),
    )
    task = Task(id="t1", spec=TaskSpec(container=ContainerSpec(mounts=declared)))
    image = ImageConfig(id="i", digest="", volumes=("/d", "/anonymous"))
    paths = set(asyncio.run(machine.guard.list_paths(task, image, {})))
    expected = {Path("/srv/media"), Path("/srv/a"), Path("/srv/local"), machine.volumes.data("named")}
    (anonymous,) = paths - expected
    assert expected < paths and anonymous.is_relative_to(machine.state / "volumes")


def test_a_bound_volume_is_bound_again_after_its_disk_has_come(machine):
    volume = machine.volumes.create(
        LocalVolume(name="db", options={"o": "bind", "device": str(machine.data)})
    )
    machine.volumes.attach(volume)
    machine.mount(machine.new_disk())
    assert machine.volumes.attach(volume).samefile(machine.data)


def test_a_hung_path_takes_one_thread_and_holds_up_no_other(machine, monkeypatch):
    answers, inspect, hung_calls = threading.Event(), path_records.inspect_path, []

    def hang_on_data(path, fstab):
        if path == machine.data:
            hung_calls.append(threading.current_thread().daemon)
            answers.wait()
        return inspect(path, fstab)

    async def scenario(guard):
        for _ in range(3):
            assert not await within(0.05, guard.find_missing([machine.data]))
        assert await guard.find_missing([machine.root]) is None

    monkeypatch.setattr(path_records, "inspect_path", hang_on_data)
    with ExitStack() as stack:
        stack.callback(answers.set)
        asyncio.run(scenario(machine.guard))
    assert hung_calls == [True]


def test_only_a_database_stands_in_for_a_database(machine):
    machine.mount(machine.new_disk())
    (machine.data / "PG_VERSION").write_text("16")
    machine.run_task(machine.data)
    machine.unmount()
    (machine.data / "cron.log").write_text("stray")
    assert machine.missing() == ("gone", machine.data)
    (machine.data / "PG_VERSION").write_text("16")
    assert machine.missing() is None


def test_a_deploy_learns_that_the_data_on_a_missing_disk_is_on_this_node(machine):
    used, new = machine.data / "pg", machine.data / "new"
    machine.mount(machine.new_disk())
    machine.run_task(used)
    machine.unmount()
    probe = PathCommands(None, machine.guard, None).handlers()[ProbePaths]
    statuses = asyncio.run(probe(ProbePaths(paths=(str(used), str(new))), None))
    assert {path: status["has_content"] for path, status in statuses.items()} == {str(used): True}


def test_a_waiver_creates_the_directories_that_were_on_the_disk(machine):
    directory, file = machine.data / "pg", machine.data / "app.db"
    machine.mount(machine.new_disk())
    machine.run_task(directory)
    file.write_text("rows")
    asyncio.run(machine.guard.record_start([file]))
    machine.unmount()
    asyncio.run(machine.guard.waive([directory, file], str(machine.data)))
    assert list(machine.data.iterdir()) == [directory] and directory.is_dir()
    assert machine.missing(directory) is None


@pytest.mark.parametrize("is_link", [True, False])
def test_a_volume_on_a_disk_of_its_own_gets_no_new_data_beside_it(machine, is_link):
    data = machine.volumes.data("db")
    if is_link:
        data.parent.mkdir(parents=True)
        data.symlink_to(machine.data)
    else:
        machine.mount(machine.new_disk(), data)

    def find(name):
        if name != "db":
            raise NotFound(name)
        return data

    handlers = PathCommands(
        SimpleNamespace(data=find), machine.guard, SimpleNamespace(reading=nullcontext)
    ).handlers()
    seed = handlers[SeedVolume]
    assert "bind mount of that" in asyncio.run(handlers[FindSwapObstacle](FindSwapObstacle(name="db"), None))
    with pytest.raises(Invalid, match="bind mount of that place"):
        asyncio.run(seed(SeedVolume(name="db.new", source="db"), None))
