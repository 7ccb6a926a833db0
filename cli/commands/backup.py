"""`pyswarm backup`: sets up the cluster's backups, or saves the cluster to a file."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, TypedDict

import click

from cli.app import App, current_app, format_option
from cli.backups import setting, status
from cli.backups.rendering import rendering, show_notice
from cli.consent import risk_options
from cli.machine.unlock_key import read_unlock_key
from cli.output.answers import OwnCommand
from cli.output.results import Listing, Result
from cli.parsing import text_input
from cli.parsing.parameters import DURATION, Parsed
from cli.reply import wants_json
from pyswarm.docker.time_parsing import duration
from pyswarm.errors import Conflict, Invalid
from pyswarm.operations.backups.on_request import describe_incomplete
lazy from cli.backups import over_ssh, state_table
lazy from cli.ssh.options import given_flags
lazy from node_admin.backups import to_file
lazy from pyswarm.client import Client
lazy from pyswarm.host import nodeconfig
lazy from pyswarm.host.nodeconfig import NodeConfig
lazy from pyswarm.objects import Service

PASSPHRASE = click.option(
    "--passphrase-file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="File whose first line is the passphrase.",
)


class SavedFile(TypedDict):
    file: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    file: Path | None
    to: str | None
    secret: str
    secret_file: Path | None
    every: float | None
    keep: tuple[str, ...]
    point_in_time: float | None
    now: bool
    off: bool
    show_list: bool
    show_status: bool
    format: str
    take_over: bool
    new_repository: bool
    encrypt: bool
    passphrase_file: Path | None
    images: bool
    volumes: bool


@click.command(cls=OwnCommand, takes_values=("to",))
@click.argument("file", required=False, type=click.Path(dir_okay=False, path_type=Path))
@click.option(
    "--to", metavar="DESTINATION", help="Back everything up to this restic destination from now on."
)
@click.option(
    "--secret", metavar="SECRET", default="", help="Secret with RESTIC_PASSWORD and credentials for --to."
)
@click.option(
    "--secret-file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Create the secret for --to from this file.",
)
@click.option("--every", type=DURATION, help="Time between backups of a volume (default 24h).")
@click.option(
    "--keep",
    multiple=True,
    metavar="PERIOD=COUNT",
    help="Backups to keep, or `all` (default last=5,daily=7,weekly=4,monthly=6).",
)
@click.option(
    "--point-in-time",
    type=Parsed("duration", lambda text: 0.0 if text == "off" else duration(text)),
    is_flag=False,
    flag_value="7d",
    help="Make PostgreSQL restorable to any second of the last 7d, or of this duration; `off` ends that.",
)
@click.option("--now", is_flag=True, help="Back everything up to the destination, and wait.")
@click.option("--off", is_flag=True, help="Stop backing up to the destination.")
@click.option("--encrypt", is_flag=True, help="Encrypt the backup, and prompt for the passphrase.")
@PASSPHRASE
@click.option("--images", is_flag=True, help="Also save the needed images that no registry has.")
@click.option("--volumes", is_flag=True, help="Also save those images, and the data of volumes.")
@click.option("--list", "show_list", is_flag=True, help="List this manager's automatic backups instead.")
@click.option(
    "--status", "show_status", is_flag=True, help="Show when the state, volumes and images were backed up."
)
@format_option
@click.option("--take-over", is_flag=True, help="Succeed the lost cluster that this one was restored from.")
@click.option(
    "--new-repository",
    is_flag=True,
    help="Create the destination's repositories again if they have vanished.",
)
@risk_options
def backup(
    **given: Any,
) -> (
    Result[SavedFile]
    | Result[setting.BackupsOn]
    | Result[setting.BackupsOff]
    | Result[setting.ClusterBackup]
    | Annotated[Result[Listing], status.LAYOUT]
    | Annotated[Result[Listing], state_table.LAYOUT]
    | Result
):
    """Back up the cluster. --to names a destination for its state, volumes and built images, which are then backed up
    on a schedule: a directory that all nodes share, sftp:user@host:/path or s3:https://host/bucket.

    With FILE, save the cluster's state there, including its CA and the keys to its secrets. Protect the file
    accordingly, or encrypt it (--encrypt or --passphrase-file). Run this as root on a manager, or over SSH; the cluster
    keeps running. Without a quorum, FILE gets the newest automatic backup.

    --images adds the images that services need and that are not in any registry. --volumes adds those, and a
    point-in-time copy of each volume; a volume with its own destination is backed up there instead. If FILE then lacks
    anything that was not opted out, it is kept, and the command fails."""
    options = Options(**given)
    return _mode(options)(options)


def _mode(options: Options) -> Callable[[Options], Result[Any]]:
    """Return the function that the options select. Raises UsageError if they do not fit together."""
    modes = {
        _save_file: options.file is not None,
        _show_list: options.show_list,
        _show_status: options.show_status,
        _turn_on: options.to is not None,
        _back_up_now: options.now,
        _turn_off: options.off,
        _repair: options.take_over or (options.new_repository and options.to is None),
    }
    selected = [mode for mode, given in modes.items() if given]
    if len(selected) != 1:
        raise click.UsageError(
            "specify either FILE or --list, or one of --to, --status, --now, --off, --take-over and --new-repository"
        )
    (mode,) = selected
    for_destination = options.secret or options.secret_file or options.every is not None or options.keep
    if for_destination and mode is not _turn_on:
        raise click.UsageError("--secret, --secret-file, --every and --keep need --to")
    if options.point_in_time is not None and mode is not _turn_on:
        raise click.UsageError("--point-in-time needs --to")
    for_file = options.encrypt or options.passphrase_file or options.images or options.volumes
    if for_file and mode is not _save_file:
        raise click.UsageError("--encrypt, --passphrase-file, --images and --volumes need FILE")
    if options.format not in ("", "text", "json") and mode is not _show_status:
        raise click.UsageError("a --format other than json needs --status")
    if options.encrypt and options.passphrase_file is None and wants_json():
        raise click.UsageError("--format json asks for no passphrase: use --passphrase-file")
    return mode


def _show_status(options: Options) -> Result[Listing]:
    return status.show("" if options.format == "text" else options.format)


def _turn_on(options: Options) -> Result[setting.BackupsOn]:
    request = setting.request_of(
        options.to or "",
        options.secret,
        options.secret_file,
        options.every,
        options.keep,
        point_in_time=options.point_in_time,
        new_repository=options.new_repository,
    )
    return current_app().run(lambda client: setting.turn_on(client, request))


def _back_up_now(options: Options) -> Result[setting.ClusterBackup]:
    return current_app().run(setting.back_up_now)


def _turn_off(options: Options) -> Result[setting.BackupsOff]:
    return current_app().run(setting.turn_off)


def _repair(options: Options) -> Result:
    return current_app().run(lambda client: setting.repair(client, options.take_over, options.new_repository))


def _save_file(options: Options) -> Result[SavedFile]:
    file = options.file
    assert file is not None, "it selects this mode"
    passphrase = read_passphrase(options.passphrase_file) if options.passphrase_file is not None else ""
    if options.encrypt and not passphrase:
        passphrase = click.prompt("Passphrase", hide_input=True, confirmation_prompt=True, err=True)
    if current_app().uses_ssh:
        flags = given_flags(without=("encrypt", "passphrase_file"))
        error = over_ssh.fetch(current_app(), file, passphrase, flags)
        return Result("" if error else f"Saved the backup in {file}.", SavedFile(file=str(file)), error=error)
    return _save_local_file(file, passphrase, images=options.images, volumes=options.volumes)


def _save_local_file(file: Path, passphrase: str, *, images: bool, volumes: bool) -> Result[SavedFile]:
    def append(unfinished: Path, services: Sequence[Service]) -> to_file.SavedData:
        async def run(client: Client) -> to_file.SavedData:
            async with rendering() as render:
                return await to_file.append_data(
                    client, unfinished, passphrase, services, render, volumes=volumes
                )

        return current_app().run(run)

    objects, data = to_file.save(
        _manager_config(),
        file,
        passphrase,
        show_notice,
        ask_unlock_key=read_unlock_key,
        append=append if images or volumes else None,
    )
    kinds = {"images": data.images, "volumes": data.volumes}
    more = "".join(f" and {len(names)} {kind}" for kind, names in kinds.items() if names is not None)
    error = Conflict(describe_incomplete(data.failures)) if data.failures else None
    return Result(f"Saved {objects} objects{more} in {file}.", SavedFile(file=str(file)), error=error)


def _manager_config() -> NodeConfig:
    app = current_app()
    if not app.is_local and app.host != f"unix://{app.socket}" and not _is_node_of_selected_cluster(app):
        raise Conflict(
            f"`backup` needs a manager's files, which {app.cluster_description} cannot provide: "
            "run it as root on a manager of that cluster, or with `-H ssh://root@MANAGER`"
        )
    config = nodeconfig.load(app.state_dir)
    if config.role != "manager":
        raise Conflict(
            "this node is a worker, which has no copy of the cluster's state: run this on a manager"
        )
    return config


def _is_node_of_selected_cluster(app: App) -> bool:
    if not (app.state_dir / "node.json").exists():
        return False
    cluster = app.run(lambda client: client.info()).cluster
    return cluster is not None and cluster.id == nodeconfig.load(app.state_dir).cluster_id


def _show_list(options: Options) -> Result[Listing]:
    if current_app().uses_ssh:
        return over_ssh.list_backups(current_app(), as_json=wants_json())
    return state_table.list_backups(_manager_config().state, "json" if wants_json() else "")


def read_passphrase(file: Path) -> str:
    """Read the passphrase from the first line of a file. Raises Invalid if there is none."""
    line = text_input.read_file(file, "--passphrase-file").partition("\n")[0].partition("\r")[0]
    if not line:
        raise Invalid(f"--passphrase-file: the first line of {file} is empty")
    return line
