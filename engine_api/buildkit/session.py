"""Calls the gRPC services that a BuildKit client offers to the server during a build (its *session*), to get build
context files, registry logins, secrets and SSH agents.

Directories are transferred with the protocol of BuildKit's fsutil library. The client lists all files, which are
numbered in that order. For each file that this server requests, the client sends the data followed by an empty packet.
Finally both sides signal that they are done."""

import asyncio
import io
import stat
import tarfile
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing
from typing import Any
from urllib.parse import quote_plus

import grpc
import grpc.aio

from engine_api.buildkit.pb import messages_pb2 as pb
from pyswarm.errors import Invalid, Unavailable
from pyswarm.images.references import serving_host
from pyswarm.plumbing.concurrency import first_result, run_concurrently, until_first

_READ_AHEAD = 16 * 1024 * 1024
"""Maximum bytes of file data requested ahead of what has been received."""
_GO_DIRECTORY, _GO_LINK = 1 << 31, 1 << 27
_GO_SPECIAL = (1 << 26) | (1 << 25) | (1 << 24)
"""Go's file mode bits for devices, pipes and sockets, which a build has no use for."""
_GO_BITS = ((1 << 23, stat.S_ISUID), (1 << 22, stat.S_ISGID), (1 << 20, stat.S_ISVTX))


class Session:
    """One client's session during its build."""

    def __init__(self, channel: grpc.aio.Channel) -> None:
        self._channel = channel

    async def login(self, registry: str) -> tuple[str, str]:
        """Return the user name and password for a registry's domain, or ("", "") if the client has none."""
        host = serving_host(registry)
        response = await self._unary_call(
            "/moby.filesync.v1.Auth/Credentials", pb.CredentialsRequest(host=host), pb.CredentialsResponse
        )
        return (response.username, response.secret) if response is not None else ("", "")

    async def secret(self, id: str) -> bytes | None:
        """Return a secret, or None if the client has none with that id."""
        response = await self._unary_call(
            "/moby.buildkit.secrets.v1.Secrets/GetSecret", pb.GetSecretRequest(id=id), pb.GetSecretResponse
        )
        return response.data if response is not None else None

    async def has_agent(self, id: str) -> bool:
        """Return whether the client offers an SSH agent with that id."""
        return (
            await self._unary_call(
                "/moby.sshforward.v1.SSH/CheckAgent", pb.CheckAgentRequest(id=id), pb.Empty
            )
            is not None
        )

    async def join_agent(self, id: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Forward a build step's connection to the client's SSH agent `id`, until either side closes the connection."""
        call = self._channel.stream_stream(
            "/moby.sshforward.v1.SSH/ForwardAgent", pb.Bytes.SerializeToString, pb.Bytes.FromString
        )(None, metadata=(("buildkit.ssh.id", id),))

        async def forward_requests() -> None:
            while data := await reader.read(io.DEFAULT_BUFFER_SIZE):
                await call.write(pb.Bytes(data=data))

        async def forward_responses() -> None:
            while isinstance(piece := await call.read(), pb.Bytes):
                writer.write(piece.data)
                await writer.drain()

        try:
            await first_result(forward_requests(), forward_responses())
        except ConnectionError, asyncio.InvalidStateError, grpc.aio.AioRpcError:
            pass  # the build step sees its connection closed
        finally:
            call.cancel()
            writer.close()

    async def upload(self, folder: str) -> AsyncGenerator[bytes]:
        """Yield the chunks of a build context that the client reads from its standard input (`docker build -`).

        `folder` is the URL path under which the client offers that upload.
        """
        call = self._channel.stream_stream(
            "/moby.upload.v1.Upload/Pull", pb.Bytes.SerializeToString, pb.Bytes.FromString
        )(None, metadata=(("urlpath", folder),))
        try:
            while isinstance(piece := await call.read(), pb.Bytes):
                yield piece.data
        except grpc.aio.AioRpcError as error:
            raise Invalid(f"the client failed to send the build context: {error.details()}") from None
        finally:
            call.cancel()

    async def _unary_call(self, method: str, request: Any, response: Any) -> Any:
        """Make a unary call and return the response, or None if the client does not offer the method or has no
        result."""
        call = self._channel.unary_unary(method, type(request).SerializeToString, response.FromString)
        try:
            return await call(request)
        except grpc.aio.AioRpcError as error:
            if error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED):
                raise Unavailable("the client has disconnected") from None
            return None

    async def files(
        self, directory: str, *, include: Sequence[str] = (), exclude: Sequence[str] = ()
    ) -> AsyncGenerator[tuple[tarfile.TarInfo, bytes]]:
        """Yield the entries of one of the client's directories (such as `context` or `dockerfile`), in the client's
        order. Each entry is first yielded as (header, b""), and then as (header, chunk) for each chunk of its data.
        Raises Invalid with the client's error."""
        call = self._channel.stream_stream(
            "/moby.filesync.v1.FileSync/DiffCopy", pb.Packet.SerializeToString, pb.Packet.FromString
        )(None, metadata=_metadata(directory, include, exclude))
        try:
            async with aclosing(_Transfer(call).entries()) as entries:
                async for entry in entries:
                    yield entry
        except grpc.aio.AioRpcError as error:
            raise Invalid(f"the client failed to send its {directory}: {error.details()}") from None
        finally:
            call.cancel()


def _metadata(directory: str, include: Sequence[str], exclude: Sequence[str]) -> tuple[tuple[str, str], ...]:
    pairs: list[tuple[str, str]] = [("dir-name", directory)]
    for key, patterns in (("include-patterns", include), ("exclude-patterns", exclude)):
        plain = all(pattern.isascii() for pattern in patterns)
        pairs += [
            (key, pattern if plain else quote_plus(pattern, errors="surrogateescape")) for pattern in patterns
        ]
        pairs += [] if plain else [(f"{key}-encoded", "1")]
    return tuple(pairs)


class _Transfer:
    """The transfer of one directory's files."""

    def __init__(self, call: Any) -> None:
        self._call = call
        self._listed: asyncio.Queue[tuple[int, pb.Stat] | None] = asyncio.Queue()
        self._data: dict[int, asyncio.Queue[bytes]] = {}

    async def entries(self) -> AsyncGenerator[tuple[tarfile.TarInfo, bytes]]:
        """Yield the directory's entries and their data. Then send the client a FIN packet, and wait for its FIN."""
        async with (
            run_concurrently(self._receive()) as (receiving,),
            aclosing(self._entries(receiving)) as entries,
        ):
            async for entry in entries:
                yield entry
            await self._call.write(pb.Packet(type=pb.Packet.FIN))
            await receiving

    async def _receive(self) -> None:
        """Dispatch incoming packets until the client signals that it is done."""
        number = 0
        while isinstance(packet := await self._call.read(), pb.Packet):
            if packet.type == pb.Packet.STAT and packet.HasField("stat"):
                if _has_data(packet.stat):
                    self._data[number] = asyncio.Queue()
                await self._listed.put((number, packet.stat))
                number += 1
            elif packet.type == pb.Packet.STAT:
                await self._listed.put(None)
            elif packet.type == pb.Packet.DATA and packet.id in self._data:
                await self._data[packet.id].put(packet.data)
            elif packet.type == pb.Packet.ERR:
                raise Invalid(f"the client cannot send a file: {packet.data.decode(errors='replace')}")
            elif packet.type == pb.Packet.FIN:
                return
        raise Invalid("the client disconnected before it had sent all files")

    async def _next[T](self, queue: asyncio.Queue[T], receiving: asyncio.Future[None]) -> T:
        """Return the queue's next item. If none will come, raise the error that ended the transfer."""
        if not queue.empty():
            return queue.get_nowait()
        async with run_concurrently(queue.get()) as (waiting,):
            await until_first(waiting, receiving)
            if not waiting.done():
                receiving.result()
                raise Invalid("the client disconnected before it had sent all files")
            return waiting.result()

    async def _entries(
        self, receiving: asyncio.Future[None]
    ) -> AsyncGenerator[tuple[tarfile.TarInfo, bytes]]:
        files: list[tuple[int, pb.Stat]] = []
        while (listed := await self._next(self._listed, receiving)) is not None:
            files.append(listed)
        next_request = bytes_in_flight = 0
        for position, (number, found) in enumerate(files):
            while next_request < len(files) and (next_request <= position or bytes_in_flight < _READ_AHEAD):
                ahead, wanted = files[next_request]
                if _has_data(wanted):
                    await self._call.write(pb.Packet(type=pb.Packet.REQ, id=ahead))
                    bytes_in_flight += wanted.size
                next_request += 1
            info = _entry(found)
            if info is None:
                continue
            yield info, b""
            if _has_data(found):
                while data := await self._next(self._data[number], receiving):
                    yield info, data
                del self._data[number]
                bytes_in_flight -= found.size


def _has_data(found: pb.Stat) -> bool:
    """Return whether the entry is a regular file with data of its own. A hard link only names its target."""
    return not found.mode & (_GO_DIRECTORY | _GO_LINK | _GO_SPECIAL) and not found.linkname


def _entry(found: pb.Stat) -> tarfile.TarInfo | None:
    if found.mode & _GO_SPECIAL:
        return None
    info = tarfile.TarInfo(found.path.strip("/"))
    info.mode = (found.mode & 0o777) | sum(ours for go, ours in _GO_BITS if found.mode & go)
    info.mtime = found.mod_time // 10**9
    if found.mode & _GO_DIRECTORY:
        info.type = tarfile.DIRTYPE
    elif found.mode & _GO_LINK:
        info.type, info.linkname = tarfile.SYMTYPE, found.linkname
    elif found.linkname:
        info.type, info.linkname = tarfile.LNKTYPE, found.linkname.strip("/")
    else:
        info.size = found.size
    return info


async def packed(entries: AsyncIterator[tuple[tarfile.TarInfo, bytes]]) -> AsyncGenerator[bytes]:
    """Stream the entries as a tar archive. A file that changes meanwhile is cut or padded to its announced size."""
    left = 0
    padding = b""
    async for info, data in entries:
        if not data:
            yield bytes(left) + padding
            yield info.tobuf(tarfile.PAX_FORMAT)
            left, padding = info.size, bytes(-info.size % tarfile.BLOCKSIZE)
        else:
            yield data[:left]
            left -= len(data[:left])
    yield bytes(left) + padding + bytes(2 * tarfile.BLOCKSIZE)


async def read(entries: AsyncIterator[tuple[tarfile.TarInfo, bytes]]) -> dict[str, bytes]:
    """Read the files into a dict by name. Suitable only for a few small files."""
    found: dict[str, io.BytesIO] = {}
    async for info, data in entries:
        if info.isfile():
            found.setdefault(info.name, io.BytesIO()).write(data)
    return {name: content.getvalue() for name, content in found.items()}
