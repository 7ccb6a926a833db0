"""An image's parent is found with and without `parent` in its configuration."""

import pytest

from node_agent.images.store.lineage import Lineage

COPY = {"created": "2026-01-02T03:04:05.5Z", "created_by": "COPY a /"}
ENV = {"created": "2026-01-02T03:04:06Z", "created_by": "ENV a=1", "empty_layer": True}
RUN = {"created": "2026-01-02T03:04:07Z", "created_by": "RUN b"}


def config(history, layers, architecture="amd64", **fields):
    return {"history": history, "rootfs": {"diff_ids": list(layers)}, "architecture": architecture, **fields}


STORE = {
    "base": config([COPY], "a"),
    "arm": config([COPY, ENV], "a", "arm64"),
    "env": config([COPY, ENV], "a"),
    "undated": config([{}], "u"),
    "null": config([None], "n"),
    "without history": config(None, "w"),
}
CASES = {
    "a step with a layer": (config([COPY, RUN], "ab"), "base"),
    "a step without a layer": (STORE["env"], "base"),
    "the first step": (STORE["base"], ""),
    "its own architecture": (config([COPY, ENV, RUN], "ab"), "env"),
    "another architecture": (config([COPY, ENV, RUN], "ab", "arm64"), "arm"),
    "other layers": (config([COPY, RUN], "xb"), ""),
    "another earlier step": (config([RUN, ENV, RUN], "ab"), ""),
    "another time": (config([{**COPY, "created": "2026-01-02T03:04:05Z"}, RUN], "ab"), ""),
    "a rewritten time": (config([{**COPY, "created": "2026-01-02T04:04:05.500+01:00"}, RUN], "ab"), "base"),
    "a missing time": (config([{"created": "0001-01-01T00:00:00Z"}, RUN], "ub"), "undated"),
    "a stated parent": (config([{}, RUN], "wb", parent="sha256:without history"), "without history"),
    "a stated parent that is gone": (config([RUN], "b", parent="sha256:gone"), ""),
    "a parent field inherited from the base": (config([COPY, ENV, RUN], "ab", parent="sha256:base"), "env"),
}


@pytest.mark.parametrize(("child", "parent"), CASES.values(), ids=CASES)
def test_parent(child, parent):
    assert Lineage(STORE).parent(child) == parent
