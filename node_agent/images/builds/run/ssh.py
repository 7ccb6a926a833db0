"""Serves the socket of `RUN --mount=type=ssh`, through which a step can use keys but not read or change them."""

import asyncio
from asyncio.subprocess import PIPE
from collections.abc import AsyncGenerator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from pathlib import Path

from node_agent.storage import confined
from node_agent.threads import in_thread
from pyswarm.errors import Invalid
from pyswarm.host.subprocesses import DIE_WITH_PARENT, require_program, spawn
from pyswarm.plumbing.concurrency import Background

# In the SSH agent protocol, a message is a length of four bytes, a type of one byte, and the content.
_LENGTH_BYTES = 4
_LIST_KEYS, _SIGN = 11, 13
_FAILURE = b"\0\0\0\x01\x05"
_MAX_MESSAGE = 256 << 10
_MAX_CONNECTIONS = 128


@asynccontextmanager
async def forwarding_agent(paths: Sequence[Path], directory: Path) -> AsyncGenerator[Path]:
    """Yield a socket in the new `directory`, on a tmpfs. `paths` are one agent's socket, or the files of keys."""
    await in_thread(directory.mkdir)
    async with AsyncExitStack() as stack:
        # A socket's path is limited to 107 bytes, and a pinned path is short.
        short_directory = stack.enter_context(confined.entry(directory))
        if len(paths) == 1 and await in_thread(paths[0].is_socket):
            agent = paths[0]
        else:
            await stack.enter_async_context(_agent_with_keys(paths, directory / "agent"))
            agent = short_directory / "agent"
        await stack.enter_async_context(_relaying(short_directory / "step", agent))
        yield directory / "step"


@asynccontextmanager
async def _agent_with_keys(keys: Sequence[Path], socket: Path) -> AsyncGenerator[None]:
    # ssh-agent is set-group-ID, and a process that gains privileges would not die with its parent.
    command = (*DIE_WITH_PARENT, "--no-new-privs", _program("ssh-agent"), "-D", "-a", socket.name)
    async with spawn(*command, cwd=socket.parent, stderr=asyncio.subprocess.DEVNULL) as agent:
        assert agent.stdout is not None
        await agent.stdout.readline()  # it prints the socket's name once it listens
        for key in keys:
            await _add_key(key, socket)
        yield


async def _add_key(key: Path, socket: Path) -> None:
    if not await in_thread(key.is_file):
        raise Invalid(f"build.ssh: {key} is neither a key nor the socket of an agent on the building node")
    # From standard input, ssh-add accepts a key whatever the mode of its file. In its own session, it has no terminal
    # on which to ask for a passphrase.
    async with spawn(
        _program("ssh-add"),
        "-",
        stdin=PIPE,
        env={"SSH_AUTH_SOCK": socket.name},
        cwd=socket.parent,
        group=True,
    ) as process:
        await process.communicate(await in_thread(key.read_bytes))
    if process.returncode:
        raise Invalid(f"build.ssh: cannot load {key}: pass a private key without a passphrase, or an agent")


def _program(name: str) -> str:
    return require_program(name, "openssh-client", "builds with SSH keys need it")


@asynccontextmanager
async def _relaying(socket: Path, agent: Path) -> AsyncGenerator[None]:
    connections = Background()

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(connections) < _MAX_CONNECTIONS:
            connections.start(_relay(reader, writer, agent)).add_done_callback(lambda _: writer.close())
        else:
            writer.close()

    try:
        with closing(await asyncio.start_unix_server(accept, socket)):
            yield
    finally:
        await connections.end()


async def _relay(from_step: asyncio.StreamReader, to_step: asyncio.StreamWriter, agent: Path) -> None:
    with suppress(OSError, asyncio.IncompleteReadError):  # either side has hung up
        from_agent, to_agent = await asyncio.open_unix_connection(agent)
        with closing(to_agent):
            while True:
                request = await _read_message(from_step)
                if request[_LENGTH_BYTES] in (_LIST_KEYS, _SIGN):
                    to_agent.write(request)
                    to_step.write(await _read_message(from_agent))
                else:
                    to_step.write(_FAILURE)
                await to_step.drain()


async def _read_message(reader: asyncio.StreamReader) -> bytes:
    header = await reader.readexactly(_LENGTH_BYTES)
    length = int.from_bytes(header, "big")
    if not 0 < length <= _MAX_MESSAGE:
        raise ConnectionError(f"an SSH agent message cannot have {length} bytes")
    return header + await reader.readexactly(length)
