"""Says which stacks may see and use a committed image, which has its container's files and environment. Does no I/O.

The stacks are in a label, so they pass to its tags, copies and archives, and to images built on it."""

from collections.abc import Collection, Mapping

VISIBLE_TO = "pyswarm.visible-to"
"""Label on an image. Its value is a comma-separated list of stacks, or `*` for all, as for an image without it."""


def is_visible(labels: Mapping[str, str], stacks: Collection[str]) -> bool:
    """Return whether one of these stacks may see an image with these labels."""
    listed = {name.strip() for name in labels.get(VISIBLE_TO, "*").split(",")} - {""}
    return "*" in listed or not listed.isdisjoint(stacks)


def is_shared_with(labels: Mapping[str, str], stack: str) -> bool:
    """Return whether an image's label admits the stack. A commit needs that for another deploy's build."""
    return VISIBLE_TO in labels and is_visible(labels, [stack])


def describe_lending(stack: str) -> str:
    return f"to share it, build it with the label {VISIBLE_TO}, listing its own stack and {stack}"
