"""`pyswarm image build`."""

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import click

from cli.app import (
    connected,
    show_warning,
)
from cli.commands.image import all_nodes_option, node_option, progress_printer, targets
from cli.lazy import GoCommand, ignored_option, unsupported_option
from cli.parsing import values
from cli.parsing.parameters import Parsed
from deployer import credentials
from deployer.builds.submit import build_on
from pyswarm.api import BuildEvent
from pyswarm.api.node_commands import (
    BuildImage,
    BuildSecret,
    build_secret,
)
from pyswarm.errors import Invalid
from pyswarm.host import user_files
from pyswarm.images.build_lines import BuildText
lazy from pyswarm.client import Client


@click.command(cls=GoCommand)
@click.argument("path", metavar="PATH|URL|-")
@click.option("--add-host", multiple=True, help="Add a custom host-to-IP mapping (host:ip).")
@click.option("--build-arg", multiple=True, help="Set build-time variables.")
@click.option("--build-context", multiple=True, help="Additional build contexts (name=path).")
@click.option("--cache-from", multiple=True, help="Images to consider as cache sources.")
@click.option("--cgroup-parent", default="", help="Parent cgroup of the RUN instructions.")
@ignored_option("--compress")
@click.option("--cpu-period", default="", metavar="MICROSECONDS", help="Limit the CPU CFS period.")
@click.option("--cpu-quota", default="", metavar="MICROSECONDS", help="Limit the CPU CFS quota.")
@click.option("-c", "--cpu-shares", default="", metavar="WEIGHT", help="CPU shares.")
@click.option(
    "--cpuset-cpus", default="", metavar="CPUS", help="CPUs in which to allow execution (0-3, 0,1)."
)
@click.option("--cpuset-mems", default="", metavar="NODES", help="Memory nodes in which to allow execution.")
@ignored_option("--disable-content-trust")
@click.option("-f", "--file", default="", help="Name of the Dockerfile (default: PATH/Dockerfile).")
@ignored_option("--force-rm")
@click.option("--iidfile", type=click.Path(dir_okay=False), help="Write the image ID to the file.")
@unsupported_option("--isolation", why="Linux containers have only one kind of isolation")
@click.option("--label", multiple=True, help="Set metadata for an image.")
@click.option("-m", "--memory", default="", metavar="BYTES", help="Memory limit.")
@click.option(
    "--memory-swap", default="", metavar="BYTES", help="Limit of memory and swap; -1 for unlimited swap."
)
@click.option("--network", default="default", help="Networking mode for RUN instructions.")
@click.option("--no-cache", is_flag=True, help="Do not use cache when building the image.")
@click.option("--platform", multiple=True, help="Set target platform for build.")
@click.option("--pull", is_flag=True, help="Always attempt to pull all referenced images.")
@click.option("-q", "--quiet", is_flag=True, help="Suppress the build output and print image ID on success.")
@ignored_option("--rm")
@click.option("--security-opt", multiple=True, help="Security options.")
@unsupported_option(
    "--squash", why="layers are shared between images: use a multi-stage build with COPY instead", flag=True
)
@click.option(
    "--secret", multiple=True, help="Secret to expose to the build (id=NAME,src=FILE|env=VARIABLE)."
)
@click.option(
    "--shm-size",
    type=Parsed("bytes", values.size),
    default="0",
    help="Shared memory size for build containers.",
)
@click.option("--ssh", multiple=True, help="SSH agent socket or keys to expose to the build.")
@click.option("-t", "--tag", multiple=True, help="Name and optionally a tag (name:tag).")
@click.option("--target", default="", help="Set the target build stage to build.")
@click.option("--ulimit", multiple=True, help="Ulimit options.")
@node_option
@all_nodes_option
@connected
async def build(
    client: Client,
    path: str,
    add_host: tuple[str, ...],
    build_arg: tuple[str, ...],
    build_context: tuple[str, ...],
    cache_from: tuple[str, ...],
    file: str,
    iidfile: str | None,
    label: tuple[str, ...],
    network: str,
    no_cache: bool,
    platform: tuple[str, ...],
    pull: bool,
    quiet: bool,
    secret: tuple[str, ...],
    shm_size: int,
    ssh: tuple[str, ...],
    tag: tuple[str, ...],
    target: str,
    ulimit: tuple[str, ...],
    node: str,
    all_nodes: bool,
    **limits: str | tuple[str, ...],
) -> None:
    """Build an image from a Dockerfile."""
    if Path(path).is_dir() and Path(file).is_file():  # as in Docker, the working directory comes first
        file = str(Path(file).absolute())
    request = BuildImage(
        context=path,
        dockerfile=file,
        tags=tuple(map(values.tagged, tag)),
        args=build_args(build_arg),
        additional_contexts=values.pairs(build_context),
        cache_from=cache_from,
        labels=values.pairs(label),
        network=network,
        no_cache=no_cache,
        pull=pull,
        target=target,
        secrets=tuple(map(_secret, secret)),
        ssh=ssh,
        extra_hosts=add_host,
        platforms=platform,
        shm_size=shm_size,
        ulimits=ulimit,
        limits={flag.replace("_", "-"): value for flag, value in limits.items() if value},
    )
    for node_id, name in await targets(client, node, all_nodes):
        response = await build_on(
            client, request, node_id, _build_printer(quiet, name), credentials.registry_auths(show_warning)
        )
        click.echo(response["id"])
        if iidfile is not None:
            Path(iidfile).write_text(f"sha256:{response['id']}")


def build_args(given: Sequence[str], environment: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Parse `NAME=VALUE` build arguments. A bare NAME takes its value from the environment; if it is not set there, the
    Dockerfile's default applies."""
    pairs = (each.partition("=") for each in given)
    found = {name: value if equals else environment.get(name) for name, equals, value in pairs}
    return {name: value for name, value in found.items() if value is not None}


def _build_printer(quiet: bool, name: str) -> Callable[[BuildEvent], None]:
    """Return a function that prints a build's events to standard error, unless `quiet`."""
    text, show = BuildText(), progress_printer(name)

    def print_event(event: BuildEvent) -> None:
        if not quiet and (lines := text.format(event)):
            show("\n".join(lines))

    return print_event


def _secret(text: str) -> BuildSecret:
    """Parse `--secret id=NAME,src=FILE` or `id=NAME,env=VARIABLE`, and read the secret's value."""
    given = values.pairs(text.split(","))
    name = given.get("id", "")
    source, variable = given.get("src") or given.get("source", ""), given.get("env", "")
    if not name:
        raise Invalid(f"invalid secret {text!r}: id is missing")
    if variable:
        if variable not in os.environ:
            raise Invalid(f"invalid secret {text!r}: the variable {variable} is not set")
        return {"id": name, "value": os.environ[variable]}
    try:
        return build_secret(name, user_files.read(source or name))
    except OSError as error:
        raise Invalid(f"invalid secret {text!r}: {error}") from None
