"""Says which work goes on after Ctrl-C. Each method in `pyswarm.api.methods` declares the work that it starts."""

import click

from cli.app import App
from pyswarm.next_steps import advised
from pyswarm.transport.started_work import StartedWork


def interrupt_note(app: App) -> str | None:
    work = app.started_work.latest
    if work is None or app.omits_interrupt_note:
        return None
    continues = "continues" if app.started_work.is_accepted else "may continue"
    return advised(t"Interrupted. The {work.name} {continues} in the cluster: {work.advice}.")


def omit_interrupt_note() -> None:
    """Omit the note, because the running command has a more precise one, or because Ctrl-C is its normal end."""
    if app := _running_app():
        app.omits_interrupt_note = True


def started_work() -> StartedWork:
    """Return the running command's record, for work that does not go through the client of `App.run`."""
    app = _running_app()
    return app.started_work if app else StartedWork()


def _running_app() -> App | None:
    context = click.get_current_context(silent=True)
    return context.find_object(App) if context else None
