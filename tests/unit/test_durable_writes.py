"""Files are replaced and synced only through `pyswarm.host.durable`."""

import ast
import re
from pathlib import Path

import pytest

from pyswarm.host import durable

ROOT = Path(__file__).parents[2]
PACKAGES = (
    "cli",
    "compose",
    "deployer",
    "engine_api",
    "manager",
    "node_admin",
    "node_agent",
    "pyswarm",
    "web",
)
EXCEPTIONS = {
    "pyswarm/host/durable.py": "the implementation",
    "node_agent/bundles/cache.py": "unpacked trees are discarded at boot",
    "node_agent/commands/images/builds.py": "a build's scratch files",
    "node_agent/images/builds/remote_context.py": "a build's scratch files",
    "node_agent/images/builds/layers/cache.py": "synced later, and invalid after a reboot until then",
    "node_agent/images/builds/layers/staging.py": "entries of the build cache",
    "node_agent/images/builds/export/packing.py": "a build's scratch files",
    "node_agent/sandbox/build_process.py": "a build's scratch files",
    "node_agent/logs/rotation.py": "log rotation",
    "manager/raft/etcd_process.py": "log rotation",
    "pyswarm/host/supervisor.py": "log rotation",
    "node_agent/task_storage/project/delivery.py": "synced together at the end",
    "node_agent/volumes/postgres_log/log_segments.py": "input of a replay, in a scratch volume",
    "node_agent/volumes/backup.py": "synced together at the end",
    "node_agent/volumes/checksums.py": "a backup's scratch files",
    "node_agent/volumes/mirror.py": "a copy's scratch files",
    "node_agent/task_storage/task_files.py": "on a tmpfs",
    "node_agent/task/records.py": "on a tmpfs, six times per task start",
    "node_agent/network/attached_tasks.py": "on a tmpfs, at every task start",
    "node_agent/task_storage/file_merge.py": "it syncs the file system once before all renames, and once after",
    "node_agent/archive/staging.py": "a copy's scratch files",
    "cli/extraction.py": "a user's copy, which cp does not sync",
    "node_agent/archive/tar_files.py": "a user's copy, which cp does not sync",
    "cli/machine/lab_hardware.py": "a lab's throwaway disk",
    "manager/dispatcher/assignments.py": "replaces a table, not a file",
}
_FUNCTIONS = re.compile(r"os\.(replace|renames?|fsync|fdatasync)|shutil\.move")


def _renames_or_syncs(source: str) -> bool:
    return bool(_FUNCTIONS.search(source)) or (
        bool(re.search(r"\.(rename|replace)\(", source)) and any(map(_is_rename, ast.walk(ast.parse(source))))
    )


def _is_rename(node: ast.AST) -> bool:
    match node:  # unlike str's, Path's `replace` takes a single argument
        case ast.Call(func=ast.Attribute(attr="rename" | "replace"), args=[_], keywords=[]):
            return True
        case _:
            return False


def test_no_module_has_its_own_write_and_rename() -> None:
    modules = (path for package in PACKAGES for path in (ROOT / package).rglob("*.py"))
    renaming = {str(path.relative_to(ROOT)) for path in modules if _renames_or_syncs(path.read_text())}
    assert sorted(renaming - EXCEPTIONS.keys()) == [], "use pyswarm.host.durable"


def test_a_failed_write_leaves_only_the_old_file(tmp_path: Path) -> None:
    durable.write(tmp_path / "record", b"old")
    with pytest.raises(InterruptedError), durable.replacing(tmp_path / "record") as temporary:
        temporary.write_bytes(b"ne")
        raise InterruptedError
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"old"]
