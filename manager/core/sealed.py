"""Handles what a stack's records hold in sealed form: its variables, and the content of its revisions."""

import zlib
from collections.abc import Callable
from dataclasses import replace
from typing import Protocol

from manager.core.state import View
from pyswarm.api import GitInputs, RevisionContent, VariableValues
from pyswarm.objects import GitSource, StackVariables
from pyswarm.transport.wire import from_bytes, to_bytes


class Cipher(Protocol):
    @property
    def seal(self) -> Callable[[bytes], bytes]: ...
    @property
    def unseal(self) -> Callable[[bytes], bytes]: ...


def pack(cipher: Cipher, content: RevisionContent) -> bytes:
    return cipher.seal(zlib.compress(to_bytes(content)))


def unpack(cipher: Cipher, data: bytes) -> RevisionContent:
    return from_bytes(RevisionContent, zlib.decompress(cipher.unseal(data)))


def inputs_of(view: View, cipher: Cipher, stack: str) -> GitInputs:
    """Return the stack's variables, with the other inputs of its git connection if it has one."""
    return read_inputs(cipher, view.stack(stack).repository, view.stack(stack).variables)


def read_inputs(cipher: Cipher, source: GitSource | None, record: StackVariables | None) -> GitInputs:
    inputs = from_bytes(GitInputs, cipher.unseal(source.inputs)) if source and source.inputs else GitInputs()
    if record is None or not record.values:
        return inputs
    stored = from_bytes(VariableValues, cipher.unseal(record.values))
    return replace(
        inputs,
        variables={**stored.values, **inputs.variables},
        edited=tuple(sorted({*stored.values, *inputs.edited})),
        generated=(*stored.generated, *inputs.generated),
    )
