"""Connects a stack to a repository, and reads its source back."""

from __future__ import annotations

import json

from pyswarm.objects import GitSource
from tests.unit.stack_releases import service


def compose(version: int, **more) -> dict[str, str]:
    return {"compose.yml": json.dumps({"services": {"web": service(version, **more)}})}


def source(git_manager) -> GitSource:
    return git_manager.objects(lambda view: view.get(GitSource, "shop"))


def connect(git_manager, repository, *more: str, code: int = 0):
    return git_manager("stack", "deploy", "--git", repository.url, "--follow", *more, "shop", code=code)
