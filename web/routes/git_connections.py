"""Connect a stack to a git repository, change the connection's settings, and disconnect it."""

import posixpath
import secrets
from dataclasses import replace

from aiohttp import web

from pyswarm.api import ChangeGitRequest, ConnectGitRequest, GitInputs, RemoveRequest, SourceFile
from pyswarm.client import Client
from pyswarm.errors import AlreadyExists, Invalid, NotFound, PermissionDenied, Unconfirmed
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import GitSettings, GitSource
from pyswarm.rules.stacks.git import uses_ssh
from pyswarm.rules.stacks.names import check_name
from pyswarm.specs import SecretSpec
from web.consent import asks_for_plan, describe_plan
from web.forms import Form
from web.request import Call, Route, json_response
from web.routes.repositories import version_of
from web.routes.variables import parse_variables
from web.views.form_terms import with_form_terms
lazy from compose import dotenv

CREDENTIALS_LABEL = "pyswarm.git-credentials"
"""Marks a secret that was created from the form's token or key. It is removed with its last connection."""


async def connect(call: Call) -> web.StreamResponse:
    stack = call.part("name")
    check_name(stack)
    if source := await _source_of(call):
        raise AlreadyExists(
            f"stack {stack} is already connected to {source.settings.url}: change the settings on its page"
        )
    await _save(call, GitSettings())
    return json_response({}, 201)


async def change_settings(call: Call) -> web.StreamResponse:
    source = await _source_of(call)
    if source is None:
        raise NotFound(f"stack {call.part('name')} has no repository: connect one")
    call.require_seen(version_of(source.settings), f"the repository of {source.id}")
    await _save(call, source.settings)
    await _remove_unused_credentials(call.client, source.settings.secret)
    return json_response({})


async def disconnect(call: Call) -> web.StreamResponse:
    source = await _source_of(call)
    request = ChangeGitRequest(stack=call.part("name"), action="disconnect")
    if source is not None and asks_for_plan(call.request):  # a plan would end with the first write
        removals = await _list_credential_removals(call.client, source.settings.secret, without=source.id)
        return json_response(describe_plan(await call.client.plan([request, *removals])))
    await call.client.change_git(request)
    if source is not None:
        await _remove_unused_credentials(call.client, source.settings.secret)
    return json_response({})


async def _source_of(call: Call) -> GitSource | None:
    return await call.client.git_source(call.part("name"))


async def _save(call: Call, previous: GitSettings) -> None:
    stack, form = call.part("name"), Form(await call.body())
    settings = _read_settings(form, previous)
    inputs = await _read_inputs(form.text("variables"), settings)
    if credentials := form.text("credentials").strip():
        # A new name each time, so that a mistyped token does not replace one that works.
        settings = replace(settings, secret=f"{stack}_git-{secrets.token_hex(3)}")
        labels = {**stack_labels(stack), CREDENTIALS_LABEL: ""}
        await call.client.create(SecretSpec(name=settings.secret, labels=labels, data=credentials.encode()))
    elif "@" in settings.url and uses_ssh(settings.url) and not settings.secret:
        raise Invalid(f"{settings.url} needs an SSH key: paste the private half of a deploy key")
    connection = ConnectGitRequest(stack=stack, settings=settings, inputs=inputs, keeps_commit=True)
    try:
        await call.client.expect_commit(connection)
        await call.client.connect_git(connection)
    except (Invalid, NotFound, PermissionDenied, Unconfirmed) as error:
        if credentials:
            await _remove_unused_credentials(call.client, settings.secret)
        if type(error) is Invalid:
            raise Invalid(with_form_terms(str(error))) from None
        raise


async def _read_inputs(text: str, settings: GitSettings) -> GitInputs:
    """Treat the pasted variables like `--env-file .env`, so that they also stand in for an uncommitted `.env`."""
    variables = await parse_variables(text)
    if not variables:
        return GitInputs()
    data = dotenv.render(variables).encode()  # Compose would expand each `$` of the pasted text
    file = SourceFile(name=posixpath.normpath(posixpath.join(settings.path, ".env")), data=data)
    return GitInputs(variables=variables, env_files=(file,), variable_files=(file.name,))


def _read_settings(form: Form, previous: GitSettings) -> GitSettings:
    return replace(
        previous,
        url=form.text("url").strip(),
        ref=form.text("ref").strip(),
        path=form.text("path").strip(),
        files=form.texts("files"),
        profiles=form.texts("profiles"),
        secret=form.text("secret"),
        follow=form.flag("follow"),
        poll=form.duration("poll"),
        prune=form.flag("prune"),
        privileged=form.flag("privileged"),
        previews=form.texts("previews"),
        rehearse=form.flag("rehearse"),
    )


async def _remove_unused_credentials(client: Client, name: str) -> None:
    for removal in await _list_credential_removals(client, name):
        await client.remove("secret", removal.ref)


async def _list_credential_removals(client: Client, name: str, without: str = "") -> list[RemoveRequest]:
    """Return the removal of a secret that the web UI has made, unless a stack other than `without` fetches with it."""
    if any(source.settings.secret == name and source.id != without for source in await client.git_sources()):
        return []
    return [
        RemoveRequest(kind="secret", ref=secret.id)
        for secret in await client.secrets()
        if secret.spec.name == name and CREDENTIALS_LABEL in secret.spec.labels
    ]


ROUTES = (
    Route("POST", "/api/stacks/{name}/repository", connect, needs="operator"),
    Route("PUT", "/api/stacks/{name}/repository", change_settings, needs="operator"),
    Route("DELETE", "/api/stacks/{name}/repository", disconnect, needs="operator"),
)
