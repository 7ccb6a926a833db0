"""The stored form of a release's log: bounded, compressed and encrypted. Does no I/O.

The log is a field of its revision or broken commit, so it is backed up and deleted with it."""

import zlib
from collections.abc import Sequence
from dataclasses import replace

from manager.core.factory import ObjectFactory
from pyswarm.api import LogSection, ReleaseLog
from pyswarm.logs.bounded import GAP, MAX_BYTES, shortened
from pyswarm.objects import StackRevision
from pyswarm.transport.wire import from_bytes, to_bytes

MAX_STORED = 128 << 10
"""The most bytes of one release's log after compression."""
EXCERPT_LINES, EXCERPT_LENGTH = 30, 4096


def pack(factory: ObjectFactory, sections: Sequence[LogSection]) -> bytes:
    """Return the stored form. The longest sections are shortened until it fits."""
    limit = MAX_BYTES
    while True:
        kept = tuple(
            replace(section, text=shortened(section.text.encode(), limit).decode(errors="replace"))
            for section in sections
        )
        data = zlib.compress(to_bytes(ReleaseLog(sections=kept)), 3)
        if len(data) <= MAX_STORED or limit < len(GAP):
            return factory.seal(data)
        limit //= 2


def unpack(factory: ObjectFactory, data: bytes) -> tuple[LogSection, ...]:
    return from_bytes(ReleaseLog, zlib.decompress(factory.unseal(data))).sections if data else ()


def pack_build(factory: ObjectFactory, text: str) -> bytes:
    return pack(factory, [LogSection(phase="build", text=text)]) if text else b""


def with_section(factory: ObjectFactory, revision: StackRevision, section: LogSection) -> StackRevision:
    """Add a task's masked output to the revision's log. Its last lines become the revision's `output`."""
    excerpt = "".join(section.text[-EXCERPT_LENGTH:].splitlines(keepends=True)[-EXCERPT_LINES:])
    log = pack(factory, (*unpack(factory, revision.log), section)) if section.text else revision.log
    return replace(revision, log=log, output=excerpt)
