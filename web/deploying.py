"""Check, preview and deploy Compose files from the browser, and report the deploy's progress.

Only the uploaded files are used. No file or environment variable of this machine is read, because the user of a
manager's web UI works on a different machine.
"""

from __future__ import annotations

import asyncio
import base64
import binascii
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, cast

from aiohttp import web

from pyswarm.concurrency import run_concurrently, until_first
from pyswarm.errors import Invalid
from pyswarm.status.convergence.progress import Progress
from pyswarm.status.convergence.wait import MOST_REASONS, NotConverged, Wait, converged, notes, reason_of
from pyswarm.validation.stacks import action_line, check_name
from web.request import Call, Route, answer

if TYPE_CHECKING:
    from compose.convert import StackSpecs
    from compose.errors import Problem
    from compose.project import Project

HERE = "/.files-of-the-page"
"""The virtual directory that holds the uploaded files."""
MOST_FILES = 200
MOST_BYTES = 4 * 1024 * 1024
"""The maximum total size of the files."""


@dataclass(frozen=True, slots=True)
class Submission:
    """An upload: `{"stack", "main", "files": {name: text or {"base64"}}, "prune", "resolve"}`."""

    stack: str
    main: str
    files: Mapping[str, bytes]
    prune: bool = False
    resolve: bool = True
    """Whether to resolve image tags to digests."""


def read(body: Mapping[str, Any]) -> Submission:
    """Raises Invalid."""
    files = body.get("files")
    if not isinstance(files, dict) or not files:
        raise Invalid("no file was uploaded")
    if len(cast("dict[str, Any]", files)) > MOST_FILES:
        raise Invalid(f"more than {MOST_FILES} files: use `pyswarm stack deploy` instead")
    found = {_name(name): _content(name, value) for name, value in cast("dict[str, Any]", files).items()}
    if sum(map(len, found.values())) > MOST_BYTES:
        raise Invalid(f"the files are larger than {MOST_BYTES >> 20} MiB in total")
    main = body.get("main") or next(iter(found))
    if main not in found:
        raise Invalid(f"{main} is not among the files")
    return Submission(
        str(body.get("stack") or ""), main, found, bool(body.get("prune")), bool(body.get("resolve", True))
    )


def _name(name: str) -> str:
    if not name or name.startswith("/") or "\0" in name or ".." in name.split("/"):
        raise Invalid(f"{name!r} is not a valid file name for an upload")
    return name


def _content(name: str, value: Any) -> bytes:
    if isinstance(value, str):
        return value.encode(errors="surrogatepass")
    try:
        return base64.b64decode(value["base64"], validate=True)
    except (TypeError, KeyError, ValueError, binascii.Error):
        raise Invalid(f"{name}: the content must be text or base64") from None


# ------------------------------------------------------------------------------------------- reading


@dataclass(slots=True)
class Loaded:
    """The result of loading the files, with all errors and warnings."""

    problems: Sequence[Problem] = ()
    warnings: Sequence[Problem] = ()
    missing: Sequence[str] = ()
    """Files that are referenced but were not uploaded."""
    project: Project | None = None
    specs: StackSpecs | None = None

    @property
    def serialized(self) -> dict[str, Any]:
        return {
            "problems": [_serialize_problem(each) for each in self.problems],
            "warnings": [_serialize_problem(each) for each in dict.fromkeys(self.warnings)],
            "missing": [_short(each) for each in self.missing],
            "services": sorted(self.project.services) if self.project is not None else [],
        }


def load(given: Submission) -> Loaded:
    """Load the uploaded files the same way as `pyswarm stack deploy`."""
    from compose import start
    from compose.deployment import specs_of
    from compose.errors import ComposeErrors
    from compose.load import load_project

    class Sent(start.MemoryDisk):
        """Records the requested files that are missing."""

        def read(self, path: str, most: int) -> bytes:
            if not self.has(path):
                missing.append(path)
            return super().read(path, most)

    def specs(project: Project) -> StackSpecs:
        return specs_of(project, given.stack or project.name)

    missing: list[str] = []
    files = Sent({f"{HERE}/{name}": data for name, data in given.files.items()})
    found = Loaded(missing=missing)
    try:
        found.project = load_project(
            [f"{HERE}/{given.main}"], environ={"HOME": f"{HERE}/~", "PWD": HERE}, disk=files, use=specs
        )
        found.warnings = found.project.warnings
        found.problems = _relative_binds(found.project)
        found.specs = specs(found.project)
        found.warnings = [*found.warnings, *found.specs.warnings, *_unbuilt(found.project, found.specs)]
    except ComposeErrors as errors:
        found.problems = [*found.problems, *errors.problems]
    return found


def _relative_binds(project: Project) -> list[Problem]:
    """Report relative bind mounts. They refer to directories next to the Compose file, which no node has."""
    from compose.errors import Problem
    from compose.tree import mapping, sequence

    found: list[Problem] = []
    for name, service in mapping(project.tree.get("services")).items():
        for index, mount in enumerate(sequence(service.get("volumes"))):
            source = mount.get("source")
            if source is not None and source.text().startswith(HERE):
                message = (
                    f"{_short(source.text()) or '.'} is a relative bind mount, which does not work from the web UI: "
                    "use an absolute path on the nodes, a volume or a config"
                )
                found.append(Problem(message, *project.place("services", name, "volumes", index)))
    return found


def _unbuilt(project: Project, specs: StackSpecs) -> list[Problem]:
    from compose.errors import Problem

    return [
        Problem(
            f"the web UI does not build images: {each.image} must exist already, or use `pyswarm stack deploy`",
            *project.place("services", each.service, "build"),
        )
        for each in specs.builds
    ]


_PREFIX = re.compile(re.escape(HERE).replace("/", "/?", 1) + "(?:/|$)")


def _short(text: str) -> str:
    """Remove the virtual directory from paths in a message."""
    return _PREFIX.sub("", text)


def _serialize_problem(problem: Problem) -> dict[str, Any]:
    position = problem.position
    related = "".join(f" ({what} at {where})" for what, where in problem.related)
    return {
        "file": _short(position.source.name) if position.line else "",
        "line": position.line,
        "column": position.column,
        "path": problem.path,
        "text": _short(problem.message + related),
    }


# ------------------------------------------------------------------------------------------- requests


async def check(call: Call) -> web.StreamResponse:
    """Return the errors with their lines. The browser calls this while the user types."""
    found = await asyncio.to_thread(load, read(await call.body()))
    return answer(found.serialized)


async def _valid_specs(call: Call) -> tuple[Submission, Loaded, StackSpecs]:
    """Return the stack's specs. Raises Invalid with all errors."""
    given = read(await call.body())
    check_name(given.stack)
    found = await asyncio.to_thread(load, given)
    if found.problems or found.specs is None:
        raise Invalid("\n".join(_short(str(each)) for each in found.problems))
    return given, found, found.specs


async def plan(call: Call) -> web.StreamResponse:
    """Return what a deploy would change, in order, without changing anything."""
    given, found, specs = await _valid_specs(call)
    from compose.deployment import planned
    from compose.plan import render_json
    from web import planner

    meant = await planned(call.client, specs, given.prune, planner.plan)
    return answer(
        {
            **found.serialized,
            **json.loads(render_json(meant.plan)),
            "edges": meant.plan.edges,
            "said": meant.warnings,
            "refused": meant.refused,
        }
    )


async def deploy(call: Call) -> web.StreamResponse:
    """Deploy atomically. Pass the response's `services` to `progress` to follow the rollout."""
    given, _, specs = await _valid_specs(call)
    from compose import deployment

    resolve = "always" if given.resolve else "never"
    request = deployment.request_of(specs, prune=given.prune, resolve_image=resolve)
    await deployment.check(call.client, request, specs.external_volumes)
    done = await call.client.deploy(request)
    return answer(
        {
            "actions": [line for line in map(action_line, done.actions) if line],
            "warnings": done.warnings,
            "services": await deployment.waited_for(call.client, request, done),
        }
    )


# ------------------------------------------------------------------------------------------- progress


class _Latest:
    """Keeps the latest progress of the services."""

    def __init__(self) -> None:
        self.message: dict[str, Any] = {}
        self.changed = asyncio.Event()

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        """See `pyswarm.status.convergence.wait.View`."""
        self._publish({"services": [_shown(each) for each in found], "waiting": round(waiting)})

    def finish(self, found: Sequence[Progress]) -> None:
        """See `pyswarm.status.convergence.wait.View`."""
        self._publish({"services": [_shown(each) for each in found], "waiting": 0, "done": notes(found)})

    def _publish(self, message: dict[str, Any]) -> None:
        if message != self.message:
            self.message = message
            self.changed.set()


def _shown(progress: Progress) -> dict[str, Any]:
    return {
        "name": progress.name,
        "running": progress.running,
        "desired": progress.desired,
        "verb": progress.verb,
        "verdict": progress.verdict,
        "reasons": [reason_of(each) for each in progress.lagging[:MOST_REASONS]],
    }


async def progress(call: Call) -> web.StreamResponse:
    """Stream the progress of the `service` ids until they converge. On failure, `failed` has the reason."""
    wanted = Wait(services=call.texts("service"))
    if not wanted.services:
        raise Invalid("specify a service to wait for")
    latest = _Latest()
    async with call.socket() as socket:
        async with run_concurrently(converged(call.client, wanted, call.clock, latest)) as (work,):
            over = False
            while not over:
                async with run_concurrently(latest.changed.wait()) as (change,):
                    await until_first(work, change)
                over = work.done()
                if latest.changed.is_set():
                    latest.changed.clear()
                    await socket.send_json(latest.message)
            try:
                await work
            except NotConverged as error:
                await socket.send_json({**latest.message, "failed": str(error)})
    return socket.response


ROUTES = (
    Route("POST", "/api/compose/check", check, needs="operator"),
    Route("POST", "/api/compose/plan", plan, needs="operator"),
    Route("POST", "/api/compose/deploy", deploy, needs="operator"),
    Route("GET", "/api/progress", progress),
)
