"""What a survey decides, and the templates write out."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from compose.starter.own_dockerfile import OwnDockerfile
from compose.starter.rows import Installer, Store
from compose.starter.variables import Variables


@dataclass(frozen=True, slots=True)
class Choice:
    subject: str
    value: str
    source: str | None
    """The file, and perhaps its line. None for a default."""


@dataclass(frozen=True, slots=True)
class Edit:
    """A change that the user has to make. It does not quote the line, which may hold a password."""

    file: str
    line: int | None
    advice: str
    code: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Build:
    """The stage that installs the dependencies and builds the app."""

    version: str
    installer: Installer
    files: Sequence[str]
    """The files from which the dependencies are installed."""
    needs_sources: bool
    """Whether installing them reads other files too."""
    tools: Sequence[str]
    steps: Sequence[str]
    libraries: Sequence[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class NewDockerfile:
    template: str
    build: Build | None
    excluded: Sequence[str]
    """The patterns that the project's own `.dockerignore` lacks."""
    site: str | None = None
    is_single_page: bool = False
    import_root: str = "."
    """The directory from which Python imports the app, relative to the project."""
    writable: Sequence[str] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    dockerfile: NewDockerfile | OwnDockerfile
    processes: Mapping[str, Sequence[str] | None]
    """The arguments of each service, or None for the image's own. A new Dockerfile gets those of the first."""
    release: Sequence[str] | None = None
    port: int
    domain: str | None
    health_path: str = "/"
    stores: Sequence[Store] = ()
    volumes: Mapping[str, str] = field(default_factory=dict[str, str])
    """Each volume's path in the app's containers."""
    variables: Variables
    ignored: Sequence[str]
    choices: Sequence[Choice]
    edits: Sequence[Edit]
