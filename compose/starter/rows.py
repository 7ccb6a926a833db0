"""The types of the rows that describe a kind of project.

A row applies if all clues in its `when` hold. Its commands and paths may use the fields of `clues.fill`."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from compose.starter.clues import Clue, File, Line, Without
from compose.starter.manifests import Manifest
from compose.starter.source_tree import SourceTree
from pyswarm.images.dockerignore import DOCKERFILES

SQLITE_DIRECTORY = "/data"
SQLITE_FILE = f"{SQLITE_DIRECTORY}/app.db"
PASSWORDS = {"db": "${STACK_DB_PASSWORD}", "redis": "${STACK_REDIS_PASSWORD}"}
"""The prefix keeps a password for development in `.env` from taking the place of a generated one."""


class Store(StrEnum):
    POSTGRESQL = "PostgreSQL"
    SQLITE = "SQLite"
    REDIS = "Redis"

    @property
    def variable(self) -> str:
        """The usual name for its address."""
        return "REDIS_URL" if self is Store.REDIS else "DATABASE_URL"


def postgresql_url(scheme: str = "postgresql", suffix: str = "") -> str:
    return f"{scheme}://app:{PASSWORDS['db']}@db:5432/app{suffix}"


REDIS_URL = f"redis://:{PASSWORDS['redis']}@redis:6379"


@dataclass(frozen=True, slots=True)
class Installer:
    """A package manager."""

    name: str
    when: Sequence[Clue]
    install: str
    files: Sequence[str]
    """The files that `install` reads, if they exist."""
    setup: str | None = None
    """Installs the package manager itself."""
    finish: str | None = None
    """Runs once the sources are there."""
    prune: str | None = None
    """Removes the dependencies for development."""
    cache: str = "/root/.cache"
    environment: Mapping[str, str] = field(default_factory=dict[str, str])


@dataclass(frozen=True, slots=True)
class Step:
    """A command that the build or a release runs."""

    when: Sequence[Clue]
    command: str


@dataclass(frozen=True, slots=True)
class Ceiling:
    """The newest version of the runtime with which the project's pinned packages work."""

    when: Sequence[Clue]
    version: str


@dataclass(frozen=True, slots=True)
class Library:
    """A Debian package that the app needs at run time."""

    when: Sequence[Clue]
    package: str


@dataclass(frozen=True, slots=True)
class Directory:
    """A directory in which the app keeps data."""

    when: Sequence[Clue]
    path: str


@dataclass(frozen=True, slots=True)
class Setting:
    """A variable that tells the app where its settings or files are. The first row for a name counts."""

    when: Sequence[Clue]
    name: str
    value: str


@dataclass(frozen=True, slots=True)
class EditRule:
    """A change that the user has to make wherever `place` matches."""

    place: Clue
    advice: str
    code: str | None = None
    when: Sequence[Clue] = ()


UNBUILT_ASSETS = EditRule(
    Line(r'"build"\s*:', "package.json"),
    "The new Dockerfile does not run this script. If the app needs its result, add a stage with Node.js.",
    when=[Without(File(*DOCKERFILES))],
)
"""For the languages other than Node.js."""


@dataclass(frozen=True, slots=True, eq=False)
class Driver:
    """A way to use a store."""

    store: Store
    when: Sequence[Clue]
    url: str
    edits: Sequence[EditRule] = ()
    """They connect an app that reads none of the store's variables. The first that matches is enough. Its group
    `database`, if it has one, tells SQLite's files apart."""


@dataclass(frozen=True, slots=True)
class Framework:
    """A way to serve an app: a `command`, a `site`, or neither if the project's own Dockerfile knows."""

    name: str
    when: Sequence[Clue]
    command: str | None = None
    site: str | None = None
    """The directory of a static site."""
    is_single_page: bool = False
    """Whether the site's script routes the paths that have no file."""
    health_path: str | None = None
    variables: Sequence[str] = ()
    """The variables that the framework itself reads."""
    scratch: Sequence[str] = ()
    """The directories that it writes, and whose files need not last."""


@dataclass(frozen=True, slots=True)
class Runtime:
    """A language. Of its installers, frameworks and migrations, the first that applies is chosen."""

    name: str
    markers: Sequence[str]
    """A project has one of these files."""
    read_manifest: Callable[[SourceTree], Manifest]
    sources: Sequence[str]
    frameworks: Sequence[Framework]
    port: int
    template: str | None = None
    """None if the project needs a Dockerfile of its own."""
    programs: str | None = None
    """A Procfile whose command matches this is written for this language."""
    versions: Sequence[str] = ()
    """The series of its official image, the default first."""
    version_statements: Sequence[Line] = ()
    ceilings: Sequence[Ceiling] = ()
    """The lowest first."""
    installers: Sequence[Installer] = ()
    install_needs_sources: Sequence[Clue] = ()
    """If one of these holds, the dependencies cannot be installed from the manifests alone."""
    tools: Mapping[str, str] = field(default_factory=dict[str, str])
    """Packages that the image adds if a command or an edit names them, each with the dependencies that bring it."""
    build_steps: Sequence[Step] = ()
    libraries: Sequence[Library] = ()
    migrations: Sequence[Step] = ()
    drivers: Sequence[Driver] = ()
    data: Sequence[Directory] = ()
    settings: Sequence[Setting] = ()
    own_ports: Sequence[Line] = ()
    """They find the `port` of an app that opens it in its own code."""
    edits: Sequence[EditRule] = ()
    private: Sequence[str] = ()
    ignored: Sequence[str] = ()
    """For `.dockerignore`: its files with secrets or data, and those that its builds make anew."""
