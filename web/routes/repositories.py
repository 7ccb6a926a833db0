"""The git repositories that stacks are deployed from: show their state, pause and resume them, and deploy now."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from aiohttp import web

from pyswarm.api import ChangeGitRequest, ConnectGitRequest
from pyswarm.errors import NoSuchObject
from pyswarm.objects import GitSource, StackRevision
from pyswarm.rules.stacks.repositories import commit_status, state_of
from web.forms import Form
from web.request import Call, Route, json_response


async def repositories(call: Call) -> web.StreamResponse:
    sources = await call.client.git_sources()
    return json_response([_serialize(source, await call.client.revisions(source.id)) for source in sources])


def _serialize(source: GitSource, history: Sequence[StackRevision]) -> Mapping[str, object]:
    status = commit_status(source, history)
    copied_fields = ("author", "paused", "trouble", "warnings", "preview_of")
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
    )
    return {
        **{name: getattr(source, name) for name in copied_fields},
        **{name: getattr(source.settings, name) for name in settings},
        "stack": source.id,
        "state": state_of(source),
        "outcome": status.outcome,
        "error": status.error,
        "failed": bool(status.error),
        "failure": "" if source.preparing else source.failure,
        "revision": 0 if source.preparing else source.revision,
        "commit": status.newest[:7],
        "live": status.live[:7],
        "live_failed": status.live_failed,
        "preparing": source.preparing[:7],
    }


async def change(call: Call) -> web.StreamResponse:
    action = call.part("action")
    if action not in ("pause", "resume", "deploy"):
        raise NoSuchObject("action", action, ": use pause, resume or deploy")
    keep = Form(await call.body()).flag("keep_changes")
    for source in await call.client.git_sources() if action == "deploy" else ():
        if source.id == call.part("name"):
            await call.client.expect_commit(ConnectGitRequest(stack=source.id, settings=source.settings))
    await call.client.change_git(ChangeGitRequest(stack=call.part("name"), action=action, keep_changes=keep))
    return json_response({})


ROUTES = (
    Route("GET", "/api/repositories", repositories),
    Route("POST", "/api/stacks/{name}/repository/{action}", change, needs="operator"),
)
