"""Connects a stack to a repository, and reads its source back."""

import json

from pyswarm.objects import GitSource
from tests.unit.stack_releases import history, service
from tests.unit.timing import eventually


def compose(version: int, **more) -> dict[str, str]:
    return {"compose.yml": json.dumps({"services": {"web": service(version, **more)}})}


def source(git_manager) -> GitSource:
    return git_manager.objects(lambda view: view.get(GitSource, "shop"))


def connect(git_manager, repository, *more: str, code: int = 0):
    return git_manager("stack", "deploy", "--git", repository.url, "--follow", *more, "shop", code=code)


def push_and_wait(git_manager, repository, content: dict[str, str]) -> str:
    commit = repository.push("Change", content)
    git_manager.objects(lambda view: git_manager.parts.follower.check_soon("shop"))
    eventually(lambda: source(git_manager).commit == commit and not git_manager.parts.follower.preparations)
    eventually(lambda: all(revision.finished_at for revision in history(git_manager)))
    return commit
