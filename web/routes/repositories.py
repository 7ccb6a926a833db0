"""The git repositories that stacks are deployed from: show their state, pause and resume them, and deploy now."""

import hashlib
from collections.abc import Mapping, Sequence

from aiohttp import web

from pyswarm.api import ChangeGitRequest, ConnectGitRequest, PlanGitRequest
from pyswarm.errors import NoSuchObject, NotFound
from pyswarm.objects import GitSettings, GitSource, StackRevision
from pyswarm.rules.stacks.repositories import commit_status, state_of
from pyswarm.transport.wire import to_bytes
from web.forms import Form
from web.request import Call, Route, json_response
from web.views.form_terms import with_form_terms


async def repositories(call: Call) -> web.StreamResponse:
    sources = await call.client.git_sources()
    return json_response([_serialize(source, await call.client.revisions(source.id)) for source in sources])


def version_of(settings: GitSettings) -> str:
    """Identify a connection's settings. The version of its record also changes with each commit."""
    return hashlib.sha256(to_bytes(settings)).hexdigest()[:16]


def _serialize(source: GitSource, history: Sequence[StackRevision]) -> Mapping[str, object]:
    status = commit_status(source, history)
    copied_fields = ("author", "paused", "preview_of")
    settings = (
        "url",
        "ref",
        "path",
        "files",
        "profiles",
        "secret",
        "follow",
        "poll",
        "prune",
        "privileged",
        "previews",
        "rehearse",
    )
    return {
        **{name: getattr(source, name) for name in copied_fields},
        **{name: getattr(source.settings, name) for name in settings},
        "stack": source.id,
        "version": version_of(source.settings),
        "trouble": with_form_terms(source.trouble),
        "warnings": [with_form_terms(warning) for warning in source.warnings],
        "redeploy_failure": source.redeploy.failure if source.redeploy and not source.requested else "",
        "state": state_of(source),
        "outcome": status.outcome,
        "error": status.error,
        "failed": bool(status.error),
        "failure": "" if source.preparing else with_form_terms(source.failure),
        "revision": 0 if source.preparing else source.revision,
        "commit": status.newest[:7],
        "live": status.live[:7],
        "live_failed": status.live_failed,
        "preparing": source.preparing[:7],
    }


async def _connection(call: Call) -> ConnectGitRequest:
    for source in await call.client.git_sources():
        if source.id == call.part("name"):
            return ConnectGitRequest(stack=source.id, settings=source.settings)
    raise NotFound(f"stack {call.part('name')} has no repository: connect one")


async def latest(call: Call) -> web.StreamResponse:
    """Return the repository's latest commit, and what deploying it would change."""
    report = await call.client.plan_git(PlanGitRequest(connection=await _connection(call)))
    return json_response(
        {"commit": report.commit, "subject": report.subject, "plan": with_form_terms(report.text)}
    )


async def change(call: Call) -> web.StreamResponse:
    action = call.part("action")
    if action not in ("pause", "resume", "deploy"):
        raise NoSuchObject("action", action, ": use pause, resume or deploy")
    keep = Form(await call.body()).flag("keep_changes")
    if action == "deploy" and (commit := await call.client.expect_commit(await _connection(call))):
        call.require_seen(commit, "the latest commit")
    await call.client.change_git(
        ChangeGitRequest(stack=call.part("name"), action=action, keep_changes=keep, commit=call.text("seen"))
    )
    return json_response({})


ROUTES = (
    Route("GET", "/api/repositories", repositories),
    Route("GET", "/api/stacks/{name}/repository/latest", latest, needs="operator"),
    Route("POST", "/api/stacks/{name}/repository/{action}", change, needs="operator"),
)
