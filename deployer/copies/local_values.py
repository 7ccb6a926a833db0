"""Finds the values that a copy would get from this machine, for the leader to compare with its original's. Blocking.

A value is local if it comes from the shell or from a local file, and no Compose file spells it out, except one that git
ignores."""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from compose import dotenv
from compose.builds import in_order
from compose.errors import ComposeErrors
from compose.files import MAX_ENV_BYTES
from compose.read import decode
from compose.sources import STDIN
from compose.tree import below
from deployer.binds.project_files import ProjectFiles
from deployer.copies import local_files
from deployer.loading import PREVIEW_FILES, Stack
from deployer.previews.conversion import NAME_VARIABLE
from pyswarm.api import LocalValue, SourceFile, StackSources, ValueRoute
from pyswarm.host import listed_files
from pyswarm.rules.stacks.generated_values import is_value
from pyswarm.rules.stacks.previews import join_values

_DOTENV = ".env"
_LOCATIONS = ("PWD", "HOME", "COMPOSE_PROJECT_NAME")
_ASSIGNED = re.compile(r"^[ \t]*(?:export[ \t]+)?([^\s=:]+)[ \t]*[=:]", re.MULTILINE)


def trace(
    stack: Stack, files: ProjectFiles, originals: Sequence[StackSources]
) -> tuple[Stack, tuple[LocalValue, ...]]:
    """Return a copy's local values, and the copy without those that only its history would get.

    `stack` has the converted specs. `originals` name further env files and secrets, which must not be sent along."""
    tracer = _Tracer(stack)
    found = (
        *tracer.find_variables(),
        *tracer.find_literals(),
        *tracer.find_payloads(),
        *tracer.find_sent_files(files, originals),
    )
    values = tuple(dict.fromkeys(local for local in found if not tracer.is_written(local.value.strip())))
    return replace(stack, sources=tracer.trim_sources()), values


def trim(stack: Stack) -> Stack:
    """Return a copy without the local values that only its history would get, where its operators could read them."""
    return replace(stack, sources=_Tracer(stack).trim_sources())


class _Tracer:
    def __init__(self, stack: Stack) -> None:
        assert stack.project is not None and stack.sources is not None
        project, sources, specs = stack.project, stack.sources, stack.specs
        self._project, self._sources, self._read_files = project, sources, stack.read_files
        self._origins = local_files.Origins(project)
        self._builds = in_order(specs.builds)
        self._dotenv = _join(project.directory, _DOTENV)
        self._option_files = {_join(sources.root, name) for name in sources.env_files}

        files = {_join(sources.root, file.name): file.data for file in sources.files if file.kind == "file"}
        compose_files = {*map(os.path.normpath, project.files), _join(project.directory, STDIN)}
        texts = {path: files[path] for path in files.keys() & compose_files}
        self._private_texts = {
            path: data
            for path, data in texts.items()
            if self._origins.is_ignored_file(path) and Path(path).name not in PREVIEW_FILES
        }
        self._written = b"\n".join(data for path, data in texts.items() if path not in self._private_texts)
        self._env_files = {
            path: stack.read_files.get(path, files[path]) for path in files.keys() - compose_files
        }
        self._referenced = {variable.name for variable in project.variables}.union(
            sources.variables,
            (file.environment for file in (*project.secrets.values(), *project.configs.values())),
            *(dotenv.REFERENCE.findall(data.decode(errors="replace")) for data in self._env_files.values()),
        )

        self._preview_values = {
            v for name, v in project.environment.items() if name.startswith(NAME_VARIABLE)
        }
        self._entries = {entry for spec in specs.services for entry in spec.task.container.env}
        self._entries |= {f"{name}={value}" for build in self._builds for name, value in build.args.items()}
        self._build_secrets = {data for build in self._builds for data in build.secrets.values()}
        containers = [spec.task.container for spec in specs.services]
        mounted = {file.source_name for each in containers for file in (*each.secrets, *each.configs)}
        self._payloads = {spec.data for spec in (*specs.secrets, *specs.configs) if spec.name in mounted}
        self._payloads |= self._build_secrets
        inputs = [(build.args, build.labels, build.dockerfile_inline) for build in self._builds]
        self._delivered = join_values(specs.services, self._payloads, inputs)

    def is_written(self, value: bytes) -> bool:
        """Return whether the Compose files spell the value out, as they do with a variable's default."""
        return _spells_out(self._written, value)

    def trim_sources(self) -> StackSources:
        """Return the sources without the values in local env files that the copy does not use."""

        def trimmed(file: SourceFile) -> SourceFile:
            path = _join(self._sources.root, file.name)
            if path not in self._env_files or not self._origins.is_local(path, file.data):
                return file
            values = self._parse(file.data)
            used = {name: value for name, value in values.items() if self._is_used(name, value)}
            return file if used == values else replace(file, data=dotenv.render(used).encode())

        return replace(self._sources, files=tuple(map(trimmed, self._sources.files)), is_trimmed=True)

    # ------------------------------------------------------------------------------ variables

    def find_variables(self) -> Iterator[LocalValue]:
        in_files, asked = set[tuple[str, str]](), set(self._sources.secret_variables)
        for path, data in sorted(self._env_files.items()):
            assignments = self._list_assignments(data)
            in_files |= assignments
            asked |= self._parse(data).keys()  # a name without a value takes the shell's
            for name, value in sorted(assignments) if self._origins.is_local(path, data) else ():
                if self._is_delivered(name, value):
                    yield self._describe(name, _encode(value), self._route(path, name, value), path)
        for name, value in sorted(self._project.environment.items()):
            is_given = name in (*self._sources.stored_variables, *_LOCATIONS)
            in_shell = name in self._sources.variables or (name in asked and (name, value) not in in_files)
            if in_shell and not is_given and self._is_delivered(name, value):
                yield self._describe(name, _encode(value), "shell")

    def find_literals(self) -> Iterator[LocalValue]:
        """Yield the variables whose values are written in a Compose file that git ignores."""
        for path, text in sorted(self._private_texts.items()):
            for name, _, value in (entry.partition("=") for entry in sorted(self._entries)):
                if _spells_out(text, _encode(value).replace(b"$", b"$$")):
                    yield self._describe(name, _encode(value), "compose", path)

    def _list_assignments(self, env_file: bytes) -> set[tuple[str, str]]:
        """Return the values that a file gives its variables, both as usual and with `format: raw`."""
        assigned = set(_ASSIGNED.findall(env_file.decode("utf-8-sig", "replace")))
        readings = set(self._parse(env_file).items())
        with suppress(ComposeErrors):
            readings.update(dotenv.parse_raw(decode(env_file, "")).items())
        return {(name, value) for name, value in readings if name in assigned}

    def _parse(self, env_file: bytes) -> dict[str, str]:
        with suppress(ComposeErrors):
            return dotenv.parse(decode(env_file, ""), self._project.environment.get)
        return {}

    def _is_used(self, name: str, value: str) -> bool:
        is_read = name in self._referenced or name.startswith("COMPOSE_")
        # An included project has its own `.env`, for the variables that the main one lacks.
        is_in_force = self._project.environment.get(name, value) == value
        return f"{name}={value}" in self._entries or (is_read and is_in_force)

    def _is_delivered(self, name: str, value: str) -> bool:
        """Return whether containers or builds get the value. One that only names an image or a port does not count."""
        is_own = not is_value(value) or value in self._preview_values
        return not is_own and self._is_used(name, value) and _encode(value) in self._delivered

    def _route(self, path: str, name: str, value: str) -> ValueRoute:
        if f"{name}={value}" in self._entries and path in self._origins.service_env_files:
            # Stored variables override `.env` for such a service too, unless they are for a secret.
            is_for_secret = any(secret.environment == name for secret in self._project.secrets.values())
            if path != self._dotenv or is_for_secret:
                return "file"
        return "option" if path in self._option_files else "dotenv"

    # ------------------------------------------------------------------------------ whole files

    def find_payloads(self) -> Iterator[LocalValue]:
        """Yield the local files of secrets. A config is no secret, unless it is an env file or git ignores it."""
        for (kind, key), content in self._project.contents.items():
            file = below(self._project.tree, f"{kind}s", key, "file")
            if file is None or content.data not in self._payloads:
                continue
            path = os.path.normpath(file.text())
            is_env_file = path in self._env_files or local_files.is_dotenv(path)
            if kind == "secret" or is_env_file or self._origins.is_ignored_file(path):
                yield from self._list_contents(path, "file", is_env_file=is_env_file and kind == "config")

    def find_sent_files(self, files: ProjectFiles, originals: Sequence[StackSources]) -> Iterator[LocalValue]:
        """Yield the values in the env files and secrets that mounts and builds would get. Any `.env` or `.env.NAME`
        counts too, as does a file that is mounted by itself although git ignores it."""
        known = dict(
            entry for sources in (*originals, self._sources) for entry in self._list_private_files(sources)
        )
        shipped = local_files.list_shipped(files)
        contexts = (context for build in self._builds for _, context in local_files.list_contexts(build))
        nearby = (
            str(path)
            for folder in (Path(self._project.directory), *contexts)
            for path in folder.glob(".env*")
        )
        others = {
            *filter(local_files.is_dotenv, (*nearby, *shipped, *self._origins.ignored)),
            *filter(self._origins.is_ignored_file, self._project.relative_binds),
        }
        by_real_path = {os.path.realpath(path): path for path in (*sorted(others), *sorted(known))}
        for real_path, path in by_real_path.items():
            routes: list[ValueRoute] = []
            if real_path in shipped or local_files.is_copied(files, real_path):
                routes.append("mount")
            if Path(real_path).is_file() and any(local_files.is_read(b, real_path) for b in self._builds):
                routes.append("build")
            for route in routes:
                is_env_file = known.get(path, local_files.is_dotenv(path))
                for local in self._list_contents(path, route, is_env_file=is_env_file):
                    yield local if path in known else replace(local, is_untraceable=True)

    def _list_private_files(self, sources: StackSources) -> Iterator[tuple[str, bool]]:
        """Yield the path that each of a deploy's env files and secrets has here, and whether it is an env file."""
        for file in sources.files:
            is_compose_file = file.name in sources.compose_files or file.name.endswith((".yml", ".yaml"))
            if file.kind in ("secret", "unused") or (file.kind == "file" and not is_compose_file):
                yield (
                    _join(self._project.directory, os.path.relpath(file.name, sources.directory)),
                    file.kind == "file",
                )

    def _list_contents(self, path: str, route: ValueRoute, *, is_env_file: bool) -> Iterator[LocalValue]:
        """Yield a file's variables, or else its whole content. A part of a secret must not be taken for a name."""
        data = self._read_files.get(path) or _read(path)
        if self._origins.is_local(path, data):
            variables = self._parse(data) if is_env_file else {}
            for name, value in variables.items():
                yield self._describe(name, _encode(value), route, path)
            if not variables:
                yield self._describe("", data, route, path)

    def _describe(self, name: str, value: bytes, route: ValueRoute, path: str = "") -> LocalValue:
        return LocalValue(
            name=name,
            value=value,
            route=route,
            path=_encode(path).decode(),
            is_chosen=path in self._option_files or path in self._origins.preview_files,
            is_untraceable=value in self._build_secrets,
        )


def _spells_out(text: bytes, value: bytes) -> bool:
    if value not in text:
        return False
    return not value or re.search(rb"(?<!\w)%b(?!\w)" % re.escape(value), text) is not None


def _join(directory: str, name: str) -> str:
    return os.path.normpath(Path(directory, name))


def _encode(text: str) -> bytes:
    return text.encode(errors="replace")


def _read(path: str) -> bytes:
    with suppress(OSError), listed_files.open_file(os.path.realpath(path)) as file:
        return file.read(MAX_ENV_BYTES)
    return b""
