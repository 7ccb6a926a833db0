"""Reports a manager's damaged etcd data, and replaces it with the other managers' copy.

The manager never returns as its old Raft member, which would have forgotten its votes. It asks the leader for a new
membership, and sets its data aside only after a quorum has granted that. Until then it keeps trying its own data."""

import asyncio
import logging
import math
import shlex
import shutil

from manager.data.state_backups import files
from manager.keys.sealer import Sealer
from manager.raft import joining
from manager.startup.voting import etcd_config, has_others, manager_caller
from pyswarm.api import JoinRaftRequest, methods
from pyswarm.docker import human
from pyswarm.errors import PyswarmError
from pyswarm.host import manager_findings
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import SCHEMA_VERSION
from pyswarm.plumbing.concurrency import within
from pyswarm.plumbing.retrying import retry

log = logging.getLogger(__name__)

CONFIRM_WITHIN = 120.0
"""Damage counts as lasting if etcd fails again within this many seconds."""
RETRY = 15.0
"""Seconds between attempts to start etcd on damaged data."""
_LOG_FILES = 128_000_000
"""The bytes that a new etcd member allocates for its log."""


class Repair:
    def __init__(self, config: NodeConfig) -> None:
        self._config = config
        self._failed_at = -math.inf

    async def handle(self, cause: str, sealer: Sealer | None) -> None:
        """Handle one failure of etcd, and return when the manager should start again."""
        config, now = self._config, asyncio.get_running_loop().time()
        confirmed, self._failed_at = now - self._failed_at < CONFIRM_WITHIN, now
        others, lacking = has_others(config), lacking_space(config)
        newest = files.newest_intact(config.state / files.DIRECTORY, sealer)
        advice = remedy(newest, others=others, lacking=lacking)
        manager_findings.report(config.run, "etcd-data", cause, advice)
        if not confirmed:
            log.error("%s. %s", cause, advice)
            await asyncio.sleep(1.0)
        elif not others or lacking:
            await asyncio.sleep(RETRY)
        elif await self._request_new_membership():
            log.warning(
                "rejoining the other managers; the damaged data stays in %s/etcd/former", config.state
            )
            joining.record_removal(etcd_config(config))

    async def _request_new_membership(self) -> bool:
        request = JoinRaftRequest(peer_url=etcd_config(self._config).peer_url, schema_version=SCHEMA_VERSION)
        asking = retry(lambda: manager_caller(self._config)(methods.JOIN, request), PyswarmError, pause=0.5)
        return await within(RETRY, asking)


def lacking_space(config: NodeConfig) -> int:
    """Return the bytes that must be freed before new etcd data fits beside the old."""
    member = etcd_config(config)
    needed = _LOG_FILES + sum(path.stat().st_size for path in member.data_dir.glob("member/snap/db"))
    released = sum(path.stat().st_size for path in member.data_dir.glob(joining.SPARE_LOGS))
    if (member.data_dir / "member").exists():
        released += sum(path.stat().st_size for path in member.directory.glob("former/member/*/*"))
    disk = member.directory if member.directory.exists() else config.state
    return max(0, needed - released - shutil.disk_usage(disk).free)


def remedy(newest: files.BackupFile | None, *, others: bool, lacking: int) -> str:
    file = shlex.quote(str(newest.path)) if newest is not None else "FILE"
    first = f"Free {human.binary_size(lacking)} on its disk first. " if lacking else ""
    if others:
        return (
            f"{first}This manager rejoins by itself while the others have a quorum. If they cannot regain it, run "
            "`pyswarm init --force-new-cluster` on an intact manager or, if none is left, "
            f"`pyswarm restore --force {file}`"
        )
    which = "the newest automatic backup" if newest is not None else "a backup of your own"
    return f"{first}Restore {which} with `pyswarm restore {file}`, which keeps volumes, images and workers"
