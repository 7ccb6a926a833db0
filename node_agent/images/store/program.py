"""Runs buildah with pyswarm's own configuration instead of the machine's. Streams buildah's output line by line, and
raises its errors as exceptions."""

import asyncio
import os
import pty
import re
import shutil
import termios
import threading
import urllib.parse
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import asynccontextmanager, closing, nullcontext
from pathlib import Path

from node_agent.images.store.image_store import ImageStore
from node_agent.images.store.operation_counter import OperationCounter
from node_agent.images.store.syncing import StoreSync, copy_indexes
from node_agent.interfaces import Paths
from node_agent.threads import in_thread
from pyswarm.errors import Fatal, Invalid, PyswarmError
from pyswarm.host.subprocesses import require_program, spawn
from pyswarm.images.access import RegistryAccess
from pyswarm.images.references import insecure as is_insecure
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import both, unbroken

Progress = Callable[[str], None]
"""Receives each line that a long-running command prints."""

_CONTROL = re.compile(r"\x1b\[[0-9;]*[A-Za-z]")
_WIDTH = 200
"""The width of the terminal that buildah draws progress bars on."""
_ERROR = "Error: "
_HELPER_PATH = "/usr/local/libexec/podman:/usr/local/lib/podman:/usr/libexec/podman:/usr/lib/podman"
_ADD_LAYERS = ("commit", "pull")
_GO_CRASH = re.compile(r"panic: |fatal error: |SIG[A-Z]+: |runtime(/cgo)?: ")
"""The first line of a Go program's crash report, which the stacks of its goroutines follow."""
_LOG_LINE = re.compile(r'time="[^"]*" level=(\w+) msg="(.*)"\Z')


class Buildah:
    """Runs buildah commands on this node's image store."""

    def __init__(self, paths: Paths, access: RegistryAccess) -> None:
        self.root = paths.state / "images"
        self.runroot = paths.run / "images"
        self.conf = paths.state / "images-conf"
        self.tmp = paths.state / "images-tmp"
        self.commands = OperationCounter()
        self.scratch_directories: set[Path] = set()
        """The directories in `tmp` that are in use."""
        self.store = ImageStore(self.root, self.conf / "manifests")
        """Refreshed after each command, even a failed one."""
        self._preparing = threading.Lock()
        self._access = access
        self._sync = StoreSync(self.root)
        self._environment: dict[str, str] | None = None

    def prepare(self) -> dict[str, str]:
        """Write buildah's configuration files on the first call, and return its environment."""
        with self._preparing:
            return self._environment or self._configure()

    def _configure(self) -> dict[str, str]:
        for directory in (self.root, self.conf, self.tmp, self.runroot):
            directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        storage, registries = self.conf / "storage.conf", self.conf / "registries.conf"
        storage.write_text(
            f'[storage]\ndriver = "overlay"\ngraphroot = "{self.root}"\nrunroot = "{self.runroot}"\n'
        )
        registries.write_text(_registries_conf(self._access.insecure, self._access.mirrors))
        (self.conf / "policy.json").write_text('{"default": [{"type": "insecureAcceptAnything"}]}\n')
        self._environment = {
            # buildah fails if DOCKER_CONFIG has no config.json. Credentials come with each request.
            **{name: value for name, value in os.environ.items() if name != "DOCKER_CONFIG"},
            **self._access.environment(),
            **self._netavark_placeholder(),
            "CONTAINERS_STORAGE_CONF": str(storage),
            "CONTAINERS_REGISTRIES_CONF": str(registries),
            "TMPDIR": str(self.tmp),
            "LC_ALL": "C.UTF-8",
            "GOGC": "400",  # buildah allocates buffers for each file; collecting less often costs about 30 MiB
        }
        return self._environment

    def _netavark_placeholder(self) -> dict[str, str]:
        """Return the environment that lets buildah run without netavark, which an upgrade to Debian 13 may not install.

        Debian 13's buildah mounts no image unless it finds that program, but runs it only for its own networks, which
        pyswarm does not use. A new store gets no placeholder, because Debian 12's buildah would choose netavark for it.
        """
        if shutil.which("netavark", path=_HELPER_PATH) or not (self.root / "defaultNetworkBackend").exists():
            return {}
        if not (placeholder := self.conf / "netavark").is_symlink():
            placeholder.symlink_to("/bin/false")
        return {"CONTAINERS_HELPER_BINARY_DIR": str(self.conf)}

    @asynccontextmanager
    async def scratch(self, purpose: str) -> AsyncGenerator[Path]:
        """Yield a temporary directory next to the node's image store."""
        path = self.tmp / f"{purpose}-{RandomIds().new_id()}"
        self.scratch_directories.add(path)
        try:
            await in_thread(self.prepare)
            await in_thread(path.mkdir, 0o700)
            yield path
        finally:
            try:
                await in_thread(shutil.rmtree, path, ignore_errors=True)
            finally:
                self.scratch_directories.remove(path)

    def _argv(self, command: str, arguments: Sequence[str]) -> Sequence[str]:
        program = require_program("buildah", "buildah", "pyswarm needs it to store images")
        flags = [f"--root={self.root}", f"--runroot={self.runroot}", "--storage-driver=overlay"]
        # Otherwise each command mounts the layers' directory, and detaches it under a build that is mounting a layer.
        flags.append("--storage-opt=overlay.skip_mount_home=true")
        policy = self._policy() if command in ("pull", "push", "from") else ()
        return [program, *flags, command, *policy, *arguments]

    def _policy(self) -> Sequence[str]:
        """Return the flag for a signature policy that accepts every image, as Docker does, unless the machine has its
        own policy."""
        if Path("/etc/containers/policy.json").exists():
            return ()
        return (f"--signature-policy={self.conf / 'policy.json'}",)

    async def run(
        self,
        command: str,
        *arguments: str,
        progress: Progress | None = None,
        error_output: Progress | None = None,
        bars: bool = False,
    ) -> str:
        """Run buildah and return its standard output. Raises Invalid with buildah's reason. Cancelling kills buildah.

        Lines of standard error go to `error_output`, or to `progress` if that is not given. With `bars`, they include
        buildah's progress bars, which show the number of bytes copied.
        """
        environment = await in_thread(self.prepare)
        with self.commands, closing(_Terminal()) if bars else nullcontext() as terminal:
            async with (
                self._refreshing_store(),
                self._sync.syncing_layers() if command in _ADD_LAYERS else nullcontext(),
                spawn(
                    *self._argv(command, arguments),
                    stderr=terminal.end if terminal is not None else asyncio.subprocess.PIPE,
                    env=environment,
                ) as process,
            ):
                errors = await terminal.output() if terminal is not None else process.stderr
                assert process.stdout is not None and errors is not None
                report = error_output or progress
                report = _only_changes(report) if bars and report is not None else report
                output, error_lines = await both(_lines(process.stdout, progress), _lines(errors, report))
                code = await process.wait()
                if code != 0:
                    raise _failure(command, code, error_lines)
        if command in (*_ADD_LAYERS, "tag"):  # a tag may name the image of an interrupted command
            await asyncio.to_thread(self._sync.layers)
            await asyncio.to_thread(copy_indexes, self.root)
        if command in (*_ADD_LAYERS, "from", "tag", "rmi"):
            await asyncio.to_thread(self._sync.metadata)
        return "\n".join(output)

    @asynccontextmanager
    async def _refreshing_store(self) -> AsyncGenerator[None]:
        try:
            yield
        finally:
            await unbroken(self.store.refresh())

    async def make_image(self, command: str, *arguments: str) -> str:
        """Run a command whose last line is an image id, and return that id."""
        output = await self.run(command, *arguments)
        return output.strip().splitlines()[-1].removeprefix("sha256:")


class _Terminal(asyncio.Protocol):
    """A pseudo-terminal. buildah reports the progress of each blob only on a terminal."""

    def __init__(self) -> None:
        self._ours, self.end = pty.openpty()
        termios.tcsetwinsize(self.end, (50, _WIDTH))
        self._reader = asyncio.StreamReader()
        self._transport: asyncio.BaseTransport | None = None

    async def output(self) -> asyncio.StreamReader:
        """Return a stream of everything written to the terminal, which ends when its last writer closes it."""
        os.close(self.end)
        self.end = -1
        source = os.fdopen(self._ours, "rb", buffering=0)
        self._transport, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: self, source)
        return self._reader

    def data_received(self, data: bytes) -> None:
        self._reader.feed_data(data)

    def connection_lost(self, exc: Exception | None) -> None:
        del exc  # reading a closed terminal always gives an error
        self._reader.feed_eof()

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()
        else:
            os.close(self._ours)
        if self.end >= 0:
            os.close(self.end)


def _only_changes(progress: Progress) -> Progress:
    """Wrap the `progress` callback so that it receives a progress bar's line only when that line has changed. buildah
    redraws its bars constantly."""
    last: dict[tuple[str, ...], str] = {}

    def report(line: str) -> None:
        line = _CONTROL.sub("", line).rstrip()
        blob = tuple(line.split()[:3])
        if line and last.get(blob) != line:
            last[blob] = line
            progress(line)

    return report


async def _lines(stream: asyncio.StreamReader, progress: Progress | None) -> Sequence[str]:
    """Read and return a stream's lines, passing each to `progress` as it arrives. buildah's error line is not passed
    on, because `run` raises it as an exception.
    """
    lines: list[str] = []
    rest = b""
    while chunk := await stream.read(65536):
        *whole, rest = (rest + chunk).replace(b"\r", b"\n").split(b"\n")
        for line in (raw.decode(errors="replace") for raw in whole):
            lines.append(line)
            if progress is not None and line and not line.startswith(_ERROR):
                progress(_readable(line))
    if rest:
        lines.append(rest.decode(errors="replace"))
        if progress is not None:
            progress(_readable(lines[-1]))
    return lines


def _readable(line: str) -> str:
    """Convert one of buildah's log lines to plain text."""
    match = _LOG_LINE.match(line)
    return f"{match.group(1)}: {match.group(2)}" if match else line


def _failure(command: str, code: int, error_lines: Sequence[str]) -> PyswarmError:
    """Return the error for a failed command, with buildah's output from its last `Error:` on."""
    if code < 0:
        return Fatal(f"buildah {command} was killed by signal {-code}")
    start = max((n for n, line in enumerate(error_lines) if line.startswith(_ERROR)), default=None)
    if start is None and (crash := next(filter(_GO_CRASH.match, error_lines), "")):
        return Fatal(f"buildah {command} crashed: {crash}")
    message = error_lines[start:] if start is not None else [line for line in error_lines if line][-3:]
    text = " ".join(line.strip().removeprefix(_ERROR) for line in message if line.strip())
    text = re.sub(r"^1 error occurred:\s*\* ", "", text)
    text = re.sub(r"^initializing source \S+: ", "", text)
    return Invalid(text or f"buildah {command} failed with exit code {code}")


def _registries_conf(insecure: Sequence[str], mirrors: Sequence[str]) -> str:
    lines = ['unqualified-search-registries = ["docker.io"]', 'short-name-mode = "permissive"']
    for location in dict.fromkeys(insecure):
        if "/" not in location and location != "docker.io":
            lines += ["", "[[registry]]", f'location = "{location}"', "insecure = true"]
    lines += [
        "",
        "[[registry]]",
        'location = "docker.io"',
        f"insecure = {str('docker.io' in insecure).lower()}",
    ]
    for url in map(urllib.parse.urlsplit, mirrors):
        plain = url.scheme == "http" or is_insecure(url.netloc, insecure)
        lines += ["[[registry.mirror]]", f'location = "{url.netloc}"', f"insecure = {str(plain).lower()}"]
    return "\n".join(lines) + "\n"
