"""A dump is recognized and read whole, or refused with its cause."""

import codecs
import gzip

import pytest

from pyswarm.errors import Invalid
from pyswarm.operations.databases.load.reading import CHUNK, check_dump, edited, open_dump
from pyswarm.rules.databases.dumps.framing import Checksum, DumpHeader

HEADER = DumpHeader(engine="postgresql", version="16.4", user="ann\n'", database="shop", databases="shop/")
BODY = b"".join(b"%d\trow\n" % number for number in range(20_000))
PG_DUMP = (
    b"--\n-- PostgreSQL database dump\n--\n\n-- Dumped from database version 16.4\n%s"
    b"--\n-- PostgreSQL database dump complete\n--\n"
)
MYSQL_DUMP = (
    b"-- MySQL dump 10.13\n--\n-- Host: db    Database: %s\n-- Server version\t%s\n%s-- Dump completed\n"
)


def framed(body=BODY):
    checksum = Checksum()
    checksum.add(HEADER.to_line() + body)
    return HEADER.to_line() + body + checksum.trailer()


async def chunks_of(data, size=4096):
    for start in range(0, len(data), size):
        yield data[start : start + size]


@pytest.mark.parametrize("size", [61, 4096, 1 << 20])
@pytest.mark.parametrize(
    "save",
    [
        bytes,
        gzip.compress,
        lambda data: gzip.compress(data[:999]) + gzip.compress(data[999:]),
        lambda data: codecs.BOM_UTF8 + data,
    ],
)
async def test_a_dump_gives_its_header_and_the_tools_output(save, size):
    reader = await open_dump(chunks_of(save(framed()), size))
    assert reader.dump.header == HEADER
    assert b"".join([chunk async for chunk in reader.body()]) == BODY


@pytest.mark.parametrize("whole", [framed(b"SELECT 1;\n"), gzip.compress(framed(b"SELECT 1;\n"))])
async def test_no_part_of_a_dump_passes_as_a_whole_one(whole):
    for end in range(len(whole)):
        with pytest.raises(Invalid):
            await check_dump(chunks_of(whole[:end]))


async def test_gzip_is_unpacked_in_chunks_of_a_bounded_size():
    reader = await open_dump(chunks_of(gzip.compress(framed(bytes(20 * CHUNK))), CHUNK))
    sizes = [len(chunk) async for chunk in reader.body()]
    assert sum(sizes) == 20 * CHUNK
    assert max(sizes) <= 2 * CHUNK


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"", "is empty"),
        (gzip.compress(b""), "is empty"),
        (b"DROP TABLE t;\n", "not a dump"),
        (b"\x28\xb5\x2f\xfd...", "zstd -dc"),
        (b"\x1f\x8b not gzip", "gzip cannot unpack"),
        (b"-- pyswarm dump 2 {}\n", "a later pyswarm"),
        (framed()[:-100], "cut off"),
        (framed().replace(b"777\t", b"778\t"), "checksum"),
        (framed() + framed(), "checksum"),
        (framed().replace(b"\n", b"\r\n"), "line breaks were converted"),
        (framed().decode().encode("utf-16"), "UTF-16"),
        ((PG_DUMP % BODY)[:-30], "cut off"),
        ((MYSQL_DUMP % (b"shop", b"8.4.1", BODY))[:-30], "cut off"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_a_bad_file_is_refused_with_its_cause(content, cause):
    with pytest.raises(Invalid, match=cause):
        await check_dump(chunks_of(content))


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (PG_DUMP % b"", ("postgresql", "16.4", "database", "")),
        ((PG_DUMP % b"").replace(b"\n", b"\r\n"), ("postgresql", "16.4", "database", "")),
        (PG_DUMP % b"-- Name: shop; Type: DATABASE; Schema: -\n", ("postgresql", "16.4", "cluster", "shop")),
        (
            (PG_DUMP % b"").replace(b"database dump", b"database cluster dump"),
            ("postgresql", "16.4", "cluster", ""),
        ),
        (MYSQL_DUMP % (b"shop", b"8.4.1", b""), ("mysql", "8.4.1", "database", "shop")),
        (
            MYSQL_DUMP % (b"", b"5.5.5-10.11.6-MariaDB", b"CREATE DATABASE `a`;\n"),
            ("mariadb", "10.11.6-MariaDB", "cluster", ""),
        ),
    ],
)
async def test_a_file_from_an_engines_own_tool_is_recognized(content, expected):
    await check_dump(chunks_of(content))
    dump = (await open_dump(chunks_of(content))).dump
    assert (dump.header.engine, dump.header.version, dump.format, dump.header.database) == expected


@pytest.mark.parametrize("size", [1, 7, 4096])
async def test_an_edit_gets_whole_lines(size):
    parts = edited(
        chunks_of(b"USE a;\nUSE a;\nx USE a;", size), lambda lines: lines.replace(b"\nUSE a;", b"\nUSE b;")
    )
    assert b"".join([part async for part in parts]) == b"\nUSE b;\nUSE b;\nx USE a;"
