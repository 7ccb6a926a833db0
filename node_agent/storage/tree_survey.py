"""Finds out whether a volume can take files back from its earlier copies. Blocking.

A database cannot: it may replay an old log or segment that returns. So every sign of one counts, whatever its kind."""

import os
import posixpath
import stat
from pathlib import Path

from node_agent.storage import confined
from pyswarm.api.node_commands import SurveyedFiles
from pyswarm.host.path_status import PLACEHOLDERS
from pyswarm.rules.data.engines import DATABASE_SUFFIXES, SERVER_FILES

_NAMES = SERVER_FILES | {"CURRENT", "LOCK", "MANIFEST", "wal", "write.lock"}
_SUFFIXES = (*DATABASE_SUFFIXES, "-wal", ".wal")


def survey_tree(root: Path) -> SurveyedFiles:
    locked, changed_at = _list_locked(), root.stat().st_ctime
    for path, status in confined.walk(root):
        name = posixpath.basename(path)
        has_name = name in _NAMES or (name.endswith(_SUFFIXES) and name not in PLACEHOLDERS)
        # Almost every database locks a file while it runs, to keep a second process out.
        if has_name or _identify(status) in locked:
            return {"has_database": True, "changed_at": changed_at}
        if stat.S_ISDIR(status.st_mode):
            changed_at = max(changed_at, status.st_ctime)
    return {"has_database": False, "changed_at": changed_at}


def _list_locked() -> set[str]:
    """Return the files on which a process has a lock, as `_identify` names them. See proc_locks(5)."""
    return {line.split()[-3] for line in Path("/proc/locks").read_text().splitlines()}


def _identify(status: os.stat_result) -> str:
    return f"{os.major(status.st_dev):02x}:{os.minor(status.st_dev):02x}:{status.st_ino}"
