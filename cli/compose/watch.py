"""`pyswarm compose watch`, and the lines that it and `up --watch` print."""

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import Sequence

import click

from cli.app import warn
from cli.compose.scope import ComposeCommand, in_project, note, specs_of
from cli.compose.stack_guard import refuse_stack
from cli.consent import accept_option
from deployer.projects import specs as local
from deployer.projects.options import UpOptions
from deployer.projects.scope import Scope
from deployer.projects.up import bring_up
from deployer.projects.watch import Watcher
from deployer.projects.watch_rules import PendingActions, Rule, read_rules
from pyswarm.rules.stacks.generated_values import refuse_placeholders
lazy from compose.convert import StackSpecs


class TerminalWatchDisplay:
    """Implements `deployer.projects.watch.WatchDisplay`."""

    def enabled(self) -> None:
        warn("Watch enabled")

    def would_apply(self, work: PendingActions) -> None:
        warn(f"DRY-RUN MODE - {work}")

    def syncing(self, work: PendingActions) -> None:
        warn(f'Syncing service "{work.service}" after {len(work.copies)} changes were detected')

    def command_output(self, stdout: bytes, stderr: bytes) -> None:
        click.echo(stdout.decode(errors="replace"), nl=False)
        click.echo(stderr.decode(errors="replace"), nl=False, err=True)

    def restarting(self, service: str) -> None:
        warn(f'Restarting service "{service}" after changes were detected...')

    def restarted(self, service: str) -> None:
        warn(f'service(s) ["{service}"] restarted')

    def rebuilding(self, service: str) -> None:
        warn(f'Rebuilding service(s) ["{service}"] after changes were detected...')

    def rebuilt(self, service: str) -> None:
        warn(f'service(s) ["{service}"] successfully built and recreated')


def _new_watcher(scope: Scope, specs: StackSpecs, rules: Sequence[Rule], *, quiet: bool) -> Watcher:
    # The project may be deployed as a stack while the watch runs.
    return Watcher(scope, specs, rules, TerminalWatchDisplay(), guard=refuse_stack, quiet=quiet)


async def watching(scope: Scope, specs: StackSpecs, *, quiet: bool) -> None:
    """Watch all services for changes until cancelled."""
    await _new_watcher(scope, specs, read_rules(scope.observed.loaded(), (), note), quiet=quiet).run()


@click.command(cls=ComposeCommand)
@click.option("--no-up", is_flag=True, help="Do not build & start services before watching.")
@click.option(
    "--prune/--no-prune", default=False, help="Ignored: use `pyswarm image prune` to remove dangling images."
)
@click.option("--quiet", is_flag=True, help="Hide build output.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@accept_option
@in_project(needed=True, creates=True)
async def watch(scope: Scope, no_up: bool, prune: bool, quiet: bool, names: tuple[str, ...]) -> None:
    """Watch build context for service and rebuild/refresh containers when files are updated."""
    if prune:
        note("--prune has no effect: `pyswarm image prune` removes dangling images")
    project = scope.observed.loaded()
    rules = read_rules(project, names, note)
    specs = specs_of(project)
    refuse_placeholders(specs)
    if not no_up:
        wanted = local.select_services(specs, local.closure(project, names)) if names else specs
        await bring_up(scope, wanted, UpOptions(quiet_build=quiet, quiet_pull=True))
    asyncio.get_running_loop().add_signal_handler(signal.SIGINT, _exit_now)
    await _new_watcher(scope, specs, rules, quiet=quiet).run()


def _exit_now() -> None:
    """Exit immediately on Ctrl-C, even during a cluster operation. There is nothing to undo."""
    with contextlib.suppress(OSError):
        sys.stderr.write("\n")
        sys.stderr.flush()
    os._exit(130)
