"""Loads a project whose files are encrypted to its stack's key, which stays on the managers."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from compose.builds import in_order
from compose.convert import StackSpecs
from compose.errors import ComposeErrors
from deployer.events import Notice
from pyswarm.compatibility import Feature
from pyswarm.errors import PermissionDenied
from pyswarm.sops.keyring import Keyring

if TYPE_CHECKING:
    from pyswarm.client import Client

T = TypeVar("T")
_LONG_VALUE = re.compile(r"""[=:][ "']*([^\s"']{8,})""")
"""Matches a value that is too long to occur elsewhere by chance."""


async def load_with_keys(client: Client, stack: str, keyring: Keyring, load: Callable[[], T]) -> T:
    """Call `load`, which uses `keyring`, until it needs no more data keys. A decrypted value can name another file."""
    while True:
        try:
            loaded = await asyncio.to_thread(load)
        except ComposeErrors:
            if not await fetch_keys(client, stack, keyring):
                raise
        else:
            if not await fetch_keys(client, stack, keyring):
                return loaded


async def fetch_keys(client: Client, stack: str, keyring: Keyring) -> bool:
    """Ask the managers for the keys of the locked files, and return whether any is new. A viewer gets none."""
    before = keyring.key_count
    if stack and keyring.has_locked_files:
        with suppress(Feature.DATA_KEYS.refusal, PermissionDenied):
            await keyring.add_stack_key(await client.stack_key(stack), partial(client.data_key, stack))
    return keyring.key_count > before


def build_warnings(specs: StackSpecs, keyring: Keyring) -> tuple[Notice, ...]:
    """Return a warning for each build argument that holds a decrypted value."""
    values = {value for file in keyring.decrypted.values() for value in _LONG_VALUE.findall(file.text)}
    return tuple(
        Notice(
            f"build argument {name} of {build.service} comes from a SOPS file, and the image and the build's log can "
            "show it: use `build.secrets` if it is confidential",
            "warning",
        )
        for build in in_order(specs.builds)
        for name, argument in build.args.items()
        if any(value in argument for value in values)
    )
