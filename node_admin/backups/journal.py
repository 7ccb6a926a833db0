"""Records the choices of a restore on a new machine, so that the repeated command makes the same ones.

The cluster itself records what is done: a restored volume has a new home node, and a restored service is released."""

import hashlib
import os
import shutil
import tempfile
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from pydantic import BaseModel, ValidationError

from node_admin.backups.survivors import Verdicts
from pyswarm.errors import Conflict, Fatal
from pyswarm.host import durable, nodeconfig, presence, supervisor
from pyswarm.host.descriptors import closing_fd
from pyswarm.host.nodeconfig import RESTORE_JOURNAL, NodeConfig
from pyswarm.host.spooling import ON_DISK

START_AGAIN = "run `pyswarm leave --force` to start again"


class Journal(BaseModel):
    """Holds no secret. It is deleted with the manager's other files."""

    source: str
    """The destination, or the file's absolute path."""
    snapshot: str = ""
    at: int | None = None
    at_text: str = ""
    saved_at: float = 0.0
    """The Unix time of the state's backup, which identifies it."""
    take_over: bool = False
    verdicts: Verdicts | None = None
    node_id: str = ""
    backup_times: dict[str, float] = {}
    """The Unix time of the backup that was chosen for each volume, by name."""
    file_images: list[str] | None = None
    """The images from the backup file, once all are loaded."""
    finished: bool = False
    """Whether the command has run to its end."""
    complete: bool = False
    """Whether no download is left. The cluster's backup settings are then the user's again."""

    def save(self, state: Path) -> None:
        durable.make_directory((state / RESTORE_JOURNAL).parent)
        durable.write(state / RESTORE_JOURNAL, self.model_dump_json(indent=1).encode())


def existing_node(state: Path) -> NodeConfig | None:
    return nodeconfig.load(state) if presence.exists(state / "node.json") else None


def read_journal(state: Path) -> Journal | None:
    """Return the journal of the restore that has created this node, or was about to."""
    try:
        journal = Journal.model_validate_json((state / RESTORE_JOURNAL).read_bytes())
    except FileNotFoundError:
        return None
    except ValidationError:
        raise Fatal(f"{state / RESTORE_JOURNAL} is damaged: delete it, or {START_AGAIN}") from None
    config = existing_node(state)
    return journal if config is None or config.node_id == journal.node_id else None


@contextmanager
def workspace(state: Path) -> Generator[Path]:
    """Yield an empty directory for the downloaded state. Raises Conflict while another restore of this node runs.

    The directories of killed restores are deleted, because they hold the cluster's keys."""
    prefix = f"pyswarm-restore.{hashlib.sha256(bytes(state.resolve())).hexdigest()[:12]}."
    with tempfile.TemporaryDirectory(prefix=prefix, dir=ON_DISK) as name:
        lock = supervisor.hold(Path(name, "lock"))
        assert lock is not None, "the directory is new"
        with closing_fd(lock):
            for other in ON_DISK.glob(f"{prefix}*"):
                if other != Path(name) and other.lstat().st_uid == os.geteuid():
                    if pid := supervisor.holder(other / "lock"):
                        raise Conflict(
                            f"a restore is still running as process {pid}: wait for it, or stop it"
                        )
                    shutil.rmtree(other, ignore_errors=True)
            yield Path(name)
