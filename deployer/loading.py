"""Loads a Compose project as a stack, without contacting a cluster."""

import os
import shlex
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, field, replace
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

from compose.convert import StackSpecs
from compose.deployment import specs_of
from compose.errors import ComposeErrors, Problem, refusal
from compose.files import DISK, Files, keyring_of, read_bytes
from compose.importing.coolify import hints_in_errors, import_hints, is_coolify_variable
from compose.load import load_name, load_project
from compose.previews import without_fixed_names
from compose.project import Project
from compose.selection import read_profiles
from compose.sources import Recorder
from compose.start import (
    DEFAULT_FILES,
    OVERRIDE_FILES,
    ProjectLocation,
    find_env_files,
    find_files,
    load_environment,
    locate_project,
    read_variables,
)
from deployer.binds.content import DiskReader, Reader
from deployer.decrypted_values import build_warnings
from deployer.events import Notice
from deployer.inputs import StackInputs
from deployer.notes import lasting_notice
from deployer.selection import Part, Selection
from pyswarm import sops
from pyswarm.api import KEPT_SECRET, StackSources
from pyswarm.next_steps import advised
from pyswarm.objects import Preview
from pyswarm.rules.stacks.generated_values import find_placeholders, is_value
from pyswarm.rules.stacks.names import check_name
from pyswarm.sops.keyring import Keyring
from pyswarm.status.note_codes import NoteCode

PREVIEW_FILES = ("compose.preview.yml", "compose.preview.yaml")
"""The first of these in the project's directory is merged into a preview."""


class Origin(NamedTuple):
    """The loader and inputs that a stack came from, and its specs before anything edited them."""

    loader: Loader
    inputs: StackInputs
    specs: StackSpecs


@dataclass(frozen=True, slots=True)
class Stack:
    """A stack to deploy. `project` and `sources` are None if its specs do not come from Compose files."""

    specs: StackSpecs
    project: Project | None = None
    sources: StackSources | None = None
    """The files and variables to keep in the stack's history."""
    derived_name: bool = False
    """Whether the name comes from the project's files or directory, and so may clash with another project's."""
    compose_defaults: bool = False
    """Whether the stack gets Compose's defaults instead of Swarm's, if this deploy creates it."""
    reader: Reader | None = None
    """Reads what the project's relative binds refer to."""
    origin: Origin | None = field(default=None, compare=False, repr=False)
    lacks_inputs: bool = field(default=False, compare=False)
    """Whether the deploy must still fetch the stored variables and keys."""
    notices: tuple[Notice, ...] = ()
    """Which stored variables override local values, are overridden by them, or are not used."""
    placeholders: Mapping[str, Collection[str]] = field(default_factory=dict[str, Collection[str]])
    """For each service, the variables that it uses and that are still to be generated."""
    preview: Preview | None = None
    """Set if the stack is a preview; see `deployer.previews`."""
    read_files: Mapping[str, bytes] = field(default_factory=dict[str, bytes], compare=False, repr=False)
    """The whole content of the files that were read, by absolute path. `sources` leaves out the secrets."""
    absent_files: frozenset[str] = field(default=frozenset(), compare=False, repr=False)
    """The files that would have been read if they existed."""
    selection: Selection | None = field(default=None, compare=False, repr=False)
    """The files, profiles and env files that were read. None for a preview, whose branch or user replaces them."""

    @property
    def load_warnings(self) -> list[Problem]:
        """The loader's warnings to show every time. A deploy reports the others as events, if they are new."""
        return [warning for warning in dict.fromkeys(self.specs.warnings) if warning.note_code is None]

    @property
    def stored_values(self) -> list[str]:
        """The values of the stored variables that the files refer to."""
        sources = self.sources or StackSources()
        return [value for name, value in sources.variables.items() if name in sources.stored_variables]

    @property
    def generated_values(self) -> dict[str, str]:
        """The stored values of the variables in `x-pyswarm.generate` that the files refer to."""
        sources, recipes = self.sources or StackSources(), self.project.recipes if self.project else {}
        names = recipes.keys() & sources.stored_variables
        return {name: value for name, value in sources.variables.items() if name in names}

    @property
    def name(self) -> str:
        return self.specs.stack


def load(
    *paths: str | Path,
    project_name: str = "",
    stack_name: str | None = None,
    project_directory: Path | None = None,
    env_files: Sequence[str | Path] = (),
    profiles: Sequence[str] = (),
    environ: Mapping[str, str] | None = None,
    strict: bool = False,
    stdin: Callable[[], str] | None = None,
    disk: Files = DISK,
    stored: Mapping[str, str] | None = None,
) -> Stack:
    """Load Compose files, or a project's directory. Without `paths`, search from the working directory upwards.

    The stack is named as Compose names a project: by `project_name`, the file's `name:`, or the directory. Passing
    `stack_name` and `paths` instead selects the behavior of `docker stack deploy -c FILE STACK`, with Swarm's defaults.

    A deploy adds the stack's stored variables by itself. Pass them as `stored` if the files are invalid without them.

    Raises ComposeErrors with every problem found. With `strict`, warnings are problems too.
    """
    loader = Loader(
        paths, project_name, stack_name, project_directory, env_files, profiles, environ, strict, stdin, disk
    )
    inputs = StackInputs(stored=stored or {})
    stack = loader.load(inputs)
    if stack.project and (completed := inputs.add_declarations(stack.project)) != inputs:
        stack = loader.load(completed)
    return replace(stack, lacks_inputs=stored is None)


@dataclass(eq=False, repr=False)
class Loader:
    """Loads one project with given inputs, and reads each of its files only once. See `load` for the arguments."""

    paths: Sequence[str | Path]
    project_name: str = ""
    stack_name: str | None = None
    project_directory: Path | None = None
    env_files: Sequence[str | Path] = ()
    profiles: Sequence[str] = ()
    environ: Mapping[str, str] | None = None
    strict: bool = False
    stdin: Callable[[], str] | None = None
    disk: Files = DISK

    def __post_init__(self) -> None:
        if self.stack_name is not None:
            check_name(self.stack_name)
        self._name = self.stack_name
        self._environ = dict(os.environ if self.environ is None else self.environ)
        self._compose_defaults = self.stack_name is None or not self.paths
        self._compose_style = self._compose_defaults or bool(self.project_name)
        if self.project_name:  # as a variable, it is recorded if the files use it
            self._environ["COMPOSE_PROJECT_NAME"] = self.project_name
        self._env_files = [Path(path).absolute() for path in self.env_files]
        # On a manager, `environ` comes from a remote user, who must not choose a key file there.
        self.keyring = keyring_of(self.disk) or Keyring(self._environ if self.disk is DISK else None)
        self._disk = _ReadOnce(self.disk, self.keyring)
        self._stdin = self.stdin and cache(self.stdin)
        self._located_while_locked: list[tuple[Callable[[Files], object], object]] = []
        self._named: set[Part] = {Part.FILES} if self.paths else set()
        if self.disk is DISK and len(self.paths) == 1 and (directory := Path(self.paths[0])).is_dir():
            self._named.clear()
            self._environ["PWD"] = os.path.normpath(directory.absolute())
            self.paths = self._locate(partial(_files_in, directory, self._env_files, self._environ))

    def name(self, *, guess: bool = False) -> str:
        """Return the stack's name, which never depends on stored variables. `guess` tolerates invalid YAML."""
        self._name = self._name or self._locate(
            lambda disk: load_name(
                self.paths,
                project_directory=self.project_directory,
                env_files=self._env_files,
                environ=self._environ,
                stdin=self._stdin,
                disk=disk,
                guess=guess,
            )[0]
        )
        return self._name

    def read_texts(self) -> str:
        """Return the text of all files read so far. Reads the main ones, so that the keyring sees a locked `.env`."""
        piped = self._stdin() if self._stdin and "-" in map(str, self.paths) else ""
        with suppress(ComposeErrors):  # `load` reports them
            for path in locate_project(
                self.paths, self.project_directory, self._env_files, self._environ, self._disk
            ).files:
                read_bytes(str(Path(path).absolute()), None, disk=self._disk)
        return piped + b"\n".join(self._disk.contents.values()).decode(errors="replace")

    def of_preview(self, preview: Preview) -> Loader:
        """Return a loader of the same project as a preview, which has neither the stack's key nor the user's."""
        location = self._locate(
            partial(locate_project, self.paths, self.project_directory, self._env_files, self._environ)
        )
        overrides = (str(Path(location.directory, name)) for name in PREVIEW_FILES)
        loader = copy(self)
        loader.paths = list(
            dict.fromkeys([*location.files, *list(filter(self._disk.is_file, overrides))[:1]])
        )
        loader.project_directory, loader._located_while_locked = Path(location.directory), []
        loader._name, loader._environ = preview.stack, self._environ | {"COMPOSE_PROJECT_NAME": preview.stack}
        loader.keyring = Keyring(remedy=advise_own_file(preview.of))
        loader._disk = _ReadOnce(self._disk, loader.keyring)
        return loader

    def find_selection(self, inputs: StackInputs) -> Selection:
        """Return what `load` would read, even if the project is invalid that way. Locked env files count as empty."""
        environ = {**inputs.usable_variables, **self._environ}
        disk = _WithoutEncrypted(self._disk, self.keyring) if self.keyring.has_locked_files else self._disk
        return self._select(
            locate_project(self.paths, self.project_directory, self._env_files, environ, disk)
        )

    def with_selection(self, selection: Selection, parts: Collection[Part]) -> Loader:
        """Return a loader that takes these parts from `selection`. The user has confirmed the others as they are."""
        loader = copy(self)
        loader._named, loader._located_while_locked = set(Part), []
        if Part.FILES in parts:
            loader.paths = selection.files
            loader.project_directory = self.project_directory or Path(selection.directory)
        if Part.PROFILES in parts:
            loader.profiles = selection.profiles
        if Part.ENV_FILES in parts:
            loader._env_files = [Path(path) for path in selection.env_files or [os.devnull]]
        return loader

    def _select(self, location: ProjectLocation) -> Selection:
        variables = location.environment
        env_files = find_env_files(location.directory, self._env_files, variables, self._disk)
        is_named = {
            Part.FILES: variables.get("COMPOSE_FILE"),
            Part.PROFILES: self.profiles or "COMPOSE_PROFILES" in variables,
            Part.ENV_FILES: self._env_files
            or variables.get("COMPOSE_ENV_FILES")
            or variables.get("COMPOSE_DISABLE_ENV_FILE"),
        }
        return Selection(
            disk=self.disk,
            directory=os.path.normpath(location.directory),
            files=tuple(
                path if path == "-" else os.path.normpath(Path(path).absolute()) for path in location.files
            ),
            profiles=tuple(sorted(set(self.profiles or read_profiles(variables)))),
            env_files=tuple(os.path.normpath(path) for path in env_files if path != os.devnull),
            unnamed=frozenset(part for part in Part if not is_named[part]) - self._named,
        )

    def _locate[T](self, find: Callable[[Files], T]) -> T:
        """Find the project's name or files. Skip locked env files if needed, because their key depends on the name."""
        try:
            return find(self._disk)
        except ComposeErrors:
            if self.keyring.has_locked_files:
                with suppress(ComposeErrors):
                    location = find(_WithoutEncrypted(self._disk, self.keyring))
                    self._located_while_locked.append((find, location))
                    return location
            raise

    def load(self, inputs: StackInputs) -> Stack:
        """Load the stack in one pass. The result depends only on the files, the inputs and the keyring."""
        if any(find(self._disk) != location for find, location in self._located_while_locked):
            raise refusal(
                "an encrypted env file changes the project's name or files: set them with -p and -c"
            )
        read_env_files = partial(read_variables, self._env_files, disk=self._disk)
        environ, overriding = inputs.merge_variables(self._environ, read_env_files)
        values = inputs.usable_variables | overriding
        in_dotenv = {name: values[name] for name in sorted(values.keys() - inputs.interpolate_only)}
        stack = self._load(inputs, environ, in_dotenv)
        assert stack.project is not None and stack.sources is not None
        used = {*stack.sources.variables, *stack.sources.secret_variables}
        passed = {entry for spec in stack.specs.services for entry in spec.task.container.env}
        used |= {name for name, value in in_dotenv.items() if f"{name}={value}" in passed}
        applied = sorted(used & (values.keys() - overriding.keys()))
        notices = (*stack.notices, *self._describe_variables(stack.project, values, overriding, applied))
        return replace(
            stack, sources=replace(stack.sources, stored_variables=tuple(applied)), notices=notices
        )

    def _describe_variables(
        self, project: Project, stored: Mapping[str, str], overriding: Mapping[str, str], applied: list[str]
    ) -> Iterator[Notice]:
        # An export's stand-in for a secret keeps the deployed value, so it overrides nothing.
        local = [name for name, value in overriding.items() if not value.startswith(KEPT_SECRET.decode())]
        if local:
            yield Notice(f"local values override stored variables: {', '.join(sorted(local))}")
        defaults = self._read_defaults(project) if applied else {}
        shadowed = {name for name in applied if defaults.get(name, stored[name]) != stored[name]}
        shadowed -= {name for name in project.recipes if not is_value(defaults.get(name))}
        yield from _note(NoteCode.DOTENV_OVERRIDDEN, "stored variables override .env", shadowed)
        unused = stored.keys() - {*overriding, *applied}
        yield from _note(NoteCode.VARIABLES_UNUSED, "stored variables that the files do not use", unused)
        unstored = project.recipes.keys() - stored.keys()
        yield from _note(
            NoteCode.VARIABLES_NOT_GENERATED,
            "variables with a local value are neither generated nor stored",
            unstored,
        )

    def _read_defaults(self, project: Project) -> dict[str, str]:
        path = Path(project.directory, ".env")
        if not self._env_files and self._disk.is_file(str(path)):
            with suppress(ComposeErrors):  # COMPOSE_DISABLE_ENV_FILE lets a project load despite a broken one
                return read_variables([path], project.environment, self._disk)
        return {}

    def _load(self, inputs: StackInputs, environ: Mapping[str, str], in_dotenv: Mapping[str, str]) -> Stack:
        name = self.name() if inputs.usable_variables else self._name
        strict = self.strict and not inputs.has_provisional_hosts

        def convert(project: Project) -> StackSpecs:
            return specs_of(project, name or project.name, compose_style=self._compose_style)

        recorder, stdin = Recorder(self._disk), self._stdin
        with hints_in_errors():
            project = load_project(
                self.paths,
                project_directory=self.project_directory,
                env_files=self._env_files,
                profiles=self.profiles,
                environ=environ,
                strict=strict,
                stdin=stdin and (lambda: recorder.stdin(stdin())),
                disk=recorder,
                use=convert,
                dotenv_overrides=in_dotenv,
            )
            project = without_fixed_names(project) if inputs.preview else project
            specs = convert(project)
        if strict and specs.warnings:
            raise ComposeErrors(specs.warnings)
        specs = replace(specs, warnings=(*specs.warnings, *project.advice, *specs.advice), advice=())
        if any(map(is_coolify_variable, project.blank_variables)):
            specs = replace(specs, warnings=(*specs.warnings, *import_hints([project.tree.pos.source])))
        selection = self._select(
            ProjectLocation(tuple(project.given_files), project.directory, project.environment)
        )
        names_env_files = self._env_files or environ.get("COMPOSE_ENV_FILES")
        return Stack(
            specs,
            project,
            recorder.sources(
                project, specs, environ, selection.env_files if names_env_files else (), self.profiles
            ),
            selection=None if inputs.preview else selection,
            derived_name=not (self.stack_name or environ.get("COMPOSE_PROJECT_NAME")),
            compose_defaults=self._compose_defaults,
            reader=DiskReader(Path(project.directory)) if self.disk is DISK else None,
            notices=build_warnings(specs, self.keyring.env_values),
            read_files=recorder.contents,
            absent_files=frozenset(recorder.absent),
            origin=Origin(self, inputs, specs),
            placeholders=_list_placeholders(specs) if project.ungenerated else {},
            preview=inputs.preview,
        )


def _list_placeholders(specs: StackSpecs) -> dict[str, set[str]]:
    """Return the variables whose placeholders each service gets, directly or in a secret or config."""
    used: dict[str, set[str]] = {}
    for spec in specs.services:
        mounted = {file.source_name for file in (*spec.task.container.secrets, *spec.task.container.configs)}
        contents = [file.data for file in (*specs.secrets, *specs.configs) if file.name in mounted]
        used[spec.name] = set(find_placeholders((spec, contents)))
    return used


class _ReadOnce:
    """Gives every load the same content of a file, even if the file is a pipe."""

    def __init__(self, disk: Files, keyring: Keyring) -> None:
        self.keyring = keyring
        self._read = cache(disk.read)
        self.contents: dict[str, bytes] = {}
        self.has, self.is_file = disk.has, disk.is_file

    def read(self, path: str, limit: int) -> bytes:
        self.contents[path] = self._read(path, limit)
        return self.contents[path]


class _WithoutEncrypted(_ReadOnce):
    """Reads the files that are encrypted with SOPS as empty."""

    def read(self, path: str, limit: int) -> bytes:
        data = super().read(path, limit)
        return b"" if sops.is_encrypted(sops.text_of(data)) else data


def advise_own_file(stack: str) -> str:
    """Return the remedy for a file of the stack that its previews cannot read."""
    return (
        "every branch can read what previews get, so give them other values than production's. In compose.preview.yml, "
        "set `env_file: !override [preview.env]` or a secret's `file`; to encrypt that new file, use "
        f"`pyswarm stack key --previews {stack}`. Set the Compose file's variables with "
        f"`pyswarm stack env set --previews {stack} NAME=VALUE`"
    )


def _note(code: NoteCode, text: str, names: Collection[str]) -> list[Notice]:
    listed = ", ".join(sorted(names))
    return [lasting_notice(code, f"{text}: {listed}", "note", variables=listed)] if names else []


def _files_in(
    directory: Path, env_files: Sequence[Path], environ: Mapping[str, str], disk: Files
) -> tuple[Path, ...]:
    """Return the Compose files of the project in `directory`, without searching its parents."""
    variables = load_environment(directory.absolute(), env_files, environ, disk)
    if not variables.get("COMPOSE_FILE") and not any((directory / name).is_file() for name in DEFAULT_FILES):
        init = t"`pyswarm compose init {shlex.quote(str(directory))}`"
        raise refusal(
            advised(t"no Compose file in {directory}: name the file, or have " + init + t" write one")
        )
    return find_files(os.path.normpath(directory.absolute()), variables)


def unused_override(project: Project) -> Path | None:
    """Return the override file that Compose would have added if it had searched for the project's files itself."""
    first = Path(project.given_files[0])
    if first.name not in DEFAULT_FILES:
        return None
    override = next((path for name in OVERRIDE_FILES if (path := first.with_name(name)).is_file()), None)
    used = {Path(name).resolve() for name in (*project.given_files, *project.files)}
    return None if override is None or override.resolve() in used else override
