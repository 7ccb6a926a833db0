"""`pyswarm volume`: commands that create, list, change, move, back up, restore and remove volumes."""

import sys
from collections.abc import Iterator
from dataclasses import replace
from typing import Annotated, Any

import click

from cli import pruning
from cli.app import (
    App,
    connected,
    current_app,
    filter_option,
    format_option,
    frees_space,
    inspect_format_option,
    prune_filter_option,
    quiet_option,
    show_warning,
    warn,
    works_locally,
)
from cli.backups.point_files import put_back
from cli.backups.rendering import rendering
from cli.backups.selection import at_option, selected_backup, snapshot_option
from cli.completers import complete, complete_restorable
from cli.consent import risk_options, skips_question
from cli.lazy import Entry, LazyGroup, unsupported_option
from cli.output import inspection
from cli.output.answers import OwnCommand
from cli.output.results import Listing, Result, listing
from cli.output.status_line import StatusLine
from cli.output.table import Layout, formatted, row
from cli.parsing import values
from cli.project import VOLUME, NameArgument, NameOption, name_argument
from engine_api import structs
from pyswarm.api.node_commands import VerifyBackup
from pyswarm.docker import human
from pyswarm.docker.gotemplate import Struct
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.objects import NodeState, Volume
from pyswarm.operations.backups.on_request import back_up_volume
from pyswarm.operations.backups.progress import follow_group
from pyswarm.operations.backups.serving import wait_until_serving
from pyswarm.operations.backups.volume_history import add_backups, fetch_history, return_to_point
from pyswarm.operations.volumes.copies import Copy, all_copies, arrived, copies_of, replaced_data
from pyswarm.operations.volumes.deletion import carry_out, plan_prune, remove_volume
from pyswarm.plumbing.clock import RandomIds, rfc3339
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.remote import node_client
from pyswarm.rules.backups.reference import END_OF_TIME, LATEST, BackupReference
from pyswarm.rules.volumes import left_data
from pyswarm.rules.volumes.earlier_states import VolumePoint
from pyswarm.rules.volumes.kept_data import list_ordinary
from pyswarm.rules.volumes.volume_owners import answers_to, display_name
from pyswarm.specs import Driver, VolumeSpec
from pyswarm.status.wording import COPY_STEPS, MOVE_STEPS
from pyswarm.transport.meter import TransferMeter
lazy from cli.backups import results
lazy from pyswarm.client import Client

LAYOUT = Layout(
    columns=("Driver", "Name"),
    others=(
        "Labels",
        "Links",
        "Mountpoint",
        "Scope",
        "Node",
        "Size",
        "LastWriter",
        "Status",
        "Group",
        "Availability",
        "Alias",
    ),
    headers={"Name": "VOLUME NAME", "LastWriter": "LAST WRITTEN BY"},
    quiet="Name",
    secondary=("Driver", "LastWriter"),
)


REPLICA_COLUMNS = ("Node", "Size", "LastWriter")
REPLICA_LAYOUT = LAYOUT.with_columns(*LAYOUT.columns, *REPLICA_COLUMNS)


@click.group(
    cls=LazyGroup,
    entries={
        "extract": Entry(
            "cli.commands.volume_extract:extract",
            "Copy a file or directory from a volume's restore point to this machine",
        ),
        "files": Entry(
            "cli.commands.volume_files:files",
            "List the files of a volume's restore point, or those below PATH",
        ),
        "purge": Entry("cli.commands.volume_purge:purge", "Delete restore points for good"),
    },
)
def volume() -> None:
    """Manage volumes."""


NO_CSI = "CSI volumes are not supported: a volume is stored on one node, or on a share that the local driver mounts"


def _cluster_volumes(command: Any) -> Any:
    """Add Docker's flags for CSI cluster volumes to a command, so that using one gives a clear error."""
    names = ("availability", "group", "limit-bytes", "required-bytes", "scope", "secret", "sharing")
    for name in (*names, "topology-preferred", "topology-required", "type"):
        command = unsupported_option(f"--{name}", why=NO_CSI)(command)
    return command


@volume.command()
@click.argument("name", required=False, default="", metavar="[VOLUME]")
@click.option("-d", "--driver", default="local", help="Volume driver name.")
@click.option("--label", multiple=True, help="Set metadata for a volume.")
@_cluster_volumes
@click.option("--name", "named", default="", hidden=True)
@click.option("-o", "--opt", multiple=True, help="Driver specific options (key=value).")
@connected
async def create(
    client: Client,
    name: str,
    driver: str,
    label: tuple[str, ...],
    named: str,
    opt: tuple[str, ...],
) -> None:
    """Create a volume. An existing volume with the same name and driver is reused."""
    if name and named:
        raise Invalid(
            "conflicting options: cannot specify a volume-name through both --name and as a positional arg"
        )
    spec = VolumeSpec(
        name=name or named or RandomIds().new_id(),
        labels=values.pairs(label),
        driver=Driver(name=driver, options=values.pairs(opt)),
    )
    try:
        await client.create(spec)
    except Conflict:
        found = await client.get(Volume, spec.name)
        if found.spec.driver.name != driver:
            raise
        if not spec.labels.items() <= found.spec.labels.items():
            warn(
                f"{spec.name}: exists, and keeps its labels: change them with `pyswarm volume update --label-add`"
            )
    click.echo(spec.name)


async def mountpoint(client: Client) -> str:
    """Return the directory in which every node stores its volumes."""
    return f"{(await client.info()).state_dir or '/var/lib/pyswarm'}/agent/volumes"


@volume.command("ls")
@filter_option
@format_option
@quiet_option("Only display volume names.")
@unsupported_option("--cluster", why=NO_CSI, flag=True)
@works_locally
@connected
async def list_volumes(client: Client, filters: tuple[str, ...], format: str, quiet: bool) -> None:
    """List volumes. Each copy is shown with its node, its size and the service that last wrote to it."""
    found = sorted(
        list_ordinary(await client.volumes(values.filters(filters))),
        key=lambda each: human.natural(each.spec.name),
    )
    base = "" if quiet else await mountpoint(client)
    wanted = not quiet and (
        not format or format == "table" or any(f".{key}" in format for key in REPLICA_COLUMNS)
    )
    copies = await all_copies(client, found) if wanted else ()
    shown = [
        row(
            each.spec.labels,
            Driver=each.spec.driver.name,
            Name=each.spec.name,
            Alias=display_name(each) if each.owner else "",
            Links="N/A",
            Mountpoint=f"{base}/{each.spec.name}/_data",
            Scope="local",
            Status="N/A",
            Group="N/A",
            Availability="N/A",
            **_copy_fields(current_app(), each, copy),
        )
        for each in found
        for copy in [copy for copy in copies if copy.volume == each.spec.name] or [None]
    ]
    layout = REPLICA_LAYOUT if copies else LAYOUT
    if any(volume.owner for volume in found):
        layout = layout.with_columns(*layout.columns, "Alias")
    click.echo(formatted(shown, layout, format, quiet), nl=False)


def _copy_fields(app: App, volume: Volume, copy: Copy | None) -> dict[str, str]:
    """Return the `volume ls` fields that describe a volume's data on one node."""
    if copy is None:
        return {"Node": "", "Size": "N/A", "LastWriter": ""}
    use = copy.use(volume)
    when = "(running)" if copy.open else human.ago(copy.written_at, app.now())
    last = f"{copy.writer} {when}" if copy.writer else ""
    return {
        "Node": copy.node.description.hostname + (f" ({use})" if use else ""),
        "Size": "N/A" if copy.size is None else human.decimal_size(copy.size),
        "LastWriter": f"as of {human.ago(copy.copied_at, app.now()).lower()}"
        if use and copy.copied_at
        else last,
    }


@volume.command()
@name_argument("volumes", VOLUME, nargs=-1, required=True, shell_complete=complete("volume"))
@inspect_format_option
@connected
async def inspect(client: Client, volumes: tuple[str, ...], format: str) -> None:
    """Display detailed information on one or more volumes."""
    base = await mountpoint(client)
    aliased = [v.spec.name for v in await client.volumes() if any(answers_to(v, ref) for ref in volumes)]
    copies = await copies_of(client, [*(ref for ref in volumes if ":" not in ref), *aliased])

    def struct(found: Volume) -> Struct:
        volume_copies = [copy for copy in copies if copy.volume == found.spec.name]
        return structs.volume(found, f"{base}/{found.spec.name}/_data", volume_copies)

    await inspection.inspect(volumes, lambda ref: client.get(Volume, ref), struct, format, strict=True)


@volume.command()
@name_argument("ref", VOLUME, metavar="VOLUME", shell_complete=complete("volume"))
@click.option(
    "--node",
    metavar="NODE",
    help='Node that has the volume\'s data; tasks that mount the volume run on that node ("" for any node).',
)
@click.option("--label-add", multiple=True, metavar="KEY=VALUE", help="Add or update a label.")
@unsupported_option("--availability", why=NO_CSI)
@risk_options
@connected
async def update(client: Client, ref: str, node: str | None, label_add: tuple[str, ...]) -> None:
    """Set a volume's labels, or the node that holds its data.

    With --node, tasks that mount the volume move to that node, and tasks that were waiting for the previous
    node can start. No data is copied: use `volume move` for that. An empty start must be accepted."""
    if node is None and not label_add:
        raise Invalid("nothing to update: specify the node with --node, or a label with --label-add")
    if node is not None and label_add:
        raise Invalid("--node and --label-add cannot be combined: run one command for each")
    before = await client.get(Volume, ref)
    if node is None:
        await client.update(
            before, replace(before.spec, labels={**before.spec.labels, **values.pairs(label_add)})
        )
        click.echo(before.spec.name)
        return
    # Asked first, because a waiting task creates the volume as soon as it is bound.
    existing = await copies_of(client, [before.spec.name]) if node else ()
    nodes = await client.nodes()
    found = await client.bind(before, node)
    if found.node_id not in ("", before.node_id):
        copy = next((copy for copy in existing if copy.node.id == found.node_id), None)
        if copy is None and any(n.id == found.node_id and n.status.state == NodeState.READY for n in nodes):
            warn(f"{found.spec.name}: starts empty, because that node reports no data for it")
        else:
            warn(f"{found.spec.name}: {_describe_data(current_app(), found, copy)}")
    for notice in left_data.notices(found, {member.id: member for member in nodes}):
        show_warning(str(notice))
    click.echo(found.spec.name)


def _describe_data(app: App, volume: Volume, copy: Copy | None) -> str:
    """Describe the data that a volume has after the user has assigned it to a node.

    `copy` is that node's existing copy of the volume, if one is known.
    """
    if copy is None:
        return "continues with the data on that node, or empty if there is none"
    if volume.started_from:
        size = "" if copy.size is None else f" of {human.decimal_size(copy.size)}"
        return f"continues from a copy{size} as of {human.ago(volume.started_from, app.now()).lower()}"
    description = (
        "the data on that node" if copy.size is None else f"the {human.decimal_size(copy.size)} on that node"
    )
    return f"continues with {description}{_last_written(app, copy)}"


def _last_written(app: App, copy: Copy) -> str:
    return f", last written by {copy.writer} {human.ago(copy.written_at, app.now())}" if copy.writer else ""


@volume.command(cls=OwnCommand)
@name_argument("ref", VOLUME, metavar="VOLUME", shell_complete=complete("volume"))
@click.argument("node", metavar="NODE", shell_complete=complete("node"))
@click.option("-d", "--detach/--no-detach", default=False, help="Do not wait for the move to finish.")
@risk_options
@connected
async def move(client: Client, ref: str, node: str, detach: bool) -> Result[results.ChangedVolume]:
    """Move a volume and its data to another node.

    The data is copied while the services that mount the volume keep running. They stop only for the final sync, then
    start on the new node. Other volumes of the same services are moved too. To cancel a move, name the node that
    the volume is leaving."""
    moved = await client.get(Volume, ref)
    return await _wait_for_arrival(client, await client.move(moved, node), detach=detach)


@volume.command("copy", cls=OwnCommand)
@name_argument("source", VOLUME, metavar="SOURCE", shell_complete=complete("volume"))
@click.argument(
    "target",
    cls=NameArgument,
    meanings=VOLUME,
    deletes=True,
    metavar="TARGET",
    shell_complete=complete("volume"),
)
@click.option("-d", "--detach/--no-detach", default=False, help="Do not wait for the copy to finish.")
@risk_options
@connected
async def copy_data(client: Client, source: str, target: str, detach: bool) -> Result[results.ChangedVolume]:
    """Replace a volume's data with a copy of another volume.

    No service may write to SOURCE, which first moves to the node of TARGET. The services of TARGET stop during the
    copy, and its previous content becomes a restore point. An anonymous volume is named SERVICE:PATH."""
    original = await client.get(Volume, source)
    filled = await client.copy_volume(original, target)
    return await _wait_for_arrival(client, filled, detach=detach)


async def _wait_for_arrival(client: Client, found: Volume, *, detach: bool) -> Result[results.ChangedVolume]:
    """Wait for a volume move or copy to finish and for its services to serve, and say where replaced data is."""
    replaced = []
    if not detach:
        before = await client.volumes()
        status = StatusLine(sys.stderr, current_app().clock)
        steps = COPY_STEPS if found.gets_new_data else MOVE_STEPS
        meter = TransferMeter(status.show_amount)
        measuring = follow_group(client, [found], lambda transfer: meter.update(transfer.done))
        async with status.ticking(), run_concurrently(measuring):
            await arrived(
                client, found, lambda phase: status.show(f"{display_name(found)}: {steps.get(phase, phase)}")
            )
        replaced = await replaced_data(client, found, before)
        async with rendering() as render:
            await wait_until_serving(client, found, before, replaced, render, current_app().clock)
        for data in replaced:
            warn(data.with_undo())
    return Result(data=results.describe_volume(found, replaced), text=found.spec.name)


@volume.command("backup", cls=OwnCommand)
@name_argument(
    "refs", VOLUME, metavar="VOLUME...", nargs=-1, required=True, shell_complete=complete("volume")
)
@click.option(
    "--take-over", is_flag=True, help="Succeed the lost volume whose backup was restored into this one."
)
@click.option("--new-repository", is_flag=True, help="Create the repository again if it has vanished.")
@connected
async def back_up(
    client: Client, refs: tuple[str, ...], take_over: bool, new_repository: bool
) -> Result[results.BackedUp]:
    """Back up volumes now, to the destination in their `x-pyswarm: {backup: ...}`.

    The other volumes of the same services are backed up at the same moment. The services keep running, except for a
    short freeze.
    """
    failures, saved = inspection.Failures(), list[Volume]()
    seen_backups: set[tuple[str, float]] = set()
    for ref in refs:
        with failures.collect():
            found = await client.get(Volume, ref)
            # Skip a volume that was already backed up together with an earlier one.
            if (found.node_id, found.backups.at) not in seen_backups:
                async with rendering() as render:
                    found = await back_up_volume(
                        client, found, render, take_over=take_over, new_repository=new_repository
                    )
                seen_backups.add((found.node_id, found.backups.at))
            saved.append(found)
    text = "\n".join(f"{found.spec.name} {found.backups.snapshot[:8]}" for found in saved)
    return Result(data=results.describe_backups(saved), text=text, error=failures.error)


BACKUPS_LAYOUT = Layout(
    columns=("ID", "Time", "Created", "Cause", "Place", "Expires", "Notes"),
    others=("Volume",),
    secondary=("Created",),
)
repository_node_option = click.option(
    "--node",
    default="",
    metavar="NODE",
    help=("Node that reads the backup repository (default: the node that holds the volume)."),
)


@volume.command(cls=OwnCommand)
@name_argument("ref", VOLUME, metavar="[VOLUME]", required=False, shell_complete=complete_restorable())
@format_option
@repository_node_option
@quiet_option("Only display IDs.")
@click.option(
    "--all-stacks", is_flag=True, help="Include backups from outside the volume's stack (admin role)."
)
@connected
async def backups(
    client: Client, ref: str | None, format: str, node: str, quiet: bool, all_stacks: bool
) -> Annotated[Result[Listing], BACKUPS_LAYOUT]:
    """List a volume's restore points, newest first: backups, checkpoints, and replaced or removed data.

    Without VOLUME, list those that the nodes have of any volume, including removed and anonymous ones."""
    history = await add_backups(client, await fetch_history(client, ref), node=node, all_stacks=all_stacks)
    if history.warning:
        show_warning(history.warning)

    def notes(point: VolumePoint) -> Iterator[str]:
        if point.is_latest:
            yield LATEST
        if isinstance(point.source, dict) and point.source["provisional"]:
            yield "provisional"
        if history.volume and not point.is_own:
            yield "of another volume of this name"

    rows = [
        row(
            ID=point.id[:8],
            Volume=point.title,
            Time=f"{rfc3339(point.at)[:19]}Z",
            Created=human.ago(point.at, current_app().now()),
            Cause=point.cause,
            Place=history.place(point),
            Expires=history.expiry(point),
            Notes=", ".join(notes(point)),
        )
        for point in history.points
    ]
    layout = (
        BACKUPS_LAYOUT
        if ref
        else BACKUPS_LAYOUT.with_columns("ID", "Volume", "Time", "Cause", "Place", "Expires")
    )
    return listing(rows, layout, format, quiet)


@volume.command(cls=OwnCommand)
@name_argument("ref", VOLUME, metavar="VOLUME", shell_complete=complete("volume"))
@click.option("--snapshot", default=LATEST, show_default=True, help="Backup to verify.")
@repository_node_option
@connected
async def verify(client: Client, ref: str, snapshot: str, node: str) -> Result[results.VerifiedBackup]:
    """Check that a backup can be restored.

    The backup is restored to a temporary directory on the node, and its content is compared with a checksum taken from
    the volume when the backup was made. The volume and its services are not affected.
    """
    name = (await client.get(Volume, ref)).spec.name
    # With a time, the latest backup is the volume's own, even if that is provisional.
    wanted = str(BackupReference(at=END_OF_TIME)) if snapshot == LATEST else snapshot
    done = await node_client.ask(client, VerifyBackup(name=name, snapshot=wanted), node=node)
    backup, size = done["backup"], human.decimal_size(done["size"])
    result = (
        "the content matches" if backup["checksum"] else "restic found no damage (the backup has no checksum)"
    )
    verified = results.VerifiedBackup(
        volume=name,
        restore_point=backup["id"],
        time=rfc3339(backup["time"]),
        size=done["size"],
        has_checksum=bool(backup["checksum"]),
    )
    return Result(f"{name} {backup['id'][:8]}: restored {size}, {result}", verified)


@volume.command(cls=OwnCommand)
@click.argument(
    "ref",
    cls=NameArgument,
    meanings=VOLUME,
    deletes=True,
    metavar="VOLUME",
    shell_complete=complete_restorable(),
)
@snapshot_option
@at_option
@click.option(
    "--path", metavar="PATH", help="Put back only this file or directory, while the services keep running."
)
@click.option(
    "--from-volume",
    cls=NameOption,
    meanings=VOLUME,
    metavar="VOLUME",
    shell_complete=complete_restorable(),
    help="Use a restore point of this other volume.",
)
@click.option(
    "--node",
    default="",
    metavar="NODE",
    help=("Node to restore a backup on (default: the node that holds the volume)."),
)
@click.option("--only", is_flag=True, help="Do not restore the other volumes of the same services.")
@click.option(
    "-f", "--force", is_flag=True, callback=skips_question, expose_value=False, help="Same as --yes."
)
@click.option("-d", "--detach/--no-detach", default=False, help="Do not wait for the restore to finish.")
@risk_options
@connected
async def restore(
    client: Client,
    ref: str,
    snapshot: str,
    at: str | None,
    path: str | None,
    from_volume: str | None,
    node: str,
    only: bool,
    detach: bool,
) -> Result[results.RestoredVolume] | Result[results.RestoredPath]:
    """Return a volume to a restore point, together with the other volumes that its services wrote to at that time.

    The default is the newest backup. A removed volume is created again, as it was. The services restart with the
    restored data, and the command ends when they serve. The previous content becomes a restore point.

    With --from-volume, VOLUME must exist but needs no backups of its own. The other volume is not changed.

    With --path, files get the owners, modes and times that they had. Newer files in a directory stay, and those that
    are overwritten become a restore point. `pyswarm volume files` lists the paths.
    """
    if "" in (from_volume, snapshot, path):
        raise Invalid("--from-volume, --snapshot and --path cannot be empty")
    if path is not None:
        if from_volume or node or detach:
            raise click.UsageError("--path cannot be combined with --from-volume, --node or --detach")
        return await put_back(client, ref, selected_backup(snapshot, at), path)
    wanted = replace(BackupReference.parse(selected_backup(snapshot, at)), volume=from_volume or "")
    async with rendering() as render:
        restored, point, replaced = await return_to_point(
            client, ref, wanted, render, current_app().clock, node=node, only=only, detach=detach
        )
    changed = results.describe_volume(restored, replaced)
    data = results.RestoredVolume(**changed, restore_point=point.id if point else None)
    return Result(data=data, text=restored.spec.name)


@volume.command("rm")
@click.argument(
    "volumes",
    cls=NameArgument,
    meanings=VOLUME,
    deletes=True,
    nargs=-1,
    required=True,
    shell_complete=complete("volume"),
)
@click.option("-f", "--force", is_flag=True, help="Force the removal of one or more volumes.")
@works_locally
@frees_space
@connected
async def remove(client: Client, volumes: tuple[str, ...], force: bool) -> None:
    """Remove one or more volumes. Each stays as a restore point for seven days."""

    removed: list[str] = []

    async def remove_one(ref: str) -> None:
        try:
            found = await client.get(Volume, ref)
        except NotFound:
            if force:
                return
            raise
        await remove_volume(client, found, force=force)
        removed.append(found.spec.name)

    await inspection.remove_each(volumes, remove_one)
    await pruning.show_undo(client, removed)


@volume.command()
@click.option(
    "-a", "--all", "everything", is_flag=True, help="Remove all unused volumes, not just anonymous ones."
)
@prune_filter_option
@click.option("-f", "--force", is_flag=True, help="Do not prompt for confirmation.")
@works_locally
@frees_space
@connected
async def prune(client: Client, everything: bool, filters: tuple[str, ...], force: bool) -> None:
    """Remove unused volumes on every node. Each stays as a restore point for seven days."""
    everything = everything or any(each in ("all=1", "all=true") for each in filters)
    chosen = pruning.chosen(
        [each for each in filters if not each.startswith("all=")], current_app().now(), until=False
    )
    kind = "all" if everything else "anonymous"
    plan = await plan_prune(client, chosen, named=everything)
    listed = "".join(f"\n  {line}" for line in plan.lines())
    if not pruning.confirmed(f"{kind} local volumes not used by at least one container.{listed}", force):
        return
    failures = inspection.Failures()
    deleted = await carry_out(client, plan, failures.collect)
    pruning.print_deleted("Volumes", deleted)
    click.echo("Total reclaimed space: 0B")
    await pruning.show_undo(client, deleted)
    failures.finish()
