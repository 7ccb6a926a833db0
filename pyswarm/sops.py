"""Recognizes files that SOPS has encrypted, so that their ciphertext is not taken for a value. Does no I/O."""

from __future__ import annotations

import re

MARK = "ENC[AES256_GCM,data:"
"""The start of every encrypted value."""
_ENCRYPTED_ENTRY = re.compile(
    r"""^(?:[^#=:\n]*[=:][ \t]*["']?|\{.*"mac": ?")""" + re.escape(MARK), re.MULTILINE
)
"""Matches an entry in dotenv, INI, YAML or JSON, or a JSON file on one line. SOPS stores a binary file as JSON."""


class Ciphertext(str):
    """The value of a variable that is still encrypted, and the file that it came from."""

    file: str

    def __new__(cls, value: str, file: str = "") -> Ciphertext:
        ciphertext = super().__new__(cls, value)
        ciphertext.file = file
        return ciphertext


def is_encrypted(text: str) -> bool:
    return MARK in text and _ENCRYPTED_ENTRY.search(text.removeprefix("\ufeff")) is not None


def env_file_error(file: str) -> str:
    return (
        f"{file} is encrypted with SOPS, so its ciphertext would be used as values: "
        "decrypt it with `sops --decrypt`, and use the result in its place"
    )


def file_warning(file: str, data: bytes) -> str:
    """Return a warning if the data of a secret or config is encrypted, or "". Its service may have the key."""
    if not is_encrypted(data.decode(errors="replace")):
        return ""
    return (
        f"{file} is encrypted with SOPS, and containers get its ciphertext: unless they decrypt it themselves, "
        "decrypt it with `sops --decrypt`, and use the result in its place"
    )
