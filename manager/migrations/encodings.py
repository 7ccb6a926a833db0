"""Migrations of stored text to UTF-8. Up to 0.9.0, its readers also took UTF-16, and passed over invalid bytes."""

import codecs
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from manager.core.sealed import pack
from manager.migrations.old_state import OldState
from pyswarm.api import GitInputs, SourceFile
from pyswarm.errors import Fatal
from pyswarm.objects import GitSource, Secret, StackRevision
from pyswarm.rules.stacks.revisions import files_revision
from pyswarm.transport.wire import from_bytes, to_bytes


def convert_credentials(old: OldState) -> Iterator[Secret]:
    """Convert the secrets of git repositories and of the DNS provider, except those that a container also gets."""
    view = old.view
    names = {source.settings.secret for source in view.all(GitSource)}
    if view.settings.dns is not None:
        names.add(view.settings.dns.secret)
    for secret in view.secrets():
        is_mounted = view.services_with_secret(secret.id) or view.tasks_with_file(secret.id)
        if secret.spec.name in names and not is_mounted:
            with suppress(Fatal):  # nobody can read a damaged secret
                data = old.unseal(secret.spec.data)
                if (converted := _to_utf8(data)) != data:
                    yield replace(secret, spec=replace(secret.spec, data=old.seal(converted)))


def convert_env_files(old: OldState) -> Iterator[GitSource]:
    """Convert the env files that are stored with git connections, whose comments could have invalid bytes."""
    for source in old.view.all(GitSource):
        with suppress(Fatal):  # as above
            inputs = from_bytes(GitInputs, old.unseal(source.inputs)) if source.inputs else GitInputs()
            files = tuple(replace(file, data=_to_utf8(file.data)) for file in inputs.env_files)
            if files != inputs.env_files:
                yield replace(source, inputs=old.seal(to_bytes(replace(inputs, env_files=files))))


def convert_deployed_env_files(old: OldState) -> Iterator[StackRevision]:
    """Convert the env files that each stack runs, which the next deploy and the web UI's editor read.

    Earlier revisions keep theirs: nothing shows which need it, and unpacking all would delay each election."""
    for stack in sorted({revision.stack for revision in old.view.all(StackRevision)}):
        revision = files_revision(old.view.revisions(stack))
        if revision and (content := old.content_of(revision)) and (sources := content.sources):
            files = tuple(
                file if file.name in sources.compose_files else _converted_if_text(file)
                for file in sources.files
            )
            if files != sources.files:
                yield replace(
                    revision, content=pack(old, replace(content, sources=replace(sources, files=files)))
                )


def _converted_if_text(file: SourceFile) -> SourceFile:
    """An env file could have invalid bytes only in its comments. Any other file with such bytes is binary."""
    data = _to_utf8(file.data)
    is_binary = any("\ufffd" in line.partition("#")[0] for line in data.decode().split("\n"))
    return file if is_binary else replace(file, data=data)


def _to_utf8(data: bytes) -> bytes:
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if is_utf16 else "utf-8", "replace").encode()
