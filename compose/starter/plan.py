"""What a survey decides, and the templates write out."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from compose.starter.edits import Edit
from compose.starter.own_dockerfile import OwnDockerfile
from compose.starter.rows import Framework, Installer, Store
from compose.starter.variables import Variables


@dataclass(frozen=True, slots=True)
class Choice:
    subject: str
    value: str
    source: str | None
    """The file, and perhaps its line. None for a default."""


@dataclass(frozen=True, slots=True)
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


@dataclass(frozen=True, slots=True)
class NewDockerfile:
    template: str
    build: Build | None
    site: str | None
    import_root: str
    """The directory from which Python imports the app, relative to the project."""
    writable: Sequence[str]
    excluded: Sequence[str]
    """The patterns that the project's own `.dockerignore` lacks."""


@dataclass(frozen=True, slots=True)
class Plan:
    dockerfile: NewDockerfile | OwnDockerfile
    framework: Framework | None
    processes: Mapping[str, Sequence[str]]
    """The first is the image's default. Its arguments are empty if the image already has them."""
    release: Sequence[str]
    port: int
    domain: str | None
    health_path: str
    stores: Sequence[Store]
    volumes: Mapping[str, str]
    """Each volume's path in the app's containers."""
    variables: Variables
    ignored: Sequence[str]
    choices: Sequence[Choice]
    edits: Sequence[Edit]
