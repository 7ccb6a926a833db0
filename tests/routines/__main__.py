"""The command behind `make routines`."""

import os
import signal
import sys

import click

from tests.routines import manual, report
from tests.routines.apps import APPS
from tests.routines.catalog import ROUTINES, select
from tests.routines.lab import LOGS, open_lab
from tests.routines.playing import play


@click.command()
@click.argument(
    "names", nargs=-1, metavar="[ROUTINE]...", type=click.Choice([routine.name for routine in ROUTINES])
)
@click.option("--app", "apps", multiple=True, type=click.Choice(list(APPS)), help="Play only with this app.")
@click.option("--servers", default=3, type=click.IntRange(2, 5), show_default=True)
@click.option("--managers", default=1, type=click.IntRange(1, 5), show_default=True)
@click.option(
    "--health-checks", default=True, type=bool, help="With `no`, the apps' health checks are removed."
)
def main(
    names: tuple[str, ...], apps: tuple[str, ...], servers: int, managers: int, health_checks: bool
) -> None:
    """Play all routines, or the named ones with those that they need."""
    if os.geteuid() != 0:
        raise click.UsageError("the lab needs root")
    if managers > servers:
        raise click.UsageError("there are more managers than servers")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the lab is removed

    routines = select(names) if names else ROUTINES
    routines = [routine for routine in routines if health_checks or not routine.needs_health_checks]
    images = [image for routine in routines for image in routine.images]
    results = []
    with open_lab(
        apps or list(APPS),
        servers=servers,
        managers=managers,
        health_checks=health_checks,
        later_images=images,
    ) as lab:
        for routine in routines:
            results.append(result := play(lab, routine))
            for problem in result.problems:
                print(f"FAILED: {problem}", flush=True)
            if result.error:
                break
        report.show(results, not_run=len(routines) - len(results))

    if any(result.problems for result in results):
        sys.exit(f"The servers' logs are in {LOGS}")

    unused = set(manual.headings(manual.HOW_DO_I)).difference(*(result.sections for result in results))
    if unused and not names and not apps:
        sys.exit(f"No routine follows these sections of {manual.HOW_DO_I}: {', '.join(sorted(unused))}")


main()
