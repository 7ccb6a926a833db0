"""A sandboxed build reads its own secrets, and nothing that another sandbox has made with one."""

import pytest

from node_agent.sandbox.limits import Limits
from pyswarm.api.node_commands import BuildInSandbox, build_secret
from tests.integration.image_lab import *  # noqa: F403  fixtures
from tests.integration.sandbox_builds import MEMORY, build_in_sandbox

pytestmark = pytest.mark.root

DOCKERFILE = """FROM scratch
COPY busybox /
SHELL ["/busybox", "sh", "-c"]
RUN --mount=type=secret,id=word --mount=type=secret,id=word,env=WORD --mount=type=cache,target=/cache \\
    echo $WORD $(cat /run/secrets/word) >> /cache/words && cp /cache/words /words
"""


async def test_neither_layers_nor_cache_mounts_cross_over(lab, images):
    (lab.context / "Dockerfile").write_text(DOCKERFILE)
    for owner in ("production", "branch"):
        secrets = (build_secret("word", owner.encode()),)
        request = BuildInSandbox(context="-", owner=owner, tags=(owner,), secrets=secrets)
        output, build = await build_in_sandbox(lab, images, request, Limits(memory=MEMORY))
        assert build.exception() is None, output
        root = await images.for_tasks.mount(await images.for_tasks.ensure(owner, "never", ""))
        assert (root / "words").read_text() == f"{owner} {owner}\n"
