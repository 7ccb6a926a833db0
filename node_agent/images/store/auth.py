"""Credentials for a private registry: X-Registry-Auth headers, and the short-lived auth files that buildah reads."""

import base64
import json
import tempfile
from collections.abc import Generator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, cast

from pyswarm.errors import Invalid
from pyswarm.images import registries
from pyswarm.images.registry_http import Credentials


def decode_header(value: str) -> Credentials:
    """Decode an X-Registry-Auth header (base64url JSON, as in the Engine API). An empty header has no credentials."""
    if not value:
        return Credentials()
    try:
        padded = value + "=" * (-len(value) % 4)
        data: Any = json.loads(base64.b64decode(padded, altchars=b"-_", validate=True))
    except ValueError as error:
        raise Invalid("the registry credentials (X-Registry-Auth) are not base64-encoded JSON") from error
    if not isinstance(data, dict):
        raise Invalid("the registry credentials (X-Registry-Auth) are not a JSON object")
    return _from_entry(cast("Mapping[str, Any]", data))


def _from_entry(entry: Mapping[str, Any]) -> Credentials:
    entry = {key.lower(): value for key, value in entry.items() if value is not None}  # Go ignores key case
    username, password = str(entry.get("username", "")), str(entry.get("password", ""))
    packed = entry.get("auth")
    if isinstance(packed, str) and packed and not username:
        try:
            username, _, password = base64.b64decode(packed).decode().rstrip("\0").partition(":")
        except ValueError as error:
            raise Invalid("the `auth` field of registry credentials is not base64") from error
    return Credentials(
        username, password, str(entry.get("identitytoken", "")), str(entry.get("registrytoken", ""))
    )


def _entry(credentials: Credentials) -> dict[str, str]:
    packed = base64.b64encode(f"{credentials.username}:{credentials.password}".encode()).decode()
    entry = {"auth": packed}
    if credentials.identity_token:
        entry["identitytoken"] = credentials.identity_token
    if credentials.registry_token:
        entry["registrytoken"] = credentials.registry_token
    return entry


@contextmanager
def auth_file(directory: Path, domain: str, credentials: Credentials) -> Generator[Path]:
    """Yield an auth file for one command, in `directory` (a tmpfs), and delete it afterwards. Without credentials the
    file is empty, so that the machine's own logins are not used by accident."""
    with _written(directory, {domain: credentials} if credentials else {}) as path:
        yield path


@contextmanager
def auths_file(directory: Path, headers: Mapping[str, str]) -> Generator[Path]:
    """Like `auth_file`, with an X-Registry-Auth header for each of several registries."""
    logins = {server: decode_header(header) for server, header in headers.items()}
    with _written(
        directory, {registries.domain(server): login for server, login in logins.items() if login}
    ) as path:
        yield path


@contextmanager
def _written(directory: Path, logins: Mapping[str, Credentials]) -> Generator[Path]:
    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    entries = {domain: _entry(login) for domain, login in logins.items()}
    fd, name = tempfile.mkstemp(dir=directory, prefix="auth-", suffix=".json")
    try:
        with open(fd, "w", encoding="utf-8") as file:
            json.dump({"auths": entries}, file)
        yield Path(name)
    finally:
        Path(name).unlink(missing_ok=True)
