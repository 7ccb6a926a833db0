"""Recognizes the images that a stack has built, whatever reference leads to them. Does no I/O."""

from collections.abc import Callable, Iterable, Mapping

from manager.core.state import View
from pyswarm.errors import Invalid
from pyswarm.images.references import parse
from pyswarm.objects import Service


def identify_builds(view: View, stack: str) -> set[str]:
    """Return the names and digests of the stack's current and earlier builds."""
    services = view.stack(stack).members(Service)
    tasks = [version.task for s in services for version in (s.spec, s.previous_spec) if version]
    images = {task.container.image for task in tasks if task.built_image}
    repositories = tuple(image.partition("@")[0].rsplit(":", 1)[0] + ":" for image in images)
    earlier = {i for revision in view.revisions(stack) for i in revision.images if i.startswith(repositories)}
    images |= earlier - {task.container.image for task in tasks}
    return {key for image in images for key in _identify_image(image)}


def select_builds(
    images: Iterable[str], builds: set[str], aliases: Mapping[str, set[str]], is_own: Callable[[str], bool]
) -> list[str]:
    """Return the images that lead to one of `builds`. `aliases` has the names and digests that the nodes have for each,
    and `is_own` recognizes the names of the asking stack's own builds."""
    selected: list[str] = []
    for image in sorted(images):
        keys = aliases.get(image) or _identify_image(image)
        # An own build can have the same digest as another stack's. The nodes must confirm its name, because they
        # ignore a name that is written before a digest.
        is_own_build = is_own(image) and any(map(is_own, keys))
        if builds & keys and not is_own_build:
            selected.append(image)
    return selected


def _identify_image(image: str) -> set[str]:
    try:
        reference = parse(image)
    except Invalid:
        return {image}
    return {reference.made_name, reference.digest or image}
