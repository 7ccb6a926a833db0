"""Decides how a project is built and run."""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from compose.starter import directories, ignoring
from compose.starter.building import plan_build
from compose.starter.clues import Line, select
from compose.starter.edits import find_edits, order_edits
from compose.starter.own_dockerfile import OwnDockerfile
from compose.starter.plan import Edit, NewDockerfile, Plan
from compose.starter.processes import choose_processes
from compose.starter.recognition import App, recognize
from compose.starter.rows import SQLITE_DIRECTORY, Driver, Store
from compose.starter.source_tree import Evidence, SourceTree
from compose.starter.variables import Variables, choose_variables, find_names_in, reads_address

_SITE_PORT = 8080
_HEALTH_ROUTE = Line(r"""["'](GET )?(?P<path>/(healthz?|health-?check|up))/?["']""")


def survey(tree: SourceTree, domain: str | None) -> Plan:
    """Raises Invalid for a project that is not known or cannot be read."""
    app = recognize(tree)
    app.note("Project", ", ".join(kind.name for kind in (app.runtime, app.framework) if kind), app.evidence)
    if app.framework and app.framework.site and not app.dockerfile and "web" not in app.procfile:
        return _plan_site(app, app.fill(app.framework.site), domain)
    return _plan_server(app, domain)


def _plan_site(app: App, site: str, domain: str | None) -> Plan:
    assert app.runtime.template is not None and app.framework is not None
    app.note("Site", f"nginx serves the directory {site}", app.evidence)
    build = plan_build(app, (), ())
    variables = choose_variables(app.code, app.read_variables, {}, domain).for_site()
    _note_variables(app, variables)
    ignored = ignoring.list_patterns(app.tree, app.runtime.ignored, needed=build.files if build else [site])
    dockerfile = NewDockerfile(
        template=app.runtime.template,
        build=build,
        site=site,
        is_single_page=app.framework.is_single_page,
        excluded=ignoring.find_unignored(ignored, app.tree, "Dockerfile"),
    )
    return Plan(
        dockerfile=dockerfile,
        processes={"web": None},
        port=_SITE_PORT,
        domain=domain,
        variables=variables,
        ignored=ignored,
        choices=app.choices,
        edits=[*_ask_for_values(variables)],
    )


def _plan_server(app: App, domain: str | None) -> Plan:
    processes = choose_processes(app)
    drivers, data = _choose_storage(app)
    volumes = _choose_volumes(app, data, drivers)
    edits = find_edits(app, drivers, processes.commands, has_domain=domain is not None)
    variables = _choose_variables(app, drivers, edits, domain)
    edits += _ask_for_values(variables)

    private = [*(f"{path}/*" for path in data if not path.startswith("/")), *app.runtime.private]
    if dockerfile := app.dockerfile:
        # Its COPY may need what git ignores, such as a program that was built on this machine.
        ignored = [*ignoring.PRIVATE, *private, *ignoring.INSTALLED]
        edits += _check_own_files(app, dockerfile, volumes.values(), [*ignoring.PRIVATE, *private])
    else:
        assert app.runtime.template is not None
        build = plan_build(app, processes.commands, edits)
        needed = build.files if build else ()
        ignored = ignoring.list_patterns(app.tree, [*private, *app.runtime.ignored], needed)
        dockerfile = NewDockerfile(
            template=app.runtime.template,
            build=build,
            import_root=app.fill("{import_root}"),
            writable=[*volumes.values(), *_choose_scratch(app)],
            excluded=ignoring.find_unignored(ignored, app.tree, "Dockerfile"),
        )
    return Plan(
        dockerfile=dockerfile,
        processes=processes.services,
        release=processes.release,
        port=processes.port,
        domain=domain,
        health_path=_choose_health_path(app),
        stores=[driver.store for driver in drivers],
        volumes=volumes,
        variables=variables,
        ignored=ignored,
        choices=app.choices,
        edits=order_edits(edits),
    )


def _choose_health_path(app: App) -> str:
    if app.framework and app.framework.health_path:
        return app.framework.health_path
    if place := app.find([_HEALTH_ROUTE]):
        app.note("Health check", place.groups["path"], place)
        return place.groups["path"]
    return "/"


def _choose_storage(app: App) -> tuple[dict[Driver, Evidence], dict[str, Evidence]]:
    """Return the stores that the app has to connect to, and the directories that need a volume."""
    chosen: dict[Store, tuple[Driver, Evidence]] = {}
    for driver, place in select(app.runtime.drivers, app.code):
        chosen.setdefault(driver.store, (driver, place))
    if Store.POSTGRESQL in chosen:
        chosen.pop(Store.SQLITE, None)  # projects with both use SQLite in development
    for store, (_, place) in chosen.items():
        app.note(store, "new and empty", place)

    has_fixed_path = Store.SQLITE in chosen and not reads_address(Store.SQLITE, app.read_variables)
    data = directories.find_data(app.runtime.data, app.code, with_sqlite=has_fixed_path)
    if app.dockerfile and app.dockerfile.directory == "/":  # only its base image knows where the app is
        data = {path: place for path, place in data.items() if path.startswith("/")}
    if has_fixed_path and directories.holds_sqlite(data, app.code):
        del chosen[Store.SQLITE]  # it lasts where it is
    return dict(chosen.values()), data


def _choose_volumes(app: App, data: Mapping[str, Evidence], drivers: Iterable[Driver]) -> dict[str, str]:
    own = app.dockerfile
    home = own.directory if own else "/app"
    paths = {posixpath.join(home, path): str(place) for path, place in data.items()}
    if own:
        paths |= dict.fromkeys(map(posixpath.normpath, own.volumes), own.name)
    volumes: dict[str, str] = {}
    if any(driver.store is Store.SQLITE for driver in drivers):
        volumes["data"] = SQLITE_DIRECTORY
        paths.pop(SQLITE_DIRECTORY, None)
    for path, source in paths.items():
        app.note("Volume", path, source)
        name = "-".join(re.findall(r"[A-Za-z0-9]+", path.removeprefix(home))) or "app"
        volumes[f"app-{name}" if name in (*volumes, "db", "redis") else name] = path
    return volumes


def _choose_scratch(app: App) -> list[str]:
    scratch = dict.fromkeys(app.framework.scratch if app.framework else (), app.evidence)
    scratch |= directories.find_logs(app.code)
    for path, place in scratch.items():
        app.note("Writable", f"/app/{path}, until the next deploy", place)
    return [f"/app/{path}" for path in scratch]


def _choose_variables(
    app: App, drivers: Iterable[Driver], edits: Sequence[Edit], domain: str | None
) -> Variables:
    read = app.read_variables | find_names_in(edit.code or "" for edit in edits)
    read.update(app.framework.variables if app.framework else ())
    variables = choose_variables(app.code, read, {driver.store: driver.url for driver in drivers}, domain)
    settings: dict[str, str] = {}
    for row, place in select(app.runtime.settings, app.code):
        settings.setdefault(row.name, app.fill(row.value, place))
    variables = variables.with_values(settings)
    _note_variables(app, variables)
    return variables


def _note_variables(app: App, variables: Variables) -> None:
    stored = [
        *variables.passed,
        *(name for name, value in variables.build_arguments.items() if value is None),
    ]
    if stored:
        app.note("Your variables", ", ".join(dict.fromkeys(stored)), "`pyswarm stack env set`, or else .env")
    if copied := [name for name, value in variables.build_arguments.items() if value is not None]:
        app.note("Copied values", ", ".join(copied), ".env.production")
    if variables.unset:
        app.note("Left unset", ", ".join(variables.unset), "the code, which reads them")


def _ask_for_values(variables: Variables) -> Iterator[Edit]:
    if variables.withheld:
        names = ", ".join(variables.withheld)
        yield Edit(
            "compose.yml",
            None,
            f"These have values for development. Add those that production needs: {names}",
        )


def _check_own_files(
    app: App, own: OwnDockerfile, volumes: Iterable[str], private: Sequence[str]
) -> Iterator[Edit]:
    app.note("User", own.user or "that of the base image, probably root", own.user_place)
    app.note("Other files", "each deploy discards what the app writes outside volumes", None)
    missing = " ".join(path for path in volumes if not _is_in_image(path, own, app.tree))
    if missing and own.user and own.user_place:
        command = f"RUN mkdir -p {missing} && chown {own.user} {missing}"
        yield Edit(own.name, own.user_place.line, "The app has to own its volumes. Above USER, add:", command)
    if patterns := ignoring.find_unignored(private, app.tree, own.name):
        yield Edit(".dockerignore", None, "Private files could enter the image. Add:", "\n".join(patterns))


def _is_in_image(path: str, own: OwnDockerfile, tree: SourceTree) -> bool:
    is_in_project = path.startswith(own.directory) and tree.has(posixpath.relpath(path, own.directory))
    return is_in_project or path in tree.read(own.name)
