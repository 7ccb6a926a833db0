"""Deploys the commit that a stack from git runs again, so that it gets new variables."""

from pyswarm.api import ChangeGitRequest, ConnectGitRequest
from pyswarm.objects import GitSource
lazy from pyswarm.client import Client


async def redeploy_commit(client: Client, source: GitSource, *, asks: bool) -> None:
    """Request the deploy, which keeps the changes outside the files. With `asks`, first ask about its risks."""
    stack = source.id
    if asks:
        await client.expect_commit(
            ConnectGitRequest(stack=stack, settings=source.settings, keeps_commit=True)
        )
    await client.change_git(
        ChangeGitRequest(stack=stack, action="deploy", keep_changes=True, keeps_commit=True)
    )
