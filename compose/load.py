"""Loads a project from its Compose files (such as `compose.yaml` or `docker-compose.yml`) by running the loader's
passes in order.

For each file: parse (`compose.read`), interpolate variables (`interpolate`), validate and expand (`schema`), resolve
paths (`paths`), then `extends` and `include`. Across all files: merge (`merge`), environment files, profiles, defaults
(`normalize`), consistency (`check`) and typed values (`model`). Every pass is pure except for reading files. All report
to one `Report`, so that the user sees every error at once."""

import gc
import os
import re
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from compose import dotenv, model
from compose.budget import Budget, OverBudget, byte_size
from compose.check import check, check_container_names
from compose.errors import NOWHERE, ComposeErrors, MissingVariable, Position, Report, Source, refusal
from compose.files import DISK, Files, decrypt_secret, read_bytes, read_env_file, read_file, shown_path
from compose.generate import Recipe, read_recipes
from compose.interpolate import Variable, interpolate, variables
from compose.interpolated_values import hide_in_errors, hide_in_problems
from compose.merge import drop_repeats, merge_definition, merge_files, merge_service, settle
from compose.normalize import default_contexts, named_only, normalize, project_name
from compose.paths import Resolver, absolute, is_remote
from compose.project import Content, Project, canonical_form
from compose.read import decode_yaml, documents
from compose.schema import canonical
from compose.selection import is_enabled, read_profiles, select
from compose.short_syntax import count_ports
from compose.start import locate_project
from compose.tree import Node, below, child_path, mapping, plain, sequence
from compose.typed import Typed
from pyswarm import sops
from pyswarm.docker.ports import parse_port_range
from pyswarm.rules.stacks.generated_values import is_value, placeholder
from pyswarm.status.note_codes import NoteCode
lazy from compose.previews import read_settings

MAX_FILES = 200
"""Maximum number of files in one project, counting included and extended ones."""
MAX_DOCUMENTS = 500
"""Maximum number of YAML documents in one project. Each is merged over all that came before it."""
MAX_NAME = 255
"""Maximum length of a project's name, which is repeated in the name of each of its objects."""
MAX_DIRECTORY = 4096
"""Maximum length of an included project's directory. Linux accepts no longer path."""
_VALUES_PER_PORT = 4
_PROCESS_FILES = ("/dev/stdin", "/dev/fd/", "/proc/self/")
"""Paths that lead to another file in each process."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Passes:
    """Switches for the optional steps of loading a Compose file. `compose config` has flags that turn them off."""

    paths: bool = True
    """Make paths absolute. If false, paths in the project's main Compose files are unchanged, and paths in included or
    extended files become relative to the project's directory.
    """
    env_files: bool = True
    """Read the services' `env_file` and `label_file`. If false, the attributes are kept and the files are not read."""
    defaults: bool = True
    """Fill in Compose's implicit defaults."""
    consistency: bool = True
    """Check that everything referenced is defined and that no settings contradict each other."""
    container_names: bool = True
    """As part of `consistency`, check that no two selected services have the same `container_name`."""


ALL_PASSES = Passes()
_NAME = re.compile(r"[a-z0-9][a-z0-9_-]*\Z")


def load_project(
    files: Sequence[Path | str],
    *,
    project_directory: Path | None = None,
    project_name: str | None = None,
    env_files: Sequence[Path] = (),
    environ: Mapping[str, str],
    profiles: Sequence[str] = (),
    strict: bool = False,
    stdin: Callable[[], str] | None = None,
    passes: Passes = ALL_PASSES,
    disk: Files = DISK,
    use: Callable[[Project], object] | None = None,
    dotenv_overrides: Mapping[str, str] | None = None,
    services: Sequence[str] = (),
) -> Project:
    """Load the project that `files` describe. Later files override earlier ones, and "-" is standard input.

    `environ` is the process's environment, and `disk` is where all files are read from. `profiles` defaults to
    `COMPOSE_PROFILES`. With `strict`, warnings are errors. A service whose `env_file` is the project's `.env` also gets
    `dotenv_overrides`, and then that file may be missing.

    `services` selects these services and their dependencies, whatever their profiles. The env files of the others are
    not read (see `Project.unselected`).

    Raises `compose.errors.ComposeErrors` with every problem found.

    `use` is a function that can find more errors in the project, such as the conversion to specs. It is called only if
    loading fails because of unknown keys alone. Its errors are then added, so that the user sees all of them at once.
    """
    with _gc_disabled():
        loader = _Loader(files, project_directory, env_files, environ, stdin, passes, disk, dotenv_overrides)
        try:
            return loader.load(project_name, profiles, services, strict, use)
        except ComposeErrors as errors:
            raise hide_in_errors(errors, loader.interpolated, loader.ungenerated) from None


def load_template(
    files: Sequence[Path | str],
    *,
    project_directory: Path | None = None,
    project_name: str | None = None,
    env_files: Sequence[Path] = (),
    environ: Mapping[str, str],
    profiles: Sequence[str] = (),
    stdin: Callable[[], str] | None = None,
    passes: Passes = ALL_PASSES,
) -> dict[str, object]:
    """Load the Compose files and return the merged project in canonical (long) syntax, but with `${VARIABLES}` left as
    written, for `compose config --no-interpolate`.

    Values that contain variables are not validated, env files are not read, and no variable is looked up.
    """
    with _gc_disabled():
        loader = _Loader(files, project_directory, env_files, environ, stdin, passes)
        return loader.template(project_name, profiles)


def load_name(
    files: Sequence[Path | str],
    *,
    project_directory: Path | None = None,
    env_files: Sequence[Path] = (),
    environ: Mapping[str, str],
    stdin: Callable[[], str] | None = None,
    disk: Files = DISK,
    guess: bool = False,
) -> tuple[str, bool]:
    """Return the project's name, and whether it was set instead of taken from the directory. The files need only be
    parseable. With `guess`, a file that is not contributes its `name:` line."""
    return _Loader(files, project_directory, env_files, environ, stdin, ALL_PASSES, disk).name(guess)


def list_variables(
    files: Sequence[Path | str],
    *,
    project_directory: Path | None = None,
    project_name: str | None = None,
    env_files: Sequence[Path] = (),
    environ: Mapping[str, str],
    stdin: Callable[[], str] | None = None,
) -> tuple[Variable, ...]:
    """Return every variable used by the files, including included and extended ones, in order of first use, each with
    its default and whether it is required. The files need not be valid, only parseable: raises ComposeErrors for broken
    YAML."""
    with _gc_disabled():
        return _Loader(files, project_directory, env_files, environ, stdin, ALL_PASSES).variables(
            project_name
        )


@contextmanager
def _gc_disabled() -> Generator[None]:
    """Disable Python's cyclic garbage collector during the `with` block, to speed up loading.

    A large Compose file creates a million long-lived objects, and scanning them repeatedly would take as long as the
    loading itself. The scans are not needed, because the parsed YAML trees have no reference cycles.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


def _bad_name(name: str) -> str:
    return f'project name "{name}" must consist of a-z, 0-9, "-" and "_" and start with a letter or digit'


def _check_name_length(name: str, position: Position) -> None:
    if len(name) > MAX_NAME:
        raise refusal(f"the project name is longer than {MAX_NAME} characters", position)


def _with_fallbacks(service: Node, key: str, entries: Mapping[str, Node]) -> Node:
    """Return the service with `entries` added to its mapping `key`, such as `environment`.

    The service's own entries take precedence.
    """
    declared = service.get(key) or Node({}, service.pos)
    return service.having({key: Node({**entries, **mapping(declared)}, declared.pos, declared.keys)})


def _allow_empty_services(document: Node) -> Node:
    """Return an extended file with `base:` read as `base: {}`. Only the service that extends it has to be complete."""
    services = document.get("services")
    if services is None:
        return document
    empty = {name: node.replaced({}) for name, node in mapping(services).items() if node.value is None}
    return document.having({"services": services.having(empty)}) if empty else document


def _passed_through(services: Iterable[Node]) -> list[tuple[str, Node]]:
    """Return the variables that the services and their builds list without a value."""
    return [
        (name, node)
        for service in services
        for listed in (service.get("environment"), below(service, "build", "args"))
        for name, node in mapping(listed).items()
        if node.value is None
    ]


class _Layer:
    """The context in which a file's values are resolved: its directory and its variables."""

    __slots__ = ("directory", "environment", "is_main_file")

    def __init__(self, directory: str, environment: dict[str, str], is_main_file: bool = False) -> None:
        """`directory` is the base for the file's relative paths, and `environment` holds its variables.
        `is_main_file` is true for the project's own Compose files, and false for included or extended files."""
        self.directory = directory
        self.environment = environment
        self.is_main_file = is_main_file


class _Loader:
    def __init__(
        self,
        files: Sequence[Path | str],
        project_directory: Path | None,
        env_files: Sequence[Path],
        environ: Mapping[str, str],
        stdin: Callable[[], str] | None,
        passes: Passes,
        disk: Files = DISK,
        dotenv_overrides: Mapping[str, str] | None = None,
    ) -> None:
        self._report = Report()
        self._dotenv_overrides = dotenv_overrides or {}
        self._lacks_dotenv = False
        self._recipes: dict[str, Recipe] = {}
        self.ungenerated: set[str] = set()
        self.interpolated = self._report.interpolated
        self._passes = passes
        self._normalize = normalize if passes.defaults else named_only
        self._disk = disk
        self._budget = Budget()
        self._stdin = stdin
        self._read: list[str] = []
        self._document_count = 0
        self._variables: dict[str, Variable] = {}
        self._extended: dict[tuple[str, int], Node] = {}
        self._flat: dict[int, tuple[Node, dict[str, Node | None]]] = {}
        location = locate_project(
            files, project_directory, env_files, environ, disk, self._budget, self._report.advice
        )
        self._files = location.files
        self._directory = location.directory
        self._environment = dict(location.environment)
        self._home = environ.get("HOME") or "/"
        self._has_own_name = True
        self._relative_binds: dict[str, str] = {}
        self._secret_files: set[str] = set()
        self._unselected = frozenset[str]()
        self._source_environments: dict[Position, Mapping[str, str]] = {}
        """For the `environment` attribute of each included secret or config, the variables of its file."""

    # ------------------------------------------------------------------------------------- the passes

    def load(
        self,
        name: str | None,
        profiles: Sequence[str],
        names: Sequence[str],
        strict: bool,
        use: Callable[[Project], object] | None,
    ) -> Project:
        try:
            root, name = self._merged(name)
        finally:  # ciphertext also explains an invalid value
            self._refuse_ciphertext([*self._variables, "COMPOSE_PROJECT_NAME"])
        root, disabled = self._profiles(root, profiles, names)
        if self._passes.env_files:
            root = self._environment_files(root)
        passed = _passed_through(self._selected(root).values())
        self._refuse_ciphertext(variable for variable, _ in passed)
        self._report.blank_variables |= {variable for variable, _ in passed} - self._environment.keys()
        for service in (*mapping(root.get("services")).values(), *disabled.values()):
            self._spend_later_expansions(service)
        root = self._normalize(root, name, self._environment)
        disabled_node = mapping(
            self._normalize(Node({"services": Node(disabled)}), name, self._environment).get("services")
        )
        if not mapping(root.get("services")) and not disabled:
            self._report.warn('there are no services: "services" is missing or empty', "", root.pos)
        if self._passes.consistency:
            check(root, self._report, disabled)
            if self._passes.container_names:
                check_container_names(self._selected(root), self._report)
        if below(root, "x-pyswarm", "previews") is not None:
            read_settings(root, self._report)
        if use is not None and 0 < self._report.passed_over == len(self._report.problems):
            try:
                use(self._project(root, disabled_node, name))
            except ComposeErrors as more:
                self._report.problems += [new for new in more.problems if new not in self._report.problems]
        self._report.check()
        if strict and self._report.warnings:
            raise ComposeErrors(self._report.warnings)
        return self._project(root, disabled_node, name)

    def _refuse_ciphertext(self, used: Iterable[str]) -> None:
        """Raise ComposeErrors if one of these variables is still encrypted."""
        for value in map(self._environment.get, used):
            if isinstance(value, sops.Ciphertext):
                raise refusal(value.error)

    def _spend_later_expansions(self, service: Node) -> None:
        """Count the variables that `normalize` will fill in, and the published ranges that the conversion will list."""
        for variable, node in _passed_through([service]):
            self._budget.spend(node.pos, size=byte_size(self._environment.get(variable, "")))
        for port in sequence(service.get("ports")):
            published = port.get("published") or port
            first, last = parse_port_range(published.text()) or (0, 0)
            self._budget.spend(published.pos, values=_VALUES_PER_PORT * max(last - first, 0))

    def template(self, name: str | None, profiles: Sequence[str]) -> dict[str, object]:
        self._report.templates = True
        root, name = self._merged(name)
        root, _ = self._profiles(root, profiles)
        self._report.check()
        return canonical_form(self._normalize(root, name, {}), escape=False, keep_env_files=True)

    def variables(self, name: str | None) -> tuple[Variable, ...]:
        self._report.templates = True
        self._merged(name)
        return tuple(self._variables.values())

    def name(self, guess: bool) -> tuple[str, bool]:
        parse = self._documents_or_name_line if guess else self._documents
        name = self._name(None, [document for path in self._files for document in parse(path)])
        return name, self._has_own_name

    def _documents_or_name_line(self, path: str) -> list[Node]:
        source = self._source(path)
        try:
            return documents(source, self._budget)
        except OverBudget:
            raise
        except ComposeErrors:
            line = re.search(r"^name:.*", source.text, re.MULTILINE)
            return documents(replace(source, text=line[0]), self._budget) if line else []

    def _merged(self, name: str | None) -> tuple[Node, str]:
        """Merge all files into one tree, and return it with the project's name."""
        sources = [(path, self._documents(path)) for path in self._files]
        name = self._name(name, [document for _, found in sources for document in found])
        self._environment["COMPOSE_PROJECT_NAME"] = name
        for _, parsed in sources:
            self._add_placeholders(parsed, self._environment)
        layer = _Layer(self._directory, self._environment, is_main_file=True)
        root = self._merge_all(self._file(each, layer, [path]) for path, found in sources for each in found)
        if root is None:
            position = Position(Source(shown_path(str(Path(self._files[0]).absolute()))))
            raise refusal("the file is empty: it must define services", position)
        base_directory = self._directory if self._passes.paths else "."
        return default_contexts(drop_repeats(settle(root)), base_directory), name

    def _add_placeholders(self, parsed: Iterable[Node], environment: dict[str, str]) -> None:
        """Note the files' `x-pyswarm.generate`, and give each variable without a value a placeholder."""
        for document in parsed:
            for name, recipe in read_recipes(document, self._report).items():
                if not is_value(environment.get(name)):
                    environment[name] = self._environment[name] = placeholder(name)
                    self.ungenerated.add(name)
                self._recipes[name] = recipe

    def _merge_all(self, trees: Iterable[Node]) -> Node | None:
        """Merge the parsed files in order, with later ones overriding earlier ones.

        Returns None if the list is empty.
        """
        root: Node | None = None
        for tree in trees:
            root = tree if root is None else merge_files(root, tree, self._report)
        return root

    def _locate(self, path: str) -> str:
        """Return the file system location of a path from a Compose file, which may be relative to the
        project's directory.
        """
        return path if self._passes.paths else absolute(path, self._directory, self._home)

    def _documents(self, path: str) -> list[Node]:
        return self._collect(documents(self._source(path), self._budget))

    def _source(self, path: str) -> Source:
        if path == "-":
            text = self._stdin() if self._stdin is not None else ""
            source = decode_yaml(text.encode(errors="surrogateescape"), "<stdin>", self._directory)
        else:
            path = str(Path(path).absolute())
            source = read_file(path, None, self._disk, self._budget)
        self._read.append(path)
        return source

    def _collect(self, found: list[Node]) -> list[Node]:
        for document in found:
            self._document_count += 1
            if self._document_count > MAX_DOCUMENTS:
                raise refusal(f"the project has more than {MAX_DOCUMENTS} YAML documents", document.pos)
            for variable in variables(document, self._budget):
                self._variables.setdefault(variable.name, variable)
        return found

    def _name(self, given: str | None, found: Sequence[Node]) -> str:
        """Return the project's name: the given one, else COMPOSE_PROJECT_NAME, else the last file's `name:`, else the
        directory's name."""
        given = given or self._environment.get("COMPOSE_PROJECT_NAME")
        if given:
            _check_name_length(given, NOWHERE)
            if not _NAME.match(given):
                raise refusal(_bad_name(given))
            return given
        named = [node for document in found if (node := document.get("name")) is not None]
        if named:
            node = interpolate(named[-1], self._environment, Report(), "name", self._budget)
            if isinstance(node.value, str):
                _check_name_length(node.value, node.pos)
                name = project_name(node.value)
                if not name:
                    self._report.error(_bad_name(node.value), "name", node.pos)
                elif name != node.value:
                    self._report.warn(
                        f'the project name was changed to "{name}": {_bad_name(node.value)}',
                        "name",
                        node.pos,
                        note_code=NoteCode.PROJECT_RENAMED,
                    )
                return name
        self._has_own_name = False
        name = project_name(Path(self._directory).name)
        if not name:
            raise refusal(f"cannot derive a project name from {self._directory}: set one with -p")
        return name

    def _file(self, document: Node, layer: _Layer, trail: Sequence[str]) -> Node:
        """Interpolate, validate and expand one YAML document, and resolve its paths, `extends` and `include`.

        `trail` lists the chain of files that included this one, ending with this file.
        """
        tree = self._expand(document, layer)
        files = (secret.get("file") for secret in mapping(tree.get("secrets")).values())
        self._secret_files.update(self._locate(file.text()) for file in files if file and file.text())
        tree = self._include(tree, layer, trail)
        return self._extends(tree, layer, trail[-1])

    def _expand(self, document: Node, layer: _Layer) -> Node:
        filled = (
            document
            if self._report.templates
            else interpolate(document, layer.environment, self._report, budget=self._budget)
        )
        for service in mapping(filled.get("services")).values():
            for entry in sequence(service.get("ports")):
                self._budget.spend(entry.pos, values=_VALUES_PER_PORT * count_ports(entry.text()))
        return self._resolver(layer).resolve(canonical(filled, self._report))

    def _resolver(self, layer: _Layer) -> Resolver:
        project = None if self._passes.paths else self._directory
        return Resolver(
            layer.directory, self._home, project, layer.is_main_file, self._note_bind, self._budget
        )

    def _note_bind(self, written: str, resolved: str) -> None:
        """Remember a bind's source if it depends on where the project is loaded. By now, $PWD and $HOME have been
        replaced with their values."""
        path = Path(os.path.normpath(resolved))

        def is_below(variable: str) -> bool:
            value = self._environment.get(variable, "")
            return variable in self._variables and bool(value.strip("/")) and path.is_relative_to(value)

        if written != resolved or is_below("PWD"):
            self._relative_binds.setdefault(str(path), written)
        elif is_below("HOME"):
            self._relative_binds.setdefault(str(path), f"~/{path.relative_to(self._environment['HOME'])}")

    # --------------------------------------------------------------------------------------- extends

    def _extends(self, root: Node, layer: _Layer, path: str) -> Node:
        services = root.get("services")
        if services is None or not any("extends" in mapping(child) for child in mapping(services).values()):
            return root
        done = {
            name: self._extended_service(services, name, layer, [(path, name)]) or service
            for name, service in mapping(services).items()
        }
        return root.having({"services": services.replaced(done)})

    def _extended_service(
        self, services: Node, name: str, layer: _Layer, trail: list[tuple[str, str]]
    ) -> Node | None:
        """Return a service merged over everything that it extends, or None after a reported error. Each service is
        resolved only once."""
        _, resolved = self._flat.setdefault(id(services), (services, {}))
        if name not in resolved:
            resolved[name] = self._extend(services, name, layer, trail)
        return resolved[name]

    def _extend(self, services: Node, name: str, layer: _Layer, trail: list[tuple[str, str]]) -> Node | None:
        service = mapping(services)[name]
        extends, target = service.get("extends"), below(service, "extends", "service")
        if extends is None or target is None:
            return service
        file = extends.get("file")
        key_path = f"{child_path('services', name)}.extends"
        path, siblings, inner = trail[-1][0], services, layer
        if file is not None and file.text():
            path = file.text()
            if is_remote(path):
                self._report.error(
                    f'"{path}" is remote: download it and refer to the local copy', key_path, file.pos
                )
                return None
            path = self._locate(path)
            inner = _Layer(str(Path(path).parent), layer.environment)
            found = self._extended_file(path, inner, file, key_path)
            if found is None:
                return None
            siblings = found.get("services") or Node({})
        step = (path, target.text())
        if step in trail:
            chain = " -> ".join(
                f"{service_name} ({shown_path(where)})" for where, service_name in [*trail, step]
            )
            self._report.error(f"services extend each other: {chain}", key_path, extends.pos)
            return None
        if target.text() not in mapping(siblings):
            where = f" in {shown_path(path)}" if file is not None else ""
            self._report.error(
                f'service "{target.text()}" to extend is not defined{where}', key_path, target.pos
            )
            return None
        if len(trail) >= 100:
            self._report.error(
                'the chain of "extends" is longer than 100 services: shorten it', key_path, extends.pos
            )
            return None
        base = self._extended_service(siblings, target.text(), inner, [*trail, step])
        if base is None:
            return None
        self._budget.spend_copy(extends.pos, base)
        return merge_service(base, service, child_path("services", name), self._report).without("extends")

    def _extended_file(self, path: str, layer: _Layer, reference: Node, key_path: str) -> Node | None:
        """Load the file that `extends.file` names, and return its validated tree.

        Each file is read only once.
        """
        key = (path, id(layer.environment))
        if key in self._extended:
            return self._extended[key]
        found = self._read_referenced(path, reference, key_path)
        if found is None:
            return None
        root = self._merge_all(self._expand(_allow_empty_services(document), layer) for document in found)
        if root is None:
            self._report.error(f"{shown_path(path)} is empty", key_path, reference.pos)
            return None
        self._extended[key] = root
        return root

    def _read_referenced(self, path: str, reference: Node, key_path: str) -> list[Node] | None:
        """Read the documents of a file that another file refers to. Returns None after a reported error."""
        if len(self._read) >= MAX_FILES:
            self._report.error(
                f"the project has more than {MAX_FILES} files, counting included and extended ones",
                key_path,
                reference.pos,
            )
            return None
        try:
            found = documents(read_file(path, reference.pos, self._disk, self._budget), self._budget)
        except OverBudget:
            raise
        except ComposeErrors as error:
            for problem in error.problems:
                self._report.error(
                    problem.message, problem.path or key_path, problem.position, problem.related
                )
            return None
        self._read.append(path)
        return self._collect(found)

    # --------------------------------------------------------------------------------------- include

    def _include(self, root: Node, layer: _Layer, trail: Sequence[str]) -> Node:
        include = root.get("include")
        if include is None:
            return root
        root = root.without("include")
        for index, entry in enumerate(sequence(include)):
            included = self._included(entry, f"include[{index}]", layer, trail)
            if included is not None:
                root = self._import(root, included)
        return root

    def _included(self, entry: Node, path: str, layer: _Layer, trail: Sequence[str]) -> Node | None:
        paths = sequence(entry.get("path"))
        if not paths:
            self._report.error('key "path" is missing', path, entry.pos)
            return None
        for item in paths:
            if is_remote(item.text()):
                message = f'"{item.text()}" is remote: download it and include the local copy'
                self._report.error(message, path, item.pos)
                return None
        files = [self._absolute(item, layer) for item in paths]
        given = entry.get("project_directory")
        if given is not None and given.text():
            directory = self._absolute(given, layer)
        else:
            directory = str(Path(files[0]).parent)
        if len(directory) > MAX_DIRECTORY:
            self._report.error(f"the directory is longer than {MAX_DIRECTORY} characters", path, entry.pos)
            return None
        environment = self._included_environment(entry, directory, layer)
        if environment is None:
            return None
        inner = _Layer(directory, environment)
        root: Node | None = None
        for file, node in zip(files, paths, strict=True):
            if file in [str(Path(step).absolute()) if step != "-" else step for step in trail]:
                chain = " -> ".join(shown_path(step) for step in [*trail, file])
                self._report.error(f"files include each other: {chain}", path, node.pos)
                return None
            for document in self._read_referenced(file, node, path) or []:
                self._add_placeholders([document], environment)
                tree = self._file(document, inner, [*trail, file])
                self._note_source_environments(tree, environment)
                root = tree if root is None else merge_files(root, tree, self._report)
        return root if root is None else default_contexts(root, self._resolver(inner).place("."))

    def _note_source_environments(self, included: Node, environment: Mapping[str, str]) -> None:
        for kind in ("secrets", "configs"):
            for source in mapping(included.get(kind)).values():
                if (variable := source.get("environment")) is not None:
                    # A nested include was noted first, and has more variables.
                    self._source_environments.setdefault(variable.pos, environment)

    def _absolute(self, written: Node, layer: _Layer) -> str:
        path = absolute(written.text(), layer.directory, self._home)
        self._budget.spend(written.pos, size=byte_size(path))
        return path

    def _included_environment(self, entry: Node, directory: str, layer: _Layer) -> dict[str, str] | None:
        """Return the variables for interpolating the files of one `include` entry, or None after reporting an error.

        They are read from the entry's `env_file`, by default `.env` in `directory`. The variables of the including
        project take precedence over them.
        """
        given = sequence(entry.get("env_file"))
        files = [self._absolute(item, layer) for item in given if item.text() != "/dev/null"]
        if not given:
            default = Path(directory) / ".env"
            files = [str(default)] if self._disk.is_file(str(default)) else []
        if not files:
            return layer.environment
        found: dict[str, str] = {}
        try:
            for file in files:
                source = read_env_file(file, entry.pos, self._disk, self._budget)
                found |= dotenv.parse_for_interpolation(
                    source, layer.environment.get, found, self._budget, self._report.advice
                )
            for name, value in found.items():
                if (
                    isinstance(value, sops.Ciphertext)
                    and name != "sops_mac"
                    and name not in layer.environment
                ):
                    raise refusal(value.error)
        except OverBudget:
            raise
        except ComposeErrors as error:
            for problem in error.problems:
                self._report.error(problem.message, problem.path, problem.position, problem.related)
            return None
        self._budget.spend(entry.pos, values=len(layer.environment))
        return {**found, **layer.environment}

    def _import(self, root: Node, included: Node) -> Node:
        """Return the project tree `root` with the services, networks and other definitions of an `include`d file added.

        If both define a name, the definition in `root` overrides the included one, as an override file would.
        """
        value = dict(mapping(root))
        for kind, node in mapping(included).items():
            if kind == "name" or kind.startswith("x-"):
                continue
            declared = value.get(kind)
            entries = dict(mapping(declared))
            keys = dict((declared.keys if declared is not None else None) or {})
            for name, child in mapping(node).items():
                known = entries.get(name)
                if known is not None and known.tag == "!reset":
                    continue
                if known is not None and plain(settle(known)) != plain(settle(child)):
                    entries[name] = merge_definition(child, known, kind, name, self._report)
                    continue
                entries[name] = child
                keys[name] = node.key_position(name)
            value[kind] = Node(entries, (declared or node).pos, keys)
        return root.replaced(value)

    # ---------------------------------------------------------------- environment files, profiles

    def _environment_files(self, root: Node) -> Node:
        services = root.get("services")
        if services is None:
            return root
        done: dict[str, Node] = {}
        for name, service in self._selected(root).items():
            path = child_path("services", name)
            if "env_file" in mapping(service):
                service = _with_fallbacks(service, "environment", self._env_files(service, path))
            if "label_file" in mapping(service):
                service = _with_fallbacks(service, "labels", self._label_files(service, path))
            done[name] = service
        return root.having({"services": services.having(done)})

    def _env_files(self, service: Node, path: str) -> dict[str, Node]:
        def lookup(name: str) -> str | None:
            if name in self._environment:
                self._refuse_ciphertext([name])
                return self._environment[name]
            declared = below(service, "environment", name)
            return declared.value if declared is not None and isinstance(declared.value, str) else None

        position = service.pos
        values: dict[str, str] = {}
        for index, entry in enumerate(sequence(service.get("env_file"))):
            file, required, form = entry.get("path"), entry.get("required"), entry.get("format")
            if file is None:
                continue
            name = self._locate(file.text())
            is_dotenv = Path(name) == Path(self._directory, ".env")
            overrides = self._dotenv_overrides if is_dotenv else {}
            self._lacks_dotenv |= bool(overrides) and not self._disk.has(name)
            optional = overrides or (required is not None and required.value is False)
            if not optional or self._disk.has(name):
                with self._reported(f"{path}.env_file[{index}]", file):
                    source = read_env_file(name, file.pos, self._disk, self._budget)
                    raw = form is not None and form.value == "raw"
                    values |= (
                        dotenv.parse_raw(source, lookup, self._budget)
                        if raw
                        else dotenv.parse(
                            source,
                            lookup,
                            values,
                            self._report.blank_variables,
                            self._budget,
                            self._report.advice,
                        )
                    )
            size = sum(byte_size(key + value) for key, value in overrides.items())
            self._budget.spend(file.pos, values=len(overrides), size=size)
            values.update(overrides)
            position = file.pos
        return {name: Node(value, position) for name, value in values.items()}

    def _label_files(self, service: Node, path: str) -> dict[str, Node]:
        found: dict[str, Node] = {}
        known: dict[str, str] = {}
        for index, file in enumerate(sequence(service.get("label_file"))):
            with self._reported(f"{path}.label_file[{index}]", file):
                source = read_env_file(self._locate(file.text()), file.pos, self._disk, self._budget)
                values = dotenv.parse(source, known.get, budget=self._budget)
                known |= values
                found |= {name: Node(value, file.pos) for name, value in values.items()}
        return found

    @contextmanager
    def _reported(self, path: str, file: Node) -> Generator[None]:
        """Catch errors from parsing an env file or label file in the `with` block, and add them to the loader's error
        list.

        `file` is the YAML value in the Compose file that refers to the parsed file. An error that has no line number is
        reported at the position of that value.
        """
        try:
            yield
        except OverBudget:
            raise
        except ComposeErrors as error:
            for problem in error.problems:
                self._report.error(
                    problem.message, path, problem.position if problem.position.line else file.pos
                )

    def _profiles(
        self, root: Node, chosen: Sequence[str], names: Sequence[str] = ()
    ) -> tuple[Node, dict[str, Node]]:
        """Apply the profiles: return the project's tree with only the enabled services, and separately the
        disabled services. The services that `names` select are always enabled.
        """
        if not chosen:
            chosen = read_profiles(self._environment)
        services = root.get("services")
        selected = select(mapping(services), names, chosen)
        enabled: dict[str, Node] = {}
        disabled: dict[str, Node] = {}
        for name, service in mapping(services).items():
            on = name in selected or is_enabled(service, chosen)
            (enabled if on else disabled)[name] = service
        if names:
            self._unselected = frozenset(enabled) - selected
        if services is None or not disabled:
            return root, {}
        return root.having({"services": services.replaced(enabled)}), disabled

    def _selected(self, root: Node) -> dict[str, Node]:
        services = mapping(root.get("services"))
        return {name: service for name, service in services.items() if name not in self._unselected}

    # ----------------------------------------------------------------------------------- the result

    def _project(self, root: Node, disabled: Mapping[str, Node], name: str) -> Project:
        return Project(
            name=name,
            directory=self._directory,
            services=Typed(root.get("services"), model.Service, "services"),
            disabled=Typed(Node(dict(disabled)), model.Service, "services"),
            networks=Typed(root.get("networks"), model.Network, "networks"),
            volumes=Typed(root.get("volumes"), model.Volume, "volumes"),
            secrets=Typed(root.get("secrets"), model.FileObject, "secrets"),
            configs=Typed(root.get("configs"), model.FileObject, "configs"),
            models=Typed(root.get("models"), model.LanguageModel, "models"),
            environment=self._environment,
            warnings=hide_in_problems(self._report.warnings, self.interpolated),
            advice=tuple(dict.fromkeys(self._report.advice)),
            recipes=self._recipes,
            ungenerated=sorted(self.ungenerated),
            interpolated=self.interpolated,
            files=tuple(self._read),
            given_files=self._files,
            has_own_name=self._has_own_name,
            relative_binds=self._relative_binds,
            secret_files=tuple(sorted(self._secret_files)),
            variables=tuple(self._variables.values()),
            lacks_dotenv=self._lacks_dotenv,
            blank_variables=frozenset(self._report.blank_variables),
            contents={
                (kind, key): self._content(kind, node)
                for kind in ("secret", "config")
                for key, node in mapping(root.get(f"{kind}s")).items()
            },
            tree=root,
            unselected=self._unselected,
        )

    def _content(self, kind: str, node: Node) -> Content:
        """Load the data of a secret or config. Missing data is not an error yet: the reason is recorded, and reported
        only if the secret or config is deployed.
        """
        content, variable, file = node.get("content"), node.get("environment"), node.get("file")
        if content is not None:
            return Content(content.text().encode())
        if variable is not None:
            self._refuse_ciphertext([variable.text()])
            value = self._source_environments.get(variable.pos, self._environment).get(variable.text())
            if value is None:
                unset = MissingVariable(variable.text(), required=True)
                return Content(missing=f'variable "{unset.name}" is not set', variables=(unset,))
            self._budget.spend(variable.pos, size=byte_size(value))
            return Content(value.encode(errors="surrogateescape"))
        if file is not None:
            # Only the cluster can apply a driver or a template.
            is_plain = node.get("driver") is None and node.get("template_driver") is None
            content = self._file_content(kind, file)
            return content if is_plain else replace(content, path="")
        return Content()

    def _file_content(self, kind: str, file: Node) -> Content:
        path = self._locate(file.text())
        try:
            data = read_bytes(path, file.pos, disk=self._disk, budget=self._budget)
        except OverBudget:
            raise
        except ComposeErrors as error:
            return Content(missing=error.problems[0].message, path=path if self._exists(path) else "")
        try:
            # A config stays encrypted, because configs are stored in plain text.
            plaintext = decrypt_secret(path, data, self._disk) if kind == "secret" else data
        except ComposeErrors as error:
            return Content(missing=error.problems[0].message)
        can_bind = plaintext == data and not path.startswith(_PROCESS_FILES)
        return Content(plaintext, path=path if can_bind else "")

    def _exists(self, path: str) -> bool:
        try:
            return self._disk.has(path)
        except OSError:
            return False
