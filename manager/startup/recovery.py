"""Passes a recovery from the command that asks for it to the manager's next start.

A request is a file in the state directory, and counts only while its command holds a lock on it. The kernel releases
the lock however the command ends, so a recovery cannot begin later, when the other managers may have newer state."""

import logging
import os
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from manager.raft import joining
from manager.startup import bootstrap
from manager.startup.voting import etcd_config
from pyswarm.errors import Conflict
from pyswarm.host import durable, supervisor
from pyswarm.host.nodeconfig import NodeConfig, write_private

log = logging.getLogger(__name__)

RESTORE = Path("manager/restore")
"""The request to replace the store with the records in this file. The other one is `nodeconfig.FORCE_NEW_CLUSTER`."""


@contextmanager
def requesting(config: NodeConfig, request: Path, content: bytes) -> Generator[None]:
    """Make a request for as long as the block runs. The manager must be stopped."""
    path = config.state / request
    if not supervisor.holder(path):
        write_private(path, content)
    if (lock := supervisor.hold(path)) is None:
        raise Conflict("another command is recovering this manager: wait until it has ended")
    try:
        yield
    finally:
        os.close(lock)
        path.unlink(missing_ok=True)


def is_requested(config: NodeConfig, request: Path) -> bool:
    """Return whether a running command makes the request. Removes a request whose command has ended."""
    path = config.state / request
    if supervisor.holder(path):
        return True
    if path.exists():
        log.warning("ignoring the request for %s, because its command has ended", request.name)
        path.unlink(missing_ok=True)
    return False


def begin_restore(config: NodeConfig) -> None:
    """If a restore is requested, set etcd's data aside, and make the backup the first records of a new store."""
    if is_requested(config, RESTORE):
        records = (config.state / RESTORE).read_bytes()
        joining.set_data_aside(etcd_config(config))
        write_private(config.state / bootstrap.RECORDS, records)
        durable.remove(config.state / RESTORE)
