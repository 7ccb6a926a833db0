"""Limits the size of a log by keeping its beginning and its end."""

MAX_BYTES = 1 << 20
GAP = b"\n[the log is too long: its middle was left out]\n"


def shortened(data: bytes, limit: int) -> bytes:
    """Return the data, or its two ends around `GAP` if it has more than `limit` bytes."""
    if len(data) <= limit:
        return data
    half = max(0, limit - len(GAP)) // 2
    return data[:half] + GAP + data[len(data) - half :]


class BoundedLog:
    """Collects any amount of output in bounded memory."""

    def __init__(self) -> None:
        self._data = bytearray()

    def write(self, data: bytes) -> None:
        self._data += data
        if len(self._data) > 2 * MAX_BYTES:
            del self._data[MAX_BYTES // 2 : -MAX_BYTES]

    @property
    def text(self) -> str:
        return shortened(bytes(self._data), MAX_BYTES).decode(errors="replace")
