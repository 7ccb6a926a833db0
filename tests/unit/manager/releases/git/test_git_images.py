"""Commits whose images cannot be looked up."""

from dataclasses import replace

import pytest

from manager.releases import retries
from manager.releases.git import sources
from pyswarm.errors import ManifestUnknown
from pyswarm.objects import Channel
from tests.unit.leader_parts import part
from tests.unit.manager.releases.git.git_stacks import compose, connect, source
from tests.unit.stack_releases import history
from tests.unit.timing import eventually

pytestmark = pytest.mark.needs("git")


def test_a_commit_that_precedes_its_image_is_reported_once_and_retried(git_manager, repository, monkeypatch):
    swarm, images = git_manager, git_manager.parts.images
    swarm._call(lambda tx: tx.put(Channel(id="ops")))
    ask_node = images.ask_node

    async def ask_before_push(*arguments):
        broken = await swarm.parts.controller.read(lambda view: view.stack("shop").repository.broken)
        if broken and broken[-1].missed_attempts == 2:
            return await ask_node(*arguments)
        return ManifestUnknown("the registry has no image app:v2")

    with part(swarm, swarm.parts.follower.run):
        repository.push("First", compose(1))
        connect(swarm, repository)
        monkeypatch.setattr(images, "ask_node", ask_before_push)
        monkeypatch.setattr(retries, "MISSING_IMAGE_DELAYS", (0.01, 0.01))
        repository.push("Second", compose(2, image="app:v2", environment=["VERSION=2"]))
        swarm.objects(lambda view: swarm.parts.follower.check_soon("shop"))
        eventually(lambda: source(swarm).broken)
        body = swarm.objects(lambda view: view.get(Channel, "ops")).outbox[0].body
        assert "tried again" in body and "resolve-image" not in body
        assert body.count("Nothing was changed") == 1
        eventually(lambda: len(history(swarm)) == 2)
    assert len(swarm.objects(lambda view: view.get(Channel, "ops")).outbox) == 1

    [commit] = source(swarm).broken
    assert retries.missing_image_retry_time(3, commit.at) is None
    overtaken = replace(source(swarm), failure=commit.error)
    assert swarm.objects(lambda view: sources.retry_time(overtaken, view)) is None
