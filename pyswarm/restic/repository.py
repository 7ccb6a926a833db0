"""Run restic on a repository, and stop it when it makes no progress."""

import asyncio
import json
import logging
import os
import re
import signal
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from pyswarm.errors import Invalid
from pyswarm.host.spooling import spool_directory
from pyswarm.host.subprocesses import require_program, spawn
from pyswarm.plumbing.concurrency import both, first_result, run_concurrently, unbroken, until_first, within
from pyswarm.restic.meter import Meter, io_counters
from pyswarm.rules.backups.secret_file import assignments, check_new_password, without_exports
from pyswarm.transport import node_proxy

log = logging.getLogger(__name__)

STALL_TIMEOUT = 120.0
"""Seconds without progress after which restic is stopped. A slow backup may take as long as it needs."""
_PROGRESS = 16 * 1024
"""How many bytes restic must read or write for that to count as progress. It is more than zero, because even an idle Go
program does a little I/O on an internal pipe.
"""
_CHUNK = 256 * 1024
_MAX_IDS = 10_000
_GRACE = 5.0
"""Seconds that an interrupted restic gets to remove its lock."""
CHECK_TIMEOUT = 45.0
"""Seconds that a destination gets to answer while it is being checked."""
_BAD_URL = re.compile(rb'parsing repository location failed: .*parse "')
_RETRY = re.compile(rb"returned error, retrying after \S+ (.*)\n")
"""Matches the warning that restic prints before it repeats a request, which it does for up to 15 minutes."""
_LOCK_PAUSES = (0.2, 1.0, 2.0)
"""Seconds between the attempts of a command that meets another client's lock."""
_LOCK_CONFLICT = re.compile(rb"Load\(<lock/.*returned error|repository is already locked")
"""Matches a lock that is held, or was removed after restic listed it. Before 0.17, restic asks for a removed lock for a
minute."""
_REFUSED_DELETION = re.compile(
    rb"Remove\(<(?:snapshot|index)/\S+ (?:returned error, retrying after \S+|failed:) "
    rb"(.*(?:denied|forbidden|unauthorized|not permitted|\b403\b).*)\n",
    re.IGNORECASE,
)
"""Matches an append-only destination's answer. restic 0.14 would retry, and 0.18 would report success."""
_STACK_FRAME = re.compile(rb"^\S+\n\t.*\.(?:go|s):\d+.*\n?", re.MULTILINE)
_NO_CONFIG = "unable to open config file"
_MISSING = re.compile(
    rf"Fatal: repository does not exist|The specified bucket does not exist|{_NO_CONFIG}: (?!.*\bdial ).*"
    r"(no such file or directory|(file|specified key|<config/\w*>) does not exist|object doesn't exist"
    r"|Object Not Found|: not found|[ =]404\b)"
)
"""Matches each kind of destination's answer for an absent file. restic itself tells it from other failures only since
0.17, and until 0.18 asks "Is there a repository" after all of them."""
_LOST_PACK = re.compile(rb"^pack [0-9a-f]+: (?:does not exist|unexpected file size)", re.MULTILINE)
_UNINDEXED_PACK = re.compile(rb"not referenced in any index|additional files were found")
_UNINDEXED_DATA = re.compile(r"Unknown blob|not found in repo|index is not complete")
"""Matches the error for a snapshot whose data the index does not list. restic refuses to prune such a repository."""
_WRONG_KEY = re.compile(r"config or key ([0-9a-f]+) is damaged")
"""Matches the error for a key that does not decrypt the repository's config. `init` writes the key first, so an
interrupted one leaves such a key behind, and restic tries no further key."""
_VARIABLE = re.compile(r"((RESTIC|AWS|B2|AZURE|GOOGLE|OS|ST|RCLONE)_[A-Z0-9_]+|GOGC|GOMEMLIMIT|GOMAXPROCS)\Z")
"""Matches the environment variables that restic reads, and the Go variables that limit its memory."""
_BUCKET_LOOKUP = "RESTIC_S3_BUCKET_LOOKUP"
"""A variable of our own for restic's option `s3.bucket-lookup`, which has none. Some providers require `dns`."""
_PROXY_VARIABLES = ("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")
_JAIL = """
target=$(pwd -P)
mount --no-mtab --bind "$target" "$target"
mount --no-mtab -o remount,bind,nodev,nosymfollow "$target"
cd "$target"
exec "$@"
"""
"""Runs a command for which no link or device in the working directory leads out of it. Any node can forge a snapshot,
and restic restores as root. There is no chroot, because ssh, rclone and password commands need the node's files."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Repository:
    """The restic repository that holds the backups of a volume or of the cluster's state."""

    to: str
    secret: str = field(repr=False)
    """NAME=value lines for restic's environment."""
    volume: str = ""
    series: str = ""
    """Identifies this volume's backups among those of earlier volumes with the same name. See
    `pyswarm.objects.VolumeBackups.series`.
    """

    stack: str = ""
    """The volume's stack, in a repository that all stacks share. Backups from outside that stack are hidden."""
    launcher: Sequence[str] = ()
    """A command that prepares restic's view of the files, and then executes its remaining arguments."""

    def environment(self, cache: Path) -> Mapping[str, str]:
        """Return the environment variables for running restic, including those in the backup secret (`NAME=value`
        lines), which override the node's HTTP proxy.

        Raises Invalid if a line of the secret does not set a restic variable, or if the secret gives no password.
        """
        found = {
            "PATH": os.environ.get("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"),
            "HOME": "/root",
            "TZ": "UTC",
            "TMPDIR": spool_directory(),  # holds the packs that wait for their upload: about 100 MiB
            **node_proxy.current().environment(),
        }
        # The leader has checked a volume's secret and removed `export`. Removing more would uncover unchecked lines.
        secret = self.secret if self.volume else without_exports(self.secret)
        for number, name, value in assignments(secret):
            is_proxy = name.isascii() and name.upper() in _PROXY_VARIABLES
            if value is None or not (is_proxy or _VARIABLE.match(name)) or "\0" in value:
                raise Invalid(
                    f"line {number} of the backup's secret must be NAME=value, where NAME is one of restic's "
                    "environment variables"
                )
            found |= dict.fromkeys((name.upper(), name.lower()) if is_proxy else (name,), value)
        if not any(name.startswith("RESTIC_PASSWORD") for name in found):
            raise Invalid(
                "the backup's secret has no RESTIC_PASSWORD: add the password that restic encrypts the backups with"
            )
        return {**found, "RESTIC_REPOSITORY": self.to, "RESTIC_CACHE_DIR": str(cache)}


class _LockConflict(Exception):
    """restic met another client's lock, before it changed anything."""


async def run_restic(
    repository: Repository,
    cache: Path,
    directory: Path,
    *arguments: str,
    retry: bool = True,
    meter: Meter | None = None,
) -> str:
    """Run restic and return its standard output. It is started again if it meets another client's lock, or if
    it only reads and the index lacks its data.

    Raises Invalid if restic fails or stops making progress, and without `retry` as soon as a request fails."""
    run = partial(_run_past_locks, repository, cache, directory, arguments, meter, retry=retry)
    return await _with_returned_packs(repository, run, repeat="--no-lock" in arguments)


async def _with_returned_packs[T](
    repository: Repository, run: Callable[[], Awaitable[T]], *, repeat: bool
) -> T:
    """Call `run`. If the index lacks its data, add the files that are back since `repair_index` removed them."""
    try:
        return await run()
    except Invalid as error:
        if not _UNINDEXED_DATA.search(str(error)):
            raise
        remedy = ""
        try:
            if _UNINDEXED_PACK.search(await _compare_index(repository, None)):
                await _rebuild_index(repository)
        except Invalid as refusal:  # the new index may be there nevertheless, from this client or another
            remedy = f". Run `restic rebuild-index` on the repository, which failed here ({refusal})"
        if not repeat:
            raise
    try:
        return await run()
    except Invalid as error:
        raise Invalid(f"{error}{remedy}") from None


async def _run_past_locks(
    repository: Repository,
    cache: Path,
    directory: Path,
    arguments: Sequence[str],
    meter: Meter | None,
    *,
    retry: bool,
) -> str:
    attempt = partial(_attempt, repository, cache, directory, retry=retry)
    for pause in _LOCK_PAUSES:
        with suppress(_LockConflict):
            return await attempt(arguments, meter, last=False)
        await asyncio.sleep(pause)
        # restic leaves its own lock behind if it is interrupted while it reads the others.
        await attempt(("--no-cache", "unlock"), None, last=True)
    return await attempt(arguments, meter, last=True)


async def _attempt(
    repository: Repository,
    cache: Path,
    directory: Path,
    arguments: Sequence[str],
    meter: Meter | None,
    *,
    retry: bool,
    last: bool,
) -> str:
    errors = bytearray()

    def examine(line: bytes) -> None:
        errors.extend(line)
        if _LOCK_CONFLICT.search(line):
            if not last:
                raise _LockConflict
        elif refusal := _REFUSED_DELETION.search(line):
            raise Invalid(f"the destination refuses deletions: {refusal[1].decode(errors='replace')}")
        elif not retry and (warning := _RETRY.search(line)):
            raise Invalid(f"restic: {warning[1].decode(errors='replace')}")

    async with _spawn(repository, cache, directory, arguments, meter is not None) as process:
        output = await first_result(_communicate(process, examine, meter), _until_stalled(process.pid, meter))
    if output is None or process.returncode:
        raise _failure(errors, None if output is None else process.returncode)
    return output.decode(errors="replace")


async def stream_restic(repository: Repository, cache: Path, *arguments: str) -> AsyncGenerator[bytes]:
    """Yield restic's standard output in chunks, at the reader's pace. Raises Invalid like `run_restic`."""
    async with _spawn(repository, cache, Path("/"), arguments) as process:
        assert process.stdout is not None and process.stderr is not None, "both are pipes"
        async with run_concurrently(process.stderr.read()) as (errors,):
            while chunk := await first_result(process.stdout.read(_CHUNK), _until_stalled(process.pid)):
                yield chunk
            if chunk is None:
                raise _failure(b"", None)
            if code := await process.wait():
                raise _failure(await errors, code)


async def read_snapshot(repository: Repository, snapshot: str) -> None:
    """Download a whole snapshot and discard it. restic checks each blob against its hash. Raises Invalid."""
    arguments = ("--no-cache", "dump", "--no-lock", "--", snapshot, "/")

    async def read() -> None:
        async with aclosing(stream_restic(repository, Path("/"), *arguments)) as chunks:
            async for _ in chunks:
                pass

    await _with_returned_packs(repository, read, repeat=True)


@asynccontextmanager
async def _spawn(
    repository: Repository, cache: Path, directory: Path, arguments: Sequence[str], metered: bool = False
) -> AsyncGenerator[asyncio.subprocess.Process]:
    program = require_program("restic", "restic", "pyswarm needs it for backups")
    environment = repository.environment(cache)
    if metered:  # status lines in spite of --quiet
        environment = {**environment, "RESTIC_PROGRESS_FPS": "1"}
    lookup = environment.get(_BUCKET_LOOKUP)
    options = (f"--option=s3.bucket-lookup={lookup}",) if lookup else ()
    command = (*repository.launcher, *_jail_for(arguments), program, "--quiet", *options, *arguments)
    async with spawn(*command, cwd=directory, env=environment) as process:
        try:
            yield process
        finally:
            await unbroken(_interrupt(process))


def _jail_for(arguments: Sequence[str]) -> Sequence[str]:
    """Return the command prefix that confines root's `restore`, whose target must be in the working directory."""
    if next(word for word in arguments if not word.startswith("-")) != "restore" or os.geteuid():
        return ()
    # As a slave, the namespace still gets a repository that is mounted on demand.
    return ("unshare", "--mount", "--propagation", "slave", "--", "sh", "-e", "-c", _JAIL, "sh")


def _failure(errors: bytes | bytearray, code: int | None) -> Invalid:
    """Return the error for restic's exit code, which is None if restic has stalled. Of restic's warnings about retried
    requests, it has only the last one's cause."""
    if _BAD_URL.search(errors):  # restic hides a URL's password only once it has parsed the URL
        return Invalid(
            "restic: the destination is not a valid URL: check its port, and percent-encode its password"
        )
    retried = [cause.decode(errors="replace") for cause in _RETRY.findall(errors)[-1:]]
    other = b"".join(line for line in errors.splitlines(keepends=True) if not _RETRY.search(line))
    lines = _STACK_FRAME.sub(b"", other).decode(errors="replace").strip().splitlines()
    lines = lines[next((number for number, line in enumerate(lines) if _NO_CONFIG in line), -3) :]
    if code is None:
        cause = (retried or lines or ["check that the backup server answers"])[-1]
        return Invalid(f"restic made no progress for {STALL_TIMEOUT:.0f} s: {cause}")
    causes = [cause for cause in retried if not any(cause in line for line in lines)] + lines
    text = "; ".join(causes) or f"exited with code {code}"
    if not _MISSING.search(text):
        text = text.partition("; Is there a repository")[0]
    if key := _WRONG_KEY.search(text):
        text += (
            ". An interrupted creation of the repository can leave a stray key: if there is another key, "
            f"move keys/{key[1]} out of the repository"
        )
    return Invalid(f"restic: {text}")


async def _communicate(
    process: asyncio.subprocess.Process, examine: Callable[[bytes], None], meter: Meter | None
) -> bytes:
    """Return restic's output once it has exited. `examine` gets each line of its errors as it arrives."""
    stdout, stderr = process.stdout, process.stderr
    assert stdout is not None and stderr is not None, "both are pipes"

    async def read_errors() -> None:
        rest = b""
        while chunk := await stderr.read(1 << 16):
            *lines, rest = (rest + chunk).split(b"\n")
            for line in lines:
                examine(line + b"\n")
        examine(rest)

    output, _ = await both(meter.follow(process.pid, stdout) if meter else stdout.read(), read_errors())
    await process.wait()
    return output


async def run_once(repository: Repository, *arguments: str) -> str:
    """Run a short restic command without a cache or retries. Raises Invalid with the cause of its first failure."""
    try:
        async with asyncio.timeout(CHECK_TIMEOUT):
            return await run_restic(repository, Path("/"), Path("/"), "--no-cache", *arguments, retry=False)
    except TimeoutError:
        raise Invalid(
            f"restic got no answer in {CHECK_TIMEOUT:.0f} s: check the server's address and firewall"
        ) from None


async def check_repository(repository: Repository, *, read_only: bool = False) -> str:
    """Return the repository's id. Unless `read_only` is set, restic locks the repository for this, which tests the
    right to write. Raises Invalid."""
    try:
        config = await run_once(repository, "cat", "config", f"--no-lock={read_only}")
    except Invalid as error:
        if "already locked" not in str(error):
            raise
        config = await run_once(repository, "cat", "config", "--no-lock")
    return str(json.loads(config)["id"])


async def prepare_repository(
    repository: Repository, *, expected: bool, command: str, cache: Path | None = None
) -> None:
    """Remove the stale locks of a repository and repair its index, or create it if it is missing.

    Failed requests are not retried: since 0.18, restic would ask for 15 minutes for a bucket that does not exist.
    Raises Invalid if an `expected` repository is missing. The error names `command` as the way to start a new one."""
    restic = partial(run_restic, repository, Path("/"), Path("/"), "--no-cache", retry=False)
    try:
        # Each start of restic takes half a second. The comparison needs no lock, and a repair waits for one.
        async with run_concurrently(repair_index(repository, cache)) as (repair,):
            await restic("unlock")
            await until_first(repair)
    except Invalid as error:
        if not is_missing(error):
            raise
        if expected:
            raise Invalid(
                "the repository of the earlier backups is missing: check that its disk is mounted or its server "
                f"is reachable, or start an empty one with `{command}` ({error})"
            ) from None
        if (
            repository.volume
        ):  # the leader has checked the cluster's password, on which its other repository depends
            check_new_password(repository.secret)
        await restic("init")
    else:
        repair.result()


async def repair_index(repository: Repository, cache: Path | None = None) -> None:
    """Remove lost files from the repository's index, because restic uploads no data that the index lists. Raises
    Invalid."""
    if not (lost := len(_LOST_PACK.findall(await _compare_index(repository, cache)))):
        return
    log.warning("the backup destination has lost %d file(s): earlier backups may be unreadable", lost)
    try:
        await _rebuild_index(repository)
    except Invalid as error:
        raise Invalid(
            "the destination has lost data that a new backup may need: run `restic rebuild-index` on the repository, "
            f"with credentials that may delete ({error})"
        ) from None


async def _rebuild_index(repository: Repository) -> None:
    await _run_past_locks(repository, Path("/"), Path("/"), ("--no-cache", "rebuild-index"), None, retry=True)


async def _compare_index(repository: Repository, cache: Path | None) -> bytes:
    """Return what the first part of `restic check` prints, which compares the index with a listing. The rest would read
    every snapshot."""
    output = bytearray()
    arguments = ("check", "--quiet=false", "--no-lock", "--with-cache" if cache else "--no-cache")
    async with _spawn(repository, cache or Path("/"), Path("/"), arguments) as process:
        stdout, stderr = process.stdout, process.stderr
        assert stdout is not None and stderr is not None, "both are pipes"

        async def stop_after_listing() -> bool:
            async for line in stdout:
                output.extend(line)
                if line.startswith(b"check snapshots"):
                    await _interrupt(process)
                    return True
            return await process.wait() == 0

        outcome = await first_result(both(stop_after_listing(), stderr.read()), _until_stalled(process.pid))
    if outcome is None:
        raise _failure(b"", None)
    compared, errors = outcome
    if not compared:
        raise _failure(errors, process.returncode)
    return errors + output


def forget_arguments(snapshots: Sequence[str]) -> Sequence[str]:
    """Return the command that deletes these snapshots. Those that do not fit on a command line stay until next time."""
    return ("forget", "--prune", "--", *snapshots[:_MAX_IDS])


def is_missing(error: Exception) -> bool:
    """Return whether the destination answered that the repository does not exist."""
    return bool(_MISSING.search(str(error)))


async def _until_stalled(pid: int, meter: Meter | None = None) -> None:
    before = 0
    while True:
        await asyncio.sleep(STALL_TIMEOUT)
        with suppress(OSError):  # the kernel has no I/O accounting, or restic has just exited
            counters = io_counters(pid)
            moved = counters["rchar"] + counters["wchar"] - (meter.printed if meter else 0)
            if moved - before < _PROGRESS:
                return
            before = moved


async def _interrupt(process: asyncio.subprocess.Process) -> None:
    """Give restic time to remove its lock, and then kill it. In 0.17 and 0.18, an interrupted `check` may hang."""
    with suppress(ProcessLookupError):
        if process.returncode is None:
            process.send_signal(signal.SIGINT)
            if not await within(_GRACE, process.wait()):
                process.kill()
