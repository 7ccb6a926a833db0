"""Loads a project whose files are encrypted to its stack's key, which stays on the managers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from compose.errors import ComposeErrors
from pyswarm.compatibility import Feature
from pyswarm.errors import PermissionDenied
from pyswarm.sops.keyring import Keyring

if TYPE_CHECKING:
    from pyswarm.client import Client

T = TypeVar("T")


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
    """Ask the managers for the keys of the locked files, and return whether the answer is new."""
    before = keyring.key_count, keyring.is_denied
    if stack and keyring.has_locked_files:
        try:
            await keyring.add_stack_key(await client.stack_key(stack), partial(client.data_key, stack))
        except Feature.DATA_KEYS.refusal:
            pass
        except PermissionDenied:
            keyring.is_denied = True
    return (keyring.key_count, keyring.is_denied) != before
