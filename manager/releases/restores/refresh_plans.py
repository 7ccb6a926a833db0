"""Plans a refresh: finds the partner of each of a stack's volumes in another stack. Does no I/O."""

import math
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from manager import query
from manager.core.closing import setting_as_copy
from manager.core.state import View
from manager.data.replacements.basis import read_basis
from manager.data.replacements.partners import match_volumes
from manager.data.replacements.refreshes import list_steps
from manager.data.replacements.targets import is_on_one_node
from manager.data.restore_points.recording import list_binds
from manager.data.volumes.copies import list_writers
from manager.data.volumes.users import eligible_nodes
from manager.mounts import replica_volumes
from manager.mounts.anonymous_places import list_anonymous_places
from manager.releases.contents import services_of
from manager.releases.restores.data_plans import resolve_names
from manager.tasks.unscrubbed import is_database_server, opens_node_ports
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
from pyswarm.objects.anonymous_volumes import is_within
from pyswarm.rules.data import engines
from pyswarm.rules.data.contents import contents_of_service, server_contents
from pyswarm.rules.data.versions import find_obstacle, server_of
from pyswarm.rules.databases.database_remedies import can_pause
from pyswarm.rules.databases.dumps.framing import DumpHeader
from pyswarm.rules.databases.dumps.loading import check_fit
from pyswarm.rules.databases.dumps.tools import dumpable
from pyswarm.rules.tasks.states import is_job
from pyswarm.rules.volumes.directories import has_stand_in, is_writing
from pyswarm.rules.volumes.kept_data import list_ordinary, without_kept
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_writers import mounts_volume

Place = tuple[Volume, tuple[str, ...]]
"""A volume, and the ids of the nodes that could take its copy."""


def plan_refresh(
    view: View,
    stack: str,
    source: str,
    past: RestorePlan | None,
    *,
    only: Sequence[str] = (),
    excluded: Sequence[str] = (),
    is_admin: bool = False,
) -> RefreshPlan:
    """Return the plan. `past` says what a restore of the source would use. Raises Invalid or Conflict."""
    if view.unscrubbed_volumes(source):
        raise Conflict(t"the data of stack {source} is not scrubbed yet: see `pyswarm status {source}`")
    own, offered = _list_candidates(view, stack, source, is_admin)
    partners = match_volumes(view, own, offered)
    known = {volume.spec.name: volume for volume in (*own, *offered)}
    wanted, unwanted = resolve_names(stack, only, known), resolve_names(stack, excluded, known)
    volumes, unmatched, left_out = list[RefreshedVolume](), list[UnmatchedData](), set[str]()
    for volume in own:
        partner, title = partners.get(volume.spec.name), display_name(volume)
        names = {volume.spec.name, (partner or volume).spec.name}
        if names.intersection(unwanted) or (only and names.isdisjoint(wanted)):
            unmatched.append(UnmatchedData(title=title, cause="excluded"))
            left_out.update(service.spec.name for service in list_writers(view, volume))
        elif _is_shared(view, volume):
            unmatched.append(UnmatchedData(title=title, cause="shared"))
        elif partner is None:
            unmatched.append(UnmatchedData(title=title, cause="not-in-source"))
        elif not (is_on_one_node(volume) and is_on_one_node(partner)):
            unmatched.append(UnmatchedData(title=title, cause="scattered"))
        else:
            volumes.append(_pair(view, volume, partner, past))
    unused = (volume for volume in offered if volume not in partners.values())
    unmatched += [UnmatchedData(title=display_name(volume), cause="not-in-target") for volume in unused]
    paths = {omission.name for name in (stack, source) for omission in list_binds(view, name)}
    paths -= {volume.node_path for volume in known.values()}
    unmatched += [UnmatchedData(title=path, cause="bind") for path in sorted(paths)]
    _require_databases(view, stack, source, left_out | {v.database.service for v in volumes if v.database})
    if not volumes:
        raise Invalid(f"no volume of stack {stack} is left to match one with data in stack {source}")
    services, steps = services_of(view, stack), list_steps(view, stack)
    scrubbing = tuple(service.spec.name for service in services if service.spec.scrub)
    for service in services:
        if scrubbing and is_database_server(view, service) and opens_node_ports(service.spec):
            raise Invalid(
                f"{service.spec.name} would serve unscrubbed data on its node's own ports: publish them without "
                "`mode: host` or `network_mode: host`"
            )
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
        scrubbing=scrubbing,
        is_selective=bool(only or excluded),
        jobs=tuple(s.spec.name for s in view.stack(stack).members(Service) if s.spec.cron),
        running=tuple(s.spec.name for s in services if not (is_job(s) or s.spec.stopped)),
        is_closed=setting_as_copy(view, stack, source).is_closed or view.stack(stack).closure is not None,
    )


def list_possible_places(
    view: View, stack: str, source: str, excluded: Sequence[str], *, is_admin: bool
) -> list[Place]:
    """Return each volume of the source that a new stack would get."""
    own, offered = _list_candidates(view, stack, source, is_admin)
    partners = match_volumes(view, own, offered)
    unwanted = resolve_names(stack, excluded, {volume.spec.name: volume for volume in (*own, *offered)})
    places: list[Place] = []
    for volume in own:
        partner = partners.get(volume.spec.name)
        if partner and is_on_one_node(partner) and {volume.spec.name, partner.spec.name}.isdisjoint(unwanted):
            places.append((partner, tuple(node.id for node in eligible_nodes(view, [volume]))))
    return [(partner, node_ids) for partner, node_ids in places if node_ids]


def _list_candidates(
    view: View, stack: str, source: str, is_admin: bool
) -> tuple[list[Volume], list[Volume]]:
    """Return the stack's volumes that could get data, and the source's that could give it."""
    offered = [v for v in _list_used(view, source, is_admin) if v.node_id or not is_on_one_node(v)]
    offered += list_external(view, source) if is_admin else ()
    own = _list_used(view, stack, is_admin)
    places = {display_name(volume): volume for volume in list_anonymous_places(view, stack, source)}
    own += [volume for title, volume in places.items() if title not in map(display_name, own)]
    return own, offered


def _list_used(view: View, stack: str, is_admin: bool) -> list[Volume]:
    """Return the stack's own volumes that its services mount and, for an administrator, its nodes' directories."""
    specs = [service.spec for service in services_of(view, stack)]
    members = without_kept(view.stack(stack).members(Volume))
    directories = [volume for volume in members if volume.node_path and is_admin and not volume.is_unused]
    ordinary = (volume for volume in list_ordinary(members) if not has_stand_in(volume, directories))
    used = (volume for volume in (*ordinary, *directories) if any(mounts_volume(s, volume) for s in specs))
    # A replica may have left several anonymous volumes at one path.
    return sorted((v for v in used if not v.owner or replica_volumes.owner(view, v)), key=display_name)


def list_external(view: View, stack: str) -> list[Volume]:
    """Return the volumes with data that the stack's services mount, and that belong to no stack."""
    specs = [service.spec for service in services_of(view, stack)]
    unowned = (volume for volume in list_ordinary(view.volumes()) if volume.node_id and not stack_of(volume))
    return [volume for volume in unowned if any(mounts_volume(spec, volume) for spec in specs)]


def _is_shared(view: View, volume: Volume) -> bool:
    stack, path = stack_of(volume), volume.node_path
    if not path:
        return any(stack_of(user) != stack for user in query.services_with_volume(view, volume))
    tasks = (task for task in view.tasks_of_node(volume.node_id) if stack_of(task) != stack)
    others = (v.node_path for v in view.directories() if v.node_id == volume.node_id and stack_of(v) != stack)
    overlaps = any(is_within(other, path) or is_within(path, other) for other in others)
    return overlaps or any(is_writing(task, path) for task in tasks)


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
                t"the database in {source.title} has no copy from that time: see "
                t"`pyswarm stack backups {past.stack}`"
            )
        pair = replace(pair, database=_pair_servers(view, volume, partner, content))
    else:
        _require_readable(view, volume, source, contents)
        pair = replace(pair, source=replace(source, log_of="", database=None))
    if pair.is_live and not view.is_ready(partner.node_id):
        raise Conflict(
            t"cannot copy {source.title}, because node {view.hostname(partner.node_id)} is unreachable: choose a "
            t"backup from `pyswarm stack backups {stack_of(partner)}`, and give its time with --at"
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
    writers = [s for s in list_writers(view, volume) if s.id in own or not stack_of(volume)]
    writers = [service for service in writers if dumpable(contents_of_service(service))]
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


def _require_databases(view: View, stack: str, source: str, settled: Collection[str]) -> None:
    """Raise Invalid if both stacks run a database that would be left out: it would not fit the copied files.

    `settled` has the services whose databases are copied, or left out on request."""
    others = dict(_list_servers(view, source))
    for key, name in _list_servers(view, stack):
        if name not in settled and key in others:
            raise Invalid(
                t"the databases of {name} and {others[key]} are not in matching volumes, each in its own "
                t"stack: copy it with `pyswarm database dump {others[key]} | pyswarm database load {name}`"
            )


def _list_servers(view: View, stack: str) -> Iterator[tuple[str, str]]:
    for service in services_of(view, stack):
        if server_of(service.spec.task) and not is_job(service) and dumpable(contents_of_service(service)):
            yield member_key(stack, service.spec.name), service.spec.name
