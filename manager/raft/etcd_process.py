"""Runs the manager's etcd as a child process: checks, starts, supervises and stops it.

Even if the manager or etcd is killed, no etcd process is left behind, and two never share a data directory:
- The kernel sends etcd SIGKILL when the thread that started it exits (`setpriv --pdeathsig`), so start etcd from the
  main thread. No data is lost, because etcd syncs to disk before it responds.
- etcd inherits a file lock from the manager, and the next start waits until that lock is released."""

import asyncio
import contextlib
import fcntl
import logging
import os
import shutil
import signal
from collections.abc import Iterable, Mapping
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from manager.raft import log_settings
from manager.raft.etcd_config import EtcdConfig, arguments
from manager.raft.etcd_errors import PeersUnreachable, damaged, diagnose
from manager.raft.versions import Version, check_data, check_version, parse_version, version_text
from manager.raft.write_ahead_log import impossible_record
from manager.store.etcd_client import EtcdClient
from pyswarm.errors import Fatal, Unavailable
from pyswarm.host import full_disk, presence
from pyswarm.host.deadline import IdleDeadline, any_busy
from pyswarm.host.descriptors import closing_fd
from pyswarm.host.nodeconfig import write_private
from pyswarm.host.subprocesses import DIE_WITH_PARENT, require_program, spawn
from pyswarm.plumbing.concurrency import unbroken, within
from pyswarm.transport.pki import KeyPair, revocation_list
from pyswarm.transport.rpc import TLS

log = logging.getLogger(__name__)
LOG_LIMIT = 2 * 1024**2
LOGS_KEPT = 3

_BACKOFF_FIRST, _BACKOFF_MAX = 0.05, 5.0
_HEALTHY_AFTER = 10.0
"""Seconds after which a running etcd counts as healthy, and the restart backoff is reset."""
_EMPTY_CRL_DATE = 1_600_000_000.0
"""The date of an empty revocation list. Any time in the past works."""
_LOCK_WAIT = 10.0
_STOP_WAIT = 3.0
_RESTART_WAIT = 30.0


# -------------------------------------------------------------------------------------------- the binary


async def find_etcd() -> tuple[str, Version]:
    """Return the path and version of the installed etcd. Raises MissingProgram or Fatal."""
    path = require_program("etcd", "etcd-server", "the managers store the cluster's state in etcd")
    require_program("setpriv", "util-linux", "it is needed to stop etcd when the manager exits")
    async with spawn(path, "--version", stderr=asyncio.subprocess.STDOUT) as process:
        output, _ = await process.communicate()
    version = parse_version(output.decode(errors="replace"))
    check_version(version)
    return path, version


# ------------------------------------------------------------------------------------------- the process


class EtcdProcess:
    """One etcd child process. Call `start`, run `supervise` in a task, and call `stop` at the end."""

    def __init__(self, config: EtcdConfig, tls: TLS) -> None:
        self.config = config
        self.restarts = 0
        self.recent_failure = ""
        """Why etcd last exited, if that was recent."""
        self.tls = tls
        """The certificate that etcd presents, and the root CAs that it will trust after its next start."""
        self.trusted = tls.ca
        """The root CAs (PEM) that etcd loaded when it started."""
        self._program: tuple[str, Version] | None = None
        self._process: asyncio.subprocess.Process | None = None
        self._spawning = asyncio.Lock()
        self._started_at = 0.0
        self._log_start = 0
        self._lock: int | None = None
        self._stopping = False
        self._restarting = False

    @property
    def pid(self) -> int | None:
        """The child's process id while it runs."""
        process = self._process
        return process.pid if process is not None and process.returncode is None else None

    async def start(self, *, force_new_cluster: bool = False, timeout: float = 30.0) -> None:
        """Start etcd and wait until it responds. This does not require a quorum; see `wait_ready`.

        Raises MissingProgram, Fatal (damaged data, or another manager using the directory) or Unavailable."""
        self._stopping = False
        self._program = await find_etcd()
        self._prepare()
        try:
            await self._acquire()
            await asyncio.to_thread(self._check_data)
            await self._launch(force_new_cluster)
            await self._wait_responding(timeout)
        except BaseException:
            await self.stop()
            raise

    async def wait_ready(self, timeout: float = 30.0) -> None:
        """Wait until this member knows a leader. Raises Unavailable if too few managers are up."""
        async with self._client() as client:
            deadline = self._deadline(timeout)
            while not deadline.expired():
                if await client.has_leader(self.config.local_endpoint):
                    return
                await asyncio.sleep(0.05)
        raise Unavailable(
            full_disk.problem(self.config.directory)
            or "the managers have no quorum: more than half of them must be up; start the other managers, or "
            "if they are permanently lost run `pyswarm init --force-new-cluster` on this manager"
        )

    async def check_log_length(self) -> None:
        """Raise DataDamaged if a single, ready member's log ends before its snapshot. etcd starts on such a log, but
        ignores all writes. In a group, the leader's messages make it fail instead."""
        async with self._client() as client:
            status = await client.status(self.config.local_endpoint)
        for snapshot in self.config.data_dir.glob(f"member/snap/*-{'[0-9a-f]' * 16}.snap"):
            if status is not None and status.raftIndex < int(snapshot.stem[-16:], 16):
                raise damaged(self.config.directory, "its write-ahead log ends before its snapshot")

    async def supervise(self) -> None:
        """Restart etcd with backoff whenever it exits, and rotate its log. Runs until cancelled or stopped. Raises
        Fatal if a restart cannot help."""
        delay = _BACKOFF_FIRST
        loop = asyncio.get_running_loop()
        while not self._stopping:
            await self._until_exit()
            if self._stopping:
                return
            reason = diagnose(self._new_log(), self.config.directory)
            if isinstance(reason, Fatal):
                raise reason
            if not self._restarting:
                log.warning("%s; restarting etcd", reason)
                self.recent_failure = str(reason)
            delay = _BACKOFF_FIRST if loop.time() - self._started_at > _HEALTHY_AFTER else delay
            await asyncio.sleep(delay)
            delay = min(delay * 2, _BACKOFF_MAX)
            await asyncio.to_thread(self._check_log)
            if self._stopping:
                return
            await self._launch(False)
            self._restarting = False
            self.restarts += 1

    async def stop(self) -> None:
        """Stop etcd gracefully, or kill it after 3 seconds. Does nothing if it is not running."""
        self._stopping = True
        async with self._spawning:
            process, self._process = self._process, None
        if process is not None and process.returncode is None:
            await unbroken(_terminate(process))
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def update_tls(self, tls: TLS) -> None:
        """Install a renewed certificate, which etcd reloads for each connection. New trusted roots need a `restart`."""
        self.tls = tls
        self._write_tls()

    async def restart(self) -> None:
        """Stop etcd gracefully, and wait until `supervise` has restarted it and it responds. Raises Unavailable if it
        does not."""
        process = self._process
        if process is None or self._stopping:
            return
        self._restarting = True
        await unbroken(_terminate(process))
        deadline = self._deadline(_RESTART_WAIT)
        async with self._client() as client:
            while not deadline.expired() and not self._stopping:
                if self._process is not process and await client.status(self.config.local_endpoint, 1.0):
                    return
                await asyncio.sleep(0.03)
        raise Unavailable(
            f"etcd does not answer, although it was restarted {deadline.elapsed:.0f} s ago; {self._log_hint()}"
        )

    def set_revoked(self, serials: Iterable[str], now: float) -> None:
        """Write the list of revoked certificates that etcd must reject, given their hexadecimal serial numbers. etcd
        rereads the list for each connection, and the list survives restarts."""
        # etcd does not verify the list's signature, so our own key is enough; most managers never decrypt the CA's.
        signer = KeyPair(self.tls.cert, self.tls.key)
        self._write_revoked(revocation_list(signer, serials, now))

    def _write_revoked(self, pem: bytes) -> None:
        """Write the certificate revocation list for etcd. It is converted to DER, which every etcd release can read,
        even from a file named `crl.pem`."""
        data = x509.load_pem_x509_crl(pem).public_bytes(Encoding.DER)
        _write_changed(self.config.directory / "tls/crl.pem", data)

    # ------------------------------------------------------------------------------------- preparation

    def _prepare(self) -> None:
        for directory in (self.config.directory, self.config.data_dir, self.config.directory / "tls"):
            directory.mkdir(parents=True, exist_ok=True)
            directory.chmod(0o700)
        self._write_tls()
        revoked = self.config.directory / "tls/crl.pem"
        if not presence.exists(revoked):
            self.set_revoked((), _EMPTY_CRL_DATE)
        elif (known := revoked.read_bytes()).startswith(b"-----BEGIN"):
            self._write_revoked(known)

    def _write_tls(self) -> None:
        tls = self.config.directory / "tls"
        if self.config.tls_key != tls / "key.pem":
            (tls / "key.pem").unlink(missing_ok=True)
            self.config.tls_key.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        for path, data in (
            (tls / "ca.pem", self.tls.ca),
            (self.config.tls_key, self.tls.key),
            (tls / "cert.pem", self.tls.cert),
        ):
            _write_changed(path, data)

    async def _acquire(self) -> None:
        """Take the directory's lock, which an exiting etcd may still hold. An orphaned etcd is killed."""
        path = self.config.directory / "lock"
        lock = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        loop = asyncio.get_running_loop()
        deadline = loop.time() + _LOCK_WAIT
        try:
            while not _try_lock(lock):
                holder = _read_pids(self.config.directory / "pid")
                if holder is not None and _is_orphan(*holder, self.config.data_dir):
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(holder[0], signal.SIGKILL)
                if loop.time() > deadline:
                    raise Fatal(
                        f"{self.config.directory} is in use by another manager"
                        + (f" (pid {holder[1]}, etcd {holder[0]})" if holder else "")
                        + ": stop that manager first"
                    )
                await asyncio.sleep(0.02)
        except BaseException:
            os.close(lock)
            raise
        self._lock = lock

    def _check_data(self) -> None:
        """Raise Fatal if the write-ahead log is missing (etcd would silently start empty) or damaged, or the data is
        from an incompatible version."""
        if not presence.exists(self.config.directory / "begun"):
            return
        self._check_log()
        assert self._program is not None
        version_file = self._version_file
        check_data(version_file.read_text() if presence.exists(version_file) else "", self._program[1])

    def _check_log(self) -> None:
        wal = self.config.data_dir / "member/wal"
        if (newest := max(wal.glob("*.wal"), default=None)) is None:
            raise damaged(self.config.directory, f"no write-ahead log in {wal}")
        if (offset := impossible_record(newest)) is not None:
            raise damaged(self.config.directory, f"{newest.name} has an invalid record at byte {offset}")

    @property
    def _version_file(self) -> Path:
        """The file with the version of etcd that wrote the data."""
        return self.config.directory / "version"

    # -------------------------------------------------------------------------------------- the child

    async def _launch(self, force_new_cluster: bool) -> None:
        """Start the etcd process. The spawn finishes even if the caller is cancelled, and `stop` waits for it. So
        `stop` never misses a process that was just starting."""
        async with self._spawning:
            await unbroken(self._spawn(force_new_cluster))

    async def _spawn(self, force_new_cluster: bool) -> None:
        assert self._program is not None and self._lock is not None
        path, version = self._program
        settings = log_settings.load(self.config.directory)
        flags = arguments(self.config, version, force_new_cluster, settings)
        trusted = (self.config.directory / "tls/ca.pem").read_bytes()
        output = os.open(self.config.log, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        with closing_fd(output):
            self._log_start = os.fstat(output).st_size
            self._process = await asyncio.create_subprocess_exec(  # noqa: TID251 - `stop` ends it
                *(*DIE_WITH_PARENT, path, *flags),
                stdin=asyncio.subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=_environment(),
                cwd=self.config.directory,
                start_new_session=True,
                pass_fds=(self._lock,),
            )
        self._started_at = asyncio.get_running_loop().time()
        self.trusted = trusted
        # On a full disk the manager must stay up, to tell its clients why etcd keeps exiting.
        with contextlib.suppress(OSError):
            (self.config.directory / "pid").write_text(f"{self._process.pid} {os.getpid()}\n")
        _write_changed(self.config.directory / "trusted.pem", trusted)

    async def _wait_responding(self, timeout: float) -> None:
        deadline = self._deadline(timeout)
        async with self._client() as client:
            while not deadline.expired():
                if self.pid is None:
                    reason = diagnose(self._new_log(), self.config.directory)
                    if not isinstance(reason, PeersUnreachable):
                        raise reason
                    await asyncio.sleep(0.2)
                    await self._launch(False)
                if status := await client.status(self.config.local_endpoint, 1.0):
                    self._record_initialized(f"{status.header.member_id:x}")
                    return
                await asyncio.sleep(0.03)
        raise Unavailable(f"etcd did not answer within {deadline.elapsed:.0f} s; {self._log_hint()}")

    def _deadline(self, seconds: float) -> IdleDeadline:
        """Return a timeout of `seconds` that counts only the time in which etcd is idle.

        While etcd uses the CPU or the disk, for example to replay a long log, the timeout is extended, up to a limit.
        """
        return IdleDeadline(seconds, lambda: any_busy([self.pid] if self.pid else []))

    def _log_hint(self) -> str:
        """Return text to append to an error message, with the path and the last line of etcd's log. The path alone
        would not be enough, because `pyswarm init` deletes the log file when it fails."""
        last = self._new_log().strip().rpartition("\n")[2]
        return f"etcd's log is {self.config.log}" + (f" and ends with: {last[:500]}" if last else "")

    def _record_initialized(self, member_id: str) -> None:
        """Record that the data directory is initialized, and its member id."""
        member = self.config.directory / "member"
        if not presence.exists(member):
            write_private(member, member_id.encode())
        _write_changed(self.config.directory / "begun", b"")
        assert self._program is not None
        _write_changed(self._version_file, version_text(self._program[1]).encode())

    def _client(self) -> EtcdClient:
        return EtcdClient([self.config.local_endpoint], self.tls)

    async def _until_exit(self) -> None:
        """Wait until the child exits, rotating its log meanwhile."""
        while (process := self._process) is not None:
            self._rotate_log()
            if await within(_HEALTHY_AFTER, process.wait()):
                return
            self.recent_failure = ""

    def _new_log(self) -> str:
        """Return what etcd has logged since it was last started, at most the last 64 KiB."""
        with contextlib.suppress(FileNotFoundError), open(self.config.log, "rb") as file:
            end = file.seek(0, os.SEEK_END)
            file.seek(max(min(self._log_start, end), end - 65_536))
            return file.read().decode(errors="replace")
        return ""

    def _rotate_log(self) -> None:
        """Rotate a large log by copying and truncating it, because etcd keeps the file open for appending."""
        log = self.config.log
        if not log.exists() or log.stat().st_size < LOG_LIMIT:
            return
        for number in range(LOGS_KEPT - 1, 0, -1):
            older = log.with_suffix(f".log.{number}")
            if older.exists():
                older.replace(log.with_suffix(f".log.{number + 1}"))
        shutil.copyfile(log, log.with_suffix(".log.1"))
        log.with_suffix(".log.1").chmod(0o600)
        os.truncate(log, 0)
        self._log_start = 0


def _environment() -> Mapping[str, str]:
    """Return etcd's environment. ETCD_ variables are removed, so that only the flags configure etcd. GOMAXPROCS
    defaults to 1, because one Go thread is as fast as several for a manager's load, and uses a fifth less CPU when
    idle."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
    inherited.pop("NOTIFY_SOCKET", None)  # systemd accepts notifications only from the manager itself
    return {"GOMAXPROCS": "1", **inherited}


async def _terminate(process: asyncio.subprocess.Process) -> None:
    for signum in (signal.SIGTERM, signal.SIGKILL):
        with contextlib.suppress(ProcessLookupError):
            process.send_signal(signum)
            process.send_signal(signal.SIGCONT)  # a stopped process handles SIGTERM only after SIGCONT
        if await within(_STOP_WAIT, process.wait()):
            return


def _write_changed(path: Path, data: bytes) -> None:
    """Write a file unless it already has this content."""
    if not path.exists() or path.read_bytes() != data:
        write_private(path, data)


def _try_lock(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _read_pids(path: Path) -> tuple[int, int] | None:
    """Return the last recorded pids of etcd and of the manager that started it."""
    try:
        etcd, manager = path.read_text().split()
        return int(etcd), int(manager)
    except OSError, ValueError:
        return None


def _is_orphan(etcd: int, manager: int, data_dir: Path) -> bool:
    """Return whether the process `etcd` is an etcd that uses `data_dir` and has outlived its parent. `etcd` and
    `manager` are the pids of the process and of its original parent."""
    try:
        command = Path(f"/proc/{etcd}/cmdline").read_bytes().split(b"\0")
        stat = Path(f"/proc/{etcd}/stat").read_text()
    except OSError:
        return False
    parent = int(stat.rpartition(")")[2].split()[1])
    return f"--data-dir={data_dir}".encode() in command and parent != manager
