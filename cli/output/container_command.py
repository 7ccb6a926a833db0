"""The COMMAND column of the lists of containers."""

from collections.abc import Sequence

from pyswarm.specs import ContainerSpec

COMMAND_WIDTH = 20

Commands = tuple[Sequence[str], Sequence[str]]
"""An image's entrypoint and command."""


def command_line(spec: ContainerSpec, image: Commands) -> Sequence[str]:
    """Return a container's full command line."""
    entrypoint, cmd = image
    if spec.command:
        return [*spec.command, *(spec.args or ())]
    return [*entrypoint, *(spec.args or cmd)]
