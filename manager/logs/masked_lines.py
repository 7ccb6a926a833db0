"""Masks known values in one task's log, whose lines may arrive in pieces. Does no I/O."""

from collections.abc import Iterator
from dataclasses import replace

from pyswarm.api import LogMessage
from pyswarm.logs.batches import batch, texts
from pyswarm.rules.masking import LONGEST_FORM, Masker

MAX_LINE = 64 << 10
"""A longer line is passed on in parts."""


class MaskedLines:
    """A value may be split between the pieces of a line, so these are held until it ends. The line then has the time of
    its last piece."""

    def __init__(self, *, may_start_inside_line: bool) -> None:
        self._unfinished: dict[str, bytearray] = {}
        self._cut_streams = {"stdout", "stderr"} if may_start_inside_line else set[str]()
        """The streams whose next line may lack its beginning."""
        self._last: dict[str, tuple[LogMessage, bytes]] = {}
        """By stream: the message with the latest piece of the unfinished line, and that piece's time in a batch."""

    def add(self, message: LogMessage, masker: Masker) -> LogMessage | None:
        """Return the lines that the message completes, in the message's form."""
        if not message.lines:
            data = self._join(message, (b"", message.stream, message.data), masker)
            return replace(message, data=masker.mask(data)) if data else None
        pieces = [
            (piece[0], piece[1], data)
            for piece in texts(message.lines)
            if (data := self._join(message, piece, masker))
        ]
        if not pieces:
            return None
        # One call for the whole batch is several times faster, and leaves the times alone.
        masked = masker.mask(b"\n".join(data.removesuffix(b"\n") for _, _, data in pieces)).split(b"\n")
        lines = [
            b" ".join((time, stream.encode(), b"F" if data.endswith(b"\n") else b"P", text))
            for (time, stream, data), text in zip(pieces, masked, strict=True)
        ]
        return _with_lines(message, lines)

    def finish(self, masker: Masker) -> Iterator[LogMessage]:
        """Yield the lines that the container, or the request's time range, has left unfinished."""
        for stream, data in self._unfinished.items():
            message, time = self._last[stream]
            text = masker.mask_part(bytes(data), lacks_start=stream in self._cut_streams, lacks_end=True)
            if message.lines:
                yield _with_lines(message, [b" ".join((time, stream.encode(), b"P", text))])
            else:
                yield replace(message, data=text)

    def _join(self, message: LogMessage, piece: tuple[bytes, str, bytes], masker: Masker) -> bytes:
        """Return the output that can be masked and passed on after this piece."""
        time, stream, data = piece
        if not data.endswith(b"\n"):
            held = self._unfinished.setdefault(stream, bytearray())
            held += data
            self._last[stream] = message, time
            if len(held) < MAX_LINE:
                return b""
            data = masker.mask(bytes(held))
            data, held[:] = data[:-LONGEST_FORM], data[-LONGEST_FORM:]  # a value may begin there
        elif stream in self._unfinished:
            data = bytes(self._unfinished.pop(stream)) + data
        if data and stream in self._cut_streams:
            self._cut_streams.remove(stream)
            return masker.mask_part(data, lacks_start=True)
        return data


def _with_lines(message: LogMessage, lines: list[bytes]) -> LogMessage:
    packed = batch(message.task_id, lines)
    return replace(message, nanos=packed.nanos, lines=packed.lines)
