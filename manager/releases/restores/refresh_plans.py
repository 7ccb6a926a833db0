"""Plans a refresh: finds the partner of each of a stack's volumes in another stack. Does no I/O."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace

from manager import query
from manager.core.state import View
from manager.data.replacements.basis import read_basis
from manager.data.replacements.refreshes import list_steps
from manager.data.replacements.targets import is_on_one_node
from manager.data.restore_points.recording import list_binds
from manager.data.volumes.copies import list_writers
from manager.releases.contents import services_of
from pyswarm.api import (
    CopiedDatabase,
    RefreshedVolume,
    RefreshPlan,
    RestoredVolume,
    RestorePlan,
    UnmatchedData,
)
from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.stack_names import member_key, stack_of
from pyswarm.objects import MountContent, Service, Volume
from pyswarm.rules.data import engines
from pyswarm.rules.data.contents import contents_of_service, server_contents
from pyswarm.rules.data.versions import find_obstacle, server_of
from pyswarm.rules.databases.database_remedies import can_pause
from pyswarm.rules.databases.dumps.framing import DumpHeader
from pyswarm.rules.databases.dumps.loading import check_fit
from pyswarm.rules.databases.dumps.tools import dumpable
from pyswarm.rules.tasks.states import is_job
from pyswarm.rules.volumes.kept_data import list_ordinary
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_titles import bound_path
from pyswarm.rules.volumes.volume_writers import mounts_volume


def plan_refresh(view: View, stack: str, source: str, past: RestorePlan | None) -> RefreshPlan:
    """Return the plan. `past` says what a restore of the source would use. Raises Invalid or Conflict."""
    partners = {key: v for key, v in _list_used(view, source).items() if v.node_id or not is_on_one_node(v)}
    volumes, unmatched = list[RefreshedVolume](), list[UnmatchedData]()
    for key, volume in _list_used(view, stack).items():
        partner, title = partners.pop(key, None), display_name(volume)
        if any(stack_of(user) != stack for user in query.services_with_volume(view, volume)):
            unmatched.append(UnmatchedData(title=title, cause="shared"))
        elif partner is None:
            unmatched.append(UnmatchedData(title=title, cause="not-in-source"))
        elif not (is_on_one_node(volume) and is_on_one_node(partner)):
            unmatched.append(UnmatchedData(title=title, cause="scattered"))
        else:
            volumes.append(_pair(view, volume, partner, past))
    unmatched += [UnmatchedData(title=display_name(v), cause="not-in-target") for v in partners.values()]
    paths = {omission.name for name in (stack, source) for omission in list_binds(view, name)}
    unmatched += [UnmatchedData(title=path, cause="bind") for path in sorted(paths)]
    _require_databases(view, stack, source, volumes)
    if not volumes:
        raise Invalid(f"no volume of stack {stack} has the name of one with data in stack {source}")
    services, steps = services_of(view, stack), list_steps(view, stack)
    used = [*(volume.name for volume in volumes), *(v.source.name for v in volumes if v.is_live)]
    return RefreshPlan(
        basis=read_basis(view, stack, used, lambda _: True),  # the user operates both stacks
        stack=stack,
        source=source,
        past=past and RestorePlan(code=past.code, kind=past.kind, cause=past.cause),
        volumes=tuple(volumes),
        unmatched=tuple(unmatched),
        stopped=tuple(s.spec.name for s in services if can_pause(s.spec) and not is_job(s)),
        migrating=tuple(s.spec.name for s in services if s.spec.pre_deploy or s in steps),
        jobs=tuple(s.spec.name for s in view.stack(stack).members(Service) if s.spec.cron),
    )


def _list_used(view: View, stack: str) -> dict[str, Volume]:
    """Return the stack's own volumes that its services mount, by their names within the stack."""
    specs = [service.spec for service in services_of(view, stack)]
    used = (
        v
        for v in list_ordinary(view.stack(stack).members(Volume))
        if any(mounts_volume(spec, v) for spec in specs)
    )
    return {bound_path(v) or member_key(stack, display_name(v)): v for v in sorted(used, key=display_name)}


def _pair(view: View, volume: Volume, partner: Volume, past: RestorePlan | None) -> RefreshedVolume:
    saved = {source.name: source for source in past.volumes} if past else {}
    for files in past.completed if past else ():
        if (newest := files.copies[0]).at >= files.at:
            saved[files.name] = replace(newest, title=files.title)
    # What a restore would leave as it is comes from the live volume.
    source = saved.get(partner.spec.name) or RestoredVolume(
        name=partner.spec.name, title=display_name(partner)
    )
    pair = RefreshedVolume(name=volume.spec.name, title=display_name(volume), source=source)
    contents = _list_contents(partner, math.inf if pair.is_live else source.at)
    if content := dumpable(contents):
        if past and pair.is_live:
            raise Invalid(
                f"the database in {source.title} has no copy from that time: see "
                f"`pyswarm stack backups {past.stack}`"
            )
        pair = replace(pair, database=_pair_servers(view, volume, partner, content))
    else:
        _require_readable(view, volume, source, contents)
        pair = replace(pair, source=replace(source, log_of="", database=None))
    if pair.is_live and not view.is_ready(partner.node_id):
        raise Conflict(
            f"cannot copy {source.title}, because node {view.hostname(partner.node_id)} is unreachable: choose a "
            f"backup from `pyswarm stack backups {stack_of(partner)}`, and give its time with --at"
        )
    return pair


def _list_contents(volume: Volume, at: float) -> list[MountContent]:
    """Return what the volume held at that time. It may have had an earlier version of its database."""
    earlier = [past.content for past in volume.past_contents if at < past.until]
    return earlier[:1] or list(volume.contents)


def _pair_servers(view: View, volume: Volume, partner: Volume, content: MountContent) -> CopiedDatabase:
    files = content.database
    assert files is not None, "it can be dumped"
    server, source_server = _find_server(view, volume), _find_server(view, partner)
    own = server and dumpable(contents_of_service(server))
    if server is None or source_server is None or own is None or own.database is None:
        lacking = display_name(partner if server else volume)
        raise Invalid(
            f"{display_name(partner)} has {engines.describe(files)}, but no service is known to run such a server "
            f"on {lacking}: start one, and run this command again"
        )
    check_fit(
        DumpHeader(engine=files.engine, version=files.version),
        DumpHeader(engine=own.database.engine, version=own.database.version),
        server.spec.name,
    )
    return CopiedDatabase(service=server.spec.name, source_service=source_server.spec.name, content=content)


def _find_server(view: View, volume: Volume) -> Service | None:
    """Return the service that runs the volume's database. Others may mount it too, as to save its files."""
    own = {service.id for service in services_of(view, stack_of(volume))}
    writers = [s for s in list_writers(view, volume) if s.id in own and dumpable(contents_of_service(s))]
    return min(writers, key=lambda s: (is_job(s), server_of(s.spec.task) is None, s.spec.name), default=None)


def _require_readable(
    view: View, volume: Volume, source: RestoredVolume, contents: Sequence[MountContent]
) -> None:
    """Raise Invalid unless the volume's services can use a plain copy of these contents."""
    files = next((content.database for content in server_contents(contents)), None)
    if (own := dumpable(volume.contents)) and own.database:
        found = engines.describe(files) if files else "no such database"
        raise Invalid(
            f"{display_name(volume)} has {engines.describe(own.database)}, but {source.title} has {found}"
        )
    for service in list_writers(view, volume):
        if files and (server := server_of(service.spec.task)) and find_obstacle(files, server):
            raise Invalid(
                f"{source.title} has {engines.describe(files)}, which {server} in {service.spec.name} cannot open: "
                "give both stacks the same version"
            )


def _require_databases(view: View, stack: str, source: str, volumes: Sequence[RefreshedVolume]) -> None:
    """Raise Invalid if both stacks run a database that would be left out: it would not fit the copied files."""
    copied = {volume.database.service for volume in volumes if volume.database}
    others = dict(_list_servers(view, source))
    for key, name in _list_servers(view, stack):
        if name not in copied and key in others:
            raise Invalid(
                f"the databases of {name} and {others[key]} are not in volumes of the same name, each in its own "
                f"stack: copy it with `pyswarm database dump {others[key]} | pyswarm database load {name}`"
            )


def _list_servers(view: View, stack: str) -> Iterator[tuple[str, str]]:
    for service in services_of(view, stack):
        if server_of(service.spec.task) and not is_job(service) and dumpable(contents_of_service(service)):
            yield member_key(stack, service.spec.name), service.spec.name
