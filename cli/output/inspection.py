"""Runs `inspect` or `rm` over several objects: results are printed first, and errors are reported together at the
end."""

from collections.abc import Awaitable, Callable, Generator, Sequence
from contextlib import contextmanager

import click

from cli.app import correct_hint
from cli.output.errors import error_text
from cli.output.table import inspected
from pyswarm.api import RemoveRequest
from pyswarm.docker.gotemplate import Struct
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError, reworded
lazy from pyswarm.client import Client
lazy from pyswarm.objects import Kind


class Failures:
    """Collects errors while a command works through several objects, so that one failure does not stop the rest."""

    def __init__(self, kinds: tuple[type[PyswarmError], ...] = (PyswarmError,)) -> None:
        self.errors: list[PyswarmError] = []
        self._kinds = kinds

    @contextmanager
    def collect(self, name: str = "") -> Generator[None]:
        """Catch an error raised in the `with` block and save it, for `finish` to raise later.

        If `name` is given, it is prefixed to the message. Pass it for errors that would not otherwise name their
        object.
        """
        try:
            yield
        except self._kinds as error:
            correct_hint(error)
            self.errors.append(reworded(error, f"{name}: {error}") if name else error)

    @property
    def error(self) -> Exception | None:
        """Return the collected errors as one, for a `Result`."""
        return ExceptionGroup("some objects have failed", self.errors) if self.errors else None

    def finish(self) -> None:
        """Raise the collected errors (see the function `finish`)."""
        finish(self.errors)


async def gather[T](
    refs: Sequence[str], fetch: Callable[[str], Awaitable[T]]
) -> tuple[list[T], list[PyswarmError]]:
    """Call `fetch` for each reference, and return the objects found, in order, and the errors for the rest."""
    found: list[T] = []
    failures = Failures((NotFound, Conflict))
    for ref in refs:
        with failures.collect():
            found.append(await fetch(ref))
    return found, failures.errors


async def inspect[T](
    refs: Sequence[str],
    fetch: Callable[[str], Awaitable[T]],
    struct: Callable[[T], Struct],
    format: str,
    pretty: Callable[[T], str] | None = None,
    *,
    strict: bool = False,
) -> None:
    """Print each object as JSON, through the template `format`, or in human-friendly form with `pretty`. Errors are
    raised after the objects that were found are printed."""
    if pretty is not None and format:
        raise Invalid("--format is incompatible with the human-friendly format of --pretty")
    found, errors = await gather(refs, fetch)
    if pretty is not None:
        click.echo("\n".join(pretty(each) for each in found), nl=False)
    elif found or not format:
        click.echo(inspected([struct(each) for each in found], format, strict=strict), nl=False)
    finish(errors)


def finish(errors: Sequence[PyswarmError]) -> None:
    """Raise the errors, if any: a single one unchanged, several as one error with a line each."""
    if len(errors) == 1:
        raise errors[0]
    if errors:
        raise PyswarmError("\nError: ".join(map(error_text, errors)))


async def remove_each(refs: Sequence[str], remove: Callable[[str], Awaitable[None]]) -> None:
    """Remove each object and print its name. Continues after an error, and raises all errors at the end."""
    failures = Failures()
    for ref in refs:
        with failures.collect():
            await remove(ref)
            click.echo(ref)
    failures.finish()


async def remove_all(client: Client, kind: Kind, refs: Sequence[str], *, force: bool = False) -> None:
    """Remove several objects of one kind with `remove_each`."""
    await client.expect(RemoveRequest(kind=kind, ref=ref, force=force) for ref in refs)
    await remove_each(refs, lambda ref: client.remove(kind, ref, force=force))


async def ignore_missing(removal: Awaitable[None], force: bool) -> None:
    """Await a removal. With `force`, a missing object is not an error."""
    try:
        await removal
    except NotFound:
        if not force:
            raise
