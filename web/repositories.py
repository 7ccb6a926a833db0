"""The git repositories that stacks are deployed from: show their state, pause and resume them, and deploy now."""

from __future__ import annotations

from collections.abc import Mapping

from aiohttp import web

from pyswarm.api import ChangeGitRequest
from pyswarm.errors import NoSuchObject
from pyswarm.objects import GitSource, StackRevision
from pyswarm.status.repositories import state_of
from web.request import Call, Route, json_response


async def repositories(call: Call) -> web.StreamResponse:
    sources = await call.client.git_sources()
    newest = {revision.stack: revision for revision in await call.client.revisions()} if sources else {}
    return json_response([_serialize(each, newest.get(each.id)) for each in sources])


def _outcome(source: GitSource, newest: StackRevision | None) -> str:
    """Return the outcome of the latest deploy from the git repository `source`. `newest` is the stack's newest revision
    (recorded deploy).

    If `newest` is that deploy, return its state. If the stack has been changed since, return "rolled back" if `newest`
    is a rollback, and "replaced" otherwise.
    """
    if newest is None or newest.number == source.revision:
        return newest.state if newest else ""
    return "rolled back" if newest.restores else "replaced"


def _serialize(source: GitSource, newest: StackRevision | None) -> Mapping[str, object]:
    copied_fields = ("author", "paused", "revision", "failure", "trouble", "warnings")
    settings = ("url", "ref", "path", "files", "profiles", "secret", "follow", "poll", "prune", "privileged")
    return {
        **{name: getattr(source, name) for name in copied_fields},
        **{name: getattr(source.settings, name) for name in settings},
        "stack": source.id,
        "state": state_of(source),
        "outcome": _outcome(source, newest),
        "commit": source.commit[:7],
        "preparing": source.preparing[:7],
    }


async def change(call: Call) -> web.StreamResponse:
    action = call.part("action")
    if action not in ("pause", "resume", "deploy"):
        raise NoSuchObject("action", action, ": use pause, resume or deploy")
    await call.client.change_git(ChangeGitRequest(stack=call.part("name"), action=action))
    return json_response({})


ROUTES = (
    Route("GET", "/api/repositories", repositories),
    Route("POST", "/api/stacks/{name}/repository/{action}", change, needs="operator"),
)
