"""Records the files and variables from which a project is loaded, so that they can be stored in the stack's history."""

import os
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Literal

from compose import dotenv, model
from compose.build_secrets import EnvFile, find_build_only
from compose.convert import StackSpecs, scoped_name
from compose.files import DISK, Files, keyring_of
from compose.project import Project
from compose.tree import below, mapping
from pyswarm.api import SourceFile, StackSources

PayloadKind = Literal["config", "secret", "unused"]
STDIN = "stdin.yml"
"""The file name under which a Compose file from standard input is stored."""


class Recorder:
    """Wraps a file source (`Files`) and records the contents of every file that is read through it."""

    def __init__(self, disk: Files = DISK) -> None:
        self._disk = disk
        self.keyring = keyring_of(disk)
        self._files: dict[str, bytes] = {}
        self._reads: Counter[str] = Counter()
        self._stdin = b""
        self.absent: set[str] = set()
        """The files that the loader looked for in vain, such as an optional env file."""

    def read(self, path: str, limit: int) -> bytes:
        data = self._files[_normal(path)] = self._disk.read(path, limit)
        self._reads[_normal(path)] += 1
        return data

    def has(self, path: str) -> bool:
        return self._noted(path, self._disk.has(path))

    def is_file(self, path: str) -> bool:
        return self._noted(path, self._disk.is_file(path))

    def _noted(self, path: str, exists: bool) -> bool:
        if not exists:
            self.absent.add(_normal(path))
        return exists

    @property
    def contents(self) -> Mapping[str, bytes]:
        """What was read, by absolute path."""
        return self._files

    def stdin(self, text: str) -> str:
        """Remember the Compose file that was given on standard input, and return it."""
        self._stdin = text.encode(errors="surrogateescape")
        return text

    def sources(
        self,
        project: Project,
        specs: StackSpecs,
        environ: Mapping[str, str],
        env_files: Sequence[str] = (),
        profiles: Sequence[str] = (),
    ) -> StackSources:
        """Return the files and variables that the project was loaded from.

        `environ`, `env_files` and `profiles` must be the values that were passed to the loader.
        """
        stdin = _normal(f"{project.directory}/{STDIN}")
        files = {**self._files, **({stdin: self._stdin} if "-" in project.given_files else {})}
        root = os.path.commonpath([_normal(project.directory), *(Path(path).parent for path in files)])
        payloads = self._payloads(project, specs)

        def name(path: str) -> str:
            return _text(os.path.relpath(stdin if path == "-" else _normal(path), root))

        others = self._files.keys() - payloads.keys() - set(map(_normal, project.files))
        parsed = {
            path: file for path in others if specs.build_only_secrets and (file := EnvFile.parse(files[path]))
        }
        build_only = _find_build_only(project, specs, parsed)

        def kept(path: str) -> SourceFile:
            if path in payloads:
                kind, source = payloads[path]
                return SourceFile(name=name(path), kind=kind, source=source)
            edited = parsed[path].without(build_only) if path in parsed else None
            return SourceFile(name=name(path), data=edited or files[path])

        decrypted = self.keyring.decrypted if self.keyring else {}
        readable = {path: decrypted[data].data if data in decrypted else data for path, data in files.items()}
        used = _used(
            project, {path: data for path, data in readable.items() if path not in payloads}, environ
        )
        config_names = {spec.name for spec in specs.configs}
        secret_names = {spec.name for spec in specs.secrets}
        used |= _variables_of(project, specs, project.configs, config_names).keys() & environ.keys()
        used -= build_only.keys()
        secrets = _variables_of(project, specs, project.secrets, secret_names)
        secrets = {key: secrets[key] for key in secrets.keys() & environ.keys() - used}
        # An encrypted file keeps its variables.
        assigned = {statement.name for file in parsed.values() for statement in file.statements}
        secrets |= {key: secret for key, secret in build_only.items() if key in environ or key in assigned}
        return StackSources(
            root=_text(root),
            directory=name(project.directory),
            compose_files=tuple(map(name, project.given_files)),
            env_files=tuple(name(path) for path in env_files if _normal(path) in files),
            profiles=tuple(profiles),
            recipe_variables=tuple(sorted(project.recipes)),
            variables={key: _text(environ[key]) for key in sorted(used)},
            secret_variables=dict(sorted(secrets.items())),
            files=tuple(map(kept, sorted(files))),
        )

    def _payloads(self, project: Project, specs: StackSpecs) -> dict[str, tuple[PayloadKind, str]]:
        """Map the path of each file that supplies a secret or config to that object's kind and name.

        A file that is also read for another purpose, such as an `env_file`, is left out.
        """
        found: dict[str, tuple[PayloadKind, str]] = {}
        uses: Counter[str] = Counter()
        for kind, declared, deployed in (
            ("secret", project.secrets, specs.secrets),
            # Configs come last: a file that is both a secret and a config is not confidential.
            ("config", project.configs, specs.configs),
        ):
            names = {spec.name for spec in deployed}
            for key, each in declared.items():
                if not each.file:
                    continue
                path, name = _normal(each.file), _deployed_name(project, specs, key, each.name)
                uses[path] += 1
                if name in names:
                    found[path] = ("secret" if kind == "secret" else "config", name)
                else:
                    found.setdefault(path, ("unused", ""))
        return {path: each for path, each in found.items() if self._reads[path] == uses[path]}


def _deployed_name(project: Project, specs: StackSpecs, key: str, name: str) -> str:
    return scoped_name(project.name, specs.stack, key, name)


def _variables_of(
    project: Project,
    specs: StackSpecs,
    declared: Mapping[str, model.FileObject],
    names: Collection[str],
) -> dict[str, str]:
    """For the secrets or configs whose data comes from an environment variable, map the variable's name to the name of
    the object, if that is one of `names`.
    """
    found = (
        (each.environment, _deployed_name(project, specs, key, each.name)) for key, each in declared.items()
    )
    return {variable: name for variable, name in found if variable and name in names}


def _find_build_only(project: Project, specs: StackSpecs, env_files: Mapping[str, EnvFile]) -> dict[str, str]:
    """Return the variables that only build secrets need, each with such a secret's name."""
    secrets = _variables_of(project, specs, project.secrets, specs.build_only_secrets)
    for key, secret in project.secrets.items():  # a whole env file may be one
        name = _deployed_name(project, specs, key, secret.name)
        if secret.file and name in specs.build_only_secrets and (file := env_files.get(_normal(secret.file))):
            secrets |= {statement.name: name for statement in file.statements}
    needed = {variable.name for variable in project.variables}
    needed.update(name for name in project.environment if name.startswith("COMPOSE_"))
    for declared, deployed in ((project.secrets, specs.secrets), (project.configs, specs.configs)):
        needed.update(_variables_of(project, specs, declared, {spec.name for spec in deployed}))
    for service in mapping(project.tree.get("services")).values():
        for passed in (
            below(service, "environment"),
            below(service, "labels"),
            below(service, "build", "args"),
        ):
            needed.update(key for key, value in mapping(passed).items() if value.text())
    return find_build_only(secrets, needed, env_files.values())


def _used(project: Project, files: Mapping[str, bytes], environ: Mapping[str, str]) -> set[str]:
    """Return the names of the variables in `environ` that the project's files refer to.

    Only these variables are stored with the record of a deploy, because the others may hold unrelated secrets.
    """
    names = {"COMPOSE_PROFILES", *(variable.name for variable in project.variables)}
    for path in files.keys() - set(map(_normal, project.files)):  # the environment files
        names.update(dotenv.REFERENCE.findall(files[path].decode(errors="replace")))
    if any(b"~/" in data for data in files.values()):
        names.add("HOME")
    for service in mapping(project.tree.get("services")).values():
        for passed in (below(service, "environment"), below(service, "build", "args")):
            names.update(key for key, value in mapping(passed).items() if environ.get(key) == value.text())
    return names & environ.keys()


def _normal(path: str) -> str:
    return os.path.normpath(Path(path).absolute())


def _text(text: str) -> str:
    """Replace the invalid UTF-8 bytes in a path or variable, because a protobuf string cannot hold them."""
    return text.encode(errors="surrogateescape").decode(errors="replace")
