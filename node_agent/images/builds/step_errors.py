"""The failures of a step that Docker's clients expect in Docker's own words."""

from pyswarm.errors import Invalid


class CommandFailed(Invalid):
    def __init__(self, text: str, exit_code: int) -> None:
        super().__init__(text)
        self.exit_code = exit_code


class SourceMissing(Invalid):
    """The build context lacks `path`, which is relative to it."""

    def __init__(self, path: str) -> None:
        super().__init__(f"/{path} does not exist, or is excluded by .dockerignore")
        self.path = path.encode(errors="replace").decode()
