"""A stack's inputs besides its files, and the order in which their variables win. Does no I/O."""

from collections import ChainMap
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from compose.project import Project
from pyswarm.objects import Preview
from pyswarm.rules.stacks.generated_values import is_value, placeholder


@dataclass(frozen=True, slots=True, kw_only=True)
class StackInputs:
    stored: Mapping[str, str] = field(default_factory=dict[str, str], repr=False)
    is_withheld: bool = False
    """Whether the user may not read the stored variables, so that any variable may have a value. Those in
    `stored` are then placeholders."""
    hides_numbers: bool = False
    """Whether a withheld variable has no placeholder, because the files need a number or the like in its place."""
    key_owner: str | None = None
    """The name under which the managers keep the key for the project's SOPS files."""
    interpolate_only: frozenset[str] = frozenset()
    """The stored variables that services with `env_file: .env` do not get."""
    generated: frozenset[str] = frozenset()
    """The variables of `x-pyswarm.generate` that the files were seen to leave without a value. With
    `is_withheld`, all variables without one."""
    preview: Preview | None = None
    preview_variables: Mapping[str, str] = field(default_factory=dict[str, str])
    has_provisional_hosts: bool = False

    def add_declarations(self, project: Project) -> StackInputs:
        """Return the inputs with the project's generated variables, and with its secrets' kept out of `.env`."""
        generated = self.generated.union(project.ungenerated)
        in_secrets = generated.union(self.stored) & {
            secret.environment for secret in project.secrets.values()
        }
        return replace(
            self, generated=generated, interpolate_only=(self.interpolate_only - generated) | in_secrets
        )

    def merge_variables(
        self, shell: Mapping[str, str], read_env_files: Callable[[Mapping[str, str]], dict[str, str]]
    ) -> tuple[dict[str, str], dict[str, str]]:
        """Return the environment to load with, and the local values that override stored ones."""
        stored = self.usable_variables
        from_env_files: dict[str, str] = {}
        # The first source that has a variable wins. The Compose loader adds `.env` below them all.
        values = ChainMap(
            {name: stored[name] for name in self.generated},  # any local value of these is empty
            dict(self.preview_variables),
            dict(shell),
            from_env_files,
            stored,
        )
        if stored:
            from_env_files.update(read_env_files(values))  # they can refer to the other sources
        overriding = {name: values[name] for name in stored if values[name] != stored[name]}
        # The Compose loader reads the env files itself, or the history would record their values as the shell's.
        names = (stored.keys() - overriding.keys()).union(shell, self.preview_variables)
        return {name: values[name] for name in sorted(names)}, overriding

    @property
    def usable_variables(self) -> dict[str, str]:
        """The stored variables that a load may use, and placeholders for the values that are still to be generated."""
        usable = {name: value for name, value in self.stored.items() if not _locates_project(name)}
        return usable | {name: placeholder(name) for name in self.generated if not is_value(usable.get(name))}


def _locates_project(name: str) -> bool:
    """Return whether the variable selects a project's files or name, which only the deploying machine may do."""
    return name in ("PWD", "HOME") or (name.startswith("COMPOSE_") and name != "COMPOSE_PROFILES")
