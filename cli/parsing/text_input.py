"""Reads the text that a command gets in a file or on standard input, whatever the locale."""

import sys
from pathlib import Path

from pyswarm.errors import Invalid
from pyswarm.host import user_files
from pyswarm.plumbing import user_text
lazy from compose.read import MAX_BYTES


def read_file(path: Path | str, option: str) -> str:
    """Return the text of an option's file. Raises Invalid."""
    return user_text.decode(read_bytes(path, option), f"{option}: {path}")


def read_pem(path: Path | str, option: str) -> str:
    """Return the text of a certificate or key, with LF line ends. Raises Invalid."""
    return decode_pem(read_bytes(path, option), f"{option}: {path}")


def decode_pem(data: bytes, name: str) -> str:
    """Like `read_pem`, for data that has been read."""
    try:
        return user_text.decode(data, name).replace("\r\n", "\n")
    except Invalid as error:
        raise Invalid(f"{error}, in PEM form (`openssl` converts DER and PKCS #12)") from None


def read_bytes(path: Path | str, option: str) -> bytes:
    """Return the content of an option's file. Raises Invalid."""
    try:
        return user_files.read(path)
    except OSError as error:
        raise Invalid(f"{option}: cannot read {path}: {error.strerror}") from None


def read_stdin_bytes(limit: int = user_files.MAX_SIZE) -> bytes:
    return user_files.read_stream(sys.stdin.buffer, "standard input", limit)


def read_argument(file: str, limit: int = user_files.MAX_SIZE) -> bytes:
    """Return the content of a file, or of standard input for `-`. Raises Invalid or OSError."""
    return read_stdin_bytes(limit) if file == "-" else user_files.read(file, limit)


def read_stdin() -> str:
    """Return the text on standard input. Raises Invalid."""
    return user_text.decode(read_stdin_bytes(), "standard input")


def read_stdin_line() -> str:
    """Return the next line of standard input, without its end. Raises Invalid."""
    line = user_files.read_line(sys.stdin.buffer, "standard input")
    return user_text.decode(line, "standard input").rstrip("\r\n")


def read_piped_compose_file() -> str:
    """Return standard input with every byte preserved, because the Compose loader decodes it."""
    return read_stdin_bytes(MAX_BYTES).decode(errors="surrogateescape")
