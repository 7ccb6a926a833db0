"""A selection of `make test-build-seeds`, compared with BuildKit's recorded outcomes.

After a change to the generator, empty `RECORDED`. These tests then start a dockerd and fill it again.
"""

import pytest

from tests.builds.corpus import HERE
from tests.builds.seeds.judge import compare, record

pytestmark = pytest.mark.root

RECORDED = HERE / "seeds" / "recorded"
WIDE_SEEDS = (60, 96, 333, 673)
"""Together, these use most instructions and flags."""
CACHE_MOUNT_SEEDS = (7, 654)
"""Their rebuilds must start with a new cache mount."""
UNTIDY_SEEDS = (1012, 1015, 1036, 1039)
"""They have a Containerfile, a stray argument, a damaged archive, escapes, patterns and directory modes."""


def test_builds_and_rebuilds_equal_buildkits() -> None:
    expected = record(WIDE_SEEDS + CACHE_MOUNT_SEEDS + UNTIDY_SEEDS, RECORDED, sandboxed=False)
    assert compare(expected, sandboxed=False) == {}


def test_a_sandboxs_build_and_rebuild_equal_buildkits() -> None:
    expected = record([96], RECORDED, sandboxed=True)
    assert compare(expected, sandboxed=True) == {}
