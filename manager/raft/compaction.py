"""Keeps etcd's database small. etcd itself limits its history only by count, and never shrinks its file."""

import shutil
from contextlib import suppress
from pathlib import Path

from manager.store import Compacted
from manager.store.etcd_client import COMPACT, DEFRAGMENT, EtcdClient
from manager.store.etcd_pb import rpc_pb2 as pb

SLACK = 16 << 20
"""The bytes of history, and of unused pages, that are tolerated."""
MAX_DEFRAGMENTED = 128 << 20
"""Defragmenting more data would block etcd for over a second. A larger database only reuses its free pages."""
_DEFRAGMENT_TIMEOUT = 60.0


def should_defragment(size: int, in_use: int, disk_free: int) -> bool:
    """Return whether the file is mostly unused, and the disk has room for the copy that defragmenting makes."""
    return (
        size - in_use > max(SLACK, in_use) and in_use <= MAX_DEFRAGMENTED and disk_free > 2 * in_use + SLACK
    )


class Compactor:
    """Compacts the history and defragments this manager's member. Call `check` every few seconds."""

    def __init__(self, client: EtcdClient, endpoint: str, directory: Path) -> None:
        self._client = client
        self._endpoint = endpoint
        self._directory = directory
        self._smallest = 0
        """The fewest bytes in use since the last compaction."""
        self._due = 0
        """The revision to compact at the next check. The delay lets current listings and watches pass it."""

    async def check(self, status: pb.StatusResponse) -> None:
        in_use = status.dbSizeInUse
        self._smallest = min(self._smallest, in_use)
        if self._due:
            with suppress(Compacted):
                await self._client.call(COMPACT, pb.CompactionRequest(revision=self._due, physical=True))
            self._due = 0
        elif should_defragment(status.dbSize, in_use, shutil.disk_usage(self._directory).free):
            await self._client.call_member(
                self._endpoint, DEFRAGMENT, pb.DefragmentRequest(), _DEFRAGMENT_TIMEOUT
            )
        if status.leader == status.header.member_id and in_use > self._smallest + SLACK:
            self._due, self._smallest = status.header.revision, in_use
