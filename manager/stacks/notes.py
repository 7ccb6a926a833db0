"""Finds and remembers a stack's lasting notes. See `pyswarm.status.notes`. Does no I/O."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.risks.data_warnings import anonymous_volume_notes, data_warnings
from manager.data.risks.notes import notes_on_followers, notes_on_protection, notes_on_spread_volumes
from manager.domains.routing.certificate_sources import source_of
from manager.domains.routing.targets import chosen_port
from pyswarm.api import StackNotes
from pyswarm.identity.workloads import ONE_OFF, workload_of
from pyswarm.objects import SLOT_OF_LABEL, Reason, Service, StackOrder, Volume
from pyswarm.rules.databases.database_ports import database_warnings
from pyswarm.rules.domains import domain_choices
from pyswarm.rules.domains.private_domains import describe_bypasses
from pyswarm.rules.domains.traefik_labels import traefik_warnings
from pyswarm.rules.networks.encryption import plain_text_warnings
from pyswarm.rules.nodes.host_firewalls import firewall_warnings
from pyswarm.rules.services.ignored_limits import limit_warnings
from pyswarm.rules.services.skipped_workers import notes_on_platforms, notes_on_sockets
from pyswarm.rules.tasks.constraints import platform_name, required_platforms
from pyswarm.rules.volumes.group_settings import own_spec
from pyswarm.specs import VolumeSpec
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note, select_new
from pyswarm.transport.wire import to_bytes

MAX_STORED = 32 << 10
"""The most bytes in each of a stack's two lists of notes. A note that does not fit is shown by every deploy."""


def find(view: View, services: Sequence[Service], volumes: Sequence[VolumeSpec]) -> list[Reason]:
    """Return the notes that the leader gives a deploy of these services and volumes."""
    nodes, specs = list(view.nodes()), [service.spec for service in services]
    all_specs = (service.spec for service in view.services() if not service.pending_delete)
    notes = [
        *notes_on_spread_volumes(view, services),
        *_find_skipped_nodes(view, services),
        *notes_on_followers(view, volumes, specs),
        *notes_on_protection(view, volumes),
        *data_warnings(view, services),
        *database_warnings(specs, nodes),
        *firewall_warnings(specs, nodes),
        *describe_bypasses(specs),
        *limit_warnings(nodes, services),
        *traefik_warnings(specs, all_specs),
    ]
    for text in plain_text_warnings(view.cluster, nodes):
        notes.append(
            lasting_note(NoteCode.TRAFFIC_UNENCRYPTED, text, mode=view.settings.data_path_encryption)
        )
    return notes


def read_known(view: View, stack: str) -> list[Reason]:
    """Return the notes that earlier deploys of the stack have shown."""
    services, revisions = _list_services(view, stack), view.revisions(stack)
    if not revisions:  # a project of `compose up` has no record, so all that already applies to it counts
        return find(view, services, _list_volumes(view, stack)) if services else []
    record = _read_record(view, stack)
    known = [*record.project_notes, *record.cluster_notes]
    if any(revision.state == "succeeded" for revision in revisions):
        # Only running tasks reveal an image's volumes and ports. So the client shows these notes after a successful
        # rollout, which is too late for the record.
        known += anonymous_volume_notes(view, services)
        known += _find_domain_choices(view, services)
    return select_new(known, ())


def report(view: View, stack: str) -> StackNotes:
    services = _list_services(view, stack)
    if not services:
        return StackNotes()
    current = (
        *_read_record(view, stack).project_notes,
        *find(view, services, _list_volumes(view, stack)),
        *_find_domain_choices(view, services),
    )
    return StackNotes(current=tuple(select_new(current, ())), known=tuple(read_known(view, stack)))


def remember(
    tx: Transaction, stack: str, cluster_notes: Iterable[Reason], project_notes: Iterable[Reason] | None
) -> None:
    """Replace the stack's known notes, so that one whose cause has gone is new when the cause returns.

    `project_notes` is None for a rollback, which reads no files."""
    record = _read_record(tx.view, stack)
    # The leader words its own notes anew each time.
    changed = replace(
        record, cluster_notes=_bound(replace(note, text="", parts=()) for note in cluster_notes)
    )
    if project_notes is not None:
        changed = replace(changed, project_notes=_bound(project_notes))
    if changed != record:
        tx.put(changed)


def _bound(notes: Iterable[Reason]) -> tuple[Reason, ...]:
    kept: list[Reason] = []
    size = 0
    for note in select_new(notes, ()):
        size += len(to_bytes(note))
        if size > MAX_STORED:
            break
        kept.append(note)
    return tuple(kept)


def _find_skipped_nodes(view: View, services: Iterable[Service]) -> Iterator[Reason]:
    nodes = list(view.nodes())
    for service in services:
        spec = service.spec
        for text in notes_on_sockets(nodes, [service]):
            yield lasting_note(NoteCode.NODES_LACK_SOCKET, text, service=spec.name)
        for text in notes_on_platforms(nodes, [spec]):
            platforms = ", ".join(map(platform_name, required_platforms(spec.task.placement)))
            yield lasting_note(NoteCode.NODES_LACK_PLATFORM, text, service=spec.name, platforms=platforms)


def _find_domain_choices(view: View, services: Iterable[Service]) -> Iterator[Reason]:
    for service in services:
        for route in service.spec.domains:
            if port := chosen_port(view, service, route):
                yield domain_choices.describe_port(service.spec.name, route.address, port)
            if route.tls != "off" and source_of(route, view.settings.acme).kind == "cluster":
                yield domain_choices.describe_cluster_ca()


def _read_record(view: View, stack: str) -> StackOrder:
    return view.get(StackOrder, stack) or StackOrder(id=stack)


def _list_services(view: View, stack: str) -> list[Service]:
    members = sorted(view.stack(stack).members(Service), key=lambda service: service.spec.name)
    return [s for s in members if not s.pending_delete and workload_of(s.spec) is not ONE_OFF]


def _list_volumes(view: View, stack: str) -> list[VolumeSpec]:
    members = sorted(view.stack(stack).members(Volume), key=lambda volume: volume.spec.name)
    return [own_spec(volume) for volume in members if SLOT_OF_LABEL not in volume.spec.labels]
