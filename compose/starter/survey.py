"""Decides how a project is built and run, and records the reason for each choice."""

import posixpath
import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from compose.starter import directories, ignoring
from compose.starter.clues import Clue, Line, fill, select
from compose.starter.commands import Command, read_procfile, resolve_scripts, split_command
from compose.starter.edits import Edit, find_edits
from compose.starter.own_dockerfile import OwnDockerfile, read_own_dockerfile
from compose.starter.plan import Build, Choice, NewDockerfile, Plan
from compose.starter.recognition import recognize
from compose.starter.rows import SQLITE_DIRECTORY, Driver, Store
from compose.starter.source_tree import Evidence, SourceTree
from compose.starter.variables import READ, Variables, choose_variables
from compose.starter.versions import choose_version
from pyswarm.errors import Invalid

_SITE_PORT = 8080
_PORT_IN_COMMAND = r"(?:--port[ =]|\s-p ?|\bPORT=|[\s=](?:0\.0\.0\.0)?:)(\d{2,5})\b"
_WEB_SERVER_IMAGES = r"(nginx|httpd|caddy)(:|$)|php:.*apache"
"""These official images listen on port 80."""
_HEALTH_ROUTE = Line(r"""["'](GET )?(?P<path>/(healthz?|health-?check|up))/?["']""")
_NO_SERVICES = ("release", "console", "rake")
"""Processes of a Procfile that run once, or only on demand."""


class Survey:
    """Raises Invalid for a project that it does not know or cannot read."""

    def __init__(self, tree: SourceTree, domain: str | None) -> None:
        self._tree, self._domain = tree, domain
        self._own = read_own_dockerfile(tree)
        self._procfile = read_procfile(tree)
        self._kind = recognize(tree, self._procfile, has_dockerfile=self._own is not None)
        self._runtime, self._code, self._framework = self._kind.runtime, self._kind.code, self._kind.framework
        self._choices: list[Choice] = []

    def plan(self) -> Plan:
        name = f"{self._runtime.name}, {self._framework.name}" if self._framework else self._runtime.name
        self._note("Project", name, self._kind.evidence)
        site = self._choose_site()
        commands = {} if site else self._choose_commands()
        port = _SITE_PORT if site else self._choose_port(commands.get("web"))
        processes = self._split_processes(commands, port)
        release = [] if site else self._choose_release(port)

        drivers = [] if site else self._choose_drivers()
        data = {} if site else directories.find_data(self._runtime.data, self._code)
        volumes = self._choose_volumes(data, drivers)
        edits = (
            []
            if site
            else find_edits(self._runtime.edits, drivers, self._code, has_domain=bool(self._domain))
        )
        variables = self._choose_variables(drivers, edits, is_site=bool(site))

        private = [*ignoring.PRIVATE, *(f"{path}/*" for path in data)]
        ignored = [*private, *ignoring.INSTALLED, *ignoring.DEPLOYMENT, *self._runtime.ignored]
        if self._own:
            dockerfile = self._own
            edits = [*edits, *self._check_own_files(self._own, volumes.values(), private)]
        else:
            mentioned = [
                *(word for words in (*processes.values(), release) for word in words),
                *(edit.code or "" for edit in edits),
            ]
            dockerfile = self._plan_dockerfile(site, volumes.values(), ignored, " ".join(mentioned))
        return Plan(
            dockerfile=dockerfile,
            framework=self._framework,
            processes=processes,
            release=release,
            port=port,
            domain=self._domain,
            health_path="/" if site else self._choose_health_path(),
            stores=[driver.store for driver in drivers],
            volumes=volumes,
            variables=variables,
            ignored=ignored,
            choices=self._choices,
            edits=edits,
        )

    def _note(self, subject: str, value: object, source: Evidence | str | None) -> None:
        self._choices.append(Choice(subject, str(value), str(source) if source else None))

    def _find(self, clues: Iterable[Clue]) -> Evidence | None:
        return next((place for clue in clues for place in clue.find(self._code)), None)

    # --------------------------------------------------------------------------------------- processes

    def _choose_site(self) -> str | None:
        if self._own or "web" in self._procfile or not (self._framework and self._framework.site):
            return None
        site = fill(self._framework.site, self._kind.evidence, self._tree)
        self._note("Site", f"nginx serves the directory {site}", self._kind.evidence)
        return site

    def _choose_commands(self) -> dict[str, Command]:
        """Return the services' commands, with that of `web` first. It has none if the project's Dockerfile has one."""
        commands = {name: command for name, command in self._procfile.items() if name not in _NO_SERVICES}
        web = commands.pop("web", None)
        if self._own and (self._own.command or web is None):
            web = Command(self._own.command or "", Evidence(self._own.name))
        elif web is None and self._framework and self._framework.command:
            web = Command(fill(self._framework.command, self._kind.evidence, self._tree), self._kind.evidence)
        if taken := {"db", "redis"} & commands.keys():
            raise Invalid(
                f"{commands[min(taken)].source}: remove this process, as the stack runs its databases itself"
            )
        return {
            name: self._resolve(command)
            for name, command in ({"web": web, **commands} if web else commands).items()
        }

    def _resolve(self, command: Command) -> Command:
        """The project's own image may lack the PATH that a script's command needs."""
        if self._own:
            return command
        return replace(command, line=resolve_scripts(command.line, self._code.manifest.scripts))

    def _split_processes(self, commands: Mapping[str, Command], port: int) -> dict[str, Sequence[str]]:
        processes: dict[str, Sequence[str]] = {}
        for name, command in commands.items():
            is_the_images = self._own is not None and command.source.file == self._own.name
            processes[name] = [] if is_the_images else split_command(command, port)
            self._note(
                f"Service {name}", shlex.join(processes[name]) or "the image's command", command.source
            )
        return processes or {"web": []}

    def _choose_release(self, port: int) -> Sequence[str]:
        migrations = (
            Command(fill(step.command, place, self._tree), place)
            for step, place in select(self._runtime.migrations, self._code)
        )
        command = self._procfile.get("release") or next(migrations, None)
        if command is None:
            return []
        arguments = split_command(self._resolve(command), port)
        self._note("Before each release", shlex.join(arguments), command.source)
        return arguments

    def _choose_port(self, web: Command | None) -> int:
        """The app gets the port as PORT too, so one that its code fixes is right in either case."""
        own = self._own
        if web is None:
            return self._runtime.port
        if own and own.ports:
            port, source = own.ports[0], own.name
        elif named := re.search(_PORT_IN_COMMAND, web.line):
            port, source = int(named[1]), web.source
        elif own and re.match(_WEB_SERVER_IMAGES, own.base):
            port, source = 80, own.name
        elif "$PORT" not in web.line and (place := self._find(self._runtime.own_ports)):
            port, source = int(place.groups["port"]), place
        else:
            port, source = self._runtime.port, None
        self._note("Port", f"{port}, which the app gets as PORT", source)
        return port

    def _choose_health_path(self) -> str:
        if self._framework and self._framework.health_path:
            return self._framework.health_path
        if place := self._find([_HEALTH_ROUTE]):
            self._note("Health check", place.groups["path"], place)
            return place.groups["path"]
        return "/"

    # --------------------------------------------------------------------------------------- data

    def _choose_drivers(self) -> list[Driver]:
        drivers: dict[Store, Driver] = {}
        for driver, place in select(self._runtime.drivers, self._code):
            # Projects with both use SQLite in development.
            if driver.store in drivers or (driver.store is Store.SQLITE and Store.POSTGRESQL in drivers):
                continue
            drivers[driver.store] = driver
            variable = "REDIS_URL" if driver.store is Store.REDIS else "DATABASE_URL"
            self._note(driver.store, f"new and empty, at {variable}", place)
        return [*drivers.values()]

    def _choose_volumes(self, data: Mapping[str, Evidence], drivers: Sequence[Driver]) -> dict[str, str]:
        home = self._own.directory if self._own else "/app"
        paths = {posixpath.join(home, path): str(place) for path, place in data.items()}
        if self._own:
            paths |= dict.fromkeys(map(posixpath.normpath, self._own.volumes), self._own.name)
        volumes: dict[str, str] = {}
        if any(driver.store is Store.SQLITE for driver in drivers):
            volumes["data"] = SQLITE_DIRECTORY
            paths.pop(SQLITE_DIRECTORY, None)
        for path, source in paths.items():
            self._note("Volume", path, source)
            name = "-".join(re.findall(r"[A-Za-z0-9]+", path.removeprefix(home))) or "app"
            volumes[f"app-{name}" if name in (*volumes, "db", "redis") else name] = path
        return volumes

    def _choose_variables(
        self, drivers: Sequence[Driver], edits: Sequence[Edit], *, is_site: bool
    ) -> Variables:
        also_read = {match["name"] for edit in edits for match in re.finditer(READ, edit.code or "")}
        also_read.update(self._framework.variables if self._framework else ())
        urls = {driver.store: driver.url for driver in drivers}
        variables = choose_variables(self._code, also_read, urls, self._domain)
        if variables.for_browsers:
            self._note(
                "Build arguments", ", ".join(variables.for_browsers), ".env or `pyswarm stack env set`"
            )
        if is_site:
            return Variables({}, [], variables.for_browsers, ())
        settings = {
            row.name: fill(row.value, place, self._tree)
            for row, place in select(self._runtime.settings, self._code)
        }
        if variables.passed:
            self._note("Your variables", ", ".join(variables.passed), ".env or `pyswarm stack env set`")
        return replace(variables, values={**variables.values, **settings})

    # --------------------------------------------------------------------------------------- the image

    def _check_own_files(
        self, own: OwnDockerfile, volumes: Iterable[str], private: Sequence[str]
    ) -> Iterable[Edit]:
        self._note("User", own.user or "that of the base image, probably root", own.user_place)
        for path in volumes:
            is_in_image = path in self._tree.read(own.name) or self._tree.has(
                posixpath.relpath(path, own.directory)
            )
            if own.user and own.user_place and not is_in_image:
                command = f"RUN mkdir -p {path} && chown {own.user} {path}"
                yield Edit(
                    own.name, own.user_place.line, "The app has to own its volume. Above USER, add:", command
                )
        if patterns := ignoring.find_unignored(private, self._tree, own.name):
            yield Edit(
                ".dockerignore", None, "Private files would enter the image. Add:", "\n".join(patterns)
            )

    def _plan_dockerfile(
        self, site: str | None, volumes: Iterable[str], ignored: Sequence[str], mentioned: str
    ) -> NewDockerfile:
        assert self._runtime.template is not None
        scratch = [
            *directories.find_scratch(self._code),
            *(self._framework.scratch if self._framework else ()),
        ]
        return NewDockerfile(
            template=self._runtime.template,
            build=self._plan_build(mentioned) if self._runtime.installers else None,
            site=site,
            import_root=fill("{import_root}", self._kind.evidence, self._tree),
            writable=[] if site else [*volumes, *(f"/app/{path}" for path in scratch)],
            excluded=ignoring.find_unignored(ignored, self._tree, "Dockerfile"),
        )

    def _plan_build(self, mentioned: str) -> Build:
        """`mentioned` has the text of the commands and edits."""
        runtime, tree = self._runtime, self._tree
        version = self._choose_version()
        installer, place = next(select(runtime.installers, self._code), (None, None))
        if installer is None or place is None:
            raise Invalid(
                f"{tree.root} declares no dependencies: pyswarm looked in {', '.join(runtime.markers)}"
            )
        self._note("Dependencies", installer.name, place.file)
        setup = installer.setup and fill(installer.setup, place, tree)
        installer = replace(installer, setup=setup, install=fill(installer.install, place, tree))

        declared = {package.name for package in self._code.manifest.packages}
        tools = [tool for tool in runtime.tools if tool in mentioned and tool not in declared]
        if tools:
            self._note("Added packages", ", ".join(tools), None)
        steps = [
            Command(fill(step.command, place, tree), place)
            for step, place in select(runtime.build_steps, self._code)
        ]
        for step in steps:
            self._note("Build step", step.line, step.source.file)
        return Build(
            version=version,
            installer=installer,
            files=[*filter(tree.has, installer.files)],
            needs_sources=self._find(runtime.install_needs_sources) is not None,
            tools=tools,
            steps=[step.line for step in steps],
            libraries=[library.package for library, _ in select(runtime.libraries, self._code)],
        )

    def _choose_version(self) -> str:
        for statement in self._runtime.version_statements:
            for place in statement.find(self._code):
                if version := choose_version(place.groups["version"], self._runtime.versions):
                    self._note("Version", version, place)
                    return version
        self._note("Version", self._runtime.versions[0], None)
        return self._runtime.versions[0]
