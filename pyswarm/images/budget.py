"""Limits how much a Dockerfile may expand, so that a small one cannot exhaust an agent's memory or time."""

from pyswarm.errors import Invalid

MAX_CHARACTERS = 8_000_000


class Budget:
    """Counts down the characters that one reading of a Dockerfile may still produce or search."""

    def __init__(self) -> None:
        self._left = MAX_CHARACTERS

    def spend(self, characters: int) -> None:
        """Count `characters`. Raises Invalid when the budget is used up."""
        self._left -= characters
        if self._left < 0:
            raise Invalid(
                f"the Dockerfile expands to more than {MAX_CHARACTERS:,} characters: check for variables, "
                "patterns, port ranges or stages that multiply each other"
            )
