"""The command behind `make failures`."""

import os
import signal
import sys
import time

import click

from tests.failures import report, stage
from tests.failures.catalog import FAILURES, apps_for, select
from tests.failures.playing import play
from tests.routines.apps import APPS
from tests.routines.lab import LOGS, open_lab


@click.command()
@click.argument(
    "names", nargs=-1, metavar="[FAILURE]...", type=click.Choice([failure.name for failure in FAILURES])
)
@click.option("--app", "apps", multiple=True, type=click.Choice(list(APPS)), help="Play only with this app.")
@click.option("--servers", default=3, type=click.IntRange(2, 5), show_default=True)
@click.option("--managers", default="1", type=click.Choice(["1", "3", "5"]), show_default=True)
def main(names: tuple[str, ...], apps: tuple[str, ...], servers: int, managers: str) -> None:
    """Play all failures, or the named ones."""
    if os.geteuid() != 0:
        raise click.UsageError("the lab needs root")
    if int(managers) > servers:
        raise click.UsageError("there are more managers than servers")
    if not (failures := select(names, apps)):
        raise click.UsageError("these failures need another app")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the lab is removed

    start = time.monotonic()
    with open_lab(
        apps or apps_for(failures), servers=servers, managers=int(managers), health_checks=False
    ) as lab:
        stage.set_up(lab)
        results = play(lab, failures)
        report.show(results, not_run=len(failures) - len(results), seconds=time.monotonic() - start)

    if any(result.problems for result in results):
        sys.exit(f"The servers' logs are in {LOGS}")


main()
