"""Archives of three files, in each compression, that are intact, unusual or damaged."""

import bz2
import gzip
import io
import lzma
import random
import tarfile
from collections.abc import Callable
from compression import zstd
from functools import partial

_FILE_SIZE = 96 * 1024
"""Three such files fill several blocks of each compression."""
_SECOND_HEADER = 512 + _FILE_SIZE
_END = 3 * _SECOND_HEADER

COMPRESSIONS: dict[str, Callable[[bytes], bytes]] = {
    "none": bytes,
    "gzip": partial(gzip.compress, compresslevel=0, mtime=0),
    "bzip2": partial(bz2.compress, compresslevel=1),
    "xz": partial(lzma.compress, preset=0),
    "zstd": partial(zstd.compress, options={zstd.CompressionParameter.checksum_flag: 1}),
}


def _flip(data: bytes, position: int) -> bytes:
    changed = bytearray(data)
    changed[position] ^= 1
    return bytes(changed)


DAMAGES: dict[str, Callable[[bytes, Callable[[bytes], bytes]], bytes]] = {
    "first header": lambda tar, compress: compress(_flip(tar, 4)),
    "second header": lambda tar, compress: compress(_flip(tar, _SECOND_HEADER + 4)),
    "cut in a header": lambda tar, compress: compress(tar[: _SECOND_HEADER + 100]),
    "cut in a file": lambda tar, compress: compress(tar[: _SECOND_HEADER + 1000]),
    "cut in the end marker": lambda tar, compress: compress(tar[: _END + 600]),
    "zeros between files": lambda tar, compress: compress(tar[:_SECOND_HEADER] + bytes(512) + tar),
    "no end marker": lambda tar, compress: compress(tar[:_END]),
    "half an end marker": lambda tar, compress: compress(tar[: _END + 512]),
    "text after the end marker": lambda tar, compress: compress(tar + b"signature"),
    "two streams": lambda tar, compress: compress(tar[:2000]) + compress(tar[2000:]),
    "zeros after the stream": lambda tar, compress: compress(tar) + bytes(1024),
    "text after the stream": lambda tar, compress: compress(tar) + b"a signature of the vendor",
    "halved stream": lambda tar, compress: compress(tar)[: len(compress(tar)) // 2],
    "cut in the trailer": lambda tar, compress: compress(tar)[:-2],
    "changed byte": lambda tar, compress: _flip(compress(tar), -20_000),
}
"""Each turns a tar archive and a compression into a file's content."""


def archive(compression: str, damage: str | None) -> bytes:
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name in ("one", "two", "three"):
            member = tarfile.TarInfo(name)
            member.size = _FILE_SIZE
            tar.addfile(member, io.BytesIO(random.Random(name).randbytes(_FILE_SIZE)))
    compress = COMPRESSIONS[compression]
    return DAMAGES[damage](data.getvalue(), compress) if damage else compress(data.getvalue())
