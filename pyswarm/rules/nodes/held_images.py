"""Words the warning about images that would be lost with a node."""

from collections.abc import Iterable

from pyswarm.docker import human

MAX_NAMED = 10


def name_images(references: Iterable[str]) -> str:
    """Return a text such as `the images app:1, base:2`."""
    names = sorted({human.image(reference) for reference in references})
    return f"the {'image' if len(names) == 1 else 'images'} {human.list_first(names, MAX_NAMED)}"
