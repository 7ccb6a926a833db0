"""The keys with which people leave a terminal, and what runs there, to itself."""

from __future__ import annotations

from pyswarm.errors import Invalid

DETACH_KEYS = "ctrl-p,ctrl-q"


class Keys:
    """The keys that detach from a terminal, among what is typed."""

    def __init__(self, text: str) -> None:
        """docker's words for them: `ctrl-p,ctrl-q`, `a,b`. Raises Invalid."""
        self._sequence = bytes(_key(word) for word in text.split(","))
        self._typed = 0
        self.complete = False
        """Whether they were typed."""

    def passed(self, data: bytes) -> bytes:
        """What goes on to the command of what was typed: not the keys, nor a beginning of them until it is known
        to be none."""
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
    """The byte that a key sends."""
    name = word.strip()
    control = name.removeprefix("ctrl-")
    if name != control and len(control) == 1 and control in "@abcdefghijklmnopqrstuvwxyz[\\]^_":
        return ord(control.upper()) & 0x1F
    if len(name) != 1 or not name.isascii():
        raise Invalid(
            f"unknown key {word!r} in --detach-keys: write a letter, or ctrl- and one of a-z @[\\]^_"
        )
    return ord(name)
