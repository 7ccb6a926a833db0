"""Decrypts SOPS files in memory, with the user's own age keys or with data keys from the managers."""

import re
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from pyswarm.errors import Invalid
from pyswarm.sops import Plaintext, age, is_encrypted, is_misencoded, text_of
lazy from pyswarm.sops import formats, values

MAX_BYTES = 1024 * 1024
_REMEDY = "encrypt it to the key that `pyswarm stack key STACK` prints, or use the output of `sops --decrypt`"
_DENIED = "only users with the operator role for the stack may use its key: ask for that role"
_OTHER_KEY_TYPES = {"pgp", "kms", "gcp_kms", "hckms", "azure_kv", "hc_vault"}


class Locked(Invalid):
    """No available key decrypts the file. The message is a clause that says why, and the remedy."""

    def error(self, file: str) -> str:
        return f"{file} is encrypted with SOPS, and {self}"


class Altered(Invalid):
    """The file is encrypted to an available key, but is not as SOPS wrote it."""


class Keyring:
    """The keys for one project. It remembers the files that it could not decrypt, for `add_stack_key`."""

    def __init__(self, environ: Mapping[str, str] | None = None, *, remedy: str = _REMEDY) -> None:
        """`environ` can name a file on this machine, so it must be the environment of this machine's user."""
        self._remedy = remedy
        self._environ = environ or {}
        self._data_keys: dict[str, bytes] = {}
        self._locked: list[Mapping[str, str]] = []
        self.has_stack_key = False
        """Whether the stack is known to have a key, or to be a preview of one that has."""
        self.is_denied = False
        """Whether the managers refused this user the stack's key."""
        self.decrypted: dict[bytes, Plaintext] = {}
        """The files that were decrypted, by their ciphertext."""
        self.env_values: set[str] = set()
        """The values of those that are env files. Their parser adds them."""

    @property
    def has_locked_files(self) -> bool:
        return bool(self._locked)

    @property
    def key_count(self) -> int:
        """The number of keys from the managers. When it grows, a load may have another result."""
        return len(self._data_keys) + self.has_stack_key

    async def add_stack_key(self, public_key: str, unwrap: Callable[[str], Awaitable[bytes]]) -> None:
        """Get the data keys of the locked files that are encrypted to the stack's key."""
        self.has_stack_key = bool(public_key)
        wanted = {keys[public_key] for keys in self._locked if public_key in keys}
        for wrapped_key in sorted(wanted - self._data_keys.keys()):
            self._data_keys[wrapped_key] = await unwrap(wrapped_key)
        self._locked.clear()

    def decrypt(self, name: str, data: bytes) -> Plaintext | None:
        """Return a file's verified content, or None if it is not encrypted. Raises Locked or Altered."""
        if is_misencoded(data):
            raise Altered(f"{name} is encrypted with SOPS, but is not UTF-8: save it as UTF-8")
        text = text_of(data)
        if not is_encrypted(text):
            return None
        if len(data) > MAX_BYTES:
            raise self._lock(f"it is larger than {MAX_BYTES >> 20} MiB", {})
        try:
            file = formats.parse(text)
        except formats.ERRORS:
            file = None
        if file is None or not file.metadata.keys() >= {"mac", "lastmodified"}:
            raise self._lock("it is damaged, or not in the dotenv, YAML, JSON or binary form", {})
        data_key = self._data_key(file.metadata)
        # SOPS makes a byte order mark part of a dotenv file's first name. Only the MAC tells whether SOPS saw one.
        marked = [formats.Dotenv("\ufeff" + text)] if isinstance(file, formats.Dotenv) else []
        for reading in (file, *marked):
            with suppress(*formats.ERRORS):
                decryptor = values.Decryptor(data_key, file.metadata)
                plaintext = reading.decrypt(decryptor, name)
                decryptor.verify()
                self.decrypted[data] = plaintext
                return plaintext
        raise Altered(
            f"{name} was altered after SOPS encrypted it, so its MAC does not match: restore the file, and "
            "change it only with `sops edit`"
        )

    def _data_key(self, metadata: Mapping[str, str]) -> bytes:
        if any(name.startswith("key_groups.1.") for name in metadata):
            raise self._lock("it has several key groups, which is not supported", {})
        wrapped_keys = {
            recipient: metadata.get(name.removesuffix("recipient") + "enc", "")
            for name, recipient in metadata.items()
            if name.endswith(".recipient") and re.fullmatch("age1[a-z0-9]{58}", recipient)
        }
        if not wrapped_keys:
            types = _OTHER_KEY_TYPES & {part for name in metadata for part in name.split(".")}
            used = " and ".join(sorted(types)) or "SSH or plugin"
            raise self._lock(f"it uses {used} keys, while only plain age keys are supported", {})
        own_keys, problem = self._own_keys
        for recipient, wrapped_key in wrapped_keys.items():
            if not wrapped_key.isascii():
                raise self._lock("it is damaged", {})
            if wrapped_key in self._data_keys:
                return self._data_keys[wrapped_key]
            if recipient in own_keys:
                return age.unwrap(wrapped_key, own_keys[recipient])
        if self.is_denied and not problem:
            alternative = ", or name your own key in SOPS_AGE_KEY_FILE" if self._environ else ""
            raise Locked(f"{_DENIED}{alternative}")
        recipients = " or ".join(list(wrapped_keys)[:3])
        lack = "neither the stack nor SOPS_AGE_KEY_FILE gave" if self._environ else "this deploy lacks"
        raise self._lock(problem or f"{lack} the key for {recipients}", wrapped_keys)

    def _lock(self, reason: str, wrapped_keys: Mapping[str, str]) -> Locked:
        self._locked.append(wrapped_keys)
        return Locked(f"{reason}: {self._remedy}")

    @cached_property
    def _own_keys(self) -> tuple[dict[str, str], str]:
        """The user's private keys by public key, and the problem with their file if there is one."""
        text, problem = self._environ.get("SOPS_AGE_KEY", ""), ""
        if path := self._environ.get("SOPS_AGE_KEY_FILE"):
            try:
                with Path(path).open("rb") as file:
                    text += "\n" + text_of(file.read(MAX_BYTES))
            except OSError as error:
                problem = f"SOPS_AGE_KEY_FILE cannot be read ({error.strerror})"
        keys = re.findall("AGE-SECRET-KEY-1[A-Z0-9]+", re.sub("#.*", "", text))
        return {age.public_key(key): key for key in keys}, problem
