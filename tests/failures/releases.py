"""Releases that fail, and one that only seems to."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from tests.e2e.cluster import until
from tests.failures.databases import refusing_writes
from tests.failures.promises import Effect, Promise
from tests.routines.shells import Project, Team

_FAILED = r"revision \d+ failed"
_EXIT = "exited with code 1"
_BLAME = (_FAILED, "update failed", "deploy failed", "rolled back")
_ANSWERS_500 = """
import http from "node:http";
process.on("SIGTERM", () => process.exit());
http.createServer((request, response) => {
  console.error("oops");
  response.writeHead(500).end();
}).listen(8000);
"""


@contextmanager
def _undone_by_deploy(project: Project) -> Iterator[None]:
    """Put the project's files back afterwards, and deploy them."""
    project.run("cp -a . ../good")
    yield
    project.run("rm -rf ./* && cp -a ../good/. . && rm -r ../good")
    project.deploy()


def _deploy(project: Project, code: int) -> None:
    if (output := project.attempt(project.deploy_command)).code != code:
        project.failed_steps.append(f"the deploy exited with {output.code} instead of {code}")


@contextmanager
def release_errors(team: Team) -> Iterator[Promise]:
    chat = team.project("chat")
    with _undone_by_deploy(chat):
        chat.app.prepare_release_with({"app/server.mjs": _ANSWERS_500})
        _deploy(chat, code=1)
        cause = r"\b500\b|requests fail"
        yield Promise(Effect.SERVED, status=("chat_web", cause), channel=(_FAILED, cause))


@contextmanager
def release_crash(team: Team) -> Iterator[Promise]:
    """The old replicas serve on."""
    chat = team.project("chat")
    with _undone_by_deploy(chat):
        chat.app.prepare_release(broken=True)
        _deploy(chat, code=1)
        yield Promise(Effect.SERVED, status=("chat_web", _EXIT), channel=(_FAILED, _EXIT))


@contextmanager
def release_crash_with_data(team: Team) -> Iterator[Promise]:
    """The only replica has a volume, so it has stopped before the new one starts."""
    blog = team.project("blog")
    with _undone_by_deploy(blog):
        blog.app.prepare_release(broken=True)
        _deploy(blog, code=1)
        yield Promise(Effect.DOWN, status=("blog_wordpress", _EXIT), channel=(_FAILED, "oops"))


@contextmanager
def release_failing_migration(team: Team) -> Iterator[Promise]:
    shop = team.project("shop")
    with _undone_by_deploy(shop):
        with shop.app.editing() as file:
            file["services"]["migrate"]["command"] = "python manage.py migrate oops"
        _deploy(shop, code=1)
        yield Promise(Effect.SERVED, status=("shop_migrate", _EXIT), channel=(_FAILED, "oops"))


@contextmanager
def release_during_outage(team: Team) -> Iterator[Promise]:
    """The new tasks fail, but so do the old ones."""
    chat = team.project("chat")
    with refusing_writes(chat) as promise:
        # A deploy answers for the domains that were last seen to work.
        until(lambda: chat.attempt("pyswarm why chat_web").code != 0, "the outage is noticed")
        version = chat.app.prepare_release()
        _deploy(chat, code=0)
        yield replace(promise, never=_BLAME)
    chat.wait_for_answer(chat.app.about, "a page is served")
    if chat.about()["version"] != version:
        chat.failed_steps.append(f"version {version} does not serve")
