"""The `pyswarm` root command: its subcommands and global options, and the program's entry point."""

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn
lazy import logging

import click

from cli.lazy import Entry, LazyGroup, pass_project_on
from cli.output.terminal import guarded
from cli.process import run_and_exit
from pyswarm import __version__
from pyswarm.transport.congestion import BULK_SOCKETS
lazy from cli.app import DEFAULT_RUN_DIR, DEFAULT_STATE_DIR, App
lazy from cli.interrupts import interrupt_note
lazy from cli.output.answers import report
lazy from pyswarm.host import nodeconfig

_EVERYDAY, _NOUNS = "Everyday Commands", "Management Commands"
_CLUSTER, _OTHER = "Cluster Commands", "Other Commands"
_ENTRIES = {
    "init": Entry("cli.commands.cluster:init", "Create a cluster on this machine or over SSH", _EVERYDAY),
    "deploy": Entry(
        "cli.releases.deploy:deploy", "Deploy a Compose project as a stack, or update it", _EVERYDAY
    ),
    "status": Entry(
        "cli.commands.status:status", "Show the health and URLs of all stacks, or of one", _EVERYDAY
    ),
    "logs": Entry("cli.commands.logs:logs", "Fetch the logs of a stack, service or task", _EVERYDAY),
    "exec": Entry("cli.commands.execute:exec_command", "Execute a command in a running task", _EVERYDAY),
    "why": Entry(
        "cli.commands.why:why", "Explain what is wrong with a service, task, node or stack", _EVERYDAY
    ),
    "ps": Entry("cli.commands.task:ps", "List the cluster's containers", _EVERYDAY),
    "ui": Entry("cli.commands.ui:ui", "Open the cluster's web UI", _EVERYDAY),
    "stack": Entry("cli.commands.stack:stack", "Manage stacks", _NOUNS),
    "preview": Entry("cli.releases.preview:preview", "Manage previews of stacks", _NOUNS),
    "service": Entry("cli.commands.service:service", "Manage services", _NOUNS),
    "task": Entry("cli.commands.task:task", "Manage tasks", _NOUNS),
    "node": Entry("cli.commands.node:node", "Manage nodes", _NOUNS),
    "network": Entry("cli.commands.network:network", "Manage networks", _NOUNS),
    "volume": Entry("cli.commands.volume:volume", "Manage volumes", _NOUNS),
    "database": Entry("cli.commands.database:database", "Dump, load and upgrade databases", _NOUNS),
    "domain": Entry("cli.commands.domain:domain", "Manage domains and their certificates", _NOUNS),
    "secret": Entry("cli.commands.secret:secret", "Manage secrets", _NOUNS),
    "config": Entry("cli.commands.config:config", "Manage configs", _NOUNS),
    "image": Entry("cli.commands.image:image", "Manage images on the nodes", _NOUNS),
    "compose": Entry("cli.compose.group:compose", "Run a Compose project on one node", _NOUNS),
    "context": Entry("cli.commands.context:context", "Manage connections to clusters", _NOUNS),
    "swarm": Entry("cli.commands.swarm:swarm", "Manage the cluster: update, ca, init, join ...", _NOUNS),
    "lab": Entry("cli.commands.lab:lab", "Run a multi-node test cluster on this machine", _NOUNS),
    "notification": Entry("cli.commands.notification:notification", "Manage notification channels", _NOUNS),
    "user": Entry("cli.commands.user:user", "Manage users and their roles", _NOUNS),
    "system": Entry(
        "cli.commands.system:system", "Show cluster-wide information and free disk space", _NOUNS
    ),
    "container": Entry("cli.commands.container:container", "Manage the cluster's containers", _NOUNS),
    "setup": Entry("cli.commands.setup:setup_command", "Install the packages that a node needs", _CLUSTER),
    "join": Entry("cli.commands.cluster:join", "Join a cluster as a worker or a manager", _CLUSTER),
    "join-token": Entry("cli.commands.cluster:join_token", "Show or rotate the join tokens", _CLUSTER),
    "leave": Entry("cli.commands.cluster:leave", "Leave the cluster", _CLUSTER),
    "start": Entry("cli.commands.cluster:start", "Start the daemons of this node after a reboot", _CLUSTER),
    "upgrade": Entry("cli.commands.upgrade:upgrade", "Upgrade the cluster while it keeps running", _CLUSTER),
    "doctor": Entry("cli.commands.doctor:doctor", "Check this machine, or all nodes, for problems", _CLUSTER),
    "info": Entry("cli.commands.cluster:info", "Display information about the cluster", _CLUSTER),
    "backup": Entry("cli.commands.backup:backup", "Back up the cluster", _CLUSTER),
    "restore": Entry("cli.commands.restore:restore", "Restore a cluster from a backup", _CLUSTER),
    "rejoin": Entry("cli.commands.restore:rejoin", "Connect this worker to its restored cluster", _CLUSTER),
    "migrate": Entry("cli.migration.command:migrate", "Move stacks from Docker Swarm or Compose", _CLUSTER),
    "ca": Entry("cli.commands.trust:ca", "Show or rotate the root CA", _CLUSTER),
    "unlock": Entry("cli.commands.trust:unlock", "Unlock this machine's manager", _CLUSTER),
    "unlock-key": Entry("cli.commands.trust:unlock_key", "Show or rotate the unlock key", _CLUSTER),
    "build": Entry("cli.commands.image_build:build", "Build an image from a Dockerfile", _OTHER),
    "completion": Entry("cli.commands.completion:completion", "Print a shell completion script", _OTHER),
    "cp": Entry("cli.containers.copy:cp", "Copy files between a container and this machine", _OTHER),
    "events": Entry("cli.commands.events:events", "Get real time events from the cluster", _OTHER),
    "history": Entry("cli.commands.image_files:history", "Show the history of an image", _OTHER),
    "images": Entry("cli.commands.image_store:list_images", "List images", _OTHER),
    "import": Entry("cli.commands.image_files:import_image", "Create an image from a tarball", _OTHER),
    "inspect": Entry(
        "cli.commands.inspect_any:inspect", "Return low-level information on any object", _OTHER
    ),
    "kill": Entry("cli.commands.container:kill", "Send a signal to containers", _OTHER),
    "load": Entry("cli.commands.image_files:load", "Load an image from a tar archive or stdin", _OTHER),
    "login": Entry("cli.commands.registry:login", "Authenticate to a registry", _OTHER),
    "logout": Entry("cli.commands.registry:logout", "Log out from a registry", _OTHER),
    "port-forward": Entry(
        "cli.commands.port_forward:port_forward", "Forward local ports to a service", _OTHER
    ),
    "pull": Entry("cli.commands.image_store:pull", "Download an image from a registry", _OTHER),
    "push": Entry("cli.commands.image_store:push", "Upload an image to a registry", _OTHER),
    "rmi": Entry("cli.commands.image_store:remove", "Remove one or more images", _OTHER),
    "run": Entry("cli.containers.commands:run", "Create and run a standalone container", _OTHER),
    "save": Entry("cli.commands.image_files:save", "Save images to a tar archive", _OTHER),
    "stats": Entry("cli.commands.container:stats", "Display the resource usage of containers", _OTHER),
    "tag": Entry("cli.commands.image_store:tag", "Add a tag to an image", _OTHER),
    "top": Entry("cli.commands.top:top", "Show live resource usage of nodes and services", _OTHER),
    "version": Entry("cli.commands.cluster:version", "Show the version information", _OTHER),
}
_ALIASES = {
    name: f"container {name}"
    for name in (
        *("attach", "commit", "create", "pause", "restart", "rm"),
        *("start", "stop", "unpause", "update"),
        *("diff", "export", "port", "rename", "wait"),
    )
}
"""Docker's top-level container commands, such as `stop`. The ones that pyswarm does not support fail with an
explanation.
"""
_SUGGESTIONS = {
    "up": "stack deploy",
    "down": "stack rm",
    "scale": "service scale",
    **{
        f"{noun}s": f"{noun} ls"
        for noun in ("service", "stack", "node", "task", "network", "volume", "secret", "domain")
    },
    "configs": "config ls",
    "contexts": "context ls",
    "containers": "ps",
    "health": "doctor",
    "install": "setup",
    "token": "join-token",
    "rollback": "stack rollback",
    "plan": "stack plan",
    "env": "stack env",
    "drain": "node update",
}
"""Maps names that are not commands, but that users are likely to try, to the command to suggest instead."""
_LEVELS = ("debug", "info", "warning", "error", "fatal")
_BRIEF = "pyswarm.help.brief"
"""Key in click's `Context.meta`: whether the help is shown for lack of a command."""


class _Root(LazyGroup):
    """The root command. Its help begins with the commands, and without any argument lists only the everyday ones."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[_BRIEF] = not args
        return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> object:
        """Run the command, and report its error. If it is interrupted, say which of its work goes on."""
        try:
            return super().invoke(ctx)
        except click.exceptions.Exit, BrokenPipeError:
            raise
        except (click.Abort, KeyboardInterrupt) as interrupt:
            return report(ctx, interrupt, interrupt_note(ctx.ensure_object(App)) or "")
        except Exception as error:
            return report(ctx, error)

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        if not ctx.meta.get(_BRIEF):
            self.format_commands(ctx, formatter)
            click.Command.format_options(self, ctx, formatter)
            return
        with formatter.section(_EVERYDAY):
            formatter.write_dl(
                [(name, entry.help) for name, entry in self.entries.items() if entry.section == _EVERYDAY]
            )
        formatter.write_paragraph()
        formatter.write_text("Run 'pyswarm --help' for all commands and options.")


@click.group(
    cls=_Root,
    entries=_ENTRIES,
    aliases=_ALIASES,
    suggestions=_SUGGESTIONS,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 110},
)
@click.option("-c", "--context", default="", envvar="PYSWARM_CONTEXT", help="Name of the context to use.")
@click.option(
    "-H",
    "--host",
    default="",
    envvar="PYSWARM_HOST",
    help="Manager to connect to: ssh://user@host, unix:///path or tcp://host:port.",
)
@click.option(
    "-p",
    "--project-name",
    metavar="STACK",
    expose_value=False,
    callback=pass_project_on,
    help="The project's stack. Default: that of the current directory.",
)
@click.option("-D", "--debug", is_flag=True, help="Enable debug logging and show tracebacks.")
@click.option("-l", "--log-level", default="warning", type=click.Choice(_LEVELS), help="Logging level.")
@click.option("--state-dir", default="", envvar="PYSWARM_STATE_DIR", hidden=True)
@click.option("--run-dir", default="", envvar="PYSWARM_RUN_DIR", hidden=True)
@click.version_option(__version__, "-v", "--version", message="pyswarm version %(version)s")
@click.pass_context
def cli(
    ctx: click.Context, context: str, host: str, debug: bool, log_level: str, state_dir: str, run_dir: str
) -> None:
    """A container orchestrator that runs Compose files on a cluster of Linux machines.

    In a project's directory, commands default to its stack, and take the service names of its Compose file."""
    if ctx.obj is None:
        ctx.obj = App()
    app = ctx.find_object(App)
    assert app is not None, "set above"
    app.context, app.host, app.debug, app.log_level = context, host, debug, log_level
    app.state_dir = Path(state_dir or DEFAULT_STATE_DIR).absolute()
    app.run_dir = Path(run_dir or DEFAULT_RUN_DIR).absolute()
    state_known = state_dir or os.access(app.state_dir / "node.json", os.F_OK)
    if not state_known and os.access(app.run_dir / "node.json", os.R_OK):
        app.state_dir = nodeconfig.find_state(app.run_dir) or app.state_dir  # after `init --state-dir`
    if debug or log_level != "warning":
        logging.basicConfig(level=logging.DEBUG if debug else log_level.upper())


def main(args: Sequence[str] | None = None) -> NoReturn:
    """Run the command line and exit. This is the console script's entry point."""
    if sys.platform == "win32":
        sys.exit("Error: pyswarm does not run on Windows itself: install it in WSL (`wsl --install`)")
    BULK_SOCKETS.enable()
    run_and_exit(run, sys.argv[1:] if args is None else list(args))


@guarded()
def run(args: Sequence[str], obj: object = None) -> int:
    """Run one command line and return its exit code."""
    if args[:1] == ["help"]:
        args = [*args[1:], "--help"]
    try:
        result = cli.main(list(args), prog_name="pyswarm", standalone_mode=False, obj=obj)
        return result if isinstance(result, int) else 0
    except click.exceptions.Exit as stop:
        return stop.exit_code
    except click.UsageError as error:
        error.show()
        return 2
    except click.Abort, KeyboardInterrupt:
        click.echo(err=True)
        return 130
    except BrokenPipeError:
        # The output pipe was closed by its reader. Redirect stdout, so that Python does not print an error
        # when it flushes at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1


if __name__ == "__main__":
    main()
