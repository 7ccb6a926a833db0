"""Copies files that are in use to the node's disk, all as of one moment, and packs the archive from there.

A first pass copies the idle files while the container runs. It is frozen only for the second, which copies the rest,
and never waits for the client. This runs in `archive_helper`, and imports only the standard library."""

import io
import os
import shutil
import sqlite3
import tarfile
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, BinaryIO

from node_agent.archive import tar_files
from node_agent.archive.streams import CHUNK_SIZE
from node_agent.archive.tar_files import HelperError

IDLE_AFTER = 60.0
"""Seconds without a change after which a file's times show the next one. Writes to a mapped page do not update them
until the kernel has flushed it, which takes half of that."""
_JOURNALS = ("-wal", "-journal")
_NOBODY = 65534


class Stage(tarfile.TarFile):
    """Takes the place of an archive for `tar_files.pack`, and keeps each file's content in a directory."""

    def __init__(self, directory: int, reserve: int) -> None:
        """`directory` is the descriptor of a new directory, on whose disk `reserve` bytes must stay free."""
        super().__init__(fileobj=io.BytesIO(), mode="w")
        self._directory, self._reserve = directory, reserve
        self._is_frozen = False
        self._idle_since = os.fstat(directory).st_ctime - IDLE_AFTER
        self._entries: list[tuple[tarfile.TarInfo, str | None]] = []
        """The archive's members, each with the name of its content's copy."""
        self._copies: set[str] = set()

    def copy_idle(self, path: str) -> None:
        with suppress(OSError):  # a file has vanished; any other error returns in the second pass
            tar_files.pack(self, path, "idle")

    def copy_rest(self, path: str, name: str) -> None:
        """Complete the copy. Nothing may write meanwhile."""
        self._is_frozen = True
        # Otherwise each file would become a hard link to its entry in the first pass.
        self.inodes.clear()  # pyright: ignore[reportAttributeAccessIssue]  # the stubs lack it
        tar_files.pack(self, path, name)
        if self._entries[0][0].isreg():
            for journal in _JOURNALS:
                with suppress(FileNotFoundError):
                    tar_files.pack(self, path + journal, journal)

    def addfile(self, tarinfo: tarfile.TarInfo, fileobj: Any = None) -> None:  # Any: an open file
        copy = None
        if tarinfo.isreg() and tarinfo.size:
            status = os.fstat(fileobj.fileno())
            if not self._is_frozen and status.st_ctime > self._idle_since:
                return
            copy = f"{status.st_dev}-{status.st_ino}-{status.st_ctime_ns}"
            if copy not in self._copies:
                self._store(fileobj, copy, tarinfo.size)
        if self._is_frozen:
            self._entries.append((tarinfo, copy))

    def _store(self, file: BinaryIO, copy: str, size: int) -> None:
        disk = os.fstatvfs(self._directory)
        if size > disk.f_bavail * disk.f_frsize - self._reserve:
            raise HelperError(
                "NoSpace", "the files are in use, and the node has no room for a snapshot of them"
            )
        with open(os.open(copy, os.O_WRONLY | os.O_CREAT, 0o600, dir_fd=self._directory), "wb") as target:
            os.fchown(target.fileno(), _NOBODY, _NOBODY)
            shutil.copyfileobj(file, target, CHUNK_SIZE)
        self._copies.add(copy)

    def write_to(self, tar: tarfile.TarFile) -> None:
        """Add the copy to an archive. Afterwards the process has no privileges, and cannot reach the container."""
        os.fchdir(self._directory)
        os.chroot(".")
        os.chown(".", _NOBODY, _NOBODY)
        os.setgroups([])
        os.setgid(_NOBODY)
        os.setuid(_NOBODY)
        if self._entries[0][0].isreg():
            self._apply_journals()
        for member, copy in self._entries:
            with open(copy, "rb") if copy else io.BytesIO() as content:
                tar.addfile(member, content)

    def _apply_journals(self) -> None:
        """Bring a single SQLite file up to date. Alone it lacks the latest commits, or has half of one."""
        (database, copy), *journals = self._entries
        del self._entries[1:]
        if copy is None or not any(content for _, content in journals):
            return
        for journal, content in journals:
            if content:
                Path(content).rename(copy + journal.name)
        try:
            with closing(sqlite3.connect(f"/{copy}")) as connection:
                connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
                connection.execute("PRAGMA schema_version")  # any read rolls an unfinished transaction back
        except sqlite3.Error as error:
            problem = f"cannot apply the journal of {database.name} ({error}): copy its directory instead"
            raise HelperError("Invalid", problem) from None
        database.size = Path(copy).stat().st_size
