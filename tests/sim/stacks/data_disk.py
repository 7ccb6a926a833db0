"""The disk that holds a simulated node's volumes. The agent's real rules decide whether a task waits for it.

Node commands still reach the volumes while it is missing."""

from node_agent.task_storage.disks import rules
from node_agent.task_storage.disks.rules import FileSystem, PathRecord, PathState
from pyswarm.objects import Reason
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

MOUNT_POINT = "/var/lib/pyswarm/agent/volumes"
_DATA = FileSystem(mount_point=MOUNT_POINT, type="xfs", name="data")
_ROOT = FileSystem(mount_point="/", type="ext4", name="root")


class DataDisk:
    def __init__(self) -> None:
        self.is_mounted, self.is_in_fstab = True, False
        self._record = PathRecord()
        """It is on the root disk, and survives a power cut."""

    def _state(self) -> PathState:
        """The node never gets to see the data, as if the power failed right after each first write."""
        if self.is_mounted:
            return PathState(file_system=_DATA, has_content=False)
        entry = MOUNT_POINT if self.is_in_fstab else None
        return PathState(file_system=_ROOT, has_content=False, unmounted_entry=entry)

    def find_missing(self) -> Reason | None:
        disk = rules.find_missing_disk(self._state(), self._record)
        return disk and reason(
            Code.WAITING_FOR_DISK, disk=disk.mount_point, problem=disk.problem, source="a volume"
        )

    def record_start(self) -> None:
        self._record = rules.record_start(self._state(), self._record)
