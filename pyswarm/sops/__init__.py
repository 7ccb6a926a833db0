"""Recognizes files that SOPS has encrypted, so that their ciphertext is not taken for a value. Does no I/O."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

MARK = "ENC[AES256_GCM,data:"
"""The start of every encrypted value."""
_ENCRYPTED_ENTRY = re.compile(
    r"""^(?:[^#=:\n]*[=:][ \t]*["']?|\{.*"mac": ?")""" + re.escape(MARK), re.MULTILINE
)
"""Matches an entry in dotenv, INI, YAML or JSON, or a JSON file on one line. SOPS stores a binary file as JSON."""


class Ciphertext(str):
    """The value of a variable that is still encrypted, and the error to report if it is used."""

    error: str

    def __new__(cls, value: str, error: str = "") -> Ciphertext:
        ciphertext = super().__new__(cls, value)
        ciphertext.error = error
        return ciphertext


@dataclass(frozen=True, slots=True, repr=False)
class Plaintext:
    """A decrypted file."""

    text: str
    entries: Mapping[str, str] | None = None
    """The top-level values of a YAML or JSON file."""
    is_nested: bool = False

    @property
    def data(self) -> bytes:
        return self.text.encode(errors="surrogateescape")


def text_of(data: bytes) -> str:
    """Return a file that may be binary as lossless text, without the CRs that git or a Windows editor has added."""
    text = data.decode("utf-8-sig", "surrogateescape")
    return text.replace("\r\n", "\n") if text.count("\r\n") == text.count("\n") else text


def is_encrypted(text: str) -> bool:
    return MARK in text and _ENCRYPTED_ENTRY.search(text) is not None


def is_misencoded(data: bytes) -> bool:
    """Return whether a file has encrypted values in UTF-16, which would otherwise pass as a binary secret."""
    return MARK.encode("utf-16-le") in data


def encrypted_names(text: str) -> set[str]:
    """Return the names of an env file's encrypted variables, which need no key. SOPS encrypts no empty value."""
    entry = r"""^[ \t]*(?:export )?"?([\w.-]+)"?[ \t]*[=:][ \t]*"?""" + re.escape(MARK)
    return set(re.findall(entry, text, re.MULTILINE)) - {"mac", "sops_mac"}


def env_file_error(file: str) -> str:
    return (
        f"{file} is encrypted with SOPS, so its ciphertext would be used as values: "
        "decrypt it with `sops --decrypt`, and use the result in its place"
    )


def file_warning(file: str, data: bytes) -> str:
    """Return a warning if the data of a secret or config is encrypted, or "". Its service may have the key."""
    if not (is_encrypted(text_of(data)) or is_misencoded(data)):
        return ""
    return (
        f"{file} is encrypted with SOPS, and containers get its ciphertext: unless they decrypt it themselves, "
        "decrypt it with `sops --decrypt`, and use the result in its place (for a preview, use other values)"
    )
