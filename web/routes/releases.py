"""A stack's history: its revisions, what each one changed, their files and logs, rollbacks and cancelling."""

import asyncio
import base64
import json
import re
from dataclasses import asdict
from typing import Any

from aiohttp import web

from pyswarm.api import RevisionContent, SourceFile
from pyswarm.client import Client
from pyswarm.errors import Conflict, Invalid, NoSuchObject, NotFound
from pyswarm.objects import StackRevision
from pyswarm.rules.stacks.checkpoints import is_at_checkpoint
from pyswarm.rules.stacks.failed_releases import failure_text, skip_hint
from pyswarm.rules.stacks.revisions import (
    author_of,
    current,
    description,
    in_progress,
    rollback_target,
    short_commit,
    warnings,
    with_broken_commits,
)
from web.forms import Form
from web.request import Call, Route, json_response
lazy from compose.plan import plan_stack, render_json
lazy from compose.revisions import file_diffs, plan_inputs
lazy from compose.short_digests import with_short_digests
lazy from deployer.outside_changes import StackFiles, stack_files

# `Any`: JSON.

_DOTENV_AS_ENV_FILE = re.compile(rb"""env_file\b.{0,500}?[\s"'\[/]\.env(?![\w.-])""", re.DOTALL)


async def history(call: Call) -> web.StreamResponse:
    """Return a stack's revisions, newest first, with the numbers of the current revision and of the default rollback
    target. The list includes the git commits that failed before they could become a revision.
    """
    name = call.part("name")
    revisions = await call.client.revisions(name)
    entries = with_broken_commits(name, revisions, await call.client.git_sources())
    now, target = current(revisions), rollback_target(revisions)
    # Docker's client deploys service by service, so its Compose file is not known.
    declared = now.declared_replicas if now and now.trigger != "service" else ()
    return json_response(
        {
            "revisions": [_serialize(each) for each in reversed(entries)],
            "current": now and now.number,
            "target": target and target.number,
            "declared_services": [count.service for count in declared],
        }
    )


def _serialize(revision: StackRevision) -> dict[str, Any]:
    return {
        "number": revision.number,
        "state": revision.state,
        "is_at_checkpoint": is_at_checkpoint(revision),
        "going": in_progress(revision),
        "applied": bool(revision.applied_at),
        "started_at": revision.started_at,
        "settled_at": revision.applied_at or revision.finished_at,
        "author": author_of(revision),
        "warnings": revision.update_warnings or warnings(revision),
        "commit": short_commit(revision),
        "description": description(revision),
        "error": failure_text(revision),
        "failed_service": revision.reason.argument("service")
        if revision.reason and revision.applied_at
        else "",
        "restores": revision.restores,
        "has_failed_step": bool(skip_hint(revision)),
        "output": revision.output,
        "rolled_back_by": revision.rolled_back_by,
        "rollback_refusal": str(revision.rollback_refusal or ""),
        "has_files": revision.has_sources,
        "images": revision.images,
    }


def revision_number(value: object) -> int:
    text = str(value)
    if not (text.isascii() and text.isdecimal() and len(text) < 18 and int(text)):
        raise Invalid(f"{value!r} is not a revision number")
    return int(text)


def _reveals(call: Call) -> bool:
    """Return whether the user has asked to see values. The leader gives a viewer none."""
    return call.text("reveal") == "true"


async def diff(call: Call) -> web.StreamResponse:
    """Return what a revision changed since the revision `from`, by default the one that ran before it."""
    name, number = call.part("name"), revision_number(call.part("number"))
    new = (await call.client.revision(name, number, reveal=_reveals(call))).content
    if call.text("from"):
        first = revision_number(call.text("from"))
    else:
        before = current(
            [revision for revision in await call.client.revisions(name) if revision.number < number]
        )
        first = before.number if before is not None else 0
    old = (
        (await call.client.revision(name, first, reveal=_reveals(call))).content
        if first
        else RevisionContent()
    )
    labels = f"revision {first}" if first else "nothing", f"revision {number}"
    return json_response({"from": first, **await _changes(call, old, new, labels)})


async def _changes(
    call: Call, old: RevisionContent, new: RevisionContent, labels: tuple[str, str]
) -> dict[str, Any]:
    stack = call.part("name")
    plan = await asyncio.to_thread(plan_stack, *plan_inputs(stack, old, new), reveal=_reveals(call))
    diffs = await asyncio.to_thread(file_diffs, old, new, labels, reveal=_reveals(call))
    return {
        **json.loads(render_json(with_short_digests(plan, await call.client.revisions(stack)))),
        "files": [{"name": name, "lines": diffs[name][2:]} for name in diffs],
    }


async def rollback_plan(call: Call) -> web.StreamResponse:
    """Return what a rollback to a revision would change. Raises the error with which it would be refused."""
    name, number = call.part("name"), revision_number(call.part("number"))
    keep_secrets = call.text("keep_secrets") == "true"
    replaced = await _current_number(call)  # before the plan, which must not be older than this revision
    dry_run = await call.client.rollback_stack(
        name,
        number,
        dry_run=True,
        keep_secrets=keep_secrets,
        skipped_steps=call.texts("skipped_steps"),
        reveal=_reveals(call),
    )
    assert dry_run.restored is not None, "a rollback's dry run returns the resulting stack"
    running = (await call.client.revision(name, reveal=_reveals(call))).content
    changes = await _changes(call, running, dry_run.restored, ("running", f"revision {number}"))
    steps = dry_run.stack_revision.steps if dry_run.stack_revision else ()
    return json_response(
        {
            **changes,
            "current": replaced,
            "warnings": dry_run.warnings,
            "can_keep_secrets": bool(running.secrets),
            "steps": steps,
        }
    )


async def _current_number(call: Call) -> int:
    revision = current(await call.client.revisions(call.part("name")))
    return revision.number if revision else 0


async def rollback(call: Call) -> web.StreamResponse:
    name, number = call.part("name"), revision_number(call.part("number"))
    form = Form(await call.body())
    try:
        done = await call.client.rollback_stack(
            name,
            number,
            keep_secrets=form.flag("keep_secrets"),
            skipped_steps=form.texts("skipped_steps"),
            replaces=revision_number(call.text("seen")) if call.text("seen") else 0,
        )
    except Conflict:
        call.require_seen(str(await _current_number(call)), f"stack {name}")
        raise
    return json_response(
        {"revision": done.stack_revision and done.stack_revision.number, "warnings": done.warnings}
    )


async def cancel(call: Call) -> web.StreamResponse:
    """Cancel the revision `number` or the `commit` that the user saw, but not a release that has begun since."""
    name, form = call.part("name"), Form(await call.body())
    revisions = list(filter(in_progress, await call.client.revisions(name)))
    if commit := form.text("commit"):
        building = [source.preparing for source in await call.client.git_sources() if source.id == name]
        commits = [revision.commit for revision in revisions] or building  # a revision is cancelled first
        is_running = any(full_id.startswith(commit) for full_id in commits)
    else:
        is_running = any(revision.number == form.number("number") for revision in revisions)
    if not is_running:
        raise Conflict(
            f"this release of {name} has already ended, or another is rolling out, so nothing was cancelled"
        )
    return json_response({"warnings": (await call.client.cancel_release(name)).warnings})


async def release_log(call: Call) -> web.StreamResponse:
    """Return the build and migration output of the revision `number`, or of a `commit` that has no revision."""
    number = revision_number(call.text("number")) if call.text("number") else 0
    log = await call.client.release_log(call.part("name"), number, commit=call.text("commit"))
    sections = [
        {"phase": section.phase, "service": section.service, "text": section.text} for section in log.sections
    ]
    return json_response({"running": log.running, "sections": sections})


async def files(call: Call) -> web.StreamResponse:
    number = revision_number(call.text("revision")) if call.text("revision") else None
    return json_response(await fetch_files(call.client, call.part("name"), number))


async def fetch_files(
    client: Client, name: str, number: int | None = None, *, unedited: bool = False
) -> dict[str, Any]:
    """Return the files of a revision, in the format that the editor uploads. By default, return those that the
    stack runs, with the changes that were made outside them unless `unedited` is set."""
    now, found = current(await client.revisions(name)), StackFiles()
    if number is not None:
        sources = (await client.revision(name, number)).content.sources
    elif now is not None:
        found = await stack_files(client, name)
        number, sources = found.revision or now.number, found.deployed if unedited else found.edited
    else:
        raise NoSuchObject("stack", name)
    if sources is None or not sources.compose_files:
        raise NotFound(
            f"revision {number} of {name} was not deployed from files: `pyswarm stack export {name}` writes a "
            "Compose file for it"
        )
    # A secret that only builds use has no id and no value. The files need its variable, but the UI builds nothing.
    unstored = {variable: "" for variable, id in sources.secret_variables.items() if not id}
    variables = {**unstored, **sources.variables}
    origin = {
        "root": sources.root,
        "directory": sources.directory,
        "compose_files": sources.compose_files,
        "env_files": sources.env_files,
        "profiles": sources.profiles,
        "variables": {
            name: value for name, value in variables.items() if name not in sources.stored_variables
        },
    }
    return {
        "revision": number,
        "current": now.number if now else 0,
        "main": sources.compose_files[0],
        "files": {each.name: _content(each) for each in sources.files},
        "secrets": [each.name for each in sources.files if each.kind == "secret"],
        "origin": origin,
        "edited": sources != found.deployed and bool(found.changes),
        "changes": [asdict(change) for change in found.changes],
    }


async def outside_files(call: Call) -> web.StreamResponse:
    """Return what the stack's files lack: the changes that were made outside them, with the lines that would add
    those, and the stored variables that they never name."""
    name = call.part("name")
    found = await stack_files(call.client, name)
    old, new = RevisionContent(sources=found.deployed), RevisionContent(sources=found.edited)
    diffs = await asyncio.to_thread(file_diffs, old, new, ("", ""), reveal=_reveals(call))
    texts = [file.data for file in found.deployed.files] if found.deployed else []
    named = {word.decode() for text in texts for word in re.findall(rb"\w+", text.replace(b"\0", b""))}
    # A service with `env_file: .env` gets all stored variables.
    reads_all = any(_DOTENV_AS_ENV_FILE.search(text.replace(b"\0", b"")) for text in texts)
    stored = await call.client.variables(name) if texts and not reads_all else ()
    return json_response(
        {
            "changes": [asdict(change) for change in found.changes],
            "files": [{"name": name, "lines": diffs[name][2:]} for name in diffs],
            "unused_variables": [
                each
                for each in stored
                if each.isidentifier() and each not in named and not each.startswith("COMPOSE_")
            ],
        }
    )


def _content(file: SourceFile) -> str | dict[str, str]:
    try:
        return file.data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(file.data).decode()}


ROUTES = (
    Route("GET", "/api/stacks/{name}/revisions", history),
    Route("GET", "/api/stacks/{name}/revisions/{number}/diff", diff),
    Route("GET", "/api/stacks/{name}/revisions/{number}/rollback", rollback_plan, needs="deployer"),
    Route("POST", "/api/stacks/{name}/revisions/{number}/rollback", rollback, needs="deployer"),
    Route("POST", "/api/stacks/{name}/cancel", cancel, needs="deployer"),
    Route("GET", "/api/stacks/{name}/release-log", release_log, needs="deployer"),
    Route("GET", "/api/stacks/{name}/outside-files", outside_files),
    Route("GET", "/api/stacks/{name}/files", files, needs="operator"),
)
