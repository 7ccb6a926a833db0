"""Runs a step's container in the foreground. Unlike a task's, it has no monitor and must not outlive the agent."""

import asyncio
import codecs
import json
import os
import re
import shutil
from asyncio.subprocess import DEVNULL, PIPE
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from node_agent.images.builds.build_log import StepOutput
from node_agent.images.builds.layers.overlay import in_user_namespace
from node_agent.images.builds.step_errors import CommandFailed
from node_agent.runtime import cgroups, host
from node_agent.runtime.conmon import runtime_error_message
from pyswarm.errors import Invalid
from pyswarm.host.subprocesses import spawn
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import both, end, first_result, within

_MAX_LINE = 1 << 16
"""A longer line of output is passed on in pieces."""
_LINE_BREAKS = re.compile(r"\n\n+")
_KILL_INTERVAL = 0.1
_STOP_TIMEOUT = 30.0
_WATCHDOG = 'bundle=$1; shift; read -r _; sleep 1; "$@"; rm -rf "$bundle"'
"""A shell script: when its input ends, lets a starting container appear, runs a command and removes the bundle."""
_FOREIGN_PROGRAM = (
    "The command is a script without a `#!` line, or was built for another processor: build on a node of that "
    "platform, use FROM --platform=$BUILDPLATFORM, or install an emulator (qemu-user-static) on this node"
)


class StepContainer:
    def __init__(self, bundles: Path, runtime: str, *, systemd: bool) -> None:
        """`bundles` is a directory on a tmpfs. Raises MissingProgram."""
        self._id = f"build-{RandomIds().new_id()}"
        self.bundle = bundles / self._id
        self._log = self.bundle / "runtime.log"
        self._state = self.bundle / "state"
        program = host.program(runtime, runtime, "pyswarm needs it to run the steps of this build")
        self._runtime = (program, f"--root={self._state}", *(["--systemd-cgroup"] if systemd else ()))
        # The runtime would act on other variables of the agent, such as NOTIFY_SOCKET.
        self._environment = {"PATH": os.environ.get("PATH", os.defpath)}
        self._last_error_line = ""
        self._stopping = asyncio.Event()

    @asynccontextmanager
    async def create_bundle(self) -> AsyncGenerator[Path]:
        """Yield the bundle's empty directory. If the agent dies, a watchdog removes the container and its secrets."""
        delete = (*self._runtime, "delete", "--force", self._id)
        watchdog = ("sh", "-c", _WATCHDOG, "sh", str(self.bundle), *delete)
        async with spawn(
            *watchdog, stdin=PIPE, stdout=DEVNULL, stderr=DEVNULL, env=self._environment, group=True
        ):
            self.bundle.mkdir(0o700, parents=True)
            try:
                yield self.bundle
            finally:
                shutil.rmtree(self.bundle)

    async def run(self, cgroup: str, output: StepOutput) -> None:
        """Run the container until it exits. Raises Invalid if it fails. Cancelling kills it, and waits for that."""
        running = asyncio.ensure_future(self._run(cgroup, output))
        try:
            code = await asyncio.shield(running)
        finally:
            self._stopping.set()
            await self._stop_despite_cancelling(running)
        if code < 0:
            raise Invalid(f"the OCI runtime was killed by signal {-code}")
        if code:
            start_error = self._start_error()
            reason = start_error or f"exit status {code}"
            if "exec format error" in self._last_error_line.lower():  # the runtime's log lacks this error
                reason += f"\n{_FOREIGN_PROGRAM}"
            raise Invalid(reason) if start_error else CommandFailed(reason, code)

    async def _run(self, cgroup: str, output: StepOutput) -> int:
        def write_error(text: str) -> None:
            self._last_error_line = text.rpartition("\n")[2]
            output.write_error(text)

        command = (*self._runtime, f"--log={self._log}", "--log-format=json", "run", self._id)
        async with spawn(
            *command, cwd=self.bundle, env=self._environment, umask=0o022, group=True
        ) as process:
            assert process.stdout is not None and process.stderr is not None
            try:
                await both(
                    self._forward(process.stdout, output.write, output.drain),
                    self._forward(process.stderr, write_error, output.drain),
                )
                return await process.wait()
            except asyncio.CancelledError:
                # The runtime is about to be killed. Unless it has recorded the container, `delete` would miss it.
                if not in_user_namespace():  # a sandbox's steps have no cgroup, and end with it
                    await within(_STOP_TIMEOUT, _destroy_cgroup(cgroup))
                raise

    async def _forward(
        self, stream: asyncio.StreamReader, write: Callable[[str], None], drain: Callable[[], Awaitable[None]]
    ) -> None:
        async for text in read_lines(stream):
            # The runtime exits only once its output is read, so a step that is stopped must not wait for the client.
            if not self._stopping.is_set():
                write(text)
                await first_result(drain(), self._stopping.wait())

    async def _stop_despite_cancelling(self, running: asyncio.Future[int]) -> None:
        """`unbroken` is not enough: a stopping agent cancels a build repeatedly, and at last cancels every task."""
        cancellation: asyncio.CancelledError | None = None
        stopping = asyncio.create_task(self._stop(running))
        while not stopping.done():
            try:
                await asyncio.wait({stopping})
            except asyncio.CancelledError as error:
                cancellation = error
            if stopping.cancelled():
                stopping = asyncio.create_task(self._stop(running))
        stopping.result()
        if cancellation is not None:
            raise cancellation

    async def _stop(self, running: asyncio.Future[int]) -> None:
        await within(_STOP_TIMEOUT, self._kill(running))
        await end(running)
        if (self._state / self._id).exists():  # the runtime was killed before it could clean up
            await self._call_runtime("delete", "--force", self._id)

    async def _kill(self, running: asyncio.Future[int]) -> None:
        # Killing the runtime instead could leave a half-made cgroup. `kill` fails until the container exists.
        while not running.done():
            await self._call_runtime("kill", self._id, "KILL")
            await asyncio.wait({running}, timeout=_KILL_INTERVAL)

    async def _call_runtime(self, *arguments: str) -> None:
        async with spawn(*self._runtime, *arguments, env=self._environment) as process:
            await within(_STOP_TIMEOUT, process.communicate())

    def _start_error(self) -> str | None:
        """Return the runtime's reason if it could not start the step's command."""
        with suppress(OSError, ValueError):
            for entry in map(json.loads, reversed(self._log.read_bytes().splitlines())):
                if entry["level"] == "error":
                    return runtime_error_message(entry["msg"])
        return None


async def _destroy_cgroup(cgroup: str) -> None:
    layout = cgroups.detect()
    while True:
        cgroups.kill(layout, cgroup)
        if cgroups.remove(layout, cgroup):
            return
        await asyncio.sleep(_KILL_INTERVAL)


async def read_lines(stream: asyncio.StreamReader) -> AsyncIterator[str]:
    """Yield the lines that are not empty, as many at once as have arrived.

    A carriage return, as in a progress bar, also ends a line."""
    decoder = codecs.getincrementaldecoder("utf-8")(errors="replace")
    rest = ""
    while chunk := await stream.read(_MAX_LINE):
        text = rest + decoder.decode(chunk).replace("\r", "\n")
        lines, _, rest = text.rpartition("\n")
        if lines := _LINE_BREAKS.sub("\n", lines).strip("\n"):
            yield lines
        if len(rest) >= _MAX_LINE:
            yield rest
            rest = ""
    if rest := rest + decoder.decode(b"", final=True):
        yield rest
