"""Check, plan and deploy Compose files from the browser.

Only the uploaded files are used. No file or environment variable of this machine is read, because the user of a
manager's web UI works on a different machine.
"""

import asyncio
import base64
import binascii
import json
import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any, cast

from aiohttp import web

from compose.errors import ComposeErrors, MissingVariable, Problem
from deployer.events import BindDecided, Event, Notice
from pyswarm.api import Release, StackSources
from pyswarm.errors import Invalid
from pyswarm.objects import DeployStart, StackRevision
from pyswarm.rules.stacks.names import action_line, check_name
from pyswarm.rules.stacks.revisions import author_of, description, in_progress
from web.forms import Form
from web.request import Call, Route, json_response
from web.views.form_terms import with_form_terms
lazy from compose.convert import StackSpecs
lazy from compose.files import MemoryDisk
lazy from compose.importing.conversion import import_file
lazy from compose.plan import render_json
lazy from compose.project import Project
lazy from compose.read import decode_yaml
lazy from compose.short_digests import with_short_digests
lazy from deployer import fetching, loading
lazy from deployer.binds.content import UploadReader
lazy from deployer.deployment import Deployment, Options
lazy from deployer.loading import Stack
lazy from pyswarm.client import Client

UPLOAD_DIR = "/.files-of-the-page"
"""The virtual directory that holds the uploaded files."""
MAX_FILES = 200
MAX_BYTES = 4 * 1024 * 1024
"""The maximum total size of the files and variables."""


@dataclass(frozen=True, slots=True)
class Submission:
    """The Compose files and deploy options that the browser uploaded.

    The JSON body has the same keys as this class has fields. `files` maps each file name to its text or to
    `{"base64": ...}`, and `main` names the Compose file among them.
    """

    stack: str
    main: str
    files: Mapping[str, bytes]
    directories: Sequence[str] = ()
    """The directories that the user dropped whole. Only these replace files that an earlier deploy shipped."""
    variables: Mapping[str, str] = field(default_factory=dict[str, str])
    """The values that the user entered. They count as stored variables, and the deploy stores those that it uses."""
    prune: bool = False
    resolve: bool = True
    """Whether to resolve image tags to digests."""
    atomic: bool = False
    keep_changes: bool = False
    start: DeployStart | None = None
    """When the user's plan was made. The managers refuse the deploy if the stack has changed since."""
    origin: StackSources | None = None
    """Set if the upload is an edited copy of the files of an earlier deploy. It holds the directory, variables and
    profiles that the earlier deploy used.

    The uploaded files are then treated as if they were in that directory (`origin.root`) instead of in UPLOAD_DIR, so
    that relative bind mounts resolve to the same host paths as before. Nothing is read from the directory itself.
    """

    @property
    def root(self) -> str:
        return self.origin.root if self.origin is not None else UPLOAD_DIR


def read(body: Mapping[str, Any]) -> Submission:
    """Parse the JSON body of an upload. Raises Invalid."""
    files = body.get("files")
    if not isinstance(files, dict) or not files:
        raise Invalid("no file was uploaded")
    if len(cast("dict[str, Any]", files)) > MAX_FILES:
        raise Invalid(f"cannot upload more than {MAX_FILES} files: use `pyswarm stack deploy` instead")
    found = {_name(name): _content(name, value) for name, value in cast("dict[str, Any]", files).items()}
    variables = Form(body).part("variables").text_fields()
    if sum(map(len, (*found.values(), *variables, *variables.values()))) > MAX_BYTES:
        raise Invalid(f"the files and variables are larger than {MAX_BYTES >> 20} MiB in total")
    main = body.get("main") or next(iter(found))
    if main not in found:
        raise Invalid(f"the main Compose file, {main}, is not among the uploaded files")
    return Submission(
        str(body.get("stack") or ""),
        main,
        found,
        directories=tuple(map(_name, Form(body).texts("directories"))),
        variables=variables,
        prune=bool(body.get("prune")),
        resolve=bool(body.get("resolve", True)),
        atomic=bool(body.get("atomic")),
        keep_changes=bool(body.get("keep_changes")),
        start=_start(Form(body).part("start")) if body.get("start") else None,
        origin=_origin(body["origin"]) if body.get("origin") else None,
    )


def _start(form: Form) -> DeployStart:
    return DeployStart(changes=int(form.number("changes")), time=form.number("time"))


def _origin(given: Any) -> StackSources:
    try:
        origin = StackSources(
            root=posixpath.normpath(posixpath.join("/", given["root"])),
            directory=_name(given["directory"]),
            compose_files=tuple(map(_name, given["compose_files"])),
            env_files=tuple(map(_name, given["env_files"])),
            profiles=tuple(map(str, given["profiles"])),
            variables={key: str(value) for key, value in given["variables"].items()},
        )
    except TypeError, KeyError, AttributeError:
        raise Invalid(
            "the editor's information about the deployed files (`origin`) is invalid: open the stack's files again"
        ) from None
    if not origin.compose_files:
        raise Invalid(
            "the editor's information about the deployed files (`origin`) names no Compose file: "
            "open the stack's files again"
        )
    return origin


def _name(name: str) -> str:
    if not name or name.startswith("/") or "\0" in name or ".." in name.split("/"):
        raise Invalid(f"{name!r} is not a valid file name for an upload")
    return name


def _content(name: str, value: Any) -> bytes:
    if isinstance(value, str):
        return value.encode(errors="surrogatepass")
    try:
        return base64.b64decode(value["base64"], validate=True)
    except TypeError, KeyError, ValueError, binascii.Error:
        raise Invalid(f"{name}: the content must be text or base64") from None


# ------------------------------------------------------------------------------------------- reading


@dataclass(slots=True)
class Loaded:
    """The result of loading the files, with all errors and warnings."""

    problems: Sequence[Problem] = ()
    warnings: Sequence[Problem] = ()
    missing: Sequence[str] = ()
    """Files that are referenced but were not uploaded."""
    stack: Stack | None = None
    root: str = UPLOAD_DIR
    notes: list[str] = field(default_factory=list[str])
    """What the deploy library has reported so far."""
    entered: Mapping[str, str] = field(default_factory=dict[str, str])
    """The entered variables that the files use."""
    replaced: Sequence[str] = ()
    """The `entered` variables that have another stored value."""

    @property
    def missing_variables(self) -> list[MissingVariable]:
        """Each variable that lacks a value, once. It is required if any of its uses requires it."""
        found: dict[str, MissingVariable] = {}
        for problem in (*self.problems, *self.warnings):
            for variable in problem.variables:
                found[variable.name] = max(variable, found.get(variable.name, variable))
        return list(found.values())

    def note(self, event: Event) -> None:
        if isinstance(event, BindDecided):
            self.notes.append(f"{event.path}: {event.text}")
        elif isinstance(event, Notice) and not self._is_in_editor(event):
            self.notes.append(event.text)

    def _is_in_editor(self, notice: Notice) -> bool:
        """Return whether the notice is one of the loader's `warnings`, which the editor shows beside their lines."""
        return notice.note is not None and any(w.note_code == notice.note.code for w in self.warnings)

    @property
    def serialized(self) -> dict[str, Any]:
        project = self.stack.project if self.stack else None
        return {
            "problems": [_serialize_problem(problem, self.root) for problem in self.problems],
            "warnings": [_serialize_problem(each, self.root) for each in dict.fromkeys(self.warnings)],
            "missing": [_file_name(each, self.root) for each in self.missing],
            "missing_variables": [variable._asdict() for variable in self.missing_variables],
            "entered_variables": list(self.entered),
            "replaced_variables": self.replaced,
            "services": sorted(project.services) if project else [],
            "binds": [posixpath.relpath(source, self.root) for source in project.relative_binds]
            if project
            else [],
        }


async def load(client: Client, given: Submission) -> Loaded:
    """Load the uploaded files the same way as `pyswarm stack deploy`."""

    class Sent(MemoryDisk):
        """Serves the uploaded files to the loader, and records each file that the loader asks for but that was not
        uploaded.
        """

        def read(self, path: str, limit: int) -> bytes:
            if not self.has(path) and path not in missing:
                missing.append(path)
            return super().read(path, limit)

    def path(name: str) -> str:
        return posixpath.normpath(posixpath.join(given.root, name))

    missing: list[str] = []
    files = {path(name): data for name, data in given.files.items()}
    origin = given.origin or StackSources(
        directory=posixpath.dirname(given.main), compose_files=(given.main,)
    )
    inputs = await fetching.fetch_inputs(client, given.stack)
    stored = {**inputs.stored, **given.variables}
    # The page cannot edit the earlier deploy's shell variables, so stored ones replace them.
    shell = {name: value for name, value in origin.variables.items() if name not in stored}
    try:
        loader = loading.Loader(
            [path(name) for name in origin.compose_files],
            stack_name=given.stack or None,
            project_directory=Path(path(origin.directory)),
            env_files=[path(name) for name in origin.env_files],
            profiles=origin.profiles,
            environ={"HOME": f"{UPLOAD_DIR}/~", "PWD": given.root, **shell},
            disk=Sent(files),
        )
        stack = await fetching.load_stack(client, loader, replace(inputs, stored=stored))
    except ComposeErrors as errors:
        return Loaded(
            errors.problems, [each for each in errors.warnings if each.variables], missing, root=given.root
        )
    assert stack.project is not None and stack.sources is not None
    warnings = [*stack.specs.warnings, *_unbuilt(stack.project, stack.specs)]
    reader = UploadReader(files, tuple(map(path, given.directories)))
    entered = {
        name: given.variables[name] for name in stack.sources.stored_variables if name in given.variables
    }
    replaced = [name for name, value in entered.items() if inputs.stored.get(name, value) != value]
    return Loaded(
        (), warnings, missing, replace(stack, reader=reader), given.root, entered=entered, replaced=replaced
    )


def _unbuilt(project: Project, specs: StackSpecs) -> list[Problem]:

    return [
        Problem(
            f"the web UI does not build images: {build.image} must exist already, or use `pyswarm stack deploy`",
            *project.place("services", build.service, "build"),
        )
        for build in specs.builds
    ]


_PREFIX = re.compile(re.escape(UPLOAD_DIR).replace("/", "/?", 1) + "(?:/|$)")


def _strip_upload_dir(text: str) -> str:
    """Remove the prefix `UPLOAD_DIR`, the virtual directory that holds the uploaded files, from all paths in a
    message."""
    return _PREFIX.sub("", text)


def _for_browser(text: str) -> str:
    return with_form_terms(_strip_upload_dir(text))


def _file_name(path: str, root: str) -> str:
    """Convert a path that the Compose loader reported to the name of the uploaded file, which is relative to the
    directory `root`."""
    return str(Path(path).absolute()).removeprefix(f"{root.rstrip('/')}/")


def _serialize_problem(problem: Problem, root: str) -> dict[str, Any]:
    position = problem.position
    related = "".join(f" ({label} at {where})" for label, where in problem.related)
    return {
        "file": _file_name(position.source.name, root) if position.line else "",
        "line": position.line,
        "column": position.column,
        "path": problem.path,
        "text": _strip_upload_dir(problem.message + related),
    }


# ------------------------------------------------------------------------------------------- requests


async def check(call: Call) -> web.StreamResponse:
    """Validate the uploaded Compose files, and return their errors and warnings with line numbers. The browser calls
    this while the user types."""
    found = await load(call.client, read(await call.body()))
    return json_response(found.serialized)


async def import_(call: Call) -> web.StreamResponse:
    """Convert the main Compose file as `pyswarm stack import` does. `domains` holds the values of `--domain`."""
    body = await call.body()
    given = read(body)

    def read_upload(path: str) -> bytes | None:
        name = posixpath.normpath(posixpath.join(posixpath.dirname(given.main), path))
        return given.files.get(name)

    source = decode_yaml(given.files[given.main], given.main)
    imported = await asyncio.to_thread(import_file, source, Form(body).texts("domains"), read_upload)
    return json_response({"text": imported.text, "notes": [asdict(note) for note in imported.notes]})


async def _prepare(client: Client, given: Submission) -> tuple[Loaded, Deployment]:
    """Load the uploaded files for a deploy. Raises Invalid with all errors.

    If the upload edits the files of an earlier deploy and does not ask to resolve images, a service stays pinned to its
    image digest as long as its image name is the same.
    """
    check_name(given.stack)
    found = await load(client, given)
    if found.problems or found.stack is None:
        raise Invalid("\n".join(_strip_upload_dir(str(problem)) for problem in found.problems))
    options = Options(
        prune=given.prune,
        build=given.origin is None,  # nothing is built here, but a new upload uses the last build
        resolve_image="always" if given.resolve else "never" if given.origin is None else "changed",
        release=Release(
            trigger="web", atomic=given.atomic, start=given.start, keep_changes=given.keep_changes
        ),
        repeat_notes=True,  # only the plan shows them
    )
    return found, await Deployment.prepare(client, found.stack, options, found.note)


async def plan(call: Call) -> web.StreamResponse:
    """Return what a deploy would change, in order, without changing anything."""
    found, deployment = await _prepare(call.client, read(await call.body()))
    changes = await deployment.plan(skips_builds=True, reveal=call.text("reveal") == "true")
    history = await call.client.revisions(deployment.stack.name)
    start = deployment.request.release.start
    return json_response(
        {
            **found.serialized,
            **json.loads(_for_browser(render_json(with_short_digests(changes.plan, history)))),
            "edges": changes.plan.edges,
            "notes": [_for_browser(note) for note in (*found.notes, *changes.warnings)],
            "refused": _for_browser(changes.refused),
            "start": start and {"changes": start.changes, "time": start.time},
            "replaces": _latest_change(history),
        }
    )


def _latest_change(history: Sequence[StackRevision]) -> dict[str, object] | None:
    """Describe the revision that a deploy would replace, ignoring releases that failed and left nothing behind."""
    for revision in reversed(history):
        if (revision.applied_at or in_progress(revision)) and not (
            revision.rolled_back_by or revision.automatic
        ):
            return {
                "number": revision.number,
                "author": author_of(revision),
                "description": description(revision),
            }
    return None


async def deploy(call: Call) -> web.StreamResponse:
    return json_response(await deploy_upload(call.client, read(await call.body())))


async def deploy_upload(client: Client, given: Submission) -> dict[str, object]:
    """Deploy the uploaded files in one request to the managers, after storing the entered variables.

    The response tells the browser how to follow the rollout. Normally the browser passes the response's `revision` to
    the `progress` endpoint. If `supervised` is true, it follows the stack's history instead. A deploy is supervised if
    the managers must first run a `pre_deploy` command, or must roll it back on failure (an atomic deploy).
    """
    found, deployment = await _prepare(client, given)

    async def store_variables() -> None:
        if found.entered:
            await client.change_variables(deployment.stack.name, found.entered)

    await deployment.make_ready(on_checked=store_variables, skips_builds=True)
    done = await deployment.submit()
    revision = done.stack_revision
    return {
        "actions": [line for line in map(action_line, done.actions) if line],
        "warnings": [_for_browser(warning) for warning in done.warnings],
        "revision": revision and revision.number,
        "supervised": revision is not None and (revision.atomic or revision.state == "pre_deploy"),
        "services": [spec.name for spec in deployment.request.services],
    }


ROUTES = (
    Route("POST", "/api/compose/check", check, needs="operator"),
    Route("POST", "/api/compose/import", import_, needs="operator"),
    Route("POST", "/api/compose/plan", plan, needs="operator"),
    Route("POST", "/api/compose/deploy", deploy, needs="operator"),
)
