"""The format of a dump: a header line, the output of the engine's tool, and a trailer that proves it whole.

Both additions are SQL comments, so `psql` and `mysql` read a dump as it is. The header has no time, so that dumps of
the same data are equal."""

import json
import zlib
from dataclasses import asdict, dataclass, fields

from pyswarm.errors import Invalid

MAGIC = b"-- pyswarm dump "
_FORMAT = b"1 "
_TRAILER = b"\n-- pyswarm dump complete: %020d bytes, crc32 %08x\n"
TRAILER_SIZE = len(_TRAILER % (0, 0))


@dataclass(frozen=True, slots=True, kw_only=True)
class DumpHeader:
    """The server that a dump comes from."""

    engine: str
    """An `Engine.name`."""
    version: str = ""
    user: str = ""
    database: str = ""
    """Like `user`, the name that the image's variables give to the app, or ""."""
    superuser: str = ""
    """The server's first superuser, or "" if only `user` could log in, so that the dump has no roles."""
    databases: str = ""
    """The names of the databases that are in use, each followed by a slash."""

    @property
    def database_names(self) -> list[str]:
        return self.databases.split("/")[:-1]

    @staticmethod
    def from_description(engine: str, output: bytes) -> DumpHeader:
        """Parse the output of `Tools.describe`."""
        pairs = (line.partition("=") for line in output.decode(errors="replace").splitlines())
        return _known_fields({**{name: value for name, _, value in pairs}, "engine": engine})

    @staticmethod
    def from_line(line: bytes) -> DumpHeader:
        """Parse a dump's first line. Raises Invalid."""
        if not line.startswith(MAGIC + _FORMAT):
            raise Invalid("the dump is damaged, or has the format of a later pyswarm")
        try:
            return _known_fields(dict(json.loads(line.removeprefix(MAGIC + _FORMAT))))
        except ValueError, TypeError:
            raise Invalid("the dump's first line is cut off or damaged") from None

    def to_line(self) -> bytes:
        return MAGIC + _FORMAT + json.dumps(asdict(self)).encode() + b"\n"


def _known_fields(values: dict[str, object]) -> DumpHeader:
    names = (field.name for field in fields(DumpHeader))
    return DumpHeader(**{name: str(values[name]) for name in names if name in values})


class Checksum:
    """The size and CRC-32 of all that comes before the trailer."""

    def __init__(self) -> None:
        self.size = 0
        self._crc = 0

    def add(self, data: bytes) -> None:
        self.size += len(data)
        self._crc = zlib.crc32(data, self._crc)

    def trailer(self) -> bytes:
        return _TRAILER % (self.size, self._crc)
