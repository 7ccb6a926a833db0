"""The errors that `pyswarm compose` words as Docker Compose does, because scripts look for them."""

from pyswarm.errors import NotFound, PyswarmError


class UnknownService(NotFound):
    """The project has no service with this name."""

    def __init__(self, name: str) -> None:
        super().__init__(f"no such service: {name}")


class NotStarted(PyswarmError):
    """A container failed to start or to become healthy. The message names the container and the reason."""
