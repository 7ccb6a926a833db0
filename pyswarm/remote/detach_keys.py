"""The key sequence with which a user detaches from a terminal and leaves its process running."""

from pyswarm.errors import Invalid

DETACH_KEYS = "ctrl-p,ctrl-q"


class Keys:
    """Detects the detach key sequence in typed input."""

    def __init__(self, text: str) -> None:
        """Parse Docker's notation for the keys: `ctrl-p,ctrl-q` or `a,b`. Raises Invalid."""
        self._sequence = bytes(_key(word) for word in text.split(","))
        self._typed = 0
        self.complete = False
        """Whether the whole sequence has been typed."""

    def passed(self, data: bytes) -> bytes:
        """Return the part of the typed input to forward to the container's process. The detach key sequence is not
        forwarded. Input that could be the start of that sequence is held back until later input shows that it is
        not."""
        out = bytearray()
        for byte in data:
            if byte != self._sequence[self._typed]:
                out += self._sequence[: self._typed]
                self._typed = 0
                if byte != self._sequence[0]:
                    out.append(byte)
                    continue
            self._typed += 1
            if self._typed == len(self._sequence):
                self.complete = True
                return bytes(out)
        return bytes(out)


def _key(word: str) -> int:
    """Return the byte that a key sends."""
    name = word.strip()
    control = name.removeprefix("ctrl-")
    if name != control and len(control) == 1 and control in "@abcdefghijklmnopqrstuvwxyz[\\]^_":
        return ord(control.upper()) & 0x1F
    if len(name) != 1 or not name.isascii():
        raise Invalid(
            f"unknown key {word!r} in --detach-keys: use a single character or ctrl-KEY, "
            "where KEY is a-z, @, [, \\, ], ^ or _"
        )
    return ord(name)
